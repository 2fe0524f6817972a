//! Decides when a version is tried again. A rejection is final only if the old file has worked in its place.
//! No outcome is final while the file awaits a reload, because the program may have loaded an edit.

use std::time::Duration;

use meridian_client::proto::config::Release;
use tokio::time::Instant;

use super::install::InstallOutcome;

/// The pause doubles between these, because each attempt may reload the program twice.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// The attempts at the version of the last outcome.
#[derive(Default)]
pub(super) struct Attempts {
    version: u64,
    /// A key with other targets gets another document of the same version.
    digest: String,
    is_rejected: bool,
    /// The last attempt has failed, and the host may be the cause.
    suspects_host: bool,
    /// The last attempt does not tell whether the version is good.
    is_in_doubt: bool,
    pause: Duration,
    retry_at: Option<Instant>,
}

impl Attempts {
    pub(super) fn is_due(&self, release: &Release, now: Instant) -> bool {
        self.is_new(release) || self.retry_at.is_some_and(|at| at <= now)
    }

    fn is_new(&self, release: &Release) -> bool {
        release.version > self.version || release.digest != self.digest
    }

    /// The version of the last attempt, if that has succeeded.
    pub(super) fn accepted(&self) -> Option<u64> {
        (self.version > 0 && !self.is_rejected).then_some(self.version)
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub(super) fn will_retry(&self) -> bool {
        self.retry_at.is_some()
    }

    /// Makes a rejected version due, also after a final rejection.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.retry_at = self.is_rejected.then_some(now);
    }

    /// Makes the version due, whatever its outcome was, unless a retry is planned.
    pub(super) fn reopen(&mut self, now: Instant) {
        self.retry_at.get_or_insert(now);
    }

    /// Takes a success back, and makes its version due. Returns that version, unless it is rejected already.
    pub(super) fn withdraw(&mut self, now: Instant) -> Option<u64> {
        let version = self.accepted()?;
        self.is_rejected = true;
        self.retry_at = Some(now);
        Some(version)
    }

    /// Returns whether the outcome is worth a report, as the first, the deciding and the last one of a series are.
    /// A series begins with a new version, or after a success.
    pub(super) fn record(
        &mut self,
        release: &Release,
        outcome: &InstallOutcome,
        awaits_reload: bool,
        now: Instant,
    ) -> bool {
        let begins_series = self.is_new(release) || !self.is_rejected;
        let is_rejected = outcome.rejection().is_some();
        let suspects_host = is_rejected && !matches!(outcome, InstallOutcome::Rejected(_));
        // A host that comes back between the new file and the old one makes the version look bad.
        let is_in_doubt = suspects_host || is_rejected && self.suspects_host;
        let ends_doubt = self.is_in_doubt && !is_in_doubt;
        let retries = is_in_doubt || awaits_reload;
        let pause = if begins_series { MIN_PAUSE } else { (self.pause * 2).min(MAX_PAUSE) };
        *self = Self {
            version: release.version,
            digest: release.digest.clone(),
            is_rejected,
            suspects_host,
            is_in_doubt,
            pause,
            retry_at: retries.then(|| now + pause),
        };
        begins_series || ends_doubt || !retries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The host fails its first commands, with any file. Returns the last outcome and the number of commands.
    fn follow(failures: u32, has_old_file: bool, is_good: bool) -> (InstallOutcome, u32) {
        let mut attempts = Attempts::default();
        let mut now = Instant::now();
        let mut commands = 0;
        let [first, second] = [1, 2].map(|version| Release { version, ..Release::default() });
        loop {
            let mut works = || {
                commands += 1;
                commands > failures
            };
            let outcome = if works() && is_good {
                InstallOutcome::Applied
            } else if !has_old_file {
                InstallOutcome::RejectedFirst(String::new())
            } else if works() {
                InstallOutcome::Rejected(String::new())
            } else {
                InstallOutcome::RejectedLikeOld(String::new())
            };
            attempts.record(&first, &outcome, false, now);
            assert!(!attempts.is_due(&first, now) && attempts.is_due(&second, now));
            now += MAX_PAUSE;
            if !attempts.is_due(&first, now) {
                return (outcome, commands);
            }
        }
    }

    #[test]
    fn follow_applies_a_good_version_wherever_the_fault_of_its_host_ends() {
        for failures in 2..40 {
            for has_old_file in [true, false] {
                assert!(follow(failures, has_old_file, true).0.rejection().is_none(), "{failures}");
            }
            assert!(follow(failures, true, false).1 <= failures + 4, "a bad version is given up");
        }
        assert_eq!(follow(0, true, false).1, 2, "a healthy host tries a bad version once");
    }
}
