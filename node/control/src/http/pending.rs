//! The routes with which the flags page follows a running rollout and a stop, and shows and changes its queue.

use axum::Router;
use axum::response::Response;
use axum::routing::MethodFilter;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views;
use meridian_model::Role;
use meridian_proto::admin::ListRolloutsRequest;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::{AmendRequest, DescribeRolloutsRequest, Goal, Selection};
use meridian_serve::grpc::lookup;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway::{self, Call, Source, in_environment};
use crate::admin::rollout::pending::{carried, preview_queued};

/// Bounds an answer that a page asks for every two seconds.
const MAX_CARRIED_IDS: usize = 1_000;

/// Fits the id of an object.
const MAX_BODY_BYTES: usize = 64 << 10;

pub(super) fn routes() -> Router<Source> {
    const ROLLOUT: &str = "/console/rollout/{project}/{environment}";
    const ARRIVAL: &str = "/console/arrival/{project}/{environment}";
    const QUEUE: &str = "/console/queue/{project}/{environment}";
    Router::new()
        .route(ROLLOUT, in_environment(MethodFilter::GET, |_| Role::Reader, rollout))
        .route(ARRIVAL, in_environment(MethodFilter::GET, |_| Role::Reader, arrival))
        .route(QUEUE, in_environment(MethodFilter::GET, |_| Role::Reader, queued))
        .route(QUEUE, in_environment(MethodFilter::POST, |_| Role::Publisher, change_queue))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueueStep {
    action: QueueAction,
    request_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum QueueAction {
    /// Drops the change that has this object.
    Remove(String),
    Resume,
}

async fn rollout(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, query, .. } = call;
    query.finish("no parameter")?;
    let at = lookup::environment_name(&project, &environment)?;
    let mut asked = DescribeRolloutsRequest::default();
    asked.base = Some(ListRolloutsRequest { project, environment, running: true, version: 0 });
    let described = session.call(AdminV2::describe_rollouts, asked).await?;
    let Some(rollout) = DescribedRollout::all(&described).next().map(views::Rollout::from) else {
        return gateway::respond(|| Value::Null).await;
    };
    let carried = carried(&session.caller, &at, rollout.from_version, rollout.newest_version).await?;
    let mut json = json!(rollout);
    json["stands_still"] = described.base.is_some_and(|listed| listed.may_be_stale).into();
    json["carries"] = carried.first.iter().take(MAX_CARRIED_IDS).map(|changed| &*changed.id).collect();
    json["carries_total"] = carried.total.into();
    gateway::respond(move || json).await
}

/// The verdict on a kill switch. `unconfirmed` names the nodes and edges that are not known to serve it.
async fn arrival(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let version = query.parse("version")?.unwrap_or(0);
    query.finish("version")?;
    let mut asked = DescribeRolloutsRequest::default();
    asked.base = Some(ListRolloutsRequest { project, environment, running: false, version });
    asked.set_goal(Goal::Everywhere);
    let described = session.call(AdminV2::describe_rollouts, asked).await?;
    let mut count = views::ClientCount::of(&described)
        .ok_or_else(|| Status::invalid_argument("the parameter version is missing"))?;
    let arrival = described.arrival.unwrap_or_default();
    let unconfirmed = std::mem::take(&mut count.unconfirmed).sentence("the kill switch");
    let json = json!({
        "verdict": views::verdict_name(arrival.verdict()),
        "unconfirmed": unconfirmed,
        "clients": count.sentence("the kill switch"),
        "is_counting": arrival.is_counting,
    });
    gateway::respond(move || json).await
}

async fn queued(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let id = query.text("id").unwrap_or_default();
    query.finish("id")?;
    let at = lookup::environment_name(&project, &environment)?;
    let receipt = preview_queued(&session.caller, &at, &id).await?;
    let changed = receipt.changed.iter().zip(&receipt.consequences).map(|(changed, words)| {
        json!({ "id": changed.id, "effect": changed.effect, "before": words.before, "after": words.after })
    });
    let json = json!({ "changed": changed.collect::<Value>(), "diff": receipt.diff });
    gateway::respond(move || json).await
}

async fn change_queue(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, query, body } = call;
    query.finish("the body")?;
    let step: QueueStep = gateway::read(body, MAX_BODY_BYTES, |bytes| serde_json::from_slice(bytes)).await?;
    let mut asked = AmendRequest::default();
    asked.project = project;
    asked.environment = environment;
    asked.request_id = step.request_id;
    asked.amendment = Some(match step.action {
        QueueAction::Remove(id) => {
            let mut selection = Selection::default();
            selection.objects.push(id);
            Amendment::RemoveQueued(selection)
        }
        QueueAction::Resume => Amendment::ResumeQueue(true),
    });
    session.amend(asked).await?;
    gateway::respond(|| json!({})).await
}
