//! `meridian plan`, `apply` and `drift`: compares a cluster with a directory of configs. Planning changes
//! nothing, and a plan applies only to the cluster that it was made for.

mod directory;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use meridian_client::proto::admin::limit::Target;
use meridian_client::proto::admin::{
    CreateEnvironmentRequest, CreateProjectRequest, Environment, ListKeysRequest, PublishRequest, Quota,
    SetLimitRequest, set_limit_request,
};
use meridian_client::proto::config::Format;
use meridian_client::{Accept, Client, Error};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::history::{self, unified};
use super::publish::{Accepted, Change, ChangeKind};
use super::quota::QuotaOverride;
use crate::error::{CommandError, FindingView, Kind};
use crate::format::file_endings;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::{exit, input};
use directory::{ConfigFile, Directory};
use report::{ChangedQuota, Drift, Drifted, Plan, PlannedRelease, Readers};

/// `drift` searches this many releases, which is all that an environment retains.
const MAX_HISTORY: u32 = 1_000;

#[derive(Clone, Debug, Args)]
pub struct PlanArgs {
    #[command(flatten)]
    pub configs: Configs,
    #[command(flatten)]
    pub accepted: Accepted,
    /// A message for the history
    #[arg(long, default_value = "", hide_default_value = true)]
    pub message: String,
}

#[derive(Clone, Debug, Args)]
pub struct Apply {
    /// The directory of configs, as for `meridian plan`
    #[arg(value_name = "DIR", required_unless_present = "plan")]
    pub directory: Option<PathBuf>,
    /// Apply exactly this output of `plan --output json`, or - for stdin
    #[arg(long, value_name = "FILE|-", conflicts_with_all = ["directory", "message"])]
    pub plan: Option<String>,
    #[command(flatten)]
    pub accepted: Accepted,
    /// A message for the history
    #[arg(long, default_value = "", hide_default_value = true)]
    pub message: String,
}

#[derive(Clone, Debug, Args)]
pub struct Configs {
    #[arg(value_name = "DIR", help = format!("Directory with PROJECT/ENVIRONMENT{}", file_endings()))]
    pub directory: PathBuf,
}

pub(crate) async fn plan(client: &Client, args: PlanArgs, output: Output) -> Result<(), Exit> {
    let plan =
        make_plan(client, &args.configs.directory, args.message, &args.accepted.accept, output).await?;
    output.show(&plan)?;
    if plan.is_empty() { Ok(()) } else { Err(Exit::Code(exit::DIFFERENT)) }
}

pub(crate) async fn drift(client: &Client, args: Configs, output: Output) -> Result<(), Exit> {
    let Directory { configs, limits } = directory::read(&args.directory)?;
    let state = ClusterState::of(client).await?;
    let (mut drifted, mut unchanged) = (Vec::new(), 0);
    for file in configs {
        let digest = digest(&input::document(&file.path.to_string_lossy(), file.format)?);
        let head = state.head(&file.environment);
        if head.digest == digest && head.format() == Format::from(file.format) {
            unchanged += 1;
            continue;
        }
        let history = match history::releases(client, &file.environment, MAX_HISTORY).await {
            Err(Error::NotFound { .. }) => Vec::new(),
            history => history?,
        };
        drifted.push(Drifted::new(&file.environment, &digest, file.format, history));
    }
    let (limits, kept) = state.changed_quotas(limits);
    let drift = Drift { environments: drifted, limits, unchanged: unchanged + kept };
    output.show(&drift)?;
    if drift.is_empty() { Ok(()) } else { Err(Exit::Code(exit::DIFFERENT)) }
}

