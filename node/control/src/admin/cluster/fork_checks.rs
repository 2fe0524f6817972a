//! Diagnoses the nodes whose history is not the cluster's: a rival, and a voter that has lost entries.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::admin::Diagnosis;
use meridian_proto::raft::Rival;
use meridian_replication::{NodeReport, NodeStatus, OTHER_DIRECTORY};
use meridian_serve::observability::diagnosis::Subject;

/// Replaces each advice to remove a node for which [`may_be_recovered`] holds.
pub(super) const KEEP_IT: &str = "keep that node and its disk, because it may have the only copy of a kill \
    switch, and follow `meridian help MeridianTwoHistories`";

pub(super) fn rivals(reports: &[NodeReport]) -> Vec<Diagnosis> {
    let found = statuses(reports).flat_map(|status| &status.rivals);
    let by_id: BTreeMap<_, _> = found.map(|rival| (rival.node_id, rival)).collect();
    let describe = |Rival { node_id, peer_address, objection, .. }: &Rival| {
        let seen = format!(
            "two histories: another one answers in the place of node {node_id}, at {peer_address}. It retires no node, because \
             {objection}"
        );
        let advice = "decide which history to keep, and stop the nodes of the other one. Keep their disks";
        Diagnosis {
            runbook: "alerts/MeridianTwoHistories.md".to_owned(),
            ..Subject::State.needs_human(seen, advice).about(&[*node_id])
        }
    };
    by_id.into_values().map(describe).collect()
}

pub(super) fn lost_entries(reports: &[NodeReport]) -> Vec<Diagnosis> {
    let voters: BTreeSet<_> = statuses(reports).flat_map(|status| &status.reverted_voters).collect();
    let describe = |id: &u64| {
        let seen = format!("node {id} has lost acknowledged entries in the last 24 hours");
        let advice = "never start a node from an image of its disk. If it was none, replace the disk, which loses synced writes";
        Diagnosis {
            runbook: "alerts/MeridianEntriesLost.md".to_owned(),
            ..Subject::State.warning(seen, advice).about(&[*id])
        }
    };
    voters.into_iter().map(describe).collect()
}

/// The member's own refusal counts too, because the others may not have looked yet.
pub(super) fn may_be_recovered(reports: &[NodeReport], node_id: u64) -> bool {
    reports.iter().any(|report| match &report.status {
        Ok(status) => status.rivals.iter().any(|rival| rival.node_id == node_id),
        Err(why) => report.node_id == node_id && why.contains(OTHER_DIRECTORY),
    })
}

fn statuses(reports: &[NodeReport]) -> impl Iterator<Item = &NodeStatus> {
    reports.iter().filter_map(|report| report.status.as_ref().ok())
}
