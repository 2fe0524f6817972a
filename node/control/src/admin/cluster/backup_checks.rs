//! Tells the age of the newest verified backup, and names backups that fail, are missing or share their node's fate.

use std::net::SocketAddr;

use meridian_proto::admin::Diagnosis;
use meridian_replication::{NodeReport, NodeStatus};
use meridian_serve::observability::diagnosis::Subject;

/// A new leader gets this long for its first backup, and each later backup may take as long.
const PATIENCE_MS: u64 = 600_000;

const ADVICE: &str =
    "set backup.url on every voter, such as to s3://BUCKET/PREFIX, and restart them one at a time";

pub(super) fn diagnoses(reports: &[NodeReport], leader: &NodeStatus, now_ms: u64) -> Vec<Diagnosis> {
    failures(leader).into_iter().chain(age(reports, leader, now_ms)).collect()
}

/// The cause stays in the log, because every team reads the status, and a store's error can name its credentials.
fn failures(leader: &NodeStatus) -> Option<Diagnosis> {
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
    Some(Diagnosis { runbook: "backup-and-damage.md".to_owned(), ..diagnosis.about(&[leader.node_id]) })
}

/// Says nothing while the first backup is being taken, or if the leader is too old to tell.
fn age(reports: &[NodeReport], leader: &NodeStatus, now_ms: u64) -> Option<Diagnosis> {
    let schedule = leader.backups.as_ref()?;
    let all = reports.iter().filter_map(|report| report.status.as_ref().ok()?.backups.as_ref());
    let age_ms = all.filter_map(|it| it.newest_at_ms).max().map(|at_ms| now_ms.saturating_sub(at_ms));
    let seen = match age_ms {
        Some(age_ms) => format!("the newest verified backup is {} min old", age_ms / 60_000),
        None => "the cluster has never taken a backup".to_owned(),
    };
    let Some(interval_ms) = schedule.interval_ms else {
        let seen = format!("{seen}, and its leader, node {}, has no backup.url", leader.node_id);
        return (!is_trial(reports)).then(|| Subject::Backups.needs_human(seen, ADVICE));
    };
    let has_had_time = leader.failed_backups > 0
        || schedule.leads_since_ms.is_some_and(|since_ms| now_ms.saturating_sub(since_ms) > PATIENCE_MS);
    if has_had_time && age_ms.is_none_or(|age_ms| age_ms > interval_ms + PATIENCE_MS) {
        return Some(Subject::Backups.needs_human(seen, format!("read the log of node {}", leader.node_id)));
    }
    age_ms?;
    Some(if schedule.is_directory {
        Subject::Backups.warning(
            format!(
                "{seen}, and is lost with the machine that took it, unless its directory is a network mount"
            ),
            ADVICE,
        )
    } else {
        Subject::Backups.ok(seen)
    })
}

/// Such as the cluster of `meridian dev`.
pub(super) fn is_trial(reports: &[NodeReport]) -> bool {
    let is_loopback = |address: &str| address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
    reports.iter().all(|report| is_loopback(&report.member.peer_address))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::admin::diagnosis::Severity::{NeedsHuman, Ok, Warning};
    use meridian_proto::raft::Backups;

    use super::super::tests::answered;
    use super::*;

    #[test]
    fn backup_that_is_missing_or_old_needs_a_human() {
        const HOUR_MS: u64 = 3_600_000;
        const NOW_MS: u64 = 100 * HOUR_MS;
        let hourly = |led_ms: u64, age_ms: Option<u64>| Backups {
            interval_ms: Some(HOUR_MS),
            leads_since_ms: Some(NOW_MS - led_ms),
            newest_at_ms: age_ms.map(|age_ms| NOW_MS - age_ms),
            is_directory: false,
        };
        for (backups, address, expected) in [
            (Backups::default(), "10.1.0.5:7401", Some((NeedsHuman, "never"))),
            (Backups::default(), "127.0.0.1:7401", None),
            (hourly(1_000, None), "10.1.0.5:7401", None),
            (hourly(HOUR_MS, None), "10.1.0.5:7401", Some((NeedsHuman, "never"))),
            (hourly(HOUR_MS, Some(HOUR_MS)), "10.1.0.5:7401", Some((Ok, "60 min old"))),
            (hourly(HOUR_MS, Some(2 * HOUR_MS)), "10.1.0.5:7401", Some((NeedsHuman, "120 min old"))),
            (
                Backups { is_directory: true, ..hourly(0, Some(0)) },
                "10.1.0.5:7401",
                Some((Warning, "is lost")),
            ),
        ] {
            let mut report = answered(1, Some(1), 3, 90);
            report.member.peer_address = address.to_owned();
            report.status.as_mut().unwrap().backups = Some(backups);
            let found = age(std::slice::from_ref(&report), report.status.as_ref().unwrap(), NOW_MS);
            assert_eq!(found.as_ref().map(Diagnosis::severity), expected.map(|it| it.0), "{backups:?}");
            assert!(
                found.zip(expected).is_none_or(|(found, (_, part))| found.seen.contains(part)),
                "{backups:?}"
            );
        }
    }
}
