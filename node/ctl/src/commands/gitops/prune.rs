//! Environments that have no file, and files whose environment is deleted.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::Client;
use serde::{Deserialize, Serialize};

use super::apply::Applier;
use super::cluster::ClusterState;
use super::plan::Plan;
use super::token::{Right, project_of};
use super::undone::Item;
use crate::commands::deletions::{Owner, send_delete};
use crate::error::CommandError;
use crate::view::View;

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
    /// Its source is not `apply`.
    KeepsUnapplied,
    /// `project.toml` chooses its policy, so each later `apply` would be refused.
    KeepsChosen,
    /// Its file may have been renamed, and then lacks what was changed by hand, such as a kill switch.
    KeepsPinned,
}

impl WithoutFile {
    /// `with_file` and `chosen` have names such as `shop/live`.
    pub(super) fn all(
        state: &ClusterState,
        projects: &BTreeSet<String>,
        with_file: &BTreeSet<String>,
        chosen: &BTreeSet<String>,
    ) -> Vec<Self> {
        let without_file = state.environments.iter().filter(|(name, _)| !with_file.contains(*name));
        let own = without_file.filter_map(|(name, head)| {
            let prune = if !state.has_source(name) {
                Prune::KeepsUnapplied
            } else if chosen.contains(name) {
                Prune::KeepsChosen
            } else if state.has_pins(name) {
                Prune::KeepsPinned
            } else {
                Prune::Deletes
            };
            let project = projects.get(project_of(name))?.clone();
            Some(Self { project, environment: head.name.clone(), version: head.version, prune })
        });
        own.collect()
    }

    pub(super) fn is_pruned(&self) -> bool {
        self.prune == Prune::Deletes
    }

    pub(super) fn name(&self) -> String {
        self.owner().name()
    }

    pub(super) fn item(&self) -> Item {
        Item::of(&self.project, &self.environment, Item::DELETE.to_owned())
    }

    pub(super) fn text(&self) -> String {
        let advice = match self.prune {
            Prune::Deletes => format!("`apply --prune {}` deletes it", self.name()),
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

/// Refuses a `--prune` that cannot work. An earlier run may have deleted an environment.
pub(super) fn check(applier: &Applier<'_>, without_file: &[WithoutFile]) -> Result<(), CommandError> {
    for name in applier.run.prunes.iter().filter(|name| applier.state.environments.contains_key(*name)) {
        match without_file.iter().find(|environment| environment.name() == *name) {
            Some(environment) if environment.is_pruned() => {}
            Some(kept) => return Err(CommandError::local(kept.text())),
            None => {
                return Err(CommandError::local(format!("{name} still has a file"))
                    .hint("remove the file, or leave it out of --prune"));
            }
        }
    }
    Ok(())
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
    if wanted.is_empty() {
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
