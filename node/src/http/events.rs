//! Event ingestion: `POST /v1/log_event` for Statsig's server SDKs, and `POST /v1/rgstr` for its client SDKs.
//!
//! A batch is parsed, recorded in [`crate::events`], queued for the sink if there is one, and answered with
//! 202. Oversized, malformed and excess batches are refused and counted. A malformed event is dropped alone.
//!
//! Events do not slow down reads: they have their own byte budget, of which one project gets half at most,
//! use one core and charge no read quota.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{ACCEPT_ENCODING, ALLOW};
use axum::http::request::Parts;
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
use super::{KEY_PARAMETER, authenticate, parameter};
use crate::auth::{self, Credential, Reason};
use crate::events::Metrics;
use crate::events::batch::{self, BATCH_BYTES, Batch};
use crate::events::forward::Outbox;
use crate::reads::access::Access;
use crate::render::coding::Coding;

/// The budget for bodies that are being received or wait to be parsed.
const BUDGET_BYTES: u64 = 32 << 20;

const MAX_QUEUED_BATCHES: usize = 1_000;

/// The drain rate of the queue until one is measured.
const ASSUMED_BYTES_PER_S: u64 = 10 << 20;

/// Leaves the other cores to config reads.
const MAX_PARSERS: usize = 1;

const API_KEY: &str = "statsig-api-key";

/// Identifies the SDK instance.
const SESSION_ID: &str = "statsig-server-session-id";

const SEND_IT_WHOLE: &str = "send the whole body, packed as `content-encoding` says";

#[derive(Clone)]
pub(crate) struct Receiver {
    access: Arc<Access>,
    /// Set if a sink is configured.
    outbox: Option<Outbox>,
    metrics: Metrics,
    budget: ByteBudget<Name>,
    reading: Arc<Semaphore>,
}

pub fn router(access: Arc<Access>, outbox: Option<Outbox>, metrics: Metrics) -> Router {
    let options = budget::Options {
        bytes: BUDGET_BYTES,
        waiting: MAX_QUEUED_BATCHES,
        assumed_bytes_per_s: ASSUMED_BYTES_PER_S,
    };
    let budget = ByteBudget::new(options, RetryAfter::default());
    let reading = Arc::new(Semaphore::new(MAX_PARSERS));
    routes().with_state(Receiver { access, outbox, metrics, budget, reading })
}

pub(crate) fn routes() -> Router<Receiver> {
    let events = || post(answer).fallback(only_post);
    Router::new().route("/v1/log_event", events()).route("/v1/rgstr", events())
}

async fn only_post() -> Refusal {
    let hint = "use POST; `meridian events tail` shows them";
    Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "events can only be sent here", hint).with(ALLOW, "POST")
}

async fn answer(State(receiver): State<Receiver>, request: Request) -> Response {
    let from = auth::origin(request.extensions());
    let taken = receiver.take(request).await;
    let Receiver { access, metrics, .. } = &receiver;
    let response = match taken {
        // Without this body, SDKs resend the batch.
        Ok(()) => (StatusCode::ACCEPTED, Json(json!({ "success": true }))).into_response(),
        Err(refusal) => refusal.record(access, from),
    };
    metrics.answered(response.status());
    response
}

impl Receiver {
    async fn take(&self, request: Request) -> Result<(), Refusal> {
        let (head, body) = request.into_parts();
        let at = self.sender(&head).await?;
        // Client SDKs name their coding in the query too.
        let is_gzip = parameter(&head, "gz").is_some_and(|value| value == "1");
        let encoding = if is_gzip { Coding::Gzip } else { Coding::of(&head.headers)? };
        let budget = match http_body::Body::size_hint(&body).exact() {
            Some(bytes) if bytes > BATCH_BYTES as u64 => return Err(batch::BatchError::TooLarge.into()),
            known => {
                let budget = self.budget.hold(&at.project, known.unwrap_or(BATCH_BYTES as u64)).await;
                budget
                    .map_err(|refused| Refusal::limited(&refused, "more events come than this node counts"))?
            }
        };
        let body = collect(body).await?;
        let turn = self.reading.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (access, outbox) = (self.access.clone(), self.outbox.clone());
        let session_id = head.headers.get(SESSION_ID).and_then(|id| id.to_str().ok()).map(str::to_owned);
        let read = offload(move || {
            // Held here, because the work continues if the client disconnects.
            let _held = (turn, budget);
            let opened = encoding.open(body)?;
            let mended;
            let batch = match Batch::read(&opened) {
                Err(batch::BatchError::Json(error)) if error.is_syntax() => {
                    mended = batch::with_null_for_non_finite(&opened);
                    Batch::read(&mended)?
                }
                batch => batch?,
            };
            let session_id = batch.session_id().or(session_id.as_deref().map(Into::into));
            access.events.received(&at, &batch, session_id.as_deref());
            access.uptake.names.received(&at.to_string(), &batch, session_id.as_deref());
            if let Some(outbox) = outbox {
                outbox.put(&at, &batch, session_id.as_deref());
            }
            Ok::<_, batch::BatchError>(())
        });
        Ok(read.await.map_err(|_| Refusal::soon("reading the batch was interrupted"))??)
    }

    /// The environment whose key is in the request.
    async fn sender(&self, head: &Parts) -> Result<EnvironmentRef, Refusal> {
        let named = head.headers.get(API_KEY).and_then(|key| key.to_str().ok());
        let key = named
            .or_else(|| auth::bearer(&head.headers))
            .map(Cow::Borrowed)
            .or_else(|| parameter(head, KEY_PARAMETER))
            .ok_or_else(|| Refusal::no_credential("no sdk key", "send an sdk key as `statsig-api-key: …`"))?;
        match authenticate(&self.access, &key).await? {
            Credential::Key(_, environment) => Ok(environment),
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

impl From<batch::BatchError> for Refusal {
    fn from(error: batch::BatchError) -> Self {
        let (status, hint) = match &error {
            batch::BatchError::Encoding(_) => {
                (StatusCode::UNSUPPORTED_MEDIA_TYPE, "send it plain, as gzip or as zstd")
            }
            batch::BatchError::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "send fewer events at once"),
            batch::BatchError::Packed { .. } => (StatusCode::BAD_REQUEST, SEND_IT_WHOLE),
            batch::BatchError::Json(_) => (StatusCode::BAD_REQUEST, r#"send {"events":[{"eventName":"…"}]}"#),
        };
        let refusal = Self::new(status, error, hint);
        match status {
            StatusCode::UNSUPPORTED_MEDIA_TYPE => refusal.with(ACCEPT_ENCODING, "gzip, zstd"),
            _ => refusal,
        }
    }
}
