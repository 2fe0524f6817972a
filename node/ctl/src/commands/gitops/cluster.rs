//! The environments, quotas, rollouts and pins of the cluster that a directory or a plan is compared with.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::is_running;
use meridian_client::proto::admin::limit::Target;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin::{
    CreateEnvironmentRequest, CreateProjectRequest, Environment, EnvironmentRollout, ListRolloutsRequest,
    Quota, Rollout,
};
use meridian_client::proto::admin_v2::{
    self, GetProjectsRequest, GetProjectsResponse, ListEnvironmentsRequest, Origin, Usage,
};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};

use super::pins::OtherPin;
use super::token::{Right, Token};
use super::writes;
use crate::commands::rollout::definition::Policy;
use crate::commands::rollout::policy::Status;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::span;

/// Only a restore or a recovery leads to such a revision (ADR 0025).
const MIN_RESTORED_REVISION: u64 = 100_000_000_000_000;

#[derive(Default)]
pub(super) struct ClusterState {
    /// The projects that were asked for.
    pub(super) scope: BTreeSet<String>,
    /// What the cluster holds of its bounds. Empty if the scope is, because such a plan adds only policies.
    pub(super) total: Usage,
    /// By project.
    pub(super) usage: BTreeMap<String, Usage>,
    pub(super) was_restored: bool,
    pub(super) cluster_id: String,
    pub(super) regions: Vec<String>,
    pub(super) projects: BTreeSet<String>,
    /// By `project/environment`.
    pub(super) environments: BTreeMap<String, Environment>,
    /// The quotas of the projects that have one.
    pub(super) limits: BTreeMap<String, Quota>,
    pub(super) policies: BTreeMap<String, Policy>,
    /// By `project/environment`.
    rollouts: BTreeMap<String, EnvironmentRollout>,
    /// By `project/environment`.
    running: BTreeMap<String, DescribedRollout>,
    /// The sources and the numbers of pins, by `project/environment`.
    pinning: BTreeMap<String, admin_v2::Environment>,
}

impl ClusterState {
    /// Has at least these projects, or all of them if none is named.
    pub(super) async fn of(client: &Client, scope: &BTreeSet<String>) -> Result<Self, CommandError> {
        let status = client.cluster_status().await?;
        let was_restored = status.nodes.iter().any(|node| node.applied_index >= MIN_RESTORED_REVISION);
        let regions: BTreeSet<String> = status.nodes.into_iter().map(|node| node.region).collect();
        let found = get_projects(client, scope).await?;
        let described = found.rollouts.unwrap_or_default();
        let policies = Status::all(&described).map(|it| (it.name, it.policy)).collect();
        let running = DescribedRollout::all(&described).filter(|it| is_running(it.base.state()));
        let running = running.map(|it| (it.environment_name(), it)).collect();
        let rollouts = described.base.unwrap_or_default().environments.into_iter();
        let mut projects = BTreeSet::new();
        let mut environments = BTreeMap::new();
        for project in found.projects {
            let named = project.environments.into_iter();
            environments.extend(
                named.map(|environment| (format!("{}/{}", project.name, environment.name), environment)),
            );
            projects.insert(project.name);
        }
        let limits = found.limits.into_iter();
        let pinning = found.environments.unwrap_or_default().environments.into_iter();
        let of_project = limits.filter_map(|limit| match limit.target {
            Some(Target::Project(project)) => Some((project, limit.quota?)),
            Some(Target::Key(_)) | None => None,
        });
        Ok(Self {
            scope: scope.clone(),
            total: found.total.unwrap_or_default(),
            usage: found.usage.into_iter().collect(),
            was_restored,
            cluster_id: status.cluster_id,
            regions: regions.into_iter().collect(),
            projects,
            environments,
            limits: of_project.collect(),
            pinning: pinning.map(|it| (format!("{}/{}", it.project, it.environment), it)).collect(),
            policies,
            running,
            rollouts: rollouts
                .map(|found| (format!("{}/{}", found.project, found.environment), found))
                .collect(),
        })
    }

    /// Creates a project, unless it exists.
    pub(super) async fn create_project(
        &mut self,
        client: &Client,
        project: &str,
    ) -> Result<(), CommandError> {
        if !self.projects.contains(project) {
            let message = CreateProjectRequest { project: project.to_owned(), request_id: String::new() };
            ignore_exists(client.create_project(message).await)?;
            self.projects.insert(project.to_owned());
        }
        Ok(())
    }

    /// Creates an environment and its project, unless they exist.
    pub(super) async fn create_environment(
        &mut self,
        client: &Client,
        at: &EnvironmentName,
    ) -> Result<(), CommandError> {
        self.create_project(client, at.project.as_str()).await?;
        if let Entry::Vacant(missing) = self.environments.entry(at.to_string()) {
            let (project, environment) = at.parts();
            let message = CreateEnvironmentRequest { project, environment, request_id: String::new() };
            ignore_exists(client.create_environment(message).await)?;
            missing.insert(Environment::default());
        }
        Ok(())
    }

