//! Event ingestion: `POST /v1/log_event` for Statsig's server SDKs, and `POST /v1/rgstr` for its client SDKs.
//! `statsig-js` sends its beacons to `/v1/rgstr_b`.
//!
//! A batch that [`crate::intake`] takes is answered with 202. Oversized, malformed and excess batches are refused and
//! counted. A malformed or oversized event is dropped alone.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT_ENCODING, ALLOW};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use meridian_ratelimit::request::Purpose;
use serde_json::json;

use super::refusal::Refusal;
use super::{KEY_PARAMETER, evaluation, parameter, repeatable};
use crate::admission::Entry;
use crate::auth;
use crate::capacity::ReadError;
use crate::events::batch::{BatchError, MAX_BATCH_EVENTS};
use crate::events::{Metrics, Sender};
use crate::intake::{IntakeError, Upload};
use crate::reads::access::{Access, Reader};
use crate::render::coding::Coding;

const API_KEY: &str = "statsig-api-key";

/// Identifies the SDK instance.
const SESSION_ID: &str = "statsig-server-session-id";

/// Server SDKs announce the number of their events in this header, and client SDKs in this parameter.
const EVENT_COUNT: &str = "statsig-event-count";
const EVENT_COUNT_PARAMETER: &str = "ec";

const SEND_A_BATCH: &str = r#"send {"events":[{"eventName":"…"}]}"#;
const SEND_IT_WHOLE: &str = "send the whole body, packed as `content-encoding` says";

#[derive(Clone)]
pub struct Receiver {
    access: Arc<Access>,
    metrics: Metrics,
}

pub fn router(access: Arc<Access>, metrics: Metrics) -> Router {
    routes().with_state(Receiver { access, metrics })
}

pub fn routes() -> Router<Receiver> {
    let events = || post(answer).fallback(only_post);
    Router::new().route("/v1/log_event", events()).route("/v1/rgstr", events()).route("/v1/rgstr_b", events())
}

async fn only_post() -> Refusal {
    let hint = "use POST; `meridian events tail` shows them";
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "events can only be sent here", hint).with(ALLOW, "POST")
}

async fn answer(
    State(receiver): State<Receiver>,
    Extension(entry): Extension<Arc<Entry>>,
    request: Request,
) -> Response {
    let from = auth::origin(request.extensions());
    let taken = receiver.take(&entry, request).await;
    let Receiver { access, metrics } = &receiver;
    let response = match taken {
        // Without this body, SDKs resend the batch.
        Ok(()) => (StatusCode::ACCEPTED, Json(json!({ "success": true }))).into_response(),
        Err(refusal) => refusal.record(access, &entry, from),
    };
    metrics.answered(repeatable(response.status()));
    response
}

impl Receiver {
    async fn take(&self, entry: &Entry, request: Request) -> Result<(), Refusal> {
        let (head, body) = request.into_parts();
        let named = head.headers.get(API_KEY).and_then(|key| key.to_str().ok());
        let key = named
            .or_else(|| auth::bearer(&head.headers))
            .map(Cow::Borrowed)
            .or_else(|| parameter(&head, KEY_PARAMETER))
            .ok_or_else(|| Refusal::no_credential("no sdk key", "send an sdk key as `statsig-api-key: …`"))?;
        let reader = evaluation::evaluator(&self.access, entry, &key).await?;
        let sender = self.access.sender_of(&reader);
        let taken = self.take_from(entry, reader, sender, &head, body).await;
        taken.inspect_err(|refusal| {
            self.metrics.refused(sender, repeatable(refusal.status()), announced(&head))
        })
    }

    async fn take_from(
        &self,
        entry: &Entry,
        reader: Reader,
        sender: Sender,
        head: &Parts,
        body: Body,
    ) -> Result<(), Refusal> {
        self.access.charge(entry, &reader, Purpose::Other, auth::origin(&head.extensions)).wait().await?;
        // Client SDKs name their coding in the query too.
        let is_gzip = parameter(head, "gz").is_some_and(|value| value == "1");
        let coding = if is_gzip { Coding::Gzip } else { Coding::of(&head.headers)? };
        let max_bytes = sender.max_body_bytes();
        let intake = &self.access.intake;
        let mut claim = intake.reserve(reader.claimant(), auth::origin(&head.extensions), sender);
        let body = claim.read(body, max_bytes).await.map_err(|error| match error {
            ReadError::TooLarge => {
                self.access.record_gap(&reader);
                BatchError::TooLarge { max_bytes }.into()
            }
            ReadError::BrokeOff => Refusal::new(StatusCode::BAD_REQUEST, error, SEND_IT_WHOLE),
            ReadError::Crowded(crowded) => IntakeError::from(crowded).into(),
        })?;
        let session_id = head.headers.get(SESSION_ID).and_then(|id| id.to_str().ok()).map(str::to_owned);
        let key = Some(reader.holder.hash().id());
        intake
            .take(
                reader.environment,
                Upload { body, coding, session_id, sender, key, is_counted: false, claim },
            )
            .await?;
        Ok(())
    }
}

/// The number of a batch's events by its SDK's word, or 1.
fn announced(head: &Parts) -> u64 {
    let in_header = head.headers.get(EVENT_COUNT).and_then(|count| count.to_str().ok()).map(Cow::Borrowed);
    let count = in_header.or_else(|| parameter(head, EVENT_COUNT_PARAMETER)).and_then(|it| it.parse().ok());
    count.unwrap_or(1).clamp(1, MAX_BATCH_EVENTS as u64)
}

impl From<IntakeError> for Refusal {
    fn from(error: IntakeError) -> Self {
        match error {
            IntakeError::Batch(error) => error.into(),
            IntakeError::Crowded(crowded) => Self::limited(&crowded.into(), &crowded.to_string()),
            error if error.is_permanent() => Self::new(StatusCode::BAD_REQUEST, error, SEND_A_BATCH),
            error => Self::soon(error),
        }
    }
}

impl From<BatchError> for Refusal {
    fn from(error: BatchError) -> Self {
        let (status, hint) = match &error {
            BatchError::Encoding(_) => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "send it plain, as gzip or as zstd")
            }
            BatchError::TooLarge { .. } => {
                (StatusCode::PAYLOAD_TOO_LARGE, "send fewer events in one request")
            }
            BatchError::Packed { .. } => (StatusCode::BAD_REQUEST, SEND_IT_WHOLE),
            BatchError::Json(_) => (StatusCode::BAD_REQUEST, SEND_A_BATCH),
        };
        let refusal = Self::new(status, error, hint);
        match status {
            StatusCode::UNSUPPORTED_MEDIA_TYPE => refusal.with(ACCEPT_ENCODING, "gzip, zstd"),
            _ => refusal,
        }
    }
}
