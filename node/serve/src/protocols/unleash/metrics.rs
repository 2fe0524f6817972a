//! What SDKs send: their registration, and each minute how often they evaluated each feature.
//!
//! A report becomes a batch of events, one for each feature. It therefore reaches live events, the sink and the
//! check `change/in-use`, also from an agent. It charges no read quota.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use meridian_flags::objects::Type;
use meridian_ratelimit::request::Purpose;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::identify;
use crate::capacity::ReadError;
use crate::events::batch::{BatchError, MAX_BATCH_EVENTS};
use crate::events::relay::json_headers;
use crate::events::relay::sums::{Counts, Usage};
use crate::http::{Call, Refusal};
use crate::intake::{IntakeError, Upload};
use crate::reads::access::Reader;
use crate::render::coding::Coding;

/// Fits the counts of 10,000 features. A larger report is dropped with 202, because 413 ends the Node SDK's reports
/// for good.
const MAX_REPORT_BYTES: usize = 1 << 20;

/// A registration has a few names. It takes no capacity in the budget of events, so it must be small.
pub(super) const MAX_REGISTRATION_BYTES: usize = 16 << 10;

/// Each event repeats the application's name.
const MAX_APPLICATION_BYTES: usize = 64;

const SEND_A_REPORT: &str = r#"send {"appName":"…","bucket":{"toggles":{"NAME":{"yes":1,"no":0}}}}"#;

