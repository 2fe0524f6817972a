//! The JSON messages of the console, filtered by the operator's permissions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views;
use meridian_model::Name;
use meridian_proto::admin::diagnosis::Severity;
use meridian_proto::admin::rollout::State;
use meridian_proto::admin::{Diagnosis, ListRolloutsRequest, Rollout, TailEventsResponse};
use meridian_proto::raft::ServedVersion;
use meridian_serve::events::peer_activity::MAX_ENVIRONMENTS;
use meridian_serve::now_ms;
use serde_json::{Value, json};

use super::{Caller, Cluster, Message};
use crate::admin::cluster::visible_status;
use crate::admin::rollout::list::{rollouts, running_rollouts};
use crate::admin::traffic::visible_traffic;

/// What changed last, as far as an operator reads it at a glance.
const MAX_SHOWN_RELEASES: usize = 10;

/// The first project by name that the caller may read.
pub(super) fn first_project(caller: &Caller) -> Option<Name> {
    let view = caller.view().ok()?;
    view.directory.projects().map(|(name, _)| name).find(|name| caller.sees_within(name)).cloned()
}

/// Environments with their newest releases, and the rollouts that led to those.
pub(super) async fn environments_json(caller: &Caller, project: &Name) -> Vec<Value> {
    // Precedes the rollouts, because a new release without its rollout would show regions as lagging.
    let view = caller.handle().catalog().view();
    let asked = ListRolloutsRequest { project: project.to_string(), ..Default::default() };
    let described = rollouts(caller, &asked, Default::default()).await.unwrap_or_default();
    let mut rollouts: BTreeMap<_, _> =
        DescribedRollout::all(&described).map(|it| (it.base.environment.clone(), it)).collect();
    let environments = view
        .directory
        .environments_of(project)
        .filter(|(at, _)| caller.sees_environment(at))
        .take(MAX_ENVIRONMENTS)
        .map(|(at, head)| {
            let (name, version) = (at.environment.as_str(), head.head);
            let newest = view.directory.release(at, version).map(|release| {
            json!({ "author": release.author, "message": release.message, "time_ms": release.time_ms })
});
            // A rollout that ends early makes one more version.
            let is_current =
                |it: &Rollout| version <= it.newest_version + u64::from(it.state() != State::Done);
            let rollout = rollouts.remove(name).filter(|it| is_current(&it.base)).map(views::Rollout::from);
            json!({ "name": name, "version": version, "newest": newest, "rollout": rollout })
        });
    environments.collect()
}

/// The running rollouts and the newest releases of all environments that the caller may read.
pub(super) async fn overview_json(caller: &Caller) -> Value {
    let directory = &caller.handle().catalog().view().directory;
    let running = directory.running_rollouts().map(|(at, _)| at).filter(|at| caller.sees_environment(at));
    let described = running_rollouts(caller, directory, running.cloned().collect()).await;
    let rollouts: Vec<_> = DescribedRollout::all(&described).map(views::Rollout::from).collect();
    let seen = directory.environments().filter(|(at, _)| caller.sees_environment(at));
    let mut newest: Vec<_> =
        seen.filter_map(|(at, found)| Some((at, directory.release(at, found.head)?))).collect();
    newest.sort_by_key(|(_, release)| Reverse(release.time_ms));
    let releases = newest.iter().take(MAX_SHOWN_RELEASES).map(|(at, release)| {
        json!({
            "project": at.project.as_str(), "environment": at.environment.as_str(), "version": release.version,
            "author": release.author, "message": release.message, "time_ms": release.time_ms,
        })
    });
    json!({ "rollouts": rollouts, "releases": releases.collect::<Value>() })
}

/// Adds the version of each environment that a node serves.
pub(super) fn project_json(
    project: &Name,
    environments: Vec<Value>,
    served: BTreeMap<u64, Vec<ServedVersion>>,
) -> Value {
    let by_environment = |served: Vec<ServedVersion>| {
        served.into_iter().map(|served| (served.environment, served.version)).collect()
    };
    let served: BTreeMap<u64, BTreeMap<String, u64>> =
        served.into_iter().map(|(node, served)| (node, by_environment(served))).collect();
    json!({
        "name": project.as_str(), "environments": environments, "served": served,
    })
}

pub(super) fn cluster_json(caller: &Caller, cluster: &Cluster) -> Value {
    let status = visible_status(caller, cluster.status.clone());
    let diagnoses = status.diagnoses.iter().filter(|it| it.severity() != Severity::Ok).map(as_own_view);
    let traffic = views::Traffic::from(visible_traffic(caller, &cluster.traffic));
    json!({
        "now_ms": now_ms(),
        "freshness": views::Freshness::from(caller.freshness()),
        "status": views::Status::from(status.clone()),
        "diagnoses": views::Diagnoses::from(diagnoses.collect::<Vec<_>>()).diagnoses,
        "traffic": traffic,
        "traffic_note": traffic.refusals().map(|refusals| refusals.to_string()),
    })
}

/// A page asks one node, and that node cannot tell a lost quorum from its own isolation.
fn as_own_view(diagnosis: &Diagnosis) -> Diagnosis {
    let seen = diagnosis.seen.replacen(meridian_client::Error::QUORUM_LOST, "as this node sees it, ", 1);
    Diagnosis { seen, ..diagnosis.clone() }
}

pub(super) fn events(message: TailEventsResponse) -> Option<Message> {
    let TailEventsResponse { events, skipped, .. } = message;
    if events.is_empty() && skipped == 0 {
        return None;
    }
    let events: Vec<_> = events.into_iter().map(views::LiveEvent::from).collect();
    Some(Message { topic: "events", data: json!({ "events": events, "skipped": skipped }) })
}
