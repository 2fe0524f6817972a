//! Brings the file and the program to a version, and keeps them there.
//!
//! - A version gets one check and one reload. If either fails, the file stays at the old content or goes back to it.
//! - A check without `{}` can only judge the installed file, so it runs between the replacement and the reload.
//! - If the old content fails too, the host is at fault and not the version.
//! - What a reload leaves in the file stays there until the next version.
//! - A later edit is restored, or kept with `--keep-edits`.
//!
//! The old content is the last installed version, and not what the file has, because an operator may edit that at any time.

use std::io;
use std::path::Path;

use meridian_client::Config;
use serde::Serialize;
use tempfile::TempPath;

use super::Follow;
use super::file::{FollowedFile, Replacement, says_the_same};
use super::hook::{self, PLACEHOLDER};
use crate::output::Output;

const OLD_TOO: &str = "; it fails with the old file too";
const BEFORE_TOO: &str = "; the version before failed too";
const KEEPS_EDIT: &str = "the file has an edit, which --keep-edits keeps";
const RELOAD_CHANGES: &str = "the file had other content after the reload";

#[derive(Serialize)]
#[serde(tag = "result", content = "reason", rename_all = "lowercase")]
pub(super) enum InstallOutcome {
    Applied,
    Unchanged,
    /// The program has loaded the version, and `--keep-edits` keeps a later edit in the file.
    #[serde(rename = "unchanged")]
    Edited,
    Rejected(String),
    /// The same command fails with the old file, so the version is not the cause.
    #[serde(rename = "rejected")]
    RejectedLikeOld(String),
    /// There is no old file, so nothing tells whether the version or the host is the cause.
    #[serde(rename = "rejected")]
    RejectedFirst(String),
}

impl InstallOutcome {
    pub(super) fn rejection(&self) -> Option<&str> {
        match self {
            Self::Applied | Self::Unchanged | Self::Edited => None,
            Self::Rejected(reason) | Self::RejectedLikeOld(reason) | Self::RejectedFirst(reason) => {
                Some(reason)
            }
        }
    }
}

/// What is left to do for a version after its check.
pub(super) enum Plan {
    /// The file has it, and the program has the file.
    Nothing,
    /// The file has got it before this start, and was edited since.
    KeepEdit(Vec<u8>),
    Replace {
        staged: TempPath,
        old: Option<Vec<u8>>,
    },
    Reject {
        outcome: InstallOutcome,
        old: Option<Vec<u8>>,
    },
}

/// What the file should have until the next attempt. A repair acts on any difference.
enum Expected {
    /// The command has not yet written the file, or accepted what it found.
    Unknown,
    Content(Vec<u8>),
    /// It says something else than the version, so the program may lack that.
    Change {
        content: Vec<u8>,
        reason: &'static str,
    },
    /// The reload moves the file away.
    Missing,
}

impl Expected {
    /// For `content` that stays in the file in place of the `version`.
    fn instead_of(version: &[u8], content: Vec<u8>, reason: &'static str) -> Self {
        if says_the_same(version, &content) {
            Self::Content(content)
        } else {
            Self::Change { content, reason }
        }
    }

    fn content(&self) -> Option<&Vec<u8>> {
        match self {
            Self::Content(content) | Self::Change { content, .. } => Some(content),
            Self::Unknown | Self::Missing => None,
        }
    }
}

pub(super) struct Installer<'a> {
    args: &'a Follow,
    file: FollowedFile,
    expected: Expected,
    has_rejected: bool,
    output: Output,
}

impl<'a> Installer<'a> {
    pub(super) fn new(args: &'a Follow, file: FollowedFile, output: Output) -> Self {
        Self { args, file, expected: Expected::Unknown, has_rejected: false, output }
    }

    /// Lets repairs begin before a node has answered, unless the program may have a newer version than the record.
    /// That is so after an unfinished reload, and if the file has other content, because release 0.4.0 keeps no record.
    pub(super) fn resume(&mut self) -> io::Result<()> {
        if matches!(self.expected, Expected::Unknown)
            && !self.file.awaits_reload()
            && let Some(last) = self.file.installed()?
            && self.file.read()?.is_none_or(|found| found == last.content)
        {
            self.expected = Expected::Content(last.content);
        }
        Ok(())
    }

