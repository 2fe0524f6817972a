//! What `apply` leaves undone, and why. It ends the command with one error, which lists all of it.

use std::io::{self, Write};

use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::output::{Exit, Output};
use crate::text::{clean, clean_json};

/// Applies to text only. JSON lists all errors.
const MAX_ERRORS_SHOWN: usize = 30;

/// The changes of one environment, a project's limit, or a policy. The default stands for the whole plan.
#[derive(Debug, Default, Serialize)]
pub(super) struct Item {
    pub(super) project: Option<String>,
    pub(super) environment: Option<String>,
    /// `document`, `list/NAME`, `policy`, `policy/NAME`, `limit`, `delete`, `abort/VERSION` or `rollout/VERSION`.
    pub(super) changes: Vec<String>,
}

/// Of several problems, the first in this order gives the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// An invalid file, an exceeded bound, or a failed call.
    Failed,
    TakenBack,
    RolloutRunning,
    Outdated,
    Pinned,
    Format,
    Unaccepted,
    NotAllowed,
    RolloutEnded,
    NotInTime,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Problem {
    #[serde(skip)]
    pub(super) cause: Cause,
    pub(super) error: CommandError,
}

#[derive(Debug, Serialize)]
struct Entry {
    #[serde(flatten)]
    item: Item,
    /// Empty if only the problem of another entry stopped it.
    errors: Vec<Problem>,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    entries: Vec<Entry>,
    /// Whether the run has changed the cluster, or may have.
    pub(super) has_changed: bool,
}

/// Whether other writes may still succeed after this error.
pub(super) fn is_about_one_write(error: &CommandError) -> bool {
    matches!(
        error.code,
        Kind::Failed | Kind::NotFound | Kind::VersionConflict | Kind::DocumentRefused | Kind::NotAllowed
    )
}

impl Item {
    pub(super) const DELETE: &str = "delete";

    pub(super) fn of(project: &str, environment: &str, change: String) -> Self {
        Self {
            project: Some(project.to_owned()),
            environment: Some(environment.to_owned()),
            changes: vec![change],
        }
    }

    pub(super) fn limit(project: &str) -> Self {
        Self { project: Some(project.to_owned()), environment: None, changes: vec!["limit".to_owned()] }
    }

    pub(super) fn policy(name: &str) -> Self {
        Self { changes: vec![format!("policy/{name}")], ..Self::default() }
    }
}

impl Ledger {
    pub(super) fn add(&mut self, item: Item, errors: Vec<Problem>) {
        if !item.changes.is_empty() || !errors.is_empty() {
            self.entries.push(Entry { item, errors });
        }
    }

    pub(super) fn fail(&mut self, item: Item, error: CommandError) {
        self.has_changed |= error.code == Kind::OutcomeUnknown;
        self.add(item, vec![Problem { cause: Cause::Failed, error }]);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether a change of this project is left undone, other than a deletion.
    pub(super) fn has_undone_in(&self, project: &str) -> bool {
        let mut items = self.entries.iter().map(|entry| &entry.item);
        items.any(|item| item.project.as_deref() == Some(project) && item.changes != [Item::DELETE])
    }

    /// Prints each error on its own, and fails with the last.
    pub(super) fn fail_with_each(self, output: Output) -> Result<(), Exit> {
        let problems = self.entries.iter().flat_map(|entry| &entry.errors);
        let codes: Vec<_> = problems.map(|problem| output.error(&problem.error)).collect();
        codes.last().map_or(Ok(()), |code| Err(Exit::Code(*code)))
    }

    /// Fails unless all was done. The JSON is one line, because scripts expect only the error on stderr.
    pub(super) fn finish(self, output: Output) -> Result<(), Exit> {
        #[derive(Serialize)]
        struct Failure<'a> {
            error: &'a CommandError,
            undone: Vec<&'a Entry>,
        }
        let mut problems: Vec<_> = self.entries.iter().flat_map(|entry| &entry.errors).collect();
        // A script has to learn of an unknown outcome before all else.
        problems.sort_by_key(|problem| (problem.error.code != Kind::OutcomeUnknown, problem.cause));
        let Some(Problem { error, .. }) = problems.first() else { return Ok(()) };
        let text = if output.is_text() {
            self.text(&problems)
        } else {
            let failure = Failure { error, undone: self.entries.iter().collect() };
            clean_json(&serde_json::to_string(&failure).expect("strings and numbers are always JSON"))
        };
        // A closed stderr cannot be reported anywhere.
        let _ = writeln!(io::stderr().lock(), "{text}");
        Err(Exit::Code(error.exit_code()))
    }

    fn text(&self, problems: &[&Problem]) -> String {
        let mut lines: Vec<_> = problems.iter().take(MAX_ERRORS_SHOWN).map(|it| it.error.text()).collect();
        if let Some(more @ 1..) = problems.len().checked_sub(MAX_ERRORS_SHOWN) {
            lines.push(format!("and {more} more errors: --output json lists them all"));
        }
        lines.push(
            if self.has_changed { "left undone:" } else { "nothing was changed; left undone:" }.to_owned(),
        );
        for Entry { item, errors } in self.entries.iter().filter(|entry| !entry.item.changes.is_empty()) {
            let name = item
                .project
                .iter()
                .chain(&item.environment)
                .map(String::as_str)
                .collect::<Vec<_>>()
                .join("/");
            let name = if name.is_empty() { "the cluster" } else { &name };
            let is_unknown = errors.iter().any(|it| it.error.code == Kind::OutcomeUnknown);
            let doubt = if is_unknown { " (the first may have been made)" } else { "" };
            let changes =
                item.changes.iter().map(|change| change.replace("rollout/", "the arrival of version "));
            lines.push(
                clean(&format!("  {name}: {}{doubt}", changes.collect::<Vec<_>>().join(", "))).into_owned(),
            );
        }
        lines.join("\n")
    }
}
