//! The file names and the retention of scheduled backups.

use std::collections::BTreeSet;
use std::time::Duration;

/// `<cluster>-<time>-<revision>.meridian`. Ordered by revision first, because a node's clock can be wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupName {
    revision: u64,
    /// Unix time of the backup.
    at_ms: u64,
    cluster_id: String,
}

const SUFFIX: &str = ".meridian";

impl BackupName {
    pub(super) fn new(cluster_id: &str, at_ms: u64, revision: u64) -> Self {
        Self { at_ms, revision, cluster_id: cluster_id.to_owned() }
    }

    /// Returns this cluster's backups, oldest first. Other files are ignored, so they are never removed.
    pub(super) fn among(names: &[String], cluster_id: &str) -> Vec<Self> {
        let mut kept: Vec<Self> = names.iter().filter_map(|name| Self::parse(name, cluster_id)).collect();
        kept.sort();
        kept
    }

    /// Future timestamps come from a wrong clock and are ignored.
    pub(super) fn newest_at_ms(kept: &[Self], now_ms: u64) -> Option<u64> {
        kept.iter().map(|kept| kept.at_ms).filter(|at_ms| *at_ms <= now_ms).max()
    }

    /// Whether no backup is younger than `interval`.
    pub(super) fn is_next_due(kept: &[Self], now_ms: u64, interval: Duration) -> bool {
        Self::newest_at_ms(kept, now_ms).is_none_or(|at_ms| Duration::from_millis(now_ms - at_ms) >= interval)
    }

    /// Returns the oldest backups beyond `keep`, except the last one of each of the newest `keep_daily` days
    /// that have one. Never includes `written`, whatever its revision. Ages play no part, because a wrong
    /// clock would make all backups old at once.
    pub(super) fn surplus(mut kept: Vec<Self>, written: &Self, keep: usize, keep_daily: usize) -> Vec<Self> {
        const DAY_MS: u64 = 86_400_000;
        kept.retain(|kept| kept != written);
        kept.sort();
        kept.push(written.clone());
        let (mut days, mut surplus) = (BTreeSet::new(), Vec::new());
        for (newer, backup) in kept.into_iter().rev().enumerate() {
            let is_daily = days.len() < keep_daily && days.insert(backup.at_ms / DAY_MS);
            if newer >= keep && !is_daily {
                surplus.push(backup);
            }
        }
        surplus.reverse();
        surplus
    }

    /// Accepts only the exact output of [`BackupName::name`].
    fn parse(name: &str, cluster_id: &str) -> Option<Self> {
        let rest = name.strip_prefix(cluster_id)?.strip_prefix('-')?.strip_suffix(SUFFIX)?;
        let (at_ms, revision) = rest.split_once('-')?;
        let kept = Self::new(cluster_id, at_ms.parse().ok()?, revision.parse().ok()?);
        (kept.name() == name).then_some(kept)
    }

    pub(super) fn name(&self) -> String {
        // Thirteen digits last until the year 2286.
        format!("{}-{:013}-{}{SUFFIX}", self.cluster_id, self.at_ms, self.revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_names_of_other_clusters_are_ignored() {
        let ours = [BackupName::new("acme", 1_763_769_600_000, 7), BackupName::new("acme", 999, 6)];
        let mut names: Vec<String> = ours.iter().map(BackupName::name).collect();
        assert_eq!(names[0], "acme-1763769600000-7.meridian");
        for other in [
            "acme-eu-1763769600000-7.meridian",
            "other-1763769600000-7.meridian",
            "acme-1763769600000-7.meridian.tmp",
            "acme-1763769600000-07.meridian",
            "acme-1763769600000.meridian",
            "notes.txt",
        ] {
            names.push(other.to_owned());
        }
        let [newer, older] = ours;
        assert_eq!(BackupName::among(&names, "acme"), [older, newer]);
        assert_eq!(BackupName::among(&names, "acme-eu"), [BackupName::new("acme-eu", 1_763_769_600_000, 7)]);
    }

    #[test]
    fn backup_schedule_ignores_future_timestamps() {
        const HOUR: Duration = Duration::from_secs(3_600);
        let check = |taken_at_ms: &[u64], now_ms, due| {
            let kept: Vec<BackupName> =
                taken_at_ms.iter().map(|at_ms| BackupName::new("acme", *at_ms, 7)).collect();
            assert_eq!(BackupName::is_next_due(&kept, now_ms, HOUR), due, "{taken_at_ms:?} at {now_ms}");
        };
        check(&[], 0, true);
        check(&[10_000_000], 13_599_999, false);
        check(&[10_000_000], 13_600_000, true);
        // The second backup is from a leader whose clock was ahead.
        check(&[10_000_000, 17_200_000], 13_599_999, false);
        check(&[10_000_000, 17_200_000], 13_600_000, true);
        // The clock is set back behind all backups, and the leader then takes one.
        check(&[10_000_000, 13_600_000], 9_000_000, true);
        check(&[10_000_000, 13_600_000, 9_000_000], 9_000_001, false);
    }

    #[test]
    fn backup_retention_keeps_last_of_each_day_despite_clock_jump() {
        let mut kept = Vec::new();
        for hour in 0..120 {
            let clock_hours = if hour == 119 { 400 * 24 } else { hour };
            let written = BackupName::new("acme", clock_hours * 3_600_000, hour);
            kept.push(written.clone());
            let surplus = BackupName::surplus(kept.clone(), &written, 3, 4);
            kept.retain(|backup| !surplus.contains(backup));
        }
        assert_eq!(kept.iter().map(|backup| backup.revision).collect::<Vec<_>>(), [71, 95, 117, 118, 119]);
    }

    #[test]
    fn backup_retention_removes_oldest_revisions_but_not_newest_file() {
        // Times and revisions.
        let check = |before: &[(u64, u64)], written: (u64, u64), keep, removed: &[(u64, u64)]| {
            let named = |(at_ms, revision): &(u64, u64)| BackupName::new("acme", *at_ms, *revision);
            let written = named(&written);
            let kept = before.iter().map(named).chain([written.clone()]).collect();
            let removed: Vec<BackupName> = removed.iter().map(named).collect();
            assert_eq!(
                BackupName::surplus(kept, &written, keep, 0),
                removed,
                "{before:?}, {written:?}, {keep}"
            );
        };
        check(&[], (100, 1), 1, &[]);
        check(&[(100, 1)], (200, 2), 2, &[]);
        check(&[(100, 1)], (200, 2), 1, &[(100, 1)]);
        // The revision decides, even with a future timestamp.
        check(&[(100, 1), (900, 2), (200, 3)], (300, 4), 3, &[(100, 1)]);
        check(&[(900, 2), (200, 3), (300, 4)], (400, 5), 3, &[(900, 2)]);
        // The clock is set back: in an idle cluster, and in a cluster restored to an earlier revision.
        check(&[(900, 2)], (300, 2), 1, &[(900, 2)]);
        check(&[(800, 8), (900, 9)], (300, 3), 2, &[(800, 8)]);
        // Two leaders at once, and `keep` made smaller.
        check(&[(100, 1), (200, 2), (300, 4)], (300, 3), 2, &[(100, 1), (200, 2)]);
    }
}
