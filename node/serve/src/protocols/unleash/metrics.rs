//! What SDKs send: their registration, and each minute how often they evaluated each feature.
//!
//! A report becomes a batch of events, one for each feature. It therefore reaches live events, the sink and the
//! check `change/in-use`, also from an agent. It charges no read quota.

use std::borrow::Cow;
use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_flags::objects::Type;
use meridian_model::EnvironmentRef;
use meridian_replication::platform::offload;
use serde::Deserialize;
use serde_json::json;

use super::identify;
use crate::events::batch::{BatchError, MAX_BATCH_EVENTS};
use crate::http::{Call, Refusal};
use crate::intake::{IntakeError, Upload};
use crate::render::coding::Coding;

/// Fits the counts of 10,000 features. A larger report is dropped with 202, because 413 ends the Node SDK's reports
/// for good.
const MAX_REPORT_BYTES: usize = 1 << 20;

/// A registration has a few names. It takes no room in the budget of events, so it must be small.
const MAX_REGISTRATION_BYTES: usize = 16 << 10;

/// Each event repeats the application's name.
const MAX_APPLICATION_BYTES: usize = 64;

const SEND_A_REPORT: &str = r#"send {"appName":"…","bucket":{"toggles":{"NAME":{"yes":1,"no":0}}}}"#;

#[derive(Deserialize)]
struct Report<'a> {
    #[serde(borrow, default, rename = "appName")]
    application: Cow<'a, str>,
    /// Absent in a report that has only the application's own metrics.
    bucket: Option<Bucket>,
}

#[derive(Deserialize)]
struct Bucket {
    toggles: BTreeMap<String, Counts>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Counts {
    yes: u64,
    no: u64,
    variants: Option<BTreeMap<String, u64>>,
}

/// Keeps nothing, because an SDK counts from its first poll on. The Python SDK waits for this answer before it asks
/// for features, so an agent must not wait for its upstream.
pub(super) async fn register(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let at = identify(call).await?.environment;
    // An unread body would cost the client its connection.
    if let Ok(body) = Limited::new(body, MAX_REGISTRATION_BYTES).collect().await {
        relay(call, &at, "/client/register", &body.to_bytes());
    }
    Ok(accepted())
}

pub(super) async fn report(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    take(call, identify(call).await?.environment, body).await
}

pub(super) async fn take(call: &Call<'_>, at: EnvironmentRef, body: Body) -> Result<Response, Refusal> {
    let headers = &call.head.headers;
    let coding = Coding::of(headers)?;
    let intake = &call.context.access.intake;
    let bytes = http_body::Body::size_hint(&body).exact().unwrap_or(u64::MAX).min(MAX_REPORT_BYTES as u64);
    let room = intake.reserve(&at.project, bytes).await?;
    let body = match Limited::new(body, MAX_REPORT_BYTES).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => return Ok(accepted()),
        Err(_) => return Err(Refusal::new(StatusCode::BAD_REQUEST, "the body broke off", SEND_A_REPORT)),
    };
    let sent = body.clone();
    // The room moves along, because the work continues if the client disconnects.
    let converted = offload(move || (coding.open(body).and_then(|report| batch(&report)), room)).await;
    let (body, room) = match converted.map_err(|_| IntakeError::Interrupted)? {
        (Ok(batch), room) => (batch, room),
        (Err(BatchError::TooLarge), _) => return Ok(accepted()),
        (Err(BatchError::Json(error)), _) => {
            let text = format_args!("the body is not a report of metrics: {error}");
            return Err(Refusal::new(StatusCode::BAD_REQUEST, text, SEND_A_REPORT));
        }
        (Err(error), _) => return Err(error.into()),
    };
    let session_id = headers.get("unleash-connection-id").and_then(|id| id.to_str().ok()).map(str::to_owned);
    intake.take(at.clone(), Upload { body, coding: Coding::Identity, session_id, room }).await?;
    // Comes last, because an SDK sends the counts of a refused report again.
    relay(call, &at, "/client/metrics", &sent);
    Ok(accepted())
}

fn relay(call: &Call<'_>, at: &EnvironmentRef, path: &'static str, body: &[u8]) {
    if let Some(relays) = call.context.access.intake.relays.get() {
        relays.put(at, path, &call.head.headers, "unleash-", body);
    }
}

/// The Python SDK takes no other status.
pub(super) fn accepted() -> Response {
    StatusCode::ACCEPTED.into_response()
}

fn batch(report: &[u8]) -> Result<Bytes, BatchError> {
    if report.len() > MAX_REPORT_BYTES {
        return Err(BatchError::TooLarge);
    }
    let Report { application, bucket } = serde_json::from_slice(report)?;
    let application = &application[..application.floor_char_boundary(MAX_APPLICATION_BYTES)];
    let toggles = bucket.into_iter().flat_map(|bucket| bucket.toggles).take(MAX_BATCH_EVENTS);
    let events = toggles.map(|(name, Counts { yes, no, variants })| {
        let id = &*Type::Feature.id(&name);
        let event = json!({
            "eventName": id,
            "meridianObject": id,
            "value": format!("{yes} yes, {no} no"),
            "metadata": {"appName": application, "yes": yes, "no": no, "variants": variants.unwrap_or_default()},
        });
        event.to_string()
    });
    Ok(format!(r#"{{"events":[{}]}}"#, Vec::from_iter(events).join(",")).into())
}