pub(crate) async fn apply(client: &Client, args: Apply, output: Output) -> Result<(), Exit> {
    let plan = match (args.plan, args.directory) {
        (Some(file), _) => input::plan(&file)?,
        (None, Some(directory)) => {
            make_plan(client, &directory, args.message, &args.accepted.accept, output).await?
        }
        (None, None) => return Err(CommandError::local("neither a directory nor a plan was given").into()),
    };
    let state = ClusterState::of(client).await?;
    state.must_be_as_planned(&plan)?;
    let Plan { message, mut changes, mut limits, .. } = plan;
    // Skips changes that an earlier run has applied.
    changes.retain(|change| !state.has(change));
    let mut accepted = args.accepted.accept;
    accepted.extend(plan.accepted.iter().filter_map(|name| Accept::of_rule(name)));
    must_be_accepted(&changes, &accepted)?;
    limits.retain(|limit| state.limits.get(&limit.project) != Some(&limit.directory));
    if changes.is_empty() && limits.is_empty() {
        output.note("nothing to do: the cluster is as it should be");
    }
    for change in changes {
        publish(client, &state, change, &message, &accepted, output).await?;
    }
    for ChangedQuota { project, directory, .. } in limits {
        let target = Some(set_limit_request::Target::Project(project));
        let message = SetLimitRequest { target, quota: Some(directory), request_id: String::new() };
        output.show(&QuotaOverride::from(client.set_limit(message).await.map_err(retry_hint)?))?;
    }
    Ok(())
}

/// Checks all changes before the first publish, because the cluster would refuse only midway.
fn must_be_accepted(changes: &[PlannedRelease], accepted: &[Accept]) -> Result<(), CommandError> {
    let is_accepted = |name: &String| accepted.iter().any(|accept| accept.as_str() == name);
    let refused = changes.iter().filter(|change| !change.needs.iter().all(is_accepted));
    let refused: Vec<_> = refused
        .map(|change| format!("{} needs `--accept {}`", change.name(), change.needs.join(",")))
        .collect();
    if refused.is_empty() {
        return Ok(());
    }
    let message = format!("nothing was changed, because {}", refused.join("; "));
    Err(CommandError::new(Kind::DocumentRefused, message)
        .reason("unaccepted-change")
        .hint("`meridian plan` shows why. The ending of a file is its format, as in production.statsig.json"))
}

struct ClusterState {
    cluster_id: String,
    regions: Vec<String>,
    projects: BTreeSet<String>,
    /// By `project/environment`.
    environments: BTreeMap<String, Environment>,
    /// The quotas of the projects that have one.
    limits: BTreeMap<String, Quota>,
}

