//! `POST /rollout/{project}/{environment}` on the admin listener, for the console's buttons and webhooks.
//!
//! A monitoring system sends a body of its own, so a webhook has its action in the address. A webhook is a
//! brake: nothing in its body refuses it, because senders do not repeat a refused request.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use axum::routing::MethodFilter;
use http_body_util::BodyExt as _;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views;
use meridian_flags::formats::rule;
use meridian_model::Role;
use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::finding::Severity;
use meridian_proto::admin::{ChangeRolloutRequest, Finding};
use meridian_proto::formats::without_byte_order_mark;
use meridian_replication::platform::offload;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway::{self, Call, Query, Source, in_environment};
use crate::admin::rollout::{additions_to, undone_by_abort};

/// Fits a group of about a thousand alerts.
const MAX_BODY_BYTES: usize = 1 << 20;

/// Fits into the bytes of a reason in any script.
const MAX_REASON_CHARS: usize = 200;

/// A webhook acts without its body after this time.
const BODY_TIMEOUT: Duration = Duration::from_secs(2);

const DEFAULT_REASON: &str = "webhook";

pub fn routes() -> Router<Source> {
    let change = in_environment(MethodFilter::POST, |_| Role::Publisher, change);
    Router::new().route("/rollout/{project}/{environment}", change)
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Step {
    action: String,
    reason: String,
    version: u64,
    stage: u32,
    request_id: String,
}

async fn change(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, body } = call;
    let webhook = Webhook::of(&mut query)?;
    query.finish("action, and reason and version with it")?;
    let is_webhook = webhook.is_some();
    let step = match webhook {
        Some(webhook) => webhook.step(body).await,
        None => Some(gateway::read(body, MAX_BODY_BYTES, |bytes| serde_json::from_slice(bytes)).await?),
    };
    let Some(Step { action, reason, version, stage, request_id }) = step else {
        return gateway::respond(|| json!({ "ignored": "the alert is resolved" })).await;
    };
    let action = Action::from_str_name(&format!("ACTION_{}", action.to_uppercase()));
    let unknown = "action is missing or unknown: use pause, resume, advance or abort";
    let action = action.ok_or_else(|| Status::invalid_argument(unknown))?.into();
    let asked = ChangeRolloutRequest { project, environment, action, reason, version, stage, request_id };
    let mut ignored = Ok(None);
    if is_webhook && asked.action() == Action::Abort {
        ignored = session.abort_unless_retreat(asked.clone()).await;
    }
    let changed = match ignored {
        Ok(Some(why)) => return gateway::respond(move || json!({ "ignored": why })).await,
        // After a webhook's abort this repeats its request id, and so only fetches the rollout from the leader.
        Ok(None) => session.change_rollout(asked.clone()).await,
        Err(status) => Err(status),
    };
    match changed {
        Ok(rollout) => {
            let additions = additions_to(&session.caller, &rollout);
            let described = DescribedRollout::new(rollout.clone(), additions);
            let mut body = json!({ "rollout": views::Rollout::from(described) });
            if asked.action() == Action::Abort && !is_webhook {
                // Null if this node cannot tell, because it lags.
                let undone = undone_by_abort(&session.caller, &rollout).await;
                body["warnings"] = undone.map_or(Value::Null, |all| all.into_iter().map(pin_ended).collect());
            }
            gateway::respond(move || body).await
        }
        // Alerts also fire between rollouts, and their sender would report a failed notification.
        Err(status) if is_webhook && session.had_no_rollout(&asked, &status).await? => {
            gateway::respond(|| json!({ "ignored": "no rollout is running" })).await
        }
        Err(status) => Err(status),
    }
}

fn pin_ended(message: String) -> Value {
    let severity = Severity::Warning.into();
    json!(views::FindingView::from(Finding {
        path: "$".into(),
        rule: rule::PIN_ENDED.into(),
        message,
        severity
    }))
}

/// The parameters in the address.
struct Webhook {
    action: String,
    reason: Option<String>,
    /// 0: the running rollout.
    version: u64,
}

impl Webhook {
    fn of(query: &mut Query) -> Result<Option<Self>, Status> {
        let Some(action) = query.text("action") else { return Ok(None) };
        if !["abort", "pause"].contains(&action.as_str()) {
            let text = "the action in the address is abort or pause, which are safe to repeat: put others into the body";
            return Err(Status::invalid_argument(text));
        }
        Ok(Some(Self { action, reason: query.text("reason"), version: query.parse("version")?.unwrap_or(0) }))
    }

    /// Returns `None` for an alert that is resolved.
    async fn step(self, body: Body) -> Option<Step> {
        let Self { action, reason, version } = self;
        let bytes =
            tokio::time::timeout(BODY_TIMEOUT, collect(body)).await.ok().flatten().unwrap_or_default();
        let read = offload(move || {
            let text = String::from_utf8_lossy(without_byte_order_mark(&bytes));
            let sent: Value = serde_json::from_str(&text).unwrap_or_default();
            (sent["status"] != "resolved").then(|| reason_of(&sent))
        });
        let sent = read.await.unwrap_or(Some(String::new()))?;
        let reason = reason.into_iter().chain([sent]).find_map(|text| writable(&text));
        let reason = reason.unwrap_or_else(|| DEFAULT_REASON.to_owned());
        Some(Step { action, reason, version, stage: 0, request_id: uuid::Uuid::new_v4().to_string() })
    }
}

/// `None` for a body that is broken or too large. That is read to its end too, so that the sender gets the answer.
async fn collect(mut body: Body) -> Option<Vec<u8>> {
    let mut kept = Some(Vec::new());
    while let Some(frame) = body.frame().await {
        let data = frame.ok()?.into_data().unwrap_or_default();
        kept = kept.filter(|kept| kept.len() + data.len() <= MAX_BODY_BYTES);
        kept.iter_mut().for_each(|kept| kept.extend_from_slice(&data));
    }
    kept
}

/// The text as a reason that the leader accepts. `None` if it is blank.
fn writable(text: &str) -> Option<String> {
    let plain = text.chars().map(|character| if character.is_control() { ' ' } else { character });
    let cut: String =
        plain.skip_while(|character| character.is_whitespace()).take(MAX_REASON_CHARS).collect();
    (!cut.is_empty()).then_some(cut)
}

/// Describes the first firing alert in the format of Alertmanager and Grafana.
fn reason_of(sent: &Value) -> String {
    let mut alerts = sent["alerts"].as_array().into_iter().flatten();
    let Some(alert) = alerts.find(|alert| alert["status"] == "firing") else {
        // `max_alerts` may have cut off those that fire.
        let fallback = if sent["status"] == "firing" { "an alert fires" } else { "" };
        return sent["reason"].as_str().unwrap_or(fallback).to_owned();
    };
    let name = alert["labels"]["alertname"].as_str().unwrap_or("without a name");
    let summary = alert["annotations"]["summary"].as_str().unwrap_or("firing");
    format!("alert {name}: {summary}")
}
