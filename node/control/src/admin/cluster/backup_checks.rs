//! Names scheduled backups that fail.

use meridian_proto::admin::Diagnosis;
use meridian_replication::NodeStatus;
use meridian_serve::observability::diagnosis::Subject;

/// The cause stays in the log, because every team reads the status, and a store's error can name its credentials.
pub(super) fn failures(leader: &NodeStatus) -> Option<Diagnosis> {
    let failed = match leader.failed_backups {
        0 => return None,
        1 => "scheduled backup has".to_owned(),
        count => format!("{count} scheduled backups have"),
    };
    let diagnosis = Subject::Redundancy.needs_human(
        format!("node {}: its last {failed} failed", leader.node_id),
        "find the cause in its log at `no backup was taken`, and let every voter write to backup.url. The node tries \
         again within backup.interval_ms, or after a restart",
    );
    Some(Diagnosis { runbook: "backup-and-damage.md".to_owned(), ..diagnosis })
}
