//! `POST /rollout/{project}/{environment}` on the admin listener, for the console's buttons and webhooks.
//!
//! A monitoring system sends a body of its own, so a webhook has its action in the address.

mod alert;
mod pass;
mod seen;
mod stop;

use axum::Router;
use axum::response::Response;
use axum::routing::MethodFilter;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views;
use meridian_flags::findings::rule;
use meridian_model::Role;
use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::finding::Severity;
use meridian_proto::admin::{ChangeRolloutRequest, Finding};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use self::alert::{Alert, MAX_BODY_BYTES};
use self::seen::Seen;
use super::gateway::{self, Call, Query, Source, in_environment};
use crate::admin::rollout::{additions_to, undone_by_abort};
use crate::console::Need;

pub fn routes() -> Router<Source> {
    let change =
        in_environment(MethodFilter::POST, |_| Need { role: Role::Publisher, takes_stops: true }, change);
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
    seen: Option<Seen>,
}

async fn change(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, body } = call;
    let webhook = Webhook::of(&mut query)?;
    query
        .finish("action, and reason and version with it; action=stop has id and value instead of version, and action=pass has check and id")?;
    session.check_place(matches!(webhook, Some(Webhook { effect: Effect::Stop { .. }, .. })))?;
    let is_webhook = webhook.is_some();
    let Step { action, reason, version, stage, request_id, seen } = match webhook {
        None => gateway::read(body, MAX_BODY_BYTES, |bytes| serde_json::from_slice::<Step>(bytes)).await?,
        Some(Webhook { effect, reason }) => match (effect, Alert::read(body, reason).await) {
            (_, Err(why)) => return gateway::respond(move || json!({ "ignored": why })).await,
            (Effect::Stop { id, value }, Ok(alert)) => {
                let answer =
                    Box::pin(stop::stop(&session, stop::Flag { project, environment, id, value }, alert))
                        .await?;
                return gateway::respond(move || answer).await;
            }
            // A body that cannot be read may have said that the alert is resolved.
            (Effect::Pass(_), Ok(Alert { began_ms: None, .. })) => {
                return Err(Status::invalid_argument(
                    "action=pass needs the body of a firing alert, with its startsAt",
                ));
            }
            (Effect::Pass(asked), Ok(_)) => {
                let answer = Box::pin(pass::pass(&session, project, environment, asked)).await?;
                return gateway::respond(move || answer).await;
            }
            (Effect::Rollout { action, version }, Ok(Alert { reason, .. })) => Step {
                action,
                reason,
                version,
                request_id: uuid::Uuid::new_v4().to_string(),
                ..Step::default()
            },
        },
    };
    let action = Action::from_str_name(&format!("ACTION_{}", action.to_uppercase()));
    let unknown = "action is missing or unknown: use pause, resume, advance or abort";
    let action = action.ok_or_else(|| Status::invalid_argument(unknown))?.into();
    let asked = ChangeRolloutRequest { project, environment, action, reason, version, stage, request_id };
    if let Some(seen) = seen {
        seen.check(&session.caller, &asked).await?;
    }
    let mut ignored = Ok(None);
    if is_webhook && asked.action() == Action::Abort {
        ignored = session.abort_unless_mitigation(asked.clone()).await;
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
    effect: Effect,
    reason: Option<String>,
}

enum Effect {
    /// Version 0 is the running rollout.
    Rollout {
        action: String,
        version: u64,
    },
    Stop {
        id: String,
        value: Option<String>,
    },
    Pass(pass::Pass),
}

impl Webhook {
    fn of(query: &mut Query) -> Result<Option<Self>, Status> {
        let Some(action) = query.text("action") else { return Ok(None) };
        let effect = match action.as_str() {
            "abort" | "pause" => Effect::Rollout { action, version: query.parse("version")?.unwrap_or(0) },
            "stop" => {
                let id = query.text("id").filter(|id| !id.is_empty());
                Effect::Stop {
                    id: id
                        .ok_or_else(|| Status::invalid_argument("action=stop needs a flag: add id=NAME"))?,
                    value: query.text("value"),
                }
            }
            "pass" => match (query.text("check"), query.text("id")) {
                (Some(check), Some(id)) => Effect::Pass(pass::Pass { check, id }),
                _ => return Err(Status::invalid_argument("action=pass needs check=NAME and id=FLAG")),
            },
            _ => {
                let text = "the action in the address is stop, abort, pause or pass, which are safe to repeat: put others into the body";
                return Err(Status::invalid_argument(text));
            }
        };
        Ok(Some(Self { effect, reason: query.text("reason") }))
    }
}