    /// Runs the check. It leaves the file alone, so the caller may drop the future or the plan.
    pub(super) async fn plan(&mut self, config: &Config) -> io::Result<Plan> {
        let document = &config.document[..];
        let current = self.file.read()?;
        let last = self.file.installed()?;
        // A reload may have reformatted what this command has installed.
        let has_document = current
            .as_deref()
            .is_some_and(|it| it == document || last.is_some() && says_the_same(it, document));
        let awaits_reload = self.file.awaits_reload();
        let is_loaded = if self.args.keep_edits {
            // An operator may have loaded a kept edit, so each new version runs both commands.
            last.as_ref().is_some_and(|last| last.is(config))
        } else {
            last.as_ref().is_none_or(|last| last.is_made_of(document))
        };
        if is_loaded && !awaits_reload {
            if has_document {
                return Ok(Plan::Nothing);
            }
            if let Some(edit) = self.kept_edit()? {
                return Ok(Plan::KeepEdit(edit));
            }
        }
        let old = match last {
            Some(last) => Some(last.content),
            // A file whose reload never ended is not one to go back to.
            None if awaits_reload && has_document => self.file.fallback()?,
            None if awaits_reload => self.file.fallback()?.or(current),
            None => current,
        };
        let staged = self.file.stage(document)?;
        let Err(reason) = self.check(&staged).await else { return Ok(Plan::Replace { staged, old }) };
        // A copy, because a check may change its file.
        let copy = old.as_deref().and_then(|old| self.file.stage(old).ok());
        let outcome = match copy {
            Some(copy) if self.check(&copy).await.is_err() => {
                InstallOutcome::RejectedLikeOld(reason + OLD_TOO)
            }
            None if old.is_none() => self.rejected_first(reason),
            Some(_) | None => InstallOutcome::Rejected(reason),
        };
        Ok(Plan::Reject { outcome, old })
    }

    /// The caller must not drop the future, because that would kill a reload.
    pub(super) async fn carry_out(&mut self, plan: Plan, config: &Config) -> io::Result<InstallOutcome> {
        let outcome = match plan {
            Plan::Nothing => {
                self.file.record_installed(config, &config.document)?;
                self.expected = Expected::Content(config.document.to_vec());
                InstallOutcome::Unchanged
            }
            Plan::KeepEdit(edit) => {
                self.keep(edit)?;
                InstallOutcome::Edited
            }
            Plan::Replace { staged, old } => self.install(staged, old.as_deref(), config).await?,
            Plan::Reject { outcome, old } => {
                if let Some(old) = old {
                    self.stay_at(old, &outcome).await?;
                }
                outcome
            }
        };
        let outcome = match outcome {
            // The old file has the same document, so a command that fails with only one of them fails by chance.
            InstallOutcome::Rejected(reason) if self.has_installed(&config.document)? => {
                InstallOutcome::RejectedLikeOld(reason + OLD_TOO)
            }
            outcome => outcome,
        };
        self.has_rejected = outcome.rejection().is_some();
        Ok(outcome)
    }

    /// Undoes what has happened to the file since the last outcome. It needs no node.
    pub(super) async fn repair(&mut self) -> io::Result<()> {
        let found = self.file.read()?;
        let Some(expected) = self.expected.content().filter(|it| found.as_ref() != Some(it)) else {
            return Ok(());
        };
        // `expected` may be an edit that no check has seen.
        let installed = self.file.installed()?.map_or_else(|| expected.clone(), |last| last.content);
        let what = match found {
            Some(found) if says_the_same(&installed, &found) => {
                if matches!(self.expected, Expected::Content(_)) {
                    self.expected = Expected::Content(found);
                    return Ok(());
                }
                "changed back, and is reloaded"
            }
            Some(edit) if self.args.keep_edits => return self.keep(edit),
            Some(_) => "changed, and is restored; --keep-edits would leave the change",
            None => "deleted, and is restored",
        };
        // The program may have read the change, or started without the file.
        self.file.is_changed = true;
        self.go_back(&installed).await?;
        self.output.warn(&format!("{} was {what}", self.args.file.display()));
        Ok(())
    }

    /// Whether the file and the program need no repair.
    pub(super) fn is_intact(&mut self) -> bool {
        let Some(expected) = self.expected.content() else { return false };
        let has_expected = self.file.read().is_ok_and(|found| found.as_ref() == Some(expected));
        has_expected && !self.file.awaits_reload()
    }

