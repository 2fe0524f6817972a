//! The status and service levels of the whole cluster.

use std::time::Duration;

use meridian_model::{EnvironmentRef, Role};
use meridian_proto::admin::diagnosis::Severity;
use meridian_proto::admin::{Answers, ClusterStatusResponse, Diagnosis, GetServiceLevelsResponse, Node};
use meridian_replication::{ListedMember, NodeReport, NodeStatus, NotReady, Readiness};
use meridian_serve::config::Freshness;
use meridian_serve::observability::diagnosis::{Subject, sort_by_severity};
use meridian_serve::observability::slo;

use super::caller::Caller;
use super::{drill, fleet, members};
use crate::{restored, rollout};

mod authority_checks;
mod backup_checks;
mod cluster_checks;
mod edge_checks;
mod facts;
mod fork_checks;
mod history_checks;
mod links;
mod member_checks;
mod policy_checks;
mod progress_checks;
mod queue_checks;
mod settings_checks;
mod staleness_checks;
mod vote_checks;

use facts::{ClusterFacts, is_current};

/// The status before it is cut to what a caller may read, so that the consoles of all callers can share it.
#[derive(Clone)]
pub(crate) struct WholeStatus {
    of_cluster: ClusterStatusResponse,
    /// The rollouts and queued changes that stand still, the rejected versions, the denied clients, the restored environments, and the
    /// histories that fill a disk. `None` stands for an environment that may be any.
    of_environments: Vec<(Option<EnvironmentRef>, Diagnosis)>,
}

/// Works on a node that is not ready too, because operators need it most then.
pub(crate) async fn cluster_status(caller: &Caller) -> ClusterStatusResponse {
    // The rest of the time is for the checks, and for the way back.
    visible_status(caller, whole_status(caller, caller.time_left() * 3 / 4).await)
}

pub(crate) fn visible_status(caller: &Caller, whole: WholeStatus) -> ClusterStatusResponse {
    let mut status = whole.of_cluster;
    // Not among the problems, because one held rollout must not stop a rolling restart.
    let visible = whole.of_environments.into_iter().filter(|(at, _)| match at {
        Some(at) => caller.sees_environment(at),
        None => caller.operator.may(Role::Reader, None),
    });
    status.diagnoses.extend(visible.map(|(_, diagnosis)| diagnosis));
    sort_by_severity(&mut status.diagnoses);
    status
}

/// Gives a late member at most `patience`.
pub(crate) async fn whole_status(caller: &Caller, patience: Duration) -> WholeStatus {
    let handle = caller.handle();
    let freshness = caller.access().stamper.freshness();
    let (reports, mut of_environments, policies) = tokio::join!(
        handle.cluster_within(patience),
        rollout::diagnoses(handle, patience),
        policy_checks::diagnoses(handle)
    );
    let view = handle.catalog().view();
    let histories = history_checks::diagnoses(handle, &reports).await;
    let queues = queue_checks::diagnoses(&view.directory, handle.now_ms());
    let others = rollout::pauses(&view.directory)
        .chain(queues)
        .chain(restored::diagnoses(&view.directory))
        .chain(histories);
    of_environments.extend(others.map(|(at, it)| (Some(at), it)));
    let fleet = view.directory.fleet();
    let seen = ClusterFacts {
        reports: &reports,
        answered_by: handle.node_id(),
        leader: leader(&reports),
        drained: fleet.drained().collect(),
        preferred_regions: &fleet.placement().regions,
        freshness,
        tolerated_silence: handle.tolerated_silence(),
    };
    let has_members = !reports.is_empty();
    let mut diagnoses = if has_members {
        cluster_checks::diagnoses(&seen)
    } else {
        vec![founding(handle.node_id(), &handle.readiness())]
    };
    let findings = diagnoses.iter().filter(|it| it.severity() != Severity::Ok);
    let problems = findings.map(|it| it.seen.clone()).collect();
    if has_members {
        // Not among the problems, because these must not stop a rolling restart.
        diagnoses.extend(vote_checks::redundancy(&reports));
        diagnoses.extend(member_checks::diagnoses(&reports, freshness, meridian_serve::now_ms()));
        diagnoses.extend(progress_checks::risks(&reports));
        diagnoses.extend(fork_checks::lost_entries(&reports));
        diagnoses.extend(
            seen.leader.into_iter().flat_map(|it| backup_checks::diagnoses(&reports, it, handle.now_ms())),
        );
        diagnoses.extend(settings_checks::diagnoses(&reports, fleet.first_tokens()));
        diagnoses.extend(edge_checks::diagnoses(&reports, view.directory.state_version()));
        diagnoses.extend(policies);
    }
    let of_cluster = ClusterStatusResponse {
        cluster_id: handle.cluster_id().to_owned(),
        answered_by: handle.node_id(),
        nodes: nodes(&reports, freshness),
        problems,
        placement: Some(fleet::placement(fleet.placement())),
        diagnoses,
    };
    WholeStatus { of_cluster, of_environments }
}

