//! Long polls and server-sent events.
//!
//! Both are [`Watch`]es and share the stream limits with gRPC. An event's `id` is its version. The last event
//! is `end`, with a retry delay. A client that has sent `meridian-client-id` also gets `report` events.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use meridian_model::Version;
use serde_json::json;

use super::{Call, Conditions, Context, Refusal, invalid_header};
use crate::admission::MeteredBody;
use crate::adoption::ClientId;
use crate::http::{event_stream, polling};
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::payloads::Held;
use crate::reads::streams::StreamPermit;
use crate::reads::visible::Visible;
use crate::reads::watch::{self, Feed, Position, Step, Update, Watch};

/// Proxies close a connection after a minute of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(25);

impl Context {
    /// Waits up to `wait` for a newer release. The caller then takes a new view.
    pub(super) async fn wait(
        &self,
        reader: &Reader,
        conditions: &Conditions,
        wait: Duration,
        from: Option<SocketAddr>,
    ) -> Result<(), Refusal> {
        let feed = LongPollFeed { conditions: conditions.clone() };
        if conditions
            .has_update(&polling::look(&self.access, reader, &conditions.consistency, conditions).await?.0)
        {
            return Ok(());
        }
        let open = self.open(reader, from)?;
        let mut watch =
            Watch::new(self.access.clone(), reader.clone(), from, open, &Consistency::default(), feed);
        match tokio::time::timeout(wait, watch.next()).await {
            // On a timeout or a drain, the current state is better than an error.
            Err(_) | Ok(Ok(_)) => Ok(()),
            Ok(Err(refusal)) if refusal.status() == StatusCode::SERVICE_UNAVAILABLE => Ok(()),
            Ok(Err(refusal)) => Err(refusal),
        }
    }

    /// Streams the releases newer than `since` as server-sent events.
    pub(super) async fn events(
        &self,
        reader: Reader,
        consistency: &Consistency,
        since: Version,
        call: &Call<'_>,
    ) -> Result<Response, Refusal> {
        let from = call.from;
        watch::check(consistency).map_err(invalid_header)?;
        let open = self.open(&reader, from)?;
        let (_, stamp) = self.access.look(consistency, &reader).await?;
        self.access.events.connected(&reader.environment, from);
        let feed = Events { position: Position::after(since) };
        let watch = Watch::new(self.access.clone(), reader, from, open, consistency, feed)
            .tracked(from, ClientId::from_headers(&call.head.headers));
        let sent = stream::try_unfold(watch, |mut watch| async {
            let sent = watch.next().await?;
            Ok::<_, Refusal>(Some((sent, watch)))
        });
        let frames = sent.flat_map(|sent| {
            let (message, document) = match sent {
                Ok(Update { message, document, permit }) => (message, MeteredBody::new(document, permit)),
                Err(refusal) => (Message::from(end_event(&refusal)), MeteredBody::default()),
            };
            let frame =
                |text: Option<Bytes>| stream::iter(text.map(|text| Ok::<_, Infallible>(Frame::data(text))));
            frame(Some(message.before)).chain(BodyStream::new(document)).chain(frame(message.after))
        });
        let mut response = event_stream::response(Body::new(StreamBody::new(frames)));
        stamp.write(None, response.headers_mut());
        Ok(response)
    }

    /// A node that is leaving service opens no streams.
    fn open(&self, reader: &Reader, from: Option<SocketAddr>) -> Result<StreamPermit, Refusal> {
        self.access.health.service().ready().map_err(AccessError::NotServing)?;
        Ok(self.access.open_stream(reader, from)?)
    }
}

/// Yields once the client is out of date.
struct LongPollFeed {
    conditions: Conditions,
}

impl Feed for LongPollFeed {
    type Message = ();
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
    ) -> Result<Option<((), Bytes)>, Refusal> {
        Ok(self.conditions.has_update(visible).then(Default::default))
    }
}

/// The text around a document.
struct Message {
    /// The fields before an event's data, or a comment.
    before: Bytes,
    /// The request for a report. It is an event of its own, because a resumed stream begins without a document.
    after: Option<Bytes>,
}

impl From<Bytes> for Message {
    fn from(before: Bytes) -> Self {
        Self { before, after: None }
    }
}

struct Events {
    position: Position,
}

impl Feed for Events {
    type Message = Message;
    type Document = Bytes;
    type Error = Refusal;

    fn weigh(&self, visible: &Visible<'_>) -> u64 {
        let newer = visible.update_for(Held::Version(self.position.version));
        newer.map_or(0, |served| served.document.size_bytes)
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        _: &Stamp,
        access: &Access,
    ) -> Result<Option<(Message, Bytes)>, Refusal> {
        let served = visible.update_for(Held::Version(self.position.version));
        Ok(match (self.position.step(served.map(|served| served.release.version)), served) {
            (Step::Wait, _) => None,
            (Step::Send, Some(served)) => {
                let id = Bytes::from(format!("id: {}\n", served.release.version));
                Some((id.into(), access.renderings.event(served).await?))
            }
            (Step::Send | Step::UpToDate, _) => {
                Some((Bytes::from(": nothing is newer\n\n").into(), Bytes::new()))
            }
        })
    }

    fn held(&self) -> Option<Held> {
        Some(Held::Version(self.position.version))
    }

    fn ask_for_report(message: &mut Message, within_ms: u32) {
        if within_ms > 0 {
            message.after =
                Some(format!("event: report\ndata: {}\n\n", json!({ "within_ms": within_ms })).into());
        }
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(HEARTBEAT_INTERVAL)
    }

    fn heartbeat(&self, _: &Stamp) -> Option<Message> {
        Some(Bytes::from_static(b":\n\n").into())
    }
}

/// Always has a retry delay: a client that may not return learns that when it reconnects.
fn end_event(refusal: &Refusal) -> Bytes {
    let why = json!({ "error": refusal.to_string() });
    format!("{}event: end\ndata: {why}\n\n", event_stream::retry_field()).into()
}
