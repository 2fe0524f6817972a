//! `meridian plan`, `apply` and `drift`: compares a cluster with a directory of configs. Planning changes
//! nothing, and a plan applies only to the cluster that it was made for.

mod apply;
mod by_hand;
mod cluster;
mod directory;
mod id_lists;
mod overrides;
mod plan;
mod policies;
mod report;

use std::path::PathBuf;

use clap::Args;
use meridian_client::proto::config::Format;
use meridian_client::{Client, Error};

use super::history;
use crate::error::CommandError;
use crate::format::file_endings;
use crate::output::{Exit, Output};
use crate::{exit, input};
use by_hand::MAX_HISTORY;
use cluster::ClusterState;
use directory::Directory;
use overrides::OverrideArgs;
use plan::{digest, make_plan};
use policies::PolicyChanges;
use report::{ChangedQuota, Drift, Drifted, Plan};

#[derive(Clone, Debug, Args)]
pub struct PlanArgs {
    #[command(flatten)]
    pub configs: Configs,
    #[command(flatten)]
    pub overrides: OverrideArgs,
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
    pub overrides: OverrideArgs,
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
    let directory = directory::read(&args.configs.directory)?;
    let plan = make_plan(client, directory, args.message, args.overrides.into(), output).await?;
    output.show(&plan)?;
    if plan.count() == 0 { Ok(()) } else { Err(Exit::Code(exit::DIFFERENT)) }
}

pub(crate) async fn drift(client: &Client, args: Configs, output: Output) -> Result<(), Exit> {
    let directory = directory::read(&args.directory)?;
    let state = ClusterState::of(client).await?;
    let (rollouts, mut unchanged) = PolicyChanges::of(client, &state, &directory).await?;
    let Directory { configs, lists, limits, .. } = directory;
    let mut drifted = Vec::new();
    for file in configs {
        let document = input::document(&file.path.to_string_lossy(), file.format)?;
        let digest = digest(&document);
        let head = state.head(&file.environment);
        if head.digest == digest && head.format() == Format::from(file.format) {
            unchanged += 1;
            continue;
        }
        let history = match history::releases(client, &file.environment, MAX_HISTORY).await {
            Err(Error::NotFound { .. }) => Vec::new(),
            history => history?,
        };
        let undone =
            by_hand::undone_by(client, &file.environment, &history, file.format.into(), &document).await?;
        let reverted = state.reverted(&file.environment.to_string(), &digest, &history);
        let mut found = Drifted::new(&file.environment, &digest, file.format, history);
        found.reverted = reverted;
        found.changed_by_hand = undone.unwrap_or_default();
        drifted.push(found);
    }
    let (lists, same) = id_lists::compare(client, &lists).await?;
    let lists = lists.into_iter().map(|difference| difference.summary).collect();
    let (limits, kept) = ChangedQuota::between(&state.limits, limits);
    let drift = Drift { environments: drifted, lists, limits, rollouts, unchanged: unchanged + same + kept };
    output.show(&drift)?;
    if drift.count() == 0 { Ok(()) } else { Err(Exit::Code(exit::DIFFERENT)) }
}

pub(crate) async fn apply(client: &Client, args: Apply, output: Output) -> Result<(), Exit> {
    let plan = match (args.plan, args.directory) {
        (Some(file), _) => {
            let mut plan: Plan = input::plan(&file)?;
            apply::keep_for_cluster_admin(client, &mut plan.rollouts.policies, output).await?;
            plan.overrides.add(args.overrides.into());
            plan
        }
        (None, Some(directory)) => {
            let mut directory = directory::read(&directory)?;
            apply::keep_for_cluster_admin(client, &mut directory.policies, output).await?;
            make_plan(client, directory, args.message, args.overrides.into(), output).await?
        }
        (None, None) => return Err(CommandError::local("neither a directory nor a plan was given").into()),
    };
    apply::run(client, plan, output).await
}
