//! The environments, quotas and rollouts of the cluster that a directory or a plan is compared with.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use meridian_client::proto::admin::limit::Target;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{
    CreateEnvironmentRequest, CreateProjectRequest, Environment, EnvironmentRollout, ListRolloutsRequest,
    Quota, Rollout, RolloutPolicy,
};
use meridian_client::proto::config::Release;
use meridian_client::{Client, Error};

use crate::commands::rollout::status::is_running;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::span;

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
    pub(super) policies: BTreeMap<String, RolloutPolicy>,
    /// By `project/environment`.
    rollouts: BTreeMap<String, EnvironmentRollout>,
}

impl ClusterState {
    pub(super) async fn of(client: &Client) -> Result<Self, CommandError> {
        let status = client.cluster_status().await?;
        let was_restored = status.nodes.iter().any(|node| node.applied_index >= MIN_RESTORED_REVISION);
        let regions: BTreeSet<String> = status.nodes.into_iter().map(|node| node.region).collect();
        // Comes before the versions, because the node catches up with the leader for it.
        let listed = client.rollouts(ListRolloutsRequest::default()).await?;
        let policies = listed.policies.into_iter().filter_map(|status| status.policy);
        let rollouts = listed.environments.into_iter();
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
            policies: policies.map(|policy| (policy.name.clone(), policy)).collect(),
            rollouts: rollouts
                .map(|found| (format!("{}/{}", found.project, found.environment), found))
                .collect(),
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

    /// The name of an environment's policy. `default` need not exist.
    pub(super) fn choice(&self, name: &str) -> &str {
        self.rollouts
            .get(name)
            .map(|found| &*found.policy)
            .filter(|name| !name.is_empty())
            .unwrap_or("default")
    }

    /// Describes the running rollout of an environment.
    pub(super) fn running(&self, name: &str) -> Option<String> {
        let rollout = self.last_rollout(name).filter(|rollout| is_running(rollout.state()))?;
        let Rollout { version, stage, stages, bake_ms, baked_ms, hold, .. } = rollout;
        let left_ms =
            (bake_ms * (stages.len() as u64 + 1).saturating_sub((*stage).into())).saturating_sub(*baked_ms);
        let progress = match rollout.state() {
            State::Paused => "paused".to_owned(),
            _ if !hold.is_empty() => format!("held: {hold}"),
            _ => format!("at least {} left", span(left_ms)),
        };
        Some(format!("version {version}, stage {stage} of {}, {progress}", stages.len()))
    }

    /// Like [`Self::running`], if the rollout has this document, or had it before a switch.
    pub(super) fn rolling_out(&self, name: &str, digest: &String) -> Option<String> {
        self.running(name)
            .filter(|_| self.last_rollout(name).is_some_and(|last| last.digests.contains(digest)))
    }

    /// Says how and why a document was taken away. The cluster allows a superseded one, but a pipeline would
    /// undo an emergency publish with it. `history` begins with the newest release, and has what the cluster has
    /// forgotten since a later revert.
    pub(super) fn reverted(&self, name: &str, digest: &String, history: &[Release]) -> Option<String> {
        let found = self.rollouts.get(name)?;
        if found.reverted_digests.contains(digest) {
            return Some(format!("reverted: {}", found.reverted_reason));
        }
        // Without rollouts, a rollback by hand is drift.
        let last = self.last_rollout(name)?;
        if last.state() == State::Superseded && last.digests.contains(digest) {
            return Some(format!("superseded by {}: {}", last.operator, last.reason));
        }
        let place = history.iter().position(|release| release.digest == *digest)?;
        let skips = |later: &&Release| (1..history[place].version).contains(&later.rollback_of);
        let Release { version, author, message, .. } = history[..place].iter().rfind(skips)?;
        Some(format!("taken back in version {version} by {author}: {message}"))
    }

    pub(super) fn must_be_cluster(&self, planned: &str) -> Result<(), CommandError> {
        if self.cluster_id == planned {
            return Ok(());
        }
        let message = format!("the plan is for cluster {planned}, and this is {}", self.cluster_id);
        Err(CommandError::local(message).hint("name nodes of the other cluster with --endpoints"))
    }

    fn last_rollout(&self, name: &str) -> Option<&Rollout> {
        self.rollouts.get(name)?.rollout.as_ref()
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
