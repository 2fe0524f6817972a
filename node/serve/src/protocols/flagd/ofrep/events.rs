//! OFREP's event stream, which tells a page when to ask for its flags again.
//!
//! An `EventSource` sends no headers, and addresses reach logs. The address therefore has a ticket in place of the key.
//! It gives only the numbers of versions, and ends with its key.

use std::convert::Infallible;
use std::ops::Range;
use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use meridian_model::document::Hashed;
use meridian_model::{Digest, Format, KeyHash};
use meridian_ratelimit::request::Purpose;
use meridian_replication::reads::catalog::Served;

use crate::auth::{DeniedError, Holder};
use crate::http::{Call, Refusal, event_stream};
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::visible::Visible;
use crate::reads::watch::{Feed, Watch};
use crate::render::cache::Variant;
use crate::render::coding::Coding;

/// Many balancers close a connection after 30 s of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(25);

/// A page asks again this often while a rule reads the clock, because a provider with a stream does not poll. Each stream
/// draws its own interval, which spreads the evaluations.
const CLOCK_INTERVAL_MS: Range<u64> = 10_000..19_000;

/// Events are spread over this time for each stream of their key, because each causes an evaluation of all flags.
const SPREAD_PER_STREAM: Duration = Duration::from_millis(1);

const COMMENT: &str = ":\n\n";

/// The provider joins this path with its origin alone, so it must begin with what a proxy strips.
pub(super) fn path(headers: &HeaderMap, key: &KeyHash) -> String {
    let prefix = headers.get("x-forwarded-prefix").and_then(|prefix| plain_prefix(prefix.to_str().ok()?));
    format!("{}/ofrep/v1/events/{}/{}", prefix.unwrap_or_default(), key.id(), ticket(key))
}

/// Any client may send a prefix, because it changes only that client's answer, and cannot name another host. A chain
/// of proxies lists its prefixes with commas.
fn plain_prefix(header: &str) -> Option<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~%".contains(&byte);
    let segments = header.split(['/', ',']).map(str::trim).filter(|segment| !segment.is_empty());
    segments.map(|segment| segment.bytes().all(is_plain).then(|| format!("/{segment}"))).collect()
}

fn ticket(key: &KeyHash) -> Digest {
    Digest::of(&[b"ofrep events ", &key.0[..]].concat())
}

pub(super) async fn answer(call: &Call<'_>) -> Result<Response, Refusal> {
    let access = call.context.access.clone();
    access.health.service().ready().map_err(AccessError::NotServing)?;
    let reader = identify(call).ok_or(DeniedError::Unknown)?;
    call.charge(&reader, Purpose::Read).await?;
    let open = access.open_stream(&reader, call.from)?;
    let streams = access.streams.clone();
    let own = reader.clone();
    let streams_of_key = move || streams.claimed_by(own.claimant());
    let watch = Watch::new(access, reader, call.from, open, &Consistency::default(), Changes::default());
    let state = (watch, streams_of_key, Reminder::default());
    let events = stream::unfold(state, |(mut watch, streams_of_key, mut reminder)| async move {
        let is_first = reminder.event.is_none();
        let message = watch.next().await.ok()?.message;
        let is_tick = matches!(message, Message::Tick);
        let event = reminder.pass(message);
        if !is_first && !is_tick && event != COMMENT {
            let spread = SPREAD_PER_STREAM.mul_f64(streams_of_key() as f64 * fastrand::f64());
            tokio::time::sleep(spread).await;
        }
        Some((Ok::<_, Infallible>(event), (watch, streams_of_key, reminder)))
    });
    Ok(event_stream::response(Body::from_stream(events)))
}

fn identify(call: &Call<'_>) -> Option<Reader> {
    let view = call.context.access.replica.catalog().view();
    let key = view.directory.key_by_id(call.segment("key_id").parse().ok()?)?;
    // Compares hashes, so that the time of the comparison tells nothing about the ticket.
    let is_valid = KeyHash::of(&call.segment("ticket")) == KeyHash::of(&ticket(&key.hash).to_string());
    is_valid.then(|| Reader::new(key.environment.clone(), Holder::of(key)))
}