/// The only diagnosis of a node that knows no members, because every other check would judge an empty list.
fn founding(node_id: u64, readiness: &Readiness) -> Diagnosis {
    let state = match readiness {
        Readiness::NotReady(NotReady::NoMembership { waiting_for }) if !waiting_for.is_empty() => {
            format!(", and waits for {}", waiting_for.join("; "))
        }
        Readiness::NotReady(why) => format!(": {why}"),
        // It has learnt the members in this instant.
        Readiness::Ready => ": ask again".to_owned(),
    };
    Subject::Founding.needs_human(
        format!("node {node_id} is not in a cluster yet{state}"),
        "start every initial member, and let the nodes reach each other's peer ports. A node that joins later \
         needs a join token or `meridian member add`",
    )
}

/// Leaves out the projects that the caller may not read.
pub(super) async fn service_levels(caller: &Caller) -> GetServiceLevelsResponse {
    let mut told = slo::of_cluster(caller.handle()).await;
    let whole = caller.operator.reads_whole_cluster();
    told.levels.retain(|level| {
        let project = level.project.as_str();
        whole || project.is_empty() || project.parse().is_ok_and(|project| caller.sees(&project))
    });
    told
}

/// Picks the newest term, because a partitioned leader still reports that it leads.
fn leader(reports: &[NodeReport]) -> Option<&NodeStatus> {
    let answers = reports.iter().filter_map(|report| report.status.as_ref().ok());
    answers.filter(|status| leads(status)).max_by_key(|status| status.term)
}

/// Sorted by id.
fn nodes(reports: &[NodeReport], freshness: Freshness) -> Vec<Node> {
    let answers = reports.iter().filter_map(|report| report.status.as_ref().ok());
    let longest_log = answers.map(|status| status.last_index).max().unwrap_or(0);
    let leader = leader(reports).map(|status| status.node_id);
    let mut nodes: Vec<Node> =
        reports.iter().map(|report| node(report, leader, longest_log, freshness)).collect();
    nodes.sort_by_key(|node| node.id);
    nodes
}

fn leads(status: &NodeStatus) -> bool {
    status.leader == status.node_id
}

