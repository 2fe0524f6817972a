//! `meridian plan`, `apply` and `drift`: compares a cluster with a directory of configs. Planning changes
//! nothing, and a plan applies only to the cluster that it was made for.

mod cluster;
mod directory;
mod id_lists;
mod report;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use meridian_client::proto::admin::{
    Environment, ListKeysRequest, PublishRequest, SetLimitRequest, set_limit_request,
};
use meridian_client::proto::config::Format;
use meridian_client::{Accept, Client, Error, PublishOptions, Published};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use super::history::{self, unified};
use super::id_lists::changed;
use super::publish::{Accepted, Change, ChangeKind};
use super::quota::QuotaOverride;
use crate::error::{CommandError, FindingView, Kind};
use crate::format::{file_endings, format_name};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::{exit, input};
use cluster::{ClusterState, retry_hint};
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
    let Directory { configs, lists, limits } = directory::read(&args.directory)?;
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
    let (lists, same) = id_lists::compare(client, &lists).await?;
    let lists = lists.into_iter().map(|difference| difference.summary).collect();
    let (limits, kept) = state.changed_quotas(limits);
    let drift = Drift { environments: drifted, lists, limits, unchanged: unchanged + same + kept };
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
    let mut state = ClusterState::of(client).await?;
    state.must_be_as_planned(&plan)?;
    let Plan { message, mut changes, lists, mut limits, .. } = plan;
    // Skips changes that an earlier run has applied.
    changes.retain(|change| !state.has(change));
    let mut accepted = args.accepted.accept;
    accepted.extend(plan.accepted.iter().filter_map(|name| Accept::of_rule(name)));
    // Plans from older versions have only `format_now`.
    for change in changes.iter_mut().filter(|change| change.format_now.is_some() && change.needs.is_empty()) {
        change.needs.push(Accept::Format.as_str().to_owned());
    }
    must_be_accepted(&changes, &accepted)?;
    limits.retain(|limit| state.limits.get(&limit.project) != Some(&limit.directory));
    let accept_removal = accepted.contains(&Accept::Removal);
    let lists = id_lists::pending(client, lists, accept_removal).await?;
    if changes.is_empty() && lists.is_empty() && limits.is_empty() {
        output.note("nothing to do: the cluster is as it should be");
    }
    // Lists come first, because a new rule would take a missing list for an empty one.
    for difference in lists {
        let list = difference.summary.list.clone();
        state.create_environment(client, &list.project, &list.environment).await?;
        output.show(&changed(list, difference.apply(client, &message, accept_removal).await?))?;
    }
    for change in changes {
        state.create_environment(client, &change.project, &change.environment).await?;
        publish(client, change, &message, &accepted, output).await?;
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
    let changes_format =
        !accepted.contains(&Accept::Format) && changes.iter().any(|change| change.format_now.is_some());
    let (kind, reason) = if changes_format {
        (Kind::Failed, "format-change")
    } else {
        (Kind::DocumentRefused, "unaccepted-change")
    };
    Err(CommandError::new(kind, message)
        .reason(reason)
        .hint("`meridian plan` shows why. The ending of a file is its format, as in production.statsig.json"))
}

/// Reports every invalid document, not only the first.
async fn make_plan(
    client: &Client,
    directory: &Path,
    message: String,
    accepted: &[Accept],
    output: Output,
) -> Result<Plan, Exit> {
    let Directory { configs, lists, limits } = directory::read(directory)?;
    let state = ClusterState::of(client).await?;
    let (lists, same) = id_lists::compare(client, &lists).await?;
    let (mut changes, mut refused, mut unchanged) = (Vec::new(), None, 0);
    for file in configs {
        let document = input::document(&file.path.to_string_lossy(), file.format)?;
        let head = state.head(&file.environment);
        let is_served = head.digest == digest(&document) && head.format() == Format::from(file.format);
        // After a restore, clients may hold a lost version until the environment's next publish.
        if is_served && !state.was_restored {
            unchanged += 1;
            continue;
        }
        match plan_release(client, &state, file, document, &head, accepted).await {
            Ok(None) => unchanged += 1,
            Err(problem) if is_served && problem.code == Kind::DocumentRefused => unchanged += 1,
            Ok(Some(change)) => changes.push(id_lists::without_settled_warnings(change, &lists)),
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
    Ok(Plan {
        cluster_id: state.cluster_id,
        message,
        accepted,
        changes,
        lists,
        limits,
        unchanged: unchanged + same + kept,
    })
}

/// `None` if the publish would make no version.
async fn plan_release(
    client: &Client,
    state: &ClusterState,
    ConfigFile { environment, format, path }: ConfigFile,
    document: Bytes,
    head: &Environment,
    accepted: &[Accept],
) -> Result<Option<PlannedRelease>, CommandError> {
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
    let warnings = match client.publish_with(dry_run, PublishOptions::accepting(&accepted)).await {
        Ok(published) => published.warnings,
        // Nodes validate first, so the document is valid. `apply` creates the environment.
        Err(Error::NotFound { .. }) if !is_there => Vec::new(),
        Err(error) => return Err(about(error)),
    };
    if warnings.iter().any(|finding| finding.rule == Published::UNCHANGED) {
        return Ok(None);
    }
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
    Ok(Some(PlannedRelease {
        project,
        environment: name,
        expect_version: head.version,
        format,
        format_now: (head.version > 0 && head.format() != format.into())
            .then(|| format_name(head.format).to_owned()),
        needs: needs.into_iter().map(str::to_owned).collect(),
        digest,
        document,
        request_id: Uuid::new_v4().to_string(),
        readers: Readers { regions: state.regions.clone(), sdk_keys: keys },
        diff,
        warnings: warnings.into_iter().map(|finding| FindingView::from(finding).text()).collect(),
    }))
}

async fn publish(
    client: &Client,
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
    let published =
        client.publish_with(message, PublishOptions::accepting(accepted)).await.map_err(retry_hint)?;
    output.show(&Change::new(ChangeKind::Publish, &name, published))
}

fn digest(document: &[u8]) -> String {
    hex::encode(Sha256::digest(document))
}
