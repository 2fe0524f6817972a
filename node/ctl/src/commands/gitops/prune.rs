//! Environments that have no file, and files whose environment is deleted.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::Client;
use meridian_client::proto::reason;
use serde::{Deserialize, Serialize};

use super::apply::Applier;
use super::cluster::ClusterState;
use super::plan::Plan;
use super::token::Right;
use super::undone::Item;
use crate::commands::deletions::{Owner, send_delete};
use crate::error::{CommandError, Kind};
use crate::view::View;

/// For one error.
const MAX_NAMED: usize = 20;

/// An environment of one of the directory's projects that has neither a document nor a list there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WithoutFile {
    pub(super) project: String,
    pub(super) environment: String,
    /// The newest version when the plan was made.
    version: u64,
    prune: Prune,
}

/// What `--prune` does with an environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Prune {
    Deletes,
    /// More than half of the project's applied environments would go, as they would with a wrong directory.
    NeedsAccept,
    /// Its source is not `apply`.
    KeepsUnapplied,
    /// `project.toml` chooses its policy, so each later `apply` would be refused.
    KeepsChosen,
    /// Its file may have been renamed, and then lacks what was changed by hand, such as a kill switch.
    KeepsPinned,
}

impl WithoutFile {
    /// `with_file` and `chosen` have names such as `shop/live`. `unpublished` has the project and the digest of
    /// each file whose environment has no version yet.
    pub(super) fn all<'a>(
        state: &'a ClusterState,
        projects: &'a BTreeSet<String>,
        unpublished: impl Iterator<Item = (&'a String, &'a String)>,
        with_file: &BTreeSet<String>,
        chosen: &BTreeSet<String>,
    ) -> Vec<Self> {
        let mut new_documents = BTreeMap::<_, usize>::new();
        for document in unpublished {
            *new_documents.entry(document).or_default() += 1;
        }
        let mut all = Vec::new();
        for project in projects {
            let prefix = format!("{project}/");
            let first = all.len();
            let mut applied = 0;
            let mut removed = 0;
            let from_there = state.environments.range(prefix.clone()..);
            for (name, head) in from_there.take_while(|(name, _)| name.starts_with(&prefix)) {
                applied += usize::from(state.has_source(name) || with_file.contains(name));
                if with_file.contains(name) {
                    continue;
                }
                let prune = if !state.has_source(name) {
                    Prune::KeepsUnapplied
                } else if chosen.contains(name) {
                    Prune::KeepsChosen
                } else if state.has_pins(name) {
                    Prune::KeepsPinned
                } else {
                    Prune::Deletes
                };
                if prune == Prune::Deletes {
                    match new_documents.get_mut(&(project, &head.digest)).filter(|count| **count > 0) {
                        // The file was renamed, so this is the right directory.
                        Some(count) => *count -= 1,
                        None => removed += 1,
                    }
                }
                all.push(Self {
                    project: project.clone(),
                    environment: head.name.clone(),
                    version: head.version,
                    prune,
                });
            }
            if removed > applied / 2 {
                let deleted = all[first..].iter_mut().filter(|it| it.prune == Prune::Deletes);
                deleted.for_each(|it| it.prune = Prune::NeedsAccept);
            }
        }
        all
    }

    pub(super) fn is_pruned(&self) -> bool {
        matches!(self.prune, Prune::Deletes | Prune::NeedsAccept)
    }

    pub(super) fn name(&self) -> String {
        self.owner().name()
    }

    pub(super) fn item(&self) -> Item {
        Item::of(&self.project, &self.environment, Item::DELETE.to_owned())
    }

    pub(super) fn text(&self) -> String {
        let advice = match self.prune {
            Prune::Deletes => "`apply --prune` deletes it".to_owned(),
            Prune::NeedsAccept => "`apply --prune --accept removed` deletes it".to_owned(),
            Prune::KeepsUnapplied => format!("only `{}` deletes it", self.owner().command("delete")),
            Prune::KeepsChosen => {
                "`apply --prune` deletes it once project.toml no longer names it".to_owned()
            }
            Prune::KeepsPinned => format!(
                "it has pins, which a renamed file does not keep: put the changes of `meridian pin list {0}` into that file; \
                 `apply --prune` deletes it after `meridian pin remove {0} --all --reason TEXT`",
                self.name()
            ),
        };
        format!("{} has no file: {advice}", self.name())
    }

    /// Deletes the environment, unless it has changed since the plan.
    pub(super) async fn delete(
        &self,
        applier: &Applier<'_>,
        is_dry_run: bool,
    ) -> Result<impl View + use<>, CommandError> {
        if let Some(lacks) = applier.run.token.lacks(Right::Admin, &format!("deleting {}", self.name())) {
            return Err(super::check::not_allowed(lacks).error);
        }
        let version = applier.state.head(&self.name()).version;
        if version != self.version {
            let message = format!("{} is at version {version}, no longer at {}", self.name(), self.version);
            return Err(super::check::outdated(message).error);
        }
        let mut request = self.owner().delete_request();
        request.expect_version = Some(self.version);
        request.reason =
            applier.overrides.reason.clone().unwrap_or_else(|| "it has no file any more".to_owned());
        request.dry_run = is_dry_run;
        send_delete(applier.run.client, self.owner(), request).await
    }

    fn owner(&self) -> Owner {
        Owner::new(self.project.clone(), self.environment.clone())
    }
}

