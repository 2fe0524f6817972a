//! OFREP's event stream, which tells a page when to ask for its flags again.
//!
//! An `EventSource` sends no headers, and addresses reach logs. The address therefore has a ticket in place of the key.
//! It gives only the numbers of versions, and ends with its key.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use meridian_model::{Digest, KeyHash};
use meridian_ratelimit::request::Purpose;

use crate::auth::{DeniedError, Holder};
use crate::http::{Call, Refusal, event_stream};
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::visible::Visible;
use crate::reads::watch::{Feed, Watch};

/// Many balancers close a connection after 30 s of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(25);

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
    let watch = Watch::new(access, reader, call.from, open, &Consistency::default(), Changes::NotBegun);
    let state = (watch, streams_of_key, Reminder::default());
    let events = stream::unfold(state, |(mut watch, streams_of_key, mut reminder)| async move {
        let is_first = reminder.event.is_none();
        let event = reminder.pass(watch.next().await.ok()?.message);
        if !is_first && event != COMMENT {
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
    is_valid.then(|| Reader { environment: key.environment.clone(), holder: Holder::of(key) })
}

/// Repeats the last event in place of the 1st, 4th, 16th, … heartbeat after it. The provider never repeats an evaluation
/// that a busy node has refused, so the page would otherwise miss a kill switch until the next release.
#[derive(Default)]
struct Reminder {
    event: Option<Bytes>,
    heartbeats: u64,
}

impl Reminder {
    fn pass(&mut self, message: Bytes) -> Bytes {
        if message != COMMENT {
            *self = Self { event: Some(message.clone()), heartbeats: 0 };
            return message;
        }
        self.heartbeats += 1;
        let is_due = self.heartbeats == 4_u64.pow(self.heartbeats.ilog(4));
        self.event.clone().filter(|_| is_due).unwrap_or(message)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Changes {
    /// The first event follows at once, because the provider would miss what has changed while it had no stream.
    NotBegun,
    NoRelease,
    Announced(Digest),
}

impl Feed for Changes {
    type Message = Bytes;
    type Document = Bytes;
    type Error = Refusal;

    fn weigh(&self, _: &Visible<'_>) -> u64 {
        0
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        _: &Stamp,
        _: &Access,
    ) -> Result<Option<(Bytes, Bytes)>, Refusal> {
        let release = visible.served().map(|served| &served.release);
        let now = release.map_or(Self::NoRelease, |release| Self::Announced(release.digest));
        if std::mem::replace(self, now) == now {
            return Ok(None);
        }
        let version = release.map_or(0, |release| release.version);
        let event = format!("data: {{\"type\":\"refetchEvaluation\",\"etag\":\"{version}\"}}\n\n");
        Ok(Some((event.into(), Bytes::new())))
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(HEARTBEAT_INTERVAL)
    }

    fn heartbeat(&self, _: &Stamp) -> Option<Bytes> {
        Some(COMMENT.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_is_repeated_at_growing_intervals() {
        let mut reminder = Reminder::default();
        for event in ["first", "second"] {
            assert_eq!(reminder.pass(event.into()), event);
            let repeats = Vec::from_iter((1..=100).filter(|_| reminder.pass(COMMENT.into()) == event));
            assert_eq!(repeats, [1, 4, 16, 64]);
        }
    }
}
