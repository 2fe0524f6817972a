//! Events over HTTP: `POST /v1/log_event`, as Statsig's SDKs send them.
//!
//! A batch is read, counted, shown to whoever looks on ([`crate::events`]), handed to the forwarder if there is a sink, and
//! answered with 202 at once.
//!
//! What is too large, broken or too much is refused and counted. Neither costs a reader anything: batches have their own
//! bytes, half of which is the most that one project holds, and take one core at most; and no quota of reads is charged.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_ENCODING, ALLOW};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_model::{EnvironmentRef, Name};
use meridian_ratelimit::{ByteBudget, RetryAfter, budget};
use meridian_replication::platform::offload;
use serde_json::json;
use tokio::sync::Semaphore;

use super::refusal::Refusal;
use crate::auth::{self, Known, Reason};
use crate::events::Metrics;
use crate::events::batch::{self, BATCH_BYTES, Batch, Encoding};
use crate::events::forward::Outbox;
use crate::reads::access::Access;

/// Bodies of batches that are on their way in, or wait to be read.
const RECEIVED_BYTES: u64 = 32 << 20;

/// Batches that wait for a place among those.
const WAITING: usize = 1_000;

/// How fast batches are taken to be read until that was seen.
const ASSUMED_BYTES_PER_S: u64 = 10 << 20;

/// Batches that are read at once: readers of configs need the other cores.
const READ_AT_ONCE: usize = 1;

/// The header in which Statsig's SDKs have their key.
const API_KEY: &str = "statsig-api-key";

/// The header in which they say which of them it is.
const SESSION_ID: &str = "statsig-server-session-id";

const SEND_IT_WHOLE: &str = "send the whole body, packed as `content-encoding` says";

/// What batches are received with.
#[derive(Clone)]
pub struct Source {
    /// Who is sending, and where events go.
    pub access: Arc<Access>,
    /// Where they go on to, if there is a sink.
    pub outbox: Option<Outbox>,
    /// What is counted.
    pub metrics: Metrics,
}

#[derive(Clone)]
pub(crate) struct Receiver {
    source: Source,
    room: ByteBudget<Name>,
    reading: Arc<Semaphore>,
}

/// What is answered.
pub fn router(source: Source) -> Router {
    let options =
        budget::Options { bytes: RECEIVED_BYTES, waiting: WAITING, assumed_bytes_per_s: ASSUMED_BYTES_PER_S };
    let room = ByteBudget::new(options, RetryAfter::default());
    let receiver = Receiver { source, room, reading: Arc::new(Semaphore::new(READ_AT_ONCE)) };
    routes().with_state(receiver)
}

pub(crate) fn routes() -> Router<Receiver> {
    Router::new().route("/v1/log_event", post(answer).fallback(only_post))
}

async fn only_post() -> Refusal {
    let hint = "use POST; `meridian events tail` shows them";
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "events can only be sent here", hint).with(ALLOW, "POST")
}

async fn answer(State(receiver): State<Receiver>, request: Request) -> Response {
    let from = auth::origin(request.extensions());
    let taken = receiver.take(request).await;
    let Source { access, metrics, .. } = &receiver.source;
    if let Some(reason) = taken.as_ref().err().and_then(Refusal::reason) {
        access.auth.denials().note(reason, from, None);
    }
    let response = match taken {
        // SDKs take an answer without this for a failure, and send the batch again.
        Ok(()) => (StatusCode::ACCEPTED, Json(json!({ "success": true }))).into_response(),
        Err(refusal) => refusal.into_response(),
    };
    metrics.answered(response.status());
    response
}

impl Receiver {
    async fn take(&self, request: Request) -> Result<(), Refusal> {
        let (head, body) = request.into_parts();
        let at = self.sender(&head.headers)?;
        let encoding = Encoding::of(&head.headers)?;
        let room = match body_bytes(&body) {
            Some(bytes) if bytes > BATCH_BYTES as u64 => return Err(batch::Error::TooLarge.into()),
            known => {
                let room = self.room.hold(&at.project, known.unwrap_or(BATCH_BYTES as u64)).await;
                room.map_err(|refused| Refusal::limited(&refused, "more events come than this node counts"))?
            }
        };
        let body = collect(body).await?;
        let turn = self.reading.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (events, outbox) = (self.source.access.events.clone(), self.source.outbox.clone());
        let session_id = head.headers.get(SESSION_ID).and_then(|id| id.to_str().ok()).map(str::to_owned);
        let read = offload(move || {
            // Held in here: the work goes on when the client has gone.
            let _held = (turn, room);
            let opened = encoding.open(body)?;
            let batch = Batch::read(&opened)?;
            let session_id = batch.session_id().or(session_id.as_deref().map(Into::into));
            events.received(&at, &batch, session_id.as_deref());
            if let Some(outbox) = outbox {
                outbox.put(&at, &opened, session_id.as_deref());
            }
            Ok::<_, batch::Error>(())
        });
        Ok(read.await.map_err(|_| Refusal::soon("reading the batch was interrupted"))??)
    }

    /// The environment whose key is in the headers.
    fn sender(&self, headers: &HeaderMap) -> Result<EnvironmentRef, Refusal> {
        let named = headers.get(API_KEY).and_then(|key| key.to_str().ok());
        let key = named.or_else(|| auth::bearer(headers)).ok_or_else(|| {
            let refusal = Refusal::new(
                StatusCode::UNAUTHORIZED,
                "no sdk key",
                "send an sdk key as `statsig-api-key: …`",
            );
            refusal.counted_as(Reason::NoCredential)
        })?;
        // First: a node that is behind does not know every key yet.
        self.source.access.health.answers_reads()?;
        match self.source.access.auth.know(key) {
            Some(Known::Key(_, environment)) => Ok(environment),
            Some(Known::Operator(_)) => Err(Refusal::new(
                StatusCode::FORBIDDEN,
                "this is an operator's token: events belong to the environment of an sdk key",
                "make an sdk key with `meridian key create`",
            )
            .counted_as(Reason::Scope)),
            None => Err(Refusal::new(
                StatusCode::UNAUTHORIZED,
                "this sdk key is not known: it was never created, it expired, or it was revoked",
                "make a key with `meridian key create`",
            )
            .counted_as(Reason::Unknown)),
        }
    }
}

/// How large it is, if the client says so.
fn body_bytes(body: &Body) -> Option<u64> {
    http_body::Body::size_hint(body).exact()
}

async fn collect(body: Body) -> Result<Bytes, Refusal> {
    match Limited::new(body, BATCH_BYTES).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(batch::Error::TooLarge.into()),
        Err(_) => Err(broke_off()),
    }
}

fn broke_off() -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, "the body broke off", SEND_IT_WHOLE)
}

impl From<batch::Error> for Refusal {
    fn from(error: batch::Error) -> Self {
        let (status, hint) = match &error {
            batch::Error::Encoding(_) => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "send it plain, as gzip or as zstd")
            }
            batch::Error::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "send fewer events at once"),
            batch::Error::Packed { .. } => (StatusCode::BAD_REQUEST, SEND_IT_WHOLE),
            batch::Error::Json(_) => (StatusCode::BAD_REQUEST, r#"send {"events":[{"eventName":"…"}]}"#),
        };
        let refusal = Self::new(status, error, hint);
        match status {
            StatusCode::UNSUPPORTED_MEDIA_TYPE => refusal.with(ACCEPT_ENCODING, "gzip, zstd"),
            _ => refusal,
        }
    }
}
