//! Brings the file and the program to a version, and keeps them there.
//!
//! The file does not show what the program has loaded, because an operator may edit it at any time. So the old file,
//! which judges the host and to which a failure goes back, is the last installed version.

#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;

use meridian_client::Config;
use serde::Serialize;

use super::file::FollowedFile;
use super::{Follow, hook};
use crate::output::Output;

const OLD_TOO: &str = "; it fails with the old file too";
const BEFORE_TOO: &str = "; the version before failed too";

#[derive(Serialize)]
#[serde(tag = "result", content = "reason", rename_all = "lowercase")]
pub(super) enum InstallOutcome {
    Applied,
    Unchanged,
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
            Self::Applied | Self::Unchanged => None,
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
    KeepEdit,
    Replace {
        staged: tempfile::TempPath,
        old: Option<Vec<u8>>,
    },
    Reject {
        outcome: InstallOutcome,
        old: Option<Vec<u8>>,
    },
}

pub(super) struct Installer<'a> {
    args: &'a Follow,
    file: FollowedFile,
    /// The file's content after the last outcome; `None` if there was no file, or the file is being replaced.
    left: Option<Vec<u8>>,
    has_rejected: bool,
    output: Output,
}

impl<'a> Installer<'a> {
    pub(super) fn new(args: &'a Follow, file: FollowedFile, output: Output) -> Self {
        Self { args, file, left: None, has_rejected: false, output }
    }

    /// Runs the check. It leaves the file alone, so the caller may drop the future or the plan.
    pub(super) async fn plan(&mut self, config: &Config) -> io::Result<Plan> {
        let document = &config.document[..];
        let current = self.file.read()?;
        let last = self.file.installed()?;
        let has_document = current.as_deref() == Some(document);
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
            if self.args.keep_edits && current.is_some() {
                return Ok(Plan::KeepEdit);
            }
        }
        let old = match last {
            Some(last) => Some(last.content),
            // A file whose reload never ended is not one to go back to.
            None if awaits_reload => self.file.fallback()?.or(current.filter(|_| !has_document)),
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
                InstallOutcome::Unchanged
            }
            Plan::KeepEdit => {
                self.warn_of_edit();
                InstallOutcome::Unchanged
            }
            Plan::Replace { staged, old } => {
                let content = self.file.replace(staged, old.as_deref())?;
                self.left = None;
                let outcome = self.try_file(old.is_some()).await?;
                if outcome.rejection().is_none() {
                    self.file.record_installed(config, &content)?;
                }
                outcome
            }
            Plan::Reject { outcome, old } => {
                if let Some(old) = old
                    && self.must_go_back(&outcome, &old)?
                {
                    self.go_back(&old).await?;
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
        self.left = self.file.read()?;
        // The reload itself may write to the file, so a repair would never end.
        if matches!(outcome, InstallOutcome::Applied) && self.left.as_deref() != Some(&config.document[..]) {
            self.warn_of_edit();
        }
        Ok(outcome)
    }

    /// Undoes what has happened to the file since the last outcome. It needs no node.
    pub(super) async fn repair(&mut self) -> io::Result<()> {
        let found = self.file.read()?;
        let Some(left) = self.left.as_deref().filter(|left| found.as_deref() != Some(left)) else {
            return Ok(());
        };
        let what = match found {
            Some(edit) if self.args.keep_edits => {
                self.warn_of_edit();
                self.left = Some(edit);
                return Ok(());
            }
            Some(_) => "changed, and is restored; --keep-edits would leave the change",
            None => "deleted, and is restored",
        };
        // With --keep-edits, `left` may be an edit that no check has seen.
        let last = self.file.installed()?.filter(|_| self.args.keep_edits);
        let old = last.map_or_else(|| left.to_vec(), |last| last.content);
        // The program may have read the change, or started without the file.
        self.go_back(&old).await?;
        self.output.warn(&format!("{} was {what}", self.args.file.display()));
        self.left = Some(old);
        Ok(())
    }

    /// Whether no reload has succeeded since the file was replaced or restored.
    pub(super) fn awaits_reload(&self) -> bool {
        self.file.awaits_reload()
    }

    fn has_installed(&self, document: &[u8]) -> io::Result<bool> {
        Ok(self.file.installed()?.is_some_and(|last| last.is_made_of(document)))
    }

    /// Whether the old file has to come back after a failed check.
    fn must_go_back(&mut self, outcome: &InstallOutcome, old: &[u8]) -> io::Result<bool> {
        if self.args.keep_edits && self.file.edit()?.is_some() {
            return Ok(false);
        }
        // The repair does not see a change from before the start.
        let was_changed = self.left.is_none() && self.file.read()?.as_deref() != Some(old);
        let old_passes = matches!(outcome, InstallOutcome::Rejected(_));
        Ok((was_changed && old_passes) || self.file.awaits_reload())
    }

    async fn go_back(&mut self, old: &[u8]) -> io::Result<()> {
        let staged = self.file.stage(old)?;
        self.file.replace(staged, Some(old))?;
        if let Err(reason) = self.reload().await? {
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

    fn warn_of_edit(&self) {
        let name = self.args.file.display();
        self.output.warn(&format!("{name} was changed: it stays so until the next version"));
    }

    /// Reloads a new file, and goes back if that fails. A first file stays, because the program may need it to start.
    async fn try_file(&mut self, has_fallback: bool) -> io::Result<InstallOutcome> {
        let Err(mut reason) = self.reload().await? else { return Ok(InstallOutcome::Applied) };
        if !has_fallback {
            return Ok(self.rejected_first(reason));
        }
        if let Err(error) = self.file.restore() {
            reason += &format!("; the old file cannot be restored: {error}");
        } else if self.reload().await?.is_err() {
            return Ok(InstallOutcome::RejectedLikeOld(reason + OLD_TOO));
        }
        Ok(InstallOutcome::Rejected(reason))
    }

    /// The inner error is the command's.
    async fn reload(&self) -> io::Result<Result<(), String>> {
        let ran =
            hook::run("reload", self.args.reload.as_deref(), &self.file.path, self.args.reload_timeout).await;
        if ran.is_ok() {
            self.file.reloaded()?;
        }
        Ok(ran)
    }

    async fn check(&self, path: &Path) -> Result<(), String> {
        hook::run("check", self.args.check.as_deref(), path, self.args.check_timeout).await
    }
}
