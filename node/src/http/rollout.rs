//! `POST /rollout/{project}/{environment}` on the admin listener, for the console's buttons and webhooks.
//!
//! A monitoring system sends a body of its own, so a webhook has its action in the address.

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::routing::post;
use meridian_model::Role;
use meridian_proto::admin::ChangeRolloutRequest;
use meridian_proto::admin::change_rollout_request::Action;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::gateway::{self, Query, Source};

/// Fits a group of about a thousand alerts.
const MAX_BODY_BYTES: usize = 1 << 20;

/// An alert's text is cut, because a refusal would let the rollout go on.
const MAX_ALERT_CHARS: usize = 200;

pub(crate) fn routes() -> Router<Source> {
    Router::new().route("/rollout/{project}/{environment}", post(change))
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

async fn change(
    State(source): State<Source>,
    Path((project, environment)): Path<(String, String)>,
    request: Request,
) -> Response {
    let mut query = Query::of(&request);
    let served = source.serve(request, Role::Publisher, Some(project.clone()), |session, body| async move {
        let webhook = query.text("action").map(|action| (action, query.text("reason")));
        query.finish("action, and reason with it")?;
        if webhook.as_ref().is_some_and(|(action, _)| !["abort", "pause"].contains(&action.as_str())) {
            let text = "the action in the address is abort or pause, which are safe to repeat: put others into the body";
            return Err(Status::invalid_argument(text));
        }
        let is_webhook = webhook.is_some();
        let Some(Step { action, reason, version, stage, request_id }) = read(body, webhook).await? else {
            return gateway::respond(|| json!({ "ignored": "the alert is resolved" })).await;
        };
        let action = Action::from_str_name(&format!("ACTION_{}", action.to_uppercase()));
        let action = action
            .ok_or_else(|| {
                Status::invalid_argument("action is missing or unknown: use pause, resume, advance or abort")
            })?
            .into();
        let asked = ChangeRolloutRequest { project, environment, action, reason, version, stage, request_id };
        match session.change_rollout(asked.clone()).await {
            Ok(rollout) => {
                gateway::respond(move || json!({ "rollout": meridian_ctl::json::rollout(rollout) })).await
            }
            // Alerts also fire between rollouts, and their sender would report a failed notification.
            Err(status)
                if is_webhook
                    && status.code() == Code::FailedPrecondition
                    && session.is_idle(&asked.project, &asked.environment).await? =>
            {
                gateway::respond(|| json!({ "ignored": "no rollout is running" })).await
            }
            Err(status) => Err(status),
        }
    });
    served.await
}

/// `webhook` is the action and the reason in the address. Returns `None` for an alert that is resolved.
async fn read(body: Body, webhook: Option<(String, Option<String>)>) -> Result<Option<Step>, Status> {
    let step = gateway::read(body, MAX_BODY_BYTES, |bytes| {
        let Some((action, reason)) = webhook else { return serde_json::from_slice(bytes).map(Some) };
        let sent: Value = serde_json::from_slice(bytes).unwrap_or_default();
        let reason = reason.unwrap_or_else(|| reason_of(&sent));
        // The `version` of an alert is a text, and names its format.
        let version = sent["version"].as_u64().unwrap_or(0);
        Ok((sent["status"] != "resolved").then(|| Step { action, reason, version, ..Step::default() }))
    });
    step.await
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
    format!("alert {name}: {summary}").replace(char::is_control, " ").chars().take(MAX_ALERT_CHARS).collect()
}