/// Refuses a `--prune` that cannot work, or that looks like one on a wrong directory.
pub(super) fn check(applier: &Applier<'_>, without_file: &[WithoutFile]) -> Result<(), CommandError> {
    if !applier.state.keeps_pins && !without_file.is_empty() {
        let message = "`--prune` needs state version 4, because the cluster does not know yet which environments come from files";
        let hint = "upgrade all nodes, run `meridian upgrade finish`, and delete those that have no file by then with `meridian env delete`";
        return Err(CommandError::local(message).reason(reason::UPGRADE_NEEDED).hint(hint));
    }
    let doubtful = without_file.iter().filter(|it| it.prune == Prune::NeedsAccept);
    let names: Vec<_> = doubtful.map(WithoutFile::name).collect();
    if names.is_empty() || applier.overrides.accepts_removal() {
        return Ok(());
    }
    let more = if names.len() > MAX_NAMED { ", and more" } else { "" };
    let named = names[..names.len().min(MAX_NAMED)].join(", ");
    let message =
        format!("`--prune` would delete more than half of a project's applied environments: {named}{more}");
    let hint = "check that this is the right directory; if it is, add `--accept removed`";
    Err(CommandError::new(Kind::DocumentRefused, message).reason(reason::MASS_REMOVAL).hint(hint))
}

/// The deleted projects and environments that the plan would have to create, each with a sentence that says so.
pub(super) async fn reserved(
    client: &Client,
    state: &ClusterState,
    plan: &Plan,
) -> Result<BTreeMap<String, String>, CommandError> {
    let mut wanted = plan.new_environments(state);
    wanted.extend(plan.new_projects(state));
    wanted.extend(
        plan.rollouts
            .policy_choices
            .iter()
            .map(|it| it.name())
            .filter(|it| !state.environments.contains_key(it)),
    );
    if wanted.is_empty() || !state.keeps_pins {
        return Ok(BTreeMap::new());
    }
    let deleted = client.deleted().await?.into_iter().map(|it| Owner::new(it.project, it.environment));
    let explained = deleted.filter(|owner| wanted.contains(&owner.name())).map(|owner| {
        let [undelete, purge] = ["undelete", "purge"].map(|verb| owner.command(verb));
        let name = owner.name();
        let text = format!("{name} is deleted, and its name is reserved: remove it from the files, or run `{undelete}` or `{purge}`");
        (name, text)
    });
    Ok(explained.collect())
}
