//! Names the older edges that were away while the cluster raised its state version.

use std::collections::BTreeMap;

use meridian_proto::admin::Diagnosis;
use meridian_replication::NodeReport;
use meridian_serve::observability::diagnosis::Subject;

/// Each member names at most one edge.
pub(super) fn diagnoses(reports: &[NodeReport], state_version: u32) -> Vec<Diagnosis> {
    let edges = reports.iter().filter_map(|report| report.status.as_ref().ok()?.oldest_edge.as_ref());
    let older = edges.filter(|edge| edge.state_version < state_version);
    let versions: BTreeMap<_, _> = older.map(|edge| (&edge.address, edge.state_version)).collect();
    let diagnoses = versions.into_iter().map(|(address, known)| {
        Subject::Versions.warning(
            format!(
                "the edge at {address}, or an edge behind it, knows only state version {known}, and the cluster is at \
                 {state_version}"
            ),
            "upgrade that edge: it gets no changes at all while one of its projects uses a newer feature, such as the format text",
        )
    });
    diagnoses.collect()
}