    /// Why the file differs from the version, if the command leaves it so.
    pub(super) fn difference(&self) -> Option<&'static str> {
        match self.expected {
            Expected::Change { reason, .. } => Some(reason),
            Expected::Unknown | Expected::Content(_) | Expected::Missing => None,
        }
    }

    /// Whether no reload has succeeded since the file was replaced or restored.
    pub(super) fn awaits_reload(&self) -> bool {
        self.file.awaits_reload()
    }

    fn has_installed(&self, document: &[u8]) -> io::Result<bool> {
        Ok(self.file.installed()?.is_some_and(|last| last.is_made_of(document)))
    }

    fn kept_edit(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.args.keep_edits { self.file.edit() } else { Ok(None) }
    }

    fn keep(&mut self, edit: Vec<u8>) -> io::Result<()> {
        let version = self.file.installed()?.map(|last| last.content).unwrap_or_default();
        self.expected = Expected::instead_of(&version, edit, KEEPS_EDIT);
        let name = self.args.file.display();
        self.output.warn(&format!("{name} was changed: it stays so until the next version"));
        Ok(())
    }

    /// Keeps the file at `old` after a failed check.
    async fn stay_at(&mut self, old: Vec<u8>, outcome: &InstallOutcome) -> io::Result<()> {
        if self.file.awaits_reload() && self.kept_edit()?.is_none_or(|edit| says_the_same(&old, &edit)) {
            return self.go_back(&old).await;
        }
        // An edit from before the start may be the operator's answer to an old file that fails the check.
        let old_fails = matches!(outcome, InstallOutcome::RejectedLikeOld(_));
        let spares_edit = old_fails && self.file.read()?.is_some_and(|found| found != old);
        if matches!(self.expected, Expected::Unknown) && !spares_edit {
            self.expected = Expected::Content(old);
        }
        self.repair().await
    }

    async fn go_back(&mut self, old: &[u8]) -> io::Result<()> {
        let staged = self.file.stage(old)?;
        self.file.replace(staged, Some(old))?;
        if let Err(reason) = self.reload(old).await? {
            self.output.warn(&format!("the program may not have {}: {reason}", self.args.file.display()));
        }
        Ok(())
    }

    /// Without an old file, this host has taken no version yet.
    fn rejected_first(&self, reason: String) -> InstallOutcome {
        if self.has_rejected {
            InstallOutcome::RejectedLikeOld(reason + BEFORE_TOO)
        } else {
            InstallOutcome::RejectedFirst(reason)
        }
    }

    /// Reloads a new file, and goes back if that fails. A first file stays, because the program may need it to start.
    async fn install(
        &mut self,
        staged: TempPath,
        old: Option<&[u8]>,
        config: &Config,
    ) -> io::Result<InstallOutcome> {
        let has_old_loaded = !self.file.awaits_reload() && self.file.read()?.as_deref() == old;
        let replacement = self.file.replace(staged, old)?;
        if let Err(reason) = self.check_installed().await {
            return self.uninstall(replacement, old, has_old_loaded, reason).await;
        }
        let Err(mut reason) = self.reload(&replacement.content).await? else {
            self.file.record_installed(config, &replacement.content)?;
            return Ok(InstallOutcome::Applied);
        };
        let Some(old) = old else { return Ok(self.rejected_first(reason)) };
        if let Err(error) = self.file.restore(replacement) {
            reason += &format!("; the old file cannot be restored: {error}");
        } else if self.reload(old).await?.is_err() {
            return Ok(InstallOutcome::RejectedLikeOld(reason + OLD_TOO));
        }
        Ok(InstallOutcome::Rejected(reason))
    }

    /// Takes back a file that has failed its check, and that the program has not been told to load.
    async fn uninstall(
        &mut self,
        replacement: Replacement,
        old: Option<&[u8]>,
        has_old_loaded: bool,
        reason: String,
    ) -> io::Result<InstallOutcome> {
        let Some(old) = old else {
            self.file.remove()?;
            return Ok(self.rejected_first(reason));
        };
        self.expected = Expected::Content(old.to_vec());
        self.file.restore(replacement)?;
        let old_fails = self.check_installed().await.is_err();
        if has_old_loaded {
            self.file.reloaded()?;
        } else if !old_fails && let Err(why) = self.reload(old).await? {
            self.output.warn(&format!("the program may not have {}: {why}", self.args.file.display()));
        }
        Ok(if old_fails {
            InstallOutcome::RejectedLikeOld(reason + OLD_TOO)
        } else {
            InstallOutcome::Rejected(reason)
        })
    }

    /// Has the program load the `content` that the file has just got. The inner error is the command's.
    ///
    /// Other content stays, because restoring it would never end if the reload itself writes the file.
    async fn reload(&mut self, content: &[u8]) -> io::Result<Result<(), String>> {
        let Follow { reload, reload_timeout, file, .. } = self.args;
        self.expected = Expected::Content(content.to_vec());
        let ran = hook::run("reload", reload.as_deref(), &self.file.path, *reload_timeout, self.output).await;
        let found = self.file.read()?;
        self.expected =
            found.map_or(Expected::Missing, |found| Expected::instead_of(content, found, RELOAD_CHANGES));
        if ran.is_ok() {
            self.file.reloaded()?;
            if !matches!(self.expected, Expected::Content(_)) {
                let name = file.display();
                self.output.warn(&format!(
                    "{name} was changed during the reload, and stays so until the next version"
                ));
            }
        }
        Ok(ran)
    }

    /// Runs a check that takes the path of a version.
    async fn check(&self, path: &Path) -> Result<(), String> {
        let check = self.args.check.as_deref().filter(|check| check.contains(PLACEHOLDER));
        hook::run("check", check, path, self.args.check_timeout, self.output).await
    }

    async fn check_installed(&self) -> Result<(), String> {
        let check = self.args.check.as_deref().filter(|check| !check.contains(PLACEHOLDER));
        hook::run("check", check, &self.file.path, self.args.check_timeout, self.output).await
    }
}
