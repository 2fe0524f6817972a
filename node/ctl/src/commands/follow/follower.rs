//! One look at the file: a repair, and then an attempt at the newest version if one is due.

#[cfg(test)]
mod tests;

use std::io;
use std::pin::pin;

use meridian_client::Config;
use serde::Serialize;
use tokio::time::Instant;

use super::Follow;
use super::attempts::Attempts;
use super::file::FollowedFile;
use super::install::{InstallOutcome, Installer};
use crate::output::Output;

pub(super) struct Follower<'a> {
    installer: Installer<'a>,
    pub(super) attempts: Attempts,
}

pub(super) enum Pass {
    Idle,
    Judged(Report),
    Stopped,
}

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) version: u64,
    #[serde(flatten)]
    pub(super) outcome: InstallOutcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) difference: Option<&'static str>,
}

/// A version that the check and the reload have taken. The node counts the client only without a difference.
pub(super) struct Accepted {
    pub(super) version: u64,
    pub(super) difference: Option<&'static str>,
}

impl<'a> Follower<'a> {
    pub(super) fn new(args: &'a Follow, file: FollowedFile, output: Output) -> Self {
        Self { installer: Installer::new(args, file, output), attempts: Attempts::default() }
    }

    /// Compares the file with the `newest` version, and acts on the difference. `stop` ends a check, but not a reload.
    pub(super) async fn pass(
        &mut self,
        newest: impl Fn() -> Option<Config>,
        stop: impl Future<Output = ()>,
    ) -> io::Result<Pass> {
        let error = match self.repair_and_attempt(newest, stop).await {
            Err(error) if !self.installer.is_intact() => error,
            pass => return pass,
        };
        // The node must no longer count the client, because the program may have an edit.
        let Some(version) = self.attempts.withdraw(Instant::now()) else { return Err(error) };
        let outcome = InstallOutcome::RejectedLikeOld(format!("cannot restore the file: {error}"));
        Ok(Pass::Judged(Report { version, outcome, difference: None }))
    }

    async fn repair_and_attempt(
        &mut self,
        newest: impl Fn() -> Option<Config>,
        stop: impl Future<Output = ()>,
    ) -> io::Result<Pass> {
        if newest().is_none() {
            self.installer.resume()?;
        }
        // The repair comes first, because a damaged file would be taken for the old version.
        self.installer.repair().await?;
        if self.installer.awaits_reload() {
            self.attempts.reopen(Instant::now());
        }
        let mut stop = pin!(stop);
        let mut has_skipped = false;
        while let Some(config) = newest().filter(|config| self.is_due(config)) {
            let version = config.release.version;
            let plan = tokio::select! {
                biased;
                () = &mut stop => return Ok(Pass::Stopped),
                plan = self.installer.plan(&config) => plan?,
            };
            // The version may have been taken back during its check. Only one is skipped, because versions that
            // come faster than the check must not keep all of them out.
            let is_outdated = newest().is_some_and(|newest| newest.release.version > version);
            if is_outdated && !std::mem::replace(&mut has_skipped, true) {
                continue;
            }
            let outcome = self.installer.carry_out(plan, &config).await?;
            let awaits_reload = self.installer.awaits_reload();
            let is_news = self.attempts.record(&config.release, &outcome, awaits_reload, Instant::now());
            let difference = self.accepted().and_then(|accepted| accepted.difference);
            return Ok(if is_news {
                Pass::Judged(Report { version, outcome, difference })
            } else {
                Pass::Idle
            });
        }
        Ok(Pass::Idle)
    }

    pub(super) fn accepted(&self) -> Option<Accepted> {
        Some(Accepted { version: self.attempts.accepted()?, difference: self.installer.difference() })
    }

    /// Makes a version due for which the client does not count.
    pub(super) fn hurry(&mut self) {
        self.attempts.hurry(Instant::now());
        if self.installer.difference().is_some() {
            self.attempts.reopen(Instant::now());
        }
    }

    pub(super) fn is_due(&self, config: &Config) -> bool {
        self.attempts.is_due(&config.release, Instant::now())
    }
}
