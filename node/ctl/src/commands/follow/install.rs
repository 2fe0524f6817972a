//! Brings the file and the program to a version, and keeps them there.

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
    /// The file has it, but its reload has not succeeded.
    Reload {
        has_fallback: bool,
    },
    Replace {
        staged: tempfile::TempPath,
        old: Option<Vec<u8>>,
    },
    Reject(InstallOutcome),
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
        let fallback = self.file.fallback()?;
        let has_document = current.as_deref() == Some(document);
        let old = if self.file.awaits_reload() {
            if has_document {
                return Ok(Plan::Reload { has_fallback: fallback.is_some() });
            }
            // A file whose reload never ended is not one to go back to.
            fallback.or(current)
        } else if self.args.keep_edits {
            // With edits, the file does not show what the program has loaded. So each new version runs both commands.
            match self.file.installed()? {
                Some(last) if current.is_some() && last.is(config) => {
                    return Ok(if has_document { Plan::Nothing } else { Plan::KeepEdit });
                }
                Some(last) if has_document => Some(last.document),
                Some(_) | None => current,
            }
        } else if has_document {
            return Ok(Plan::Nothing);
        } else {
            current
        };
        let staged = self.file.stage(document)?;
        let Err(reason) = self.check(&staged).await else { return Ok(Plan::Replace { staged, old }) };
        // A copy, because a check may change its file.
        let copy = old.as_deref().and_then(|old| self.file.stage(old).ok());
        Ok(Plan::Reject(match copy {
            Some(copy) if self.check(&copy).await.is_err() => {
                InstallOutcome::RejectedLikeOld(reason + OLD_TOO)
            }
            // Without a file, this host has taken no version yet.
            None if old.is_none() && self.has_rejected => {
                InstallOutcome::RejectedLikeOld(reason + BEFORE_TOO)
            }
            None if old.is_none() => InstallOutcome::RejectedFirst(reason),
            Some(_) | None => InstallOutcome::Rejected(reason),
        }))
    }

    /// The caller must not drop the future, because that would kill a reload.
    pub(super) async fn carry_out(&mut self, plan: Plan, config: &Config) -> io::Result<InstallOutcome> {
        let outcome = match plan {
            Plan::Nothing => InstallOutcome::Unchanged,
            Plan::KeepEdit => {
                self.warn_of_edit();
                InstallOutcome::Unchanged
            }
            Plan::Reload { has_fallback } => match self.try_file(has_fallback).await? {
                InstallOutcome::RejectedFirst(reason) if self.has_rejected => {
                    InstallOutcome::RejectedLikeOld(reason + BEFORE_TOO)
                }
                outcome => outcome,
            },
            Plan::Replace { staged, old } => {
                self.save_kept_edit(config)?;
                self.file.replace(staged, old.as_deref(), self.args.reload.is_some())?;
                self.left = None;
                self.try_file(old.is_some()).await?
            }
            Plan::Reject(outcome) => {
                if self.file.awaits_reload() {
                    self.file.restore()?;
                    self.left = None;
                    self.reload_or_warn().await?;
                }
                outcome
            }
        };
        self.has_rejected = outcome.rejection().is_some();
        self.left = self.file.read()?;
        // The reload itself may write to the file, so a repair would never end.
        if matches!(outcome, InstallOutcome::Applied) && self.left.as_deref() != Some(&config.document[..]) {
            self.warn_of_edit();
        }
        if self.args.keep_edits && !self.has_rejected {
            self.file.record_installed(config)?;
        }
        Ok(outcome)
    }

    /// Undoes what has happened to the file since the last outcome. It needs no node.
    pub(super) async fn repair(&mut self) -> io::Result<()> {
        let found = self.file.read()?;
        let Some(left) = self.left.as_deref().filter(|left| found.as_deref() != Some(left)) else {
            return Ok(());
        };
        let name = self.args.file.display();
        let what = match found {
            Some(edit) if self.args.keep_edits => {
                self.warn_of_edit();
                self.left = Some(edit);
                return Ok(());
            }
            Some(edit) => {
                let saved = self.file.save_edit(&edit)?;
                format!(
                    "changed, and is restored; the change is in {}, and --keep-edits would leave it",
                    saved.display()
                )
            }
            None => "deleted, and is restored".to_owned(),
        };
        let staged = self.file.stage(left)?;
        self.file.replace(staged, Some(left), self.args.reload.is_some())?;
        self.output.warn(&format!("{name} was {what}"));
        // The program may have read the change, or started without the file.
        self.reload_or_warn().await
    }

    fn warn_of_edit(&self) {
        let name = self.args.file.display();
        self.output.warn(&format!("{name} was changed: it stays so until the next version"));
    }

    /// Without a record, an older version passes for an edit.
    fn save_kept_edit(&mut self, config: &Config) -> io::Result<()> {
        if self.args.keep_edits
            && !self.file.awaits_reload()
            && let Some(edit) = self.file.read()?.filter(|found| *found != config.document)
            && self.file.installed()?.is_none_or(|last| last.document != edit)
        {
            let name = self.args.file.display();
            let saved = self.file.save_edit(&edit)?;
            self.output.warn(&format!("{name} is replaced: its content is saved as {}", saved.display()));
        }
        Ok(())
    }

    /// Reloads a new file, and goes back if that fails. A first file stays, because the program may need it to start.
    async fn try_file(&mut self, has_fallback: bool) -> io::Result<InstallOutcome> {
        let Err(mut reason) = self.reload().await? else { return Ok(InstallOutcome::Applied) };
        if !has_fallback {
            return Ok(InstallOutcome::RejectedFirst(reason));
        }
        if let Err(error) = self.file.restore() {
            reason += &format!("; the old file cannot be restored: {error}");
        } else if self.reload().await?.is_err() {
            return Ok(InstallOutcome::RejectedLikeOld(reason + OLD_TOO));
        }
        Ok(InstallOutcome::Rejected(reason))
    }

    async fn reload_or_warn(&self) -> io::Result<()> {
        if let Err(reason) = self.reload().await? {
            self.output.warn(&format!("the program may not have {}: {reason}", self.args.file.display()));
        }
        Ok(())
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
