//! The history of an environment: what led to a release, which releases are kept, and where it continues after a loss.

use std::sync::Arc;

use super::{Changes, Directory, State};
use crate::bounds::{MAX_DOCUMENT_BYTES, MAX_LARGE_RELEASES_BYTES, MAX_RELEASES, MIN_KEPT_RELEASES};
use crate::facts::Origin;
use crate::ids::{EnvironmentRef, Version};
use crate::outcome::Outcome;
use crate::project::{Environment, Release};
use crate::rollout::RolloutState;
use crate::row::RowKey;

impl Directory {
    /// The default target of a rollback: the newest release that has a different document and was not itself
    /// rolled back, reverted or superseded. The history of a rollback continues before the release that it
    /// restored.
    pub fn earlier_version(&self, at: &EnvironmentRef) -> Option<Version> {
        self.earlier_than(at, self.environment(at)?.head)
    }

    /// Like [`Self::earlier_version`], as if `version` were the newest.
    pub fn earlier_than(&self, at: &EnvironmentRef, version: Version) -> Option<Version> {
        let mut release = self.release(at, version)?;
        let mut same = vec![(release.digest, release.format)];
        loop {
            let is_same = same.contains(&(release.digest, release.format));
            if !is_same && self.reverted_with(at, release.digest).is_none() {
                return Some(release.version);
            }
            let is_rollback = release.rollback_of.is_some();
            release = match release.rollback_of.or(release.follows) {
                Some(restored) => self.release(at, restored)?,
                None => self.release_before(at, release.version)?,
            };
            // A rollback that kept a switch off has another document than the release that it restored.
            if is_same && is_rollback {
                same.push((release.digest, release.format));
            }
        }
    }

    /// Whether a restore or a recovery has set the version floor of this environment. Purging a name sets one too.
    pub fn was_restored(&self, environment: &Environment) -> bool {
        let floor = self.version_floor();
        floor > 0 && (floor..=floor + 1).contains(&environment.version_floor)
    }

    /// Whether the leader refuses new versions, because they could lift a lost stop. See [`State::lock_restored`].
    pub fn is_locked(&self, at: &EnvironmentRef) -> bool {
        self.environment(at)
            .is_some_and(|it| it.head > 0 && it.is_cut() && it.version_floor > self.version_floor())
    }

    pub fn release_before(&self, at: &EnvironmentRef, version: Version) -> Option<&Arc<Release>> {
        self.releases(at, 0..version).next_back()
    }

    /// The release whose document this one has replaced in its regions. Each release of a switch during a rollout
    /// replaces the one two before it.
    pub fn replaced_by(&self, at: &EnvironmentRef, release: &Release) -> Option<&Arc<Release>> {
        match release.provenance.twin {
            Some(twin) if twin > release.version => self.release(at, release.follows?),
            Some(twin) => self.release_before(at, twin),
            None => self.release_before(at, release.version),
        }
    }

    /// The release that ended the rollout of this version before it was done, in any way. Only a version without one counts
    /// as tested. `None` before state version 4.
    pub fn cut_short_by(&self, at: &EnvironmentRef, version: Version) -> Option<&Arc<Release>> {
        // The lower release of a switch was never staged.
        if self.release(at, version)?.provenance.twin.is_some_and(|twin| twin > version) {
            return None;
        }
        let next =
            self.releases(at, version + 1..Version::MAX).find(|release| release.provenance.twin.is_none())?;
        let takes_back = matches!(next.provenance.origin?, Origin::Abort | Origin::Revert);
        // Before state version 5, only the kept rollouts show that a rollback has superseded one.
        let supersedes = next.follows.is_some()
            || self.rollout_of(at, version).is_some_and(|rollout| rollout.state == RolloutState::Superseded);
        (takes_back || supersedes).then_some(next)
    }

    /// The newest release with which the large ones exceed their bytes.
    fn newest_past_large_bytes(&self, at: &EnvironmentRef) -> Option<Version> {
        let newest_first = self.releases(at, 0..Version::MAX).rev();
        let mut large = newest_first.filter(|release| release.size_bytes > MAX_DOCUMENT_BYTES as u64);
        let mut bytes = 0_u64;
        let past = large.find(|release| {
            bytes = bytes.saturating_add(release.size_bytes);
            bytes > MAX_LARGE_RELEASES_BYTES
        });
        past.map(|release| release.version)
    }
}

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
            environment.version_floor = environment.version_floor.max(floor);
            // Times that a wrong clock has put into the future kept rising in the lost history too.
            environment.last_time_ms = environment.last_time_ms.saturating_add(lost_ms).max(floor);
            self.put_environment(at.clone(), environment, changes);
        }
        Outcome::Done
    }

    /// Locks each environment that has a version, until it gets the next one. Only `restore` and `recover` call this, after
    /// [`Mutation::SkipVersions`](crate::Mutation::SkipVersions) and before they write their snapshot.
    ///
    /// The lock is a floor one above the cluster's. A field of its own would need a new state version, and a recovery must
    /// not wait until all nodes and edges are upgraded.
    pub fn lock_restored(&mut self) {
        let before = self.directory.clone();
        let version_floor = before.version_floor() + 1;
        for (at, environment) in before.environments().filter(|(_, it)| it.head > 0 && it.is_cut()) {
            let last_time_ms = environment.last_time_ms.max(version_floor);
            let locked = Environment { version_floor, last_time_ms, ..environment.clone() };
            self.put_environment(at.clone(), locked, &mut Changes::default());
        }
    }

    pub(super) fn keep_releases(
        &mut self,
        at: &EnvironmentRef,
        mut environment: Environment,
        count: u32,
        changes: &mut Changes,
    ) {
        let count = count.max(MIN_KEPT_RELEASES as u32);
        environment.kept_releases = ((count as usize) < MAX_RELEASES).then_some(count);
        self.put_environment(at.clone(), environment, changes);
        self.forget_old_releases(at, changes);
    }

    /// Drops the releases past the kept number or [`MAX_LARGE_RELEASES_BYTES`] that no region serves.
    pub(super) fn forget_old_releases(&mut self, at: &EnvironmentRef, changes: &mut Changes) {
        let Some(head) = self.directory.environment(at).cloned() else { return };
        let versions = |range| self.directory.releases(at, range).map(|release| release.version);
        let kept = head.kept_releases.map_or(MAX_RELEASES, |count| count as usize);
        let newest_forgotten = match head.head.checked_sub(kept as u64) {
            // Versions above the floor have no gaps, so most publishes need not count rows.
            Some(version) if version < head.version_floor => versions(0..Version::MAX).nth_back(kept),
            version => version,
        };
        let too_large =
            head.takes_large_documents.then(|| self.directory.newest_past_large_bytes(at)).flatten();
        let Some(newest_forgotten) = newest_forgotten.max(too_large) else { return };
        // The last stage of a rollout serves its settled version nowhere, but a revert needs it.
        let settled = head.kept_releases.and(head.staged).map(|staged| staged.from);
        let old = versions(0..newest_forgotten + 1)
            .filter(|version| !head.served.points_at(*version) && Some(*version) != settled);
        for version in old.collect::<Vec<_>>() {
            self.remove_release(at, version, changes);
        }
    }
}
