//! Decides which releases an environment keeps, and where its history continues after a loss.

use super::{Changes, State};
use crate::bounds::MAX_RELEASES;
use crate::ids::{EnvironmentRef, Version};
use crate::outcome::Outcome;
use crate::row::RowKey;

impl State {
    /// Makes no release, because that would replace a lost kill switch in the clients that still hold it.
    pub(super) fn skip_versions(&mut self, floor: Version, changes: &mut Changes) -> Outcome {
        let before = self.directory.clone();
        let floor = floor.max(before.version_floor());
        let lost_ms = before.clock_ms.map_or(0, |clock_ms| floor.saturating_sub(clock_ms));
        self.edit_row(RowKey::VersionFloor, changes, |directory| directory.version_floor = Some(floor));
        self.renew_id_list_files(floor, lost_ms, changes);
        for (at, environment) in before.environments() {
            let mut environment = environment.clone();
            environment.version_floor = floor;
            // Times that a wrong clock has put into the future kept rising in the lost history too.
            environment.last_time_ms = environment.last_time_ms.saturating_add(lost_ms).max(floor);
            self.put_environment(at.clone(), environment, changes);
        }
        Outcome::Done
    }

    /// Drops releases past [`MAX_RELEASES`] that no region serves.
    pub(super) fn forget_old_releases(&mut self, at: &EnvironmentRef, changes: &mut Changes) {
        let Some(head) = self.directory.environment(at).cloned() else { return };
        let versions = |range| self.directory.releases(at, range).map(|release| release.version);
        let newest_forgotten = match head.head.checked_sub(MAX_RELEASES as u64) {
            // Versions above the floor have no gaps, so most publishes need not count rows.
            Some(version) if version < head.version_floor => versions(0..Version::MAX).nth_back(MAX_RELEASES),
            version => version,
        };
        let Some(newest_forgotten) = newest_forgotten else { return };
        let old = versions(0..newest_forgotten + 1).filter(|version| !head.served.points_at(*version));
        for version in old.collect::<Vec<_>>() {
            self.remove_release(at, version, changes);
        }
    }
}
