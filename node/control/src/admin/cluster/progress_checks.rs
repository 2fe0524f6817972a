//! Diagnoses a leader without progress, and the links that can cause that.

use meridian_proto::admin::Diagnosis;
use meridian_proto::raft::Stall;
use meridian_replication::{NodeReport, NodeStatus};
use meridian_serve::observability::diagnosis::{Subject, list};

/// Longer than a probe's connection needs to recover from a short cut.
const MIN_FAILING_MS: u64 = 10_000;

const CHECK_LINKS: &str =
    "check the firewalls and the MTU between the voters' peer ports, in both directions";

pub(super) fn stall(leader: &NodeStatus) -> Option<Diagnosis> {
    let (cause, advice) = match leader.stall() {
        Stall::Unspecified => return None,
        Stall::Blocked => ("its links to a majority lose large packets or inbound connections", CHECK_LINKS),
        Stall::PortClosed => (
            "the other voters cannot connect to its public gRPC port",
            "check the firewall in front of that port and the node's file descriptors, or move the lead with `meridian leader transfer` from its machine",
        ),
        Stall::NoLease => (
            "the voters answer it too late",
            "repair the slow links, or give all nodes a slower `raft.profile`",
        ),
        Stall::NoCommit => (
            "its entries are not committed in time",
            "check the voters' disks, and the bandwidth between them",
        ),
    };
    Some(
        Subject::Leader
            .needs_human(format!("node {} leads, but {cause}: changes can fail", leader.node_id), advice)
            .about(&[leader.node_id]),
    )
}

/// Names the voters that avoid the lead, and the links on which only small calls pass.
pub(super) fn risks(reports: &[NodeReport]) -> Vec<Diagnosis> {
    let mut findings = Vec::new();
    for status in reports.iter().filter_map(|report| report.status.as_ref().ok()) {
        let id = status.node_id;
        let is_failing =
            |peer: &u64| status.failing_probes_ms.get(peer).is_some_and(|ms| *ms >= MIN_FAILING_MS);
        let peers: Vec<_> = status.reached.iter().copied().filter(is_failing).collect();
        if !peers.is_empty() {
            let seen = format!("only small calls of node {id} reach node {}", list(&peers));
            findings.push(Subject::Leader.warning(seen, CHECK_LINKS));
        }
        if status.is_backing_off && status.leader != id {
            findings.push(Subject::Leader.warning(
                format!("node {id} avoids the lead, because it made no progress as leader or has no file descriptors"),
                "read its log, and check its network. With sound links it can lead again within ten minutes",
            ));
        }
    }
    findings
}
