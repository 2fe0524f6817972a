//! Brings the file and the program to a version, and keeps them there.
//!
//! The file does not show what the program has loaded, because an operator may edit it at any time. So the old file,
//! which judges the host and to which a failure goes back, is the last installed version.

use std::io;
use std::path::Path;

use meridian_client::Config;
use serde::Serialize;

use super::file::FollowedFile;
use super::settings::{has_old_settings, says_the_same};
use super::{Follow, hook};
use crate::output::Output;

const OLD_TOO: &str = "; it fails with the old file too";
const BEFORE_TOO: &str = "; the version before failed too";
const KEEPS_EDIT: &str = "the file has an edit, which --keep-edits keeps";
const RELOAD_CHANGES: &str = "the reload writes other values to the file, which only --check may do";

/// A reload that formats the file needs one repetition to show that, and a second one if an edit disturbs it.
const MAX_REPETITIONS: usize = 2;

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
        staged: tempfile::TempPath,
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

    fn undoes(&self, old: &[u8], new: &[u8]) -> bool {
        matches!(self, Self::Change { content, .. } if has_old_settings(content, old, new))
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
    /// The reload of the last attempt has put the old settings back, so the old file stays the installed one.
    is_written_back: bool,
    output: Output,
}

impl<'a> Installer<'a> {
    pub(super) fn new(args: &'a Follow, file: FollowedFile, output: Output) -> Self {
        Self { args, file, expected: Expected::Unknown, has_rejected: false, is_written_back: false, output }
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
            if let Some(edit) = self.kept_edit()? {
                return Ok(Plan::KeepEdit(edit));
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
        let mut is_written_back = false;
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
            Plan::Replace { staged, old } => {
                let content = self.file.replace(staged, old.as_deref())?;
                let outcome = self.try_file(&content, old.as_deref()).await?;
                is_written_back = old.is_some_and(|old| self.expected.undoes(&old, &content));
                // A version that the program has never seen may be bad, so no failure must go back to it.
                if outcome.rejection().is_none() && !is_written_back {
                    self.file.record_installed(config, &content)?;
                }
                outcome
            }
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
        self.is_written_back = is_written_back;
        Ok(outcome)
    }

    /// Undoes what has happened to the file since the last outcome. It needs no node.
    pub(super) async fn repair(&mut self) -> io::Result<()> {
        let found = self.file.read()?;
        let installed = self.file.installed()?.map(|last| last.content);
        if let Some(installed) = &installed
            && self.needs_comparison(found.as_ref(), installed)?
        {
            if found.as_ref().is_none_or(|found| !says_the_same(installed, found)) {
                self.file.remember_change()?;
            } else if self.file.was_changed() {
                return self.repair_to(installed, "changed back, and is reloaded").await;
            }
        }
        let Some(expected) = self.expected.content() else { return Ok(()) };
        let what = match found {
            Some(found) if found == *expected => return Ok(()),
            Some(edit) if self.args.keep_edits => return self.keep(edit),
            Some(_) => "changed, and is restored; --keep-edits would leave the change",
            None => "deleted, and is restored",
        };
        // `expected` may be an edit that no check has seen.
        let old = installed.unwrap_or_else(|| expected.clone());
        self.repair_to(&old, what).await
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
            _ if self.is_written_back => Some(RELOAD_CHANGES),
            Expected::Change { reason, .. } => Some(reason),
            Expected::Unknown | Expected::Content(_) | Expected::Missing => None,
        }
    }

    /// Whether no reload has succeeded since the file was replaced or restored.
    pub(super) fn awaits_reload(&self) -> bool {
        self.file.awaits_reload()
    }

    /// False for content that the command has compared when it wrote or kept it.
    fn needs_comparison(&mut self, found: Option<&Vec<u8>>, installed: &Vec<u8>) -> io::Result<bool> {
        let Some(found) = found else { return Ok(true) };
        Ok(match &self.expected {
            Expected::Change { content, .. } if content == found => false,
            _ if found == installed => true,
            expected => expected.content() != Some(found) && self.file.edit()?.is_some(),
        })
    }

