//! The environments and quotas of the cluster that a directory or a plan is compared with.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use meridian_client::proto::admin::limit::Target;
use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateProjectRequest, Environment, Quota};
use meridian_client::{Client, Error};

use super::report::{ChangedQuota, Plan, PlannedRelease};
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;

/// Only a restore or a recovery leads to such a revision (ADR 0025).
const MIN_RESTORED_REVISION: u64 = 100_000_000_000_000;

pub(super) struct ClusterState {
    pub(super) was_restored: bool,
    pub(super) cluster_id: String,
    pub(super) regions: Vec<String>,
    projects: BTreeSet<String>,
    /// By `project/environment`.
    pub(super) environments: BTreeMap<String, Environment>,
    /// The quotas of the projects that have one.
    pub(super) limits: BTreeMap<String, Quota>,
}

impl ClusterState {
    pub(super) async fn of(client: &Client) -> Result<Self, CommandError> {
        let status = client.cluster_status().await?;
        let was_restored = status.nodes.iter().any(|node| node.applied_index >= MIN_RESTORED_REVISION);
        let regions: BTreeSet<String> = status.nodes.into_iter().map(|node| node.region).collect();
        let (mut projects, mut environments) = (BTreeSet::new(), BTreeMap::new());
        for project in client.projects().await? {
            let named = project.environments.into_iter();
            environments.extend(
                named.map(|environment| (format!("{}/{}", project.name, environment.name), environment)),
            );
            projects.insert(project.name);
        }
        if environments.values().any(|head| head.version > 0 && head.digest.is_empty()) {
            return Err(CommandError::local(
                "the node that answered is too old to tell which documents it has",
            )
            .hint("upgrade it, or name another one with --endpoints"));
        }
        let limits = client.list_limits().await?.limits.into_iter();
        let of_project = limits.filter_map(|limit| match limit.target {
            Some(Target::Project(project)) => Some((project, limit.quota?)),
            Some(Target::Key(_)) | None => None,
        });
        Ok(Self {
            was_restored,
            cluster_id: status.cluster_id,
            regions: regions.into_iter().collect(),
            projects,
            environments,
            limits: of_project.collect(),
        })
    }

    /// Creates an environment and its project, unless they exist.
    pub(super) async fn create_environment(
        &mut self,
        client: &Client,
        project: &str,
        name: &str,
    ) -> Result<(), CommandError> {
        if self.projects.insert(project.to_owned()) {
            let message = CreateProjectRequest { project: project.to_owned(), request_id: String::new() };
            ignore_exists(client.create_project(message).await)?;
        }
        if let Entry::Vacant(missing) = self.environments.entry(format!("{project}/{name}")) {
            missing.insert(Environment::default());
            let (project, environment) = (project.to_owned(), name.to_owned());
            let message = CreateEnvironmentRequest { project, environment, request_id: String::new() };
            ignore_exists(client.create_environment(message).await)?;
        }
        Ok(())
    }

    /// The newest release of an environment; version 0 if it has none.
    pub(super) fn head(&self, name: &EnvironmentName) -> Environment {
        self.environments.get(&name.to_string()).cloned().unwrap_or_default()
    }

    /// Returns the quotas that differ from the directory, and the number that match.
    pub(super) fn changed_quotas(&self, limits: Vec<(String, Quota)>) -> (Vec<ChangedQuota>, usize) {
        let count = limits.len();
        let changed = limits.into_iter().filter_map(|(project, directory)| {
            let now = self.limits.get(&project).copied();
            (now != Some(directory)).then_some(ChangedQuota { project, now, directory })
        });
        let changed: Vec<_> = changed.collect();
        let kept = count - changed.len();
        (changed, kept)
    }

    /// Whether this change is already applied.
    pub(super) fn has(&self, change: &PlannedRelease) -> bool {
        let head = self.environments.get(&change.name()).filter(|head| head.version != change.expect_version);
        head.is_some_and(|head| head.digest == change.digest && head.format() == change.format.into())
    }

    /// Checks that each item is unchanged since the plan or already applied, which makes a second run safe.
    pub(super) fn must_be_as_planned(&self, plan: &Plan) -> Result<(), CommandError> {
        if self.cluster_id != plan.cluster_id {
            let message =
                format!("the plan is for cluster {}, and this is {}", plan.cluster_id, self.cluster_id);
            return Err(CommandError::local(message).hint("name nodes of the other cluster with --endpoints"));
        }
        let releases = plan.changes.iter().filter_map(|change| {
            let (name, expected) = (change.name(), change.expect_version);
            let version = self.environments.get(&name).map_or(0, |head| head.version);
            let moved = version != expected && !self.has(change);
            moved.then(|| format!("{name} is at version {version}, no longer at {expected}"))
        });
        let limits = plan.limits.iter().filter_map(|ChangedQuota { project, now: before, directory }| {
            let now = self.limits.get(project);
            let moved = now != before.as_ref() && now != Some(directory);
            moved.then(|| format!("the limit of {project} was changed"))
        });
        let moved: Vec<String> = releases.chain(limits).collect();
        if moved.is_empty() {
            return Ok(());
        }
        let message = format!("nothing was changed, for the plan is out of date: {}", moved.join("; "));
        Err(CommandError::new(Kind::VersionConflict, message)
            .hint("look at it with `meridian drift`, then plan again"))
    }
}

/// Treats "exists" as success, because another client may have created it.
fn ignore_exists<T>(answer: Result<T, Error>) -> Result<(), CommandError> {
    match answer {
        Err(Error::Refused { reason, .. }) if reason == "exists" => Ok(()),
        answer => answer.map(drop).map_err(retry_hint),
    }
}

pub(super) fn retry_hint(error: Error) -> CommandError {
    CommandError::hint_if_unknown(
        error,
        "it may have been made: apply the same again, and nothing is published twice",
    )
}