/// Repeats the last event in place of the 1st, 4th, 16th, … heartbeat after it. The provider never repeats an evaluation
/// that a busy node has refused, so the page would otherwise miss a kill switch until the next release.
#[derive(Default)]
struct Reminder {
    event: Option<Bytes>,
    heartbeats: u64,
}

impl Reminder {
    fn pass(&mut self, message: Message) -> Bytes {
        let is_due = match message {
            Message::Change(event) => {
                *self = Self { event: Some(event), heartbeats: 0 };
                true
            }
            Message::Tick => true,
            Message::Heartbeat => {
                self.heartbeats += 1;
                self.heartbeats == 4_u64.pow(self.heartbeats.ilog(4))
            }
        };
        match &self.event {
            Some(event) if is_due => event.clone(),
            _ => COMMENT.into(),
        }
    }
}

enum Message {
    Change(Bytes),
    /// Time has passed, and a rule reads the clock.
    Tick,
    Heartbeat,
}

#[derive(Default)]
struct Changes {
    announced: Announced,
    /// Set while the announced release reads the clock.
    tick_interval: Option<Duration>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Announced {
    /// The first event follows at once, because the provider would miss what has changed while it had no stream.
    #[default]
    Nothing,
    NoRelease,
    Release(Digest),
}

/// Searches each release once. In doubt it says yes, because that costs only evaluations.
async fn reads_clock(served: &Served, access: &Access) -> bool {
    let search = |document: &Hashed| Ok(Bytes::from(vec![u8::from(names_clock(&document.plain))]));
    let found = access.renderings.foreign(served, Variant::ReadsClock, Coding::Identity, search).await;
    !found.is_ok_and(|found| found[..] == [0])
}

/// A rule may also take the whole of `$flagd`, or name the path as a list.
fn names_clock(document: &[u8]) -> bool {
    let text = String::from_utf8_lossy(document);
    text.contains("flagd.timestamp") || text.contains(r#""$flagd""#)
}

impl Feed for Changes {
    type Message = Message;
    type Document = Bytes;
    type Error = Refusal;

    fn weigh(&self, _: &Visible<'_>) -> u64 {
        0
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        _: &Stamp,
        access: &Access,
    ) -> Result<Option<(Message, Bytes)>, Refusal> {
        let release = visible.served().map(|served| &served.release);
        let now = release.map_or(Announced::NoRelease, |release| Announced::Release(release.digest));
        if std::mem::replace(&mut self.announced, now) == now {
            return Ok(None);
        }
        self.tick_interval = None;
        if let Some(served) = visible.served_as(Format::Flagd)
            && reads_clock(served, access).await
        {
            self.tick_interval = Some(Duration::from_millis(fastrand::u64(CLOCK_INTERVAL_MS)));
        }
        let version = release.map_or(0, |release| release.version);
        let event = format!("data: {{\"type\":\"refetchEvaluation\",\"etag\":\"{version}\"}}\n\n");
        Ok(Some((Message::Change(event.into()), Bytes::new())))
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(self.tick_interval.unwrap_or(HEARTBEAT_INTERVAL))
    }

    fn heartbeat(&self, _: &Stamp) -> Option<Message> {
        Some(if self.tick_interval.is_some() { Message::Tick } else { Message::Heartbeat })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_is_repeated_at_growing_intervals() {
        let mut reminder = Reminder::default();
        for event in ["first", "second"] {
            assert_eq!(reminder.pass(Message::Change(event.into())), event);
            let mut repeats = Vec::new();
            for heartbeat in 1..=100 {
                if reminder.pass(Message::Heartbeat) == event {
                    repeats.push(heartbeat);
                }
            }
            assert_eq!(repeats, [1, 4, 16, 64]);
            assert!((1..=100).all(|_| reminder.pass(Message::Tick) == event));
        }
    }

    #[test]
    fn only_rules_with_the_time_read_the_clock() {
        for (rule, expected) in [
            (r#"{"var":"$flagd.timestamp"}"#, true),
            (r#"{"var":"\u0024flagd.timestamp"}"#, true),
            (r#"{"val":["$flagd","timestamp"]}"#, true),
            (r#"{"cat":[{"var":"$flagd.flagKey"},{"var":"timestamp"}]}"#, false),
        ] {
            assert_eq!(names_clock(rule.as_bytes()), expected, "{rule}");
        }
    }
}