    /// Says which right the token lacks, if the environment has to be created.
    pub(super) fn lacks_to_create(&self, token: &Token, name: &str) -> Option<String> {
        if self.environments.contains_key(name) {
            return None;
        }
        let has_project = name.split_once('/').is_some_and(|(project, _)| self.projects.contains(project));
        let right = if has_project { Right::Admin } else { Right::ClusterAdmin };
        token.lacks(right, &format!("creating {name}"))
    }

    /// The newest release of an environment; version 0 if it has none.
    pub(super) fn head(&self, name: &str) -> Environment {
        self.environments.get(name).cloned().unwrap_or_default()
    }

    pub(super) fn has_source(&self, name: &str) -> bool {
        self.pinning.get(name).is_some_and(|it| it.source() == Origin::Apply)
    }

    pub(super) fn has_pins(&self, name: &str) -> bool {
        self.pinning.get(name).is_some_and(|it| it.pin_count > 0)
    }

    /// Whether an unchanged file tells the cluster something.
    pub(super) fn needs_agreement(&self, name: &str) -> bool {
        !self.has_source(name) || self.has_pins(name)
    }

    pub(super) async fn pins(&self, client: &Client, name: &str) -> Result<Vec<admin_v2::Pin>, Error> {
        let Some(found) = self.pinning.get(name).filter(|it| it.pin_count > 0) else { return Ok(Vec::new()) };
        let mut request = ListEnvironmentsRequest::default();
        request.project.clone_from(&found.project);
        request.environment.clone_from(&found.environment);
        Ok(client.environments(request).await?.environments.into_iter().flat_map(|it| it.pins).collect())
    }

    /// The pins of these environments, without those in `stopping`, which has environments and ids.
    pub(super) async fn other_pins(
        &self,
        client: &Client,
        environments: &BTreeSet<String>,
        stopping: &BTreeSet<(String, String)>,
    ) -> Result<Vec<OtherPin>, CommandError> {
        let mut others = Vec::new();
        for (name, found) in self.pinning.iter().filter(|(name, _)| environments.contains(*name)) {
            let pins = self.pins(client, name).await?.into_iter();
            others.extend(pins.filter(|pin| !stopping.contains(&(name.clone(), pin.id.clone()))).map(
                |pin| OtherPin {
                    project: found.project.clone(),
                    environment: found.environment.clone(),
                    pin: pin.into(),
                },
            ));
        }
        Ok(others)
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
        self.running.get(name).map(position)
    }

    pub(super) fn is_paused(&self, name: &str) -> bool {
        self.running.get(name).is_some_and(|rollout| rollout.base.state() == State::Paused)
    }

    pub(super) fn running_version(&self, name: &str) -> Option<u64> {
        self.running.get(name).map(|rollout| rollout.base.version)
    }

    /// Like [`Self::running`], if the rollout has this document, or had it before a switch.
    pub(super) fn rolling_out(&self, name: &str, digest: &String) -> Option<String> {
        if self.last_rollout(name)?.digests.contains(digest) { self.running(name) } else { None }
    }

    /// Says why the rollout of this document was reverted.
    pub(super) fn reverted(&self, name: &str, digest: &String) -> Option<String> {
        let found = self.rollouts.get(name).filter(|found| found.reverted_digests.contains(digest))?;
        Some(format!("reverted: {}", found.reverted_reason))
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

/// Lists everything if the scope is empty.
async fn get_projects(client: &Client, scope: &BTreeSet<String>) -> Result<GetProjectsResponse, Error> {
    if !scope.is_empty() {
        let mut request = GetProjectsRequest::default();
        request.projects = scope.iter().cloned().collect();
        return client.get_projects(request).await;
    }
    let mut all = GetProjectsResponse::default();
    // Comes before the versions, because the node catches up with the leader for it.
    all.rollouts = Some(client.describe_rollouts(ListRolloutsRequest::default()).await?);
    all.projects = client.projects().await?;
    all.limits = client.list_limits().await?.limits;
    all.environments = Some(client.environments(ListEnvironmentsRequest::default()).await?);
    Ok(all)
}

/// Describes a running rollout.
pub(super) fn position(rollout: &DescribedRollout) -> String {
    let Rollout { version, author, stage, stages, hold, .. } = &rollout.base;
    let progress = match rollout.base.state() {
        State::Paused => "paused".to_owned(),
        _ if !hold.is_empty() => format!("held: {hold}"),
        _ => format!("at least {} left", span(rollout.left_ms())),
    };
    format!("version {version}, stage {stage} of {}, {progress}; published by {author}", stages.len())
}

/// Treats "exists" as success, because another client may have created it.
fn ignore_exists<T>(answer: Result<T, Error>) -> Result<(), CommandError> {
    match answer {
        Err(Error::Refused { reason, .. }) if reason == reason::EXISTS => Ok(()),
        answer => answer.map(drop).map_err(writes::failed),
    }
}