#[derive(Clone, Copy)]
pub(super) enum Sender {
    Server,
    Browser,
    UnleashEdge,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    #[serde(default)]
    app_name: String,
    /// Absent in a report that has only the application's own metrics.
    bucket: Option<Bucket>,
    impact_metrics: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
struct Bucket {
    toggles: BTreeMap<String, Counts>,
}

/// What Unleash Edge has collected from its clients.
#[derive(Deserialize)]
struct Bulk {
    metrics: Vec<BulkEntry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BulkEntry {
    app_name: String,
    feature_name: String,
    #[serde(flatten)]
    counts: Counts,
}

struct Converted {
    events: Bytes,
    /// The report has more features than a batch holds.
    is_cut_off: bool,
    for_relay: ForRelay,
}

enum ForRelay {
    AsSent,
    Summed(Usage),
    Bulk(Vec<u8>),
}

async fn admit(call: &Call<'_>) -> Result<Reader, Refusal> {
    let reader = identify(call).await?;
    call.charge(&reader, Purpose::Other).await?;
    Ok(reader)
}

/// Keeps nothing, because an SDK counts from its first poll on. The Python SDK waits for this answer before it asks
/// for features, so an agent must not wait for its upstream.
pub(super) async fn register(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let at = admit(call).await?.environment;
    // An unread body would cost the client its connection.
    if let Ok(body) = Limited::new(body, MAX_REGISTRATION_BYTES).collect().await
        && let Some(relays) = call.context.access.intake.relays.get()
    {
        relays.put(&at, "/client/register", &call.head.headers, &body.to_bytes());
    }
    Ok(accepted())
}

pub(super) async fn report(call: &Call<'_>, sender: Sender, body: Body) -> Result<Response, Refusal> {
    take(call, admit(call).await?, sender, body).await
}

pub(super) async fn take(
    call: &Call<'_>,
    reader: Reader,
    sender: Sender,
    body: Body,
) -> Result<Response, Refusal> {
    let headers = &call.head.headers;
    let coding = Coding::of(headers)?;
    let intake = &call.context.access.intake;
    let event_sender = match sender {
        Sender::Browser => crate::events::Sender::ClientSide,
        Sender::Server | Sender::UnleashEdge => call.context.access.sender_of(&reader),
    };
    let mut claim = intake.reserve(reader.claimant(), call.from, event_sender);
    let at = reader.environment.clone();
    let body = match claim.read(body, MAX_REPORT_BYTES).await {
        Ok(body) => body,
        Err(ReadError::TooLarge) => return Ok(drop_oversized(call, &reader)),
        Err(error @ ReadError::BrokeOff) => {
            return Err(Refusal::new(StatusCode::BAD_REQUEST, error, SEND_A_REPORT));
        }
        Err(ReadError::Crowded(crowded)) => return Err(IntakeError::from(crowded).into()),
    };
    let sent = body.clone();
    let turn = intake.turn(&at.project, event_sender, &claim).await?;
    // The claim moves along, because the work continues if the client disconnects.
    let converted =
        turn.run(move || (coding.open(body).and_then(|report| convert(sender, &report)), claim)).await;
    let (Converted { events, is_cut_off, for_relay }, mut claim) =
        match converted.ok_or(IntakeError::Interrupted)? {
            (Ok(converted), claim) => (converted, claim),
            (Err(BatchError::TooLarge { .. }), _) => return Ok(drop_oversized(call, &reader)),
            (Err(BatchError::Json(error)), _) => {
                let text = format_args!("the body is not a report of metrics: {error}");
                return Err(Refusal::new(StatusCode::BAD_REQUEST, text, SEND_A_REPORT));
            }
            (Err(error), _) => return Err(error.into()),
        };
    claim.grow(events.len()).map_err(IntakeError::from)?;
    let session_id = headers.get("unleash-connection-id").and_then(|id| id.to_str().ok()).map(str::to_owned);
    let upload = Upload {
        body: events,
        coding: Coding::Identity,
        session_id,
        sender: event_sender,
        key: Some(reader.holder.hash().id()),
        is_counted: false,
        claim,
    };
    intake.take(at.clone(), upload).await?;
    if is_cut_off {
        intake.events.count_oversized_report();
        call.context.access.record_gap(&reader);
    }
    // Comes last, because an SDK sends the counts of a refused report again.
    if let Some(relays) = intake.relays.get() {
        match for_relay {
            ForRelay::AsSent => relays.put(&at, "/client/metrics", headers, &sent),
            ForRelay::Summed(usage) => relays.add(&at, &usage),
            ForRelay::Bulk(body) => relays.put(&at, "/client/metrics/bulk", &json_headers(), &body),
        }
    }
    Ok(accepted())
}

/// Only the counter tells the operator, because the SDK sees a success.
pub(super) fn drop_oversized(call: &Call<'_>, reader: &Reader) -> Response {
    call.context.access.record_gap(reader);
    call.context.access.intake.events.count_oversized_report();
    accepted()
}

/// The Python SDK takes no other status.
fn accepted() -> Response {
    StatusCode::ACCEPTED.into_response()
}

fn convert(sender: Sender, report: &[u8]) -> Result<Converted, BatchError> {
    if report.len() > MAX_REPORT_BYTES {
        return Err(BatchError::TooLarge { max_bytes: MAX_REPORT_BYTES });
    }
    Ok(match sender {
        Sender::Server => convert_report(report, |_| ForRelay::AsSent)?,
        Sender::Browser => convert_report(report, ForRelay::Summed)?,
        Sender::UnleashEdge => convert_bulk(report)?,
    })
}

fn convert_report(report: &[u8], for_relay: fn(Usage) -> ForRelay) -> serde_json::Result<Converted> {
    let Report { app_name, bucket, impact_metrics } = serde_json::from_slice(report)?;
    let toggles = bucket.map(|bucket| bucket.toggles).unwrap_or_default();
    let events = batch(toggles.iter().map(|(feature, counts)| event(&app_name, feature, counts)));
    // Unleash, too, takes the counts if these are malformed.
    let impact_metrics =
        impact_metrics.and_then(|list| serde_json::from_str(list.get()).ok()).unwrap_or_default();
    let is_cut_off = toggles.len() > MAX_BATCH_EVENTS;
    Ok(Converted { events, is_cut_off, for_relay: for_relay(Usage { app_name, toggles, impact_metrics }) })
}

fn convert_bulk(report: &[u8]) -> serde_json::Result<Converted> {
    let Bulk { metrics } = serde_json::from_slice(report)?;
    let events =
        batch(metrics.iter().map(|entry| event(&entry.app_name, &entry.feature_name, &entry.counts)));
    let mut members: BTreeMap<String, &RawValue> = serde_json::from_slice(report)?;
    // These are SDK keys of this cluster, which the vendor must not get.
    members.remove("seenTokens");
    let is_cut_off = metrics.len() > MAX_BATCH_EVENTS;
    Ok(Converted { events, is_cut_off, for_relay: ForRelay::Bulk(serde_json::to_vec(&members)?) })
}

fn batch(events: impl Iterator<Item = String>) -> Bytes {
    format!(r#"{{"events":[{}]}}"#, events.take(MAX_BATCH_EVENTS).collect::<Vec<_>>().join(",")).into()
}

fn event(application: &str, feature: &str, Counts { yes, no, variants }: &Counts) -> String {
    let application = &application[..application.floor_char_boundary(MAX_APPLICATION_BYTES)];
    let id = &*Type::Feature.id(feature);
    let event = json!({
        "eventName": id,
        "meridianObject": id,
        "value": format!("{yes} yes, {no} no"),
        "metadata": {"appName": application, "yes": yes, "no": no, "variants": variants},
    });
    event.to_string()
}