    fn has_installed(&self, document: &[u8]) -> io::Result<bool> {
        Ok(self.file.installed()?.is_some_and(|last| last.is_made_of(document)))
    }

    fn kept_edit(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.args.keep_edits { self.file.edit() } else { Ok(None) }
    }

    fn keep(&mut self, edit: Vec<u8>) -> io::Result<()> {
        let version = self.file.installed()?.map(|last| last.content).unwrap_or_default();
        let expected = Expected::instead_of(&version, edit, KEEPS_EDIT);
        if matches!(expected, Expected::Change { .. }) {
            self.file.remember_change()?;
        }
        self.expected = expected;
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

    async fn repair_to(&mut self, old: &[u8], what: &str) -> io::Result<()> {
        // The program may have read the change, or started without the file.
        self.go_back(old).await?;
        self.output.warn(&format!("{} was {what}", self.args.file.display()));
        Ok(())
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
    async fn try_file(&mut self, content: &[u8], old: Option<&[u8]>) -> io::Result<InstallOutcome> {
        let Err(mut reason) = self.reload(content).await? else { return Ok(InstallOutcome::Applied) };
        let Some(old) = old else { return Ok(self.rejected_first(reason)) };
        if let Err(error) = self.file.restore() {
            reason += &format!("; the old file cannot be restored: {error}");
        } else if self.reload(old).await?.is_err() {
            return Ok(InstallOutcome::RejectedLikeOld(reason + OLD_TOO));
        }
        Ok(InstallOutcome::Rejected(reason))
    }

    /// Has the program load the `content` that the file has just got. The inner error is the command's.
    ///
    /// A reload during which the file is written says nothing about the content, so it is repeated. If two runs leave
    /// the same, that is the work of the reload, such as a formatter's, and a repair would never end.
    async fn reload(&mut self, content: &[u8]) -> io::Result<Result<(), String>> {
        let args = self.args;
        self.expected = Expected::Content(content.to_vec());
        let mut undone = Vec::new();
        loop {
            let stamp = self.file.stamp();
            let ran = hook::run("reload", args.reload.as_deref(), &self.file.path, args.reload_timeout).await;
            let found = self.file.read()?;
            let has_content = found.as_deref() == Some(content);
            let was_written = !has_content || self.file.stamp() != stamp;
            if was_written && !undone.contains(&found) && undone.len() < MAX_REPETITIONS {
                self.file.write_again(content)?;
                undone.push(found);
                let name = args.file.display();
                self.output.warn(&format!("{name} was written during the reload, which runs again"));
                continue;
            }
            if !has_content {
                self.leave_work_of_reload(content, found, &undone)?;
            }
            if ran.is_ok() {
                self.file.reloaded()?;
            }
            return Ok(ran);
        }
    }

    /// `undone` is what the runs before the last one have left.
    fn leave_work_of_reload(
        &mut self,
        content: &[u8],
        found: Option<Vec<u8>>,
        undone: &[Option<Vec<u8>>],
    ) -> io::Result<()> {
        match &found {
            Some(written) if undone.contains(&found) => {
                if let Some(edit) = undone.iter().flatten().find(|other| *other != written) {
                    self.file.save_as_edit(edit)?;
                }
                self.file.remember_work_of_reload(written)?;
            }
            Some(_) | None => self.file.remember_change()?,
        }
        self.expected =
            found.map_or(Expected::Missing, |found| Expected::instead_of(content, found, RELOAD_CHANGES));
        let name = self.args.file.display();
        self.output.warn(&format!(
            "{name} stays changed until the next version, because the reload seems to write it"
        ));
        Ok(())
    }

    async fn check(&self, path: &Path) -> Result<(), String> {
        hook::run("check", self.args.check.as_deref(), path, self.args.check_timeout).await
    }
}
