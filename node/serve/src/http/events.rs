//! Event ingestion: `POST /v1/log_event` for Statsig's server SDKs, and `POST /v1/rgstr` for its client SDKs.
//!
//! A batch is parsed, recorded in [`crate::events`], queued for the sink if there is one, and answered with
//! 202. Oversized, malformed and excess batches are refused and counted. A malformed event is dropped alone.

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
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_model::EnvironmentRef;
use meridian_ratelimit::request::Purpose;
use serde_json::json;

use super::refusal::Refusal;
use super::{KEY_PARAMETER, authenticate, parameter};
use crate::admission::Entry;
use crate::auth::{self, Credential, Holder, Reason};
use crate::events::Metrics;
use crate::events::batch::{self, BATCH_BYTES};
use crate::intake::{IntakeError, Upload};
use crate::reads::access::{Access, Reader};
use crate::render::coding::Coding;

const API_KEY: &str = "statsig-api-key";

/// Identifies the SDK instance.
const SESSION_ID: &str = "statsig-server-session-id";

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
    Router::new().route("/v1/log_event", events()).route("/v1/rgstr", events())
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
    metrics.answered(response.status());
    response
}

impl Receiver {
    async fn take(&self, entry: &Entry, request: Request) -> Result<(), Refusal> {
        let (head, body) = request.into_parts();
        let at = self.sender(entry, &head).await?;
        // Client SDKs name their coding in the query too.
        let is_gzip = parameter(&head, "gz").is_some_and(|value| value == "1");
        let coding = if is_gzip { Coding::Gzip } else { Coding::of(&head.headers)? };
        let bytes = http_body::Body::size_hint(&body).exact().unwrap_or(BATCH_BYTES as u64);
        if bytes > BATCH_BYTES as u64 {
            return Err(batch::BatchError::TooLarge.into());
        }
        let intake = &self.access.intake;
        let room = intake.reserve(&at.project, bytes).await;
        let room =
            room.map_err(|refused| Refusal::limited(&refused, "more events come than this node counts"))?;
        let body = collect(body).await?;
        let session_id = head.headers.get(SESSION_ID).and_then(|id| id.to_str().ok()).map(str::to_owned);
        Ok(intake.take(at, Upload { body, coding, session_id, room }).await?)
    }

    /// Charges the request, and returns the environment of its key.
    async fn sender(&self, entry: &Entry, head: &Parts) -> Result<EnvironmentRef, Refusal> {
        let named = head.headers.get(API_KEY).and_then(|key| key.to_str().ok());
        let key = named
            .or_else(|| auth::bearer(&head.headers))
            .map(Cow::Borrowed)
            .or_else(|| parameter(head, KEY_PARAMETER))
            .ok_or_else(|| Refusal::no_credential("no sdk key", "send an sdk key as `statsig-api-key: …`"))?;
        match authenticate(&self.access, entry, &key).await? {
            Credential::Key(hash, environment) => {
                let reader = Reader { environment, holder: Holder::Key(hash) };
                self.access
                    .charge(entry, &reader, Purpose::Other, auth::origin(&head.extensions))
                    .wait()
                    .await?;
                Ok(reader.environment)
            }
            Credential::Operator(_) => Err(Refusal::new(
                StatusCode::FORBIDDEN,
                "this is an operator's token: events belong to the environment of an sdk key",
                "make an sdk key with `meridian key create`",
            )
            .counted_as(Reason::Scope)),
        }
    }
}

async fn collect(body: Body) -> Result<Bytes, Refusal> {
    match Limited::new(body, BATCH_BYTES).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(batch::BatchError::TooLarge.into()),
        Err(_) => Err(Refusal::new(StatusCode::BAD_REQUEST, "the body broke off", SEND_IT_WHOLE)),
    }
}

impl From<IntakeError> for Refusal {
    fn from(error: IntakeError) -> Self {
        match error {
            IntakeError::Batch(error) => error.into(),
            IntakeError::Upstream(ref cause) if matches!(**cause, meridian_client::Error::Invalid { .. }) => {
                Self::new(StatusCode::BAD_REQUEST, error, SEND_A_BATCH)
            }
            IntakeError::Interrupted | IntakeError::Upstream(_) => Self::soon(error),
        }
    }
}

impl From<batch::BatchError> for Refusal {
    fn from(error: batch::BatchError) -> Self {
        let (status, hint) = match &error {
            batch::BatchError::Encoding(_) => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "send it plain, as gzip or as zstd")
            }
            batch::BatchError::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "send fewer events at once"),
            batch::BatchError::Packed { .. } => (StatusCode::BAD_REQUEST, SEND_IT_WHOLE),
            batch::BatchError::Json(_) => (StatusCode::BAD_REQUEST, SEND_A_BATCH),
        };
        let refusal = Self::new(status, error, hint);
        match status {
            StatusCode::UNSUPPORTED_MEDIA_TYPE => refusal.with(ACCEPT_ENCODING, "gzip, zstd"),
            _ => refusal,
        }
    }
}
