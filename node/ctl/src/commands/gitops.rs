//! `meridian plan`, `apply` and `drift`: compares a cluster with a directory of configs. Planning changes
//! nothing, and a plan applies only to the cluster that it was made for.

mod agreement;
mod apply;
mod bounds;
mod check;
mod cluster;
pub(super) mod diff;
mod directory;
mod drift;
mod id_lists;
mod matched;
mod overrides;
mod pins;
mod plan;
mod policies;
mod prune;
mod release;
mod report;
mod schemas;
mod token;
mod undone;
mod wait;
mod work;
mod writes;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use meridian_client::Client;

use crate::error::CommandError;
use crate::format::file_endings;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::{exit, flags, input};
use apply::{OnRefusal, Run};
use directory::{Directory, TopLevel};
use overrides::OverrideArgs;
use plan::{Plan, make_plan};
use report::PlanView;
use token::{Purpose, Token};

pub(crate) use drift::drift;

#[derive(Clone, Debug, Args)]
pub struct PlanArgs {
    #[command(flatten)]
    pub configs: Configs,
    #[command(flatten)]
    pub overrides: OverrideArgs,
    /// A message for the history
    #[arg(long, short, default_value = "", hide_default_value = true)]
    pub message: String,
    /// Print long diffs and lists whole. JSON always has them whole
    #[arg(long)]
    pub full: bool,
    /// Exit with 0 whether or not there are changes, unless `apply --wait` would refuse a file
    #[arg(long)]
    pub check: bool,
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
    #[arg(long, short, default_value = "", hide_default_value = true)]
    pub message: String,
    /// Also delete these environments, which an earlier `apply` has written, and which have no file any more
    #[arg(long, value_name = "PROJECT/ENV", value_delimiter = ',')]
    pub prune: Vec<EnvironmentName>,
    /// Skip an environment that is refused, and apply the others. The exit code is that of the refusal
    #[arg(long)]
    pub keep_going: bool,
    /// Like --keep-going, but wait for a rollout that is in the way, and then for the rollouts of these files. Exits
    /// with 13 if one of those is reverted, aborted or superseded
    #[arg(long)]
    pub wait: bool,
    /// Wait at most this long in all, then exit with 11 [default: as in `publish --wait`, for each rollout]
    #[arg(long, value_name = "TIME", value_parser = flags::wait_time)]
    pub wait_for: Option<Duration>,
}

#[derive(Clone, Debug, Args)]
pub struct Configs {
    #[arg(value_name = "DIR", help = format!("Directory with PROJECT/ENVIRONMENT{}", file_endings()))]
    pub directory: PathBuf,
}

#[derive(Clone, Debug, Args)]
pub struct DriftArgs {
    #[command(flatten)]
    pub configs: Configs,
    /// Ignore the edits that `apply` leaves as they are. Conflicts still count
    #[arg(long)]
    pub keep_pins: bool,
}

pub(crate) async fn plan(client: &Client, args: PlanArgs, output: Output) -> Result<(), Exit> {
    let (token, directory) = read(client, &args.configs.directory, Purpose::Compare).await?;
    let (plan, invalid) = make_plan(client, &token, directory, args.message, args.overrides.into()).await?;
    invalid.fail_with_each(output)?;
    output.show(&PlanView { plan: &plan, is_full: args.full })?;
    if args.check {
        return check::first_refusal(&plan).map_or(Ok(()), |refusal| Err(refusal.into()));
    }
    if plan.count() == 0 { Ok(()) } else { Err(Exit::Code(exit::DIFFERENT)) }
}

pub(crate) async fn apply(client: &Client, args: Apply, output: Output) -> Result<(), Exit> {
    let on_refusal = if args.wait || args.wait_for.is_some() {
        OnRefusal::Wait { limit: args.wait_for }
    } else if args.keep_going {
        OnRefusal::Skip
    } else {
        OnRefusal::Stop
    };
    let is_saved = args.plan.is_some();
    let (token, plan, invalid) = match (args.plan, args.directory) {
        (Some(file), _) => {
            let mut plan = input::plan(&file, Plan::parse)?;
            let token = Token::of(client, Purpose::Apply).await?;
            plan.keep_projects_of(&token)?;
            plan.overrides.add(args.overrides.into());
            (token, plan, Default::default())
        }
        (None, Some(directory)) => {
            let (token, directory) = read(client, &directory, Purpose::Apply).await?;
            let (plan, invalid) =
                make_plan(client, &token, directory, args.message, args.overrides.into()).await?;
            (token, plan, invalid)
        }
        (None, None) => return Err(CommandError::local("neither a directory nor a plan was given").into()),
    };
    // The cluster would refuse the first write that has the flag, which may be in the middle.
    if token.is_policy_only
        && let Some(flag) = plan.overrides.flag()
    {
        let message =
            format!("{flag} takes a publisher who may override policies, and the token is policy-only");
        let hint = format!("plan and apply without {flag}, or apply with the token of a person");
        return Err(CommandError::new(crate::error::Kind::NotAllowed, message).hint(hint).into());
    }
    let prunes = args.prune.iter().map(ToString::to_string).collect();
    apply::run(Run { client, token, output, on_refusal, is_saved, prunes }, plan, invalid).await
}

/// Reads only the projects of the token, so that a slip of another team stops nothing.
async fn read(client: &Client, path: &Path, purpose: Purpose) -> Result<(Token, Directory), CommandError> {
    let mut top_level = TopLevel::read(path)?;
    let token = Token::of(client, purpose).await?;
    let others = token.other_projects(top_level.projects())?;
    top_level.skip(others);
    let mut directory = top_level.read_projects()?;
    directory.keep_environments_of(&token)?;
    Ok((token, directory))
}