fn node(report: &NodeReport, leader: Option<u64>, longest_log: u64, freshness: Freshness) -> Node {
    let NodeReport { node_id, member, voter, .. } = report.clone();
    let listed = members::node(&ListedMember { node_id, member, voter });
    let known = Node { is_leader: leader == Some(node_id), ..listed };
    let status = match &report.status {
        Ok(status) => status,
        Err(problem) => return Node { problem: problem.clone(), ..known },
    };
    let problem = match (status.ready, status.leader) {
        _ if !status.read_only.is_empty() => format!("read-only: {}", status.read_only),
        (false, _) => status.problem.clone(),
        (true, 0) => "knows no leader: changes wait, reads are served".to_owned(),
        (true, _) if is_current(status, freshness) => String::new(),
        (true, _) => match status.staleness_ms.map(Duration::from_millis) {
            Some(staleness) => {
                format!("stale: it may be missing the changes of the last {} s", staleness.as_secs())
            }
            None => "stale: it has not caught up with a leader since it started".to_owned(),
        },
    };
    Node {
        term: status.term,
        applied_index: status.applied_index,
        lag: longest_log.saturating_sub(status.applied_index),
        fresh_as_of_ms: status.fresh_as_of_ms,
        healthy: problem.is_empty(),
        pid: status.pid,
        problem,
        state_digest: hex::encode(&status.state_digest),
        state_index: status.state_index,
        software_version: status.software_version.clone(),
        staleness_ms: status.staleness_ms,
        service: status.service.cast_signed(),
        streams: status.streams,
        answers: Some(Answers {
            good: status.answers_good,
            failed: status.answers_failed,
            window_ms: status.answers_window_ms,
        }),
        drill: status.drill.as_ref().map(drill::to_proto),
        vitals: status.vitals.clone(),
        clock_ahead_ms: report.clock_ahead_ms,
        ..known
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_replication::{Member, ServiceState};

    use super::*;

    pub(super) fn answered(node_id: u64, leader: Option<u64>, term: u64, applied_index: u64) -> NodeReport {
        let status = NodeStatus {
            node_id,
            term,
            leader: leader.unwrap_or(0),
            last_index: applied_index + 1,
            applied_index,
            ready: true,
            staleness_ms: Some(400),
            state_index: applied_index,
            software_version: "1".to_owned(),
            service: ServiceState::Serving as u32,
            ..NodeStatus::default()
        };
        let member = Member::default();
        NodeReport { node_id, member, voter: true, status: Ok(status), clock_ahead_ms: None }
    }

    pub(super) fn facts(reports: &[NodeReport], answered_by: u64) -> ClusterFacts<'_> {
        ClusterFacts {
            reports,
            answered_by,
            leader: leader(reports),
            drained: [].into(),
            preferred_regions: &[],
            freshness: Freshness::default(),
            tolerated_silence: Duration::from_secs(2),
        }
    }

    #[test]
    fn status_derives_health_lag_and_leader_from_reports() {
        let silent =
            NodeReport { status: Err("no answer within 500 ms".to_owned()), ..answered(4, None, 0, 0) };
        let mut behind = answered(5, Some(1), 3, 40);
        let status = behind.status.as_mut().unwrap();
        (status.ready, status.problem) = (false, "catching up: applied 40 of 100".to_owned());
        let stale = |node_id, staleness_ms| {
            let mut report = answered(node_id, Some(1), 3, 100);
            report.status.as_mut().unwrap().staleness_ms = staleness_ms;
            report
        };
        let reports = [
            stale(6, Some(5_000)),
            stale(7, Some(5_001)),
            stale(8, None),
            silent,
            behind,
            answered(3, None, 3, 90),
            answered(2, Some(2), 2, 80),
            answered(1, Some(1), 3, 100),
        ];

        let shown: Vec<_> = nodes(&reports, Freshness::default())
            .into_iter()
            .map(|node| (node.id, node.is_leader, node.healthy, node.lag, node.problem))
            .collect();

        let problem = |text: &str| text.to_owned();
        assert_eq!(
            shown,
            [
                (1, true, true, 1, problem("")),
                (2, false, true, 21, problem("")),
                (3, false, false, 11, problem("knows no leader: changes wait, reads are served")),
                (4, false, false, 0, problem("no answer within 500 ms")),
                (5, false, false, 61, problem("catching up: applied 40 of 100")),
                (6, false, true, 1, problem("")),
                (7, false, false, 1, problem("stale: it may be missing the changes of the last 5 s")),
                (8, false, false, 1, problem("stale: it has not caught up with a leader since it started")),
            ]
        );
    }
}
