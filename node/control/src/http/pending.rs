//! The routes with which the console follows rollouts and the arrival of a version, and shows and changes queues.

use std::sync::Arc;

use axum::Router;
use axum::response::Response;
use axum::routing::MethodFilter;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views;
use meridian_model::queue::QueuedChange;
use meridian_model::{EnvironmentRef, Name, Role};
use meridian_proto::admin::ListRolloutsRequest;
use meridian_proto::admin_v2::admin_service_server::AdminService as AdminV2;
use meridian_proto::admin_v2::amend_request::Amendment;
use meridian_proto::admin_v2::{
    AmendRequest, DescribeRolloutsRequest, Goal, ListEnvironmentsRequest, SeenChange, SeenQueue, Selection,
    WriteRequest,
};
use meridian_serve::grpc::lookup;
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use super::gateway::{self, Call, Query, Source, in_environment, in_project};
use crate::admin::rollout::pending::{carried, preview_queued};
use crate::admin::v2::{queue, write};
use crate::console::Session;

/// Bounds an answer that a page asks for every two seconds.
const MAX_CARRIED_IDS: usize = 1_000;

/// Fits a reason and the numbers of a full queue.
const MAX_BODY_BYTES: usize = 16 << 10;

pub(super) fn routes() -> Router<Source> {
    const ROLLOUT: &str = "/console/rollout/{project}/{environment}";
    const ARRIVAL: &str = "/console/arrival/{project}/{environment}";
    const QUEUE: &str = "/console/queue/{project}/{environment}";
    Router::new()
        .route("/console/pending/{project}", in_project(pending))
        .route(ROLLOUT, in_environment(MethodFilter::GET, |_| Role::Reader, rollout))
        .route(ARRIVAL, in_environment(MethodFilter::GET, |_| Role::Reader, arrival))
        .route(QUEUE, in_environment(MethodFilter::GET, |_| Role::Reader, queued))
        .route(QUEUE, in_environment(MethodFilter::POST, |_| Role::Publisher, change_queue))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueueStep {
    action: QueueAction,
    #[serde(default)]
    reason: String,
    request_id: String,
    seen: Option<Seen>,
}

/// As `SeenQueue` of the admin API.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Seen {
    version: u64,
    changes: Vec<SeenEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SeenEntry {
    number: u64,
    steps_done: u32,
    halted_ms: Option<u64>,
}

impl From<Seen> for SeenQueue {
    fn from(seen: Seen) -> Self {
        let change = |SeenEntry { number, steps_done, halted_ms }| {
            let mut change = SeenChange::default();
            (change.number, change.steps_done, change.halted_ms) =
                (number, steps_done, halted_ms.unwrap_or(0));
            change
        };
        let mut message = Self::default();
        (message.version, message.changes) = (seen.version, seen.changes.into_iter().map(change).collect());
        message
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum QueueAction {
    Approve(u64),
    Remove(u64),
    Pause,
    Resume,
}

/// Asks no other node and reads no document, because each open page polls it.
async fn pending(session: Session, project: Name, query: Query) -> Result<Response, Status> {
    query.finish("no parameter")?;
    let caller = &session.caller;
    let freshness = views::Freshness::from(caller.freshness());
    let directory = &caller.view()?.directory;
    let entry = |(number, change): (u64, &Arc<QueuedChange>)| {
        let mut json = json!(views::QueuedChange::from(queue::entry(directory, number, change)));
        json["is_own"] = queue::is_own(caller, change).into();
        json["is_closing"] = change.plan.is_closing().into();
        json
    };
    let environment = |at: &EnvironmentRef| {
        let stops = directory.listed_pins(at).filter(|pin| pin.stop.is_some());
        json!({
            "name": at.environment.as_str(),
            "version": directory.head(at),
            "rollout": directory.running_rollout(at).map(|running| running.version),
            "newest_stop": stops.map(|pin| pin.version).max(),
            "queue": directory.queue(at).map(entry).collect::<Value>(),
            "dropped": directory.dropped(at).map(entry).collect::<Value>(),
        })
    };
    let visible =
        directory.environments_of(&project).map(|(at, _)| at).filter(|at| caller.sees_environment(at));
    let json = json!({ "environments": visible.map(environment).collect::<Value>(), "freshness": freshness });
    gateway::respond(move || json).await
}

/// The running rollout. With `version`, the one of that version, if it is the last one.
async fn rollout(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let version: Option<u64> = query.parse("version")?;
    query.finish("version")?;
    let at = lookup::environment_name(&project, &environment)?;
    let mut asked = DescribeRolloutsRequest::default();
    asked.base = Some(ListRolloutsRequest { project, environment, running: version.is_none(), version: 0 });
    let described = session.call(AdminV2::describe_rollouts, asked).await?;
    let mut all = DescribedRollout::all(&described).map(views::Rollout::from);
    let Some(rollout) = all.find(|it| version.is_none_or(|version| version == it.version)) else {
        return gateway::respond(|| Value::Null).await;
    };
    let mut json = json!(rollout);
    json["stands_still"] = described.base.as_ref().is_some_and(|listed| listed.may_be_stale).into();
    if views::is_running(rollout.state) {
        let carried = carried(&session.caller, &at, rollout.from_version, rollout.newest_version).await?;
        json["carries"] = carried.first.iter().take(MAX_CARRIED_IDS).map(|changed| &*changed.id).collect();
        json["carries_total"] = carried.total.into();
    }
    gateway::respond(move || json).await
}

/// The verdict on a version. `unconfirmed` names the nodes and edges that are not known to serve it.
async fn arrival(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let version = query.parse("version")?.unwrap_or(0);
    let is_stop = query.parse("stop")?.unwrap_or(false);
    query.finish("version or stop")?;
    let (goal, what) = if is_stop {
        (Goal::Everywhere, "the kill switch".to_owned())
    } else {
        (Goal::Done, format!("version {version}"))
    };
    let mut asked = DescribeRolloutsRequest::default();
    asked.base = Some(ListRolloutsRequest { project, environment, running: false, version });
    asked.set_goal(goal);
    let described = session.call(AdminV2::describe_rollouts, asked).await?;
    let mut count = views::ClientCount::of(&described)
        .ok_or_else(|| Status::invalid_argument("the parameter version is missing"))?;
    let arrival = described.arrival.unwrap_or_default();
    let unconfirmed = std::mem::take(&mut count.unconfirmed).sentence(&what);
    let json = json!({
        "verdict": views::verdict_name(arrival.verdict()),
        "unconfirmed": unconfirmed,
        "clients": count.sentence(&what),
        "is_counting": arrival.is_counting,
    });
    gateway::respond(move || json).await
}

/// The steps of a queued change, as `meridian queue show` has them, and the dry run of the next one.
async fn queued(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, mut query, .. } = call;
    let number = query.parse("number")?.unwrap_or(0);
    query.finish("number")?;
    let at = lookup::environment_name(&project, &environment)?;
    // It is read first, so that an approval is refused if the descriptions are of a later version.
    let version = session.caller.view()?.directory.head(&at);
    let mut asked = ListEnvironmentsRequest::default();
    (asked.project, asked.environment, asked.describe_queued) = (project, environment, number);
    let listed = session.call(AdminV2::list_environments, asked).await?;
    let change = queue::find(&session.caller.view()?.directory, &at, number)?.clone();
    let entry = listed.environments.into_iter().flat_map(|it| it.queue).find(|entry| entry.number == number);
    let steps = views::QueuedChange::from(entry.unwrap_or_default()).steps;
    let receipt = preview_queued(&session.caller, &at, &(number, change)).await?;
    let outcome = views::ChangedObjects::new(&WriteRequest::default(), write::response(receipt));
    gateway::respond(move || json!({ "version": version, "steps": steps, "outcome": outcome })).await
}

async fn change_queue(call: Call) -> Result<Response, Status> {
    let Call { session, project, environment, query, body } = call;
    query.finish("the body")?;
    let step: QueueStep = gateway::read(body, MAX_BODY_BYTES, |bytes| serde_json::from_slice(bytes)).await?;
    let mut asked = AmendRequest::default();
    (asked.project, asked.environment) = (project, environment);
    (asked.request_id, asked.reason) = (step.request_id, step.reason);
    asked.seen = step.seen.map(SeenQueue::from);
    asked.amendment = Some(match step.action {
        QueueAction::Approve(number) => Amendment::Approve(number),
        QueueAction::Remove(number) => Amendment::RemoveQueued(selection(number)),
        QueueAction::Pause => Amendment::PauseQueue(true),
        QueueAction::Resume => Amendment::ResumeQueue(true),
    });
    session.amend(asked).await?;
    session.catch_up().await;
    gateway::respond(|| json!({})).await
}

fn selection(number: u64) -> Selection {
    let mut selection = Selection::default();
    selection.objects = vec![number.to_string()];
    selection
}
