//! Names the largest histories while a disk runs short, so that an admin can shorten them before publishes are refused.

use meridian_model::EnvironmentRef;
use meridian_proto::admin::Diagnosis;
use meridian_replication::{Handle, HistorySize, NodeReport};
use meridian_serve::observability::diagnosis::Subject;
use meridian_serve::observability::host_checks::wanted_free_bytes;

/// Shortening a smaller history loses versions, and frees next to nothing.
const MIN_BYTES: u64 = 1_000_000;

pub(super) async fn diagnoses(handle: &Handle, reports: &[NodeReport]) -> Vec<(EnvironmentRef, Diagnosis)> {
    let mut vitals = reports.iter().filter_map(|report| report.status.as_ref().ok()?.vitals.as_ref());
    if !vitals.any(|node| node.disk_total_bytes > 0 && node.disk_free_bytes < wanted_free_bytes(node)) {
        return Vec::new();
    }
    let largest = handle.largest_histories().await;
    largest.into_iter().filter(|history| history.bytes >= MIN_BYTES).filter_map(diagnosis).collect()
}

fn diagnosis(history: HistorySize) -> Option<(EnvironmentRef, Diagnosis)> {
    let seen = format!("{history} has one of the largest histories");
    let at = history.at?;
    let advice = if history.is_deleted {
        format!("`meridian env purge {at}` removes it permanently")
    } else {
        format!("`meridian env set {at} --keep-releases 10` shortens it permanently")
    };
    Some((at, Subject::Disk.warning(seen, advice)))
}