impl ClusterState {
    async fn of(client: &Client) -> Result<Self, CommandError> {
        let status = client.cluster_status().await?;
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
            cluster_id: status.cluster_id,
            regions: regions.into_iter().collect(),
            projects,
            environments,
            limits: of_project.collect(),
        })
    }

    /// The newest release of an environment; version 0 if it has none.
    fn head(&self, name: &EnvironmentName) -> Environment {
        self.environments.get(&name.to_string()).cloned().unwrap_or_default()
    }

    /// Returns the quotas that differ from the directory, and the number that match.
    fn changed_quotas(&self, limits: Vec<(String, Quota)>) -> (Vec<ChangedQuota>, usize) {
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
    fn has(&self, change: &PlannedRelease) -> bool {
        let head = self.environments.get(&change.name());
        head.is_some_and(|head| head.digest == change.digest && head.format() == change.format.into())
    }

    /// Checks that each item is unchanged since the plan or already applied, which makes a second run safe.
    fn must_be_as_planned(&self, plan: &Plan) -> Result<(), CommandError> {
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

/// Reports every invalid document, not only the first.
async fn make_plan(
    client: &Client,
    directory: &Path,
    message: String,
    accepted: &[Accept],
    output: Output,
) -> Result<Plan, Exit> {
    let Directory { configs, limits } = directory::read(directory)?;
    let state = ClusterState::of(client).await?;
    let (mut changes, mut refused, mut unchanged) = (Vec::new(), None, 0);
    for file in configs {
        let document = input::document(&file.path.to_string_lossy(), file.format)?;
        let head = state.head(&file.environment);
        if head.digest == digest(&document) && head.format() == Format::from(file.format) {
            unchanged += 1;
            continue;
        }
        match plan_release(client, &state, file, document, &head, accepted).await {
            Ok(change) => changes.push(change),
            Err(problem) => {
                if let Some(earlier) = refused.replace(problem) {
                    output.error(&earlier);
                }
            }
        }
    }
    if let Some(problem) = refused {
        return Err(problem.into());
    }
    let (limits, kept) = state.changed_quotas(limits);
    let accepted = accepted.iter().map(|accept| accept.as_str().to_owned()).collect();
    Ok(Plan { cluster_id: state.cluster_id, message, accepted, changes, limits, unchanged: unchanged + kept })
}

async fn plan_release(
    client: &Client,
    state: &ClusterState,
    ConfigFile { environment, format, path }: ConfigFile,
    document: Bytes,
    head: &Environment,
    accepted: &[Accept],
) -> Result<PlannedRelease, CommandError> {
    let path = path.display().to_string();
    let about = |error: Error| CommandError::from(error).about(&path);
    let (project, name) = environment.parts();
    let dry_run = PublishRequest {
        project: project.clone(),
        environment: name.clone(),
        format: Format::from(format).into(),
        document: document.clone(),
        expect_version: Some(head.version),
        validate_only: true,
        ..PublishRequest::default()
    };
    let is_there = state.environments.contains_key(&environment.to_string());
    // The plan reports these changes instead of failing on them.
    let accepted = [accepted, &[Accept::Format, Accept::Emptied]].concat();
    let warnings = match client.publish_accepting(dry_run, &accepted).await {
        Ok(published) => published.warnings,
        // Nodes validate first, so the document is valid. `apply` creates the environment.
        Err(Error::NotFound { .. }) if !is_there => Vec::new(),
        Err(error) => return Err(about(error)),
    };
    let needs: BTreeSet<_> =
        warnings.iter().filter_map(|finding| Accept::of_rule(&finding.rule)).map(Accept::as_str).collect();
    let keys = match is_there {
        true => {
            let message = ListKeysRequest { project: project.clone(), environment: name.clone() };
            client.keys(message).await.map_err(about)?.len()
        }
        false => 0,
    };
    let before = match head.version {
        0 => Bytes::new(),
        version => history::release(client, &environment, version).await.map_err(about)?.document,
    };
    let shown = format!("{environment} version {}", head.version);
    let diff = unified((&shown, &before), (&path, &document));
    let digest = digest(&document);
    let document = String::from_utf8(document.into())
        .map_err(|_| CommandError::local("is not UTF-8, which JSON has to be").about(&path))?;
    Ok(PlannedRelease {
        project,
        environment: name,
        expect_version: head.version,
        format,
        needs: needs.into_iter().map(str::to_owned).collect(),
        digest,
        document,
        request_id: Uuid::new_v4().to_string(),
        readers: Readers { regions: state.regions.clone(), sdk_keys: keys },
        diff,
        warnings: warnings.into_iter().map(|finding| FindingView::from(finding).text()).collect(),
    })
}

/// Publishes one change, and creates its project and environment if necessary.
async fn publish(
    client: &Client,
    state: &ClusterState,
    change: PlannedRelease,
    message: &str,
    accepted: &[Accept],
    output: Output,
) -> Result<(), Exit> {
    let name: EnvironmentName = change
        .name()
        .parse()
        .map_err(|error| CommandError::local(format!("the plan is damaged: {error}")))?;
    let PlannedRelease { project, environment, expect_version, format, document, request_id, .. } = change;
    if !state.projects.contains(&project) {
        let message = CreateProjectRequest { project: project.clone(), request_id: String::new() };
        ignore_exists(client.create_project(message).await)?;
    }
    if !state.environments.contains_key(&name.to_string()) {
        let (project, environment) = (project.clone(), environment.clone());
        let message = CreateEnvironmentRequest { project, environment, request_id: String::new() };
        ignore_exists(client.create_environment(message).await)?;
    }
    let message = PublishRequest {
        project,
        environment,
        format: Format::from(format).into(),
        document: document.into(),
        expect_version: Some(expect_version),
        message: message.to_owned(),
        validate_only: false,
        request_id,
    };
    let published = client.publish_accepting(message, accepted).await.map_err(retry_hint)?;
    output.show(&Change::new(ChangeKind::Publish, &name, published))
}

/// Treats "exists" as success, because an earlier change of the plan may have created it.
fn ignore_exists<T>(answer: Result<T, Error>) -> Result<(), CommandError> {
    match answer {
        Err(Error::Refused { reason, .. }) if reason == "exists" => Ok(()),
        answer => answer.map(drop).map_err(retry_hint),
    }
}

fn retry_hint(error: Error) -> CommandError {
    CommandError::hint_if_unknown(
        error,
        "it may have been made: apply the same again, and nothing is published twice",
    )
}

fn digest(document: &[u8]) -> String {
    hex::encode(Sha256::digest(document))
}
