//! `meridian rollout`: its subcommands, and the steps that an operator takes in a running rollout.

mod abort;
mod check;
pub(crate) mod definition;
pub(crate) mod goal;
pub(crate) mod judgement;
mod laggard;
pub(crate) mod policy;
pub(crate) mod results;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod take_back;
mod time_unit;
pub(crate) mod wait;

use std::time::Duration;

use clap::{Args, Subcommand};
use meridian_client::Client;
use meridian_client::proto::admin::ChangeRolloutRequest;
use meridian_client::proto::admin::change_rollout_request::Action;

use crate::exit::examples;
use crate::flags::{self, Retry};
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::view::line;

#[derive(Clone, Debug, Subcommand)]
pub enum RolloutCommand {
    /// Show the last rollout of an environment, or all that run
    #[command(after_help = examples!("meridian rollout status shop/live", "meridian rollout status"))]
    Status {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// Wait until the last rollout of an environment has ended
    ///
    /// Exits with 13 if it was reverted, aborted or superseded. If the environment has had no rollout, the command waits for
    /// its newest version, as `publish --wait` does.
    #[command(after_help = examples!("meridian rollout wait shop/live --wait-for 1h"))]
    Wait {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// Wait for this version [default: that of the last rollout, or the newest one with --until clients:N%]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        version: Option<u64>,
        /// What to wait for: stage, regions, clients:99% or done, as in `publish --wait`
        #[arg(long, value_name = "WHAT", default_value = "done")]
        until: goal::Goal,
        /// Exit with 11 after this time [default: 10 minutes, plus up to twice the bake time of each stage]
        #[arg(long, alias = "timeout", value_name = "TIME", value_parser = flags::wait_time)]
        wait_for: Option<Duration>,
    },
    /// Run a required check until the last rollout of an environment has ended
    ///
    /// Your script passes the stage by exiting with 0 in a run that began after the bake time. Exit code 1 aborts the
    /// rollout, with the script's last line as the reason. Any other code leaves the stage waiting. A mitigation, which
    /// only stops flags or moves users toward their safe values, is not aborted and waits instead. This command has the
    /// same exit codes as `rollout wait`.
    #[command(after_help = examples!("meridian rollout check shop/live errors --run './error-rate.sh {regions}' --every 30s"))]
    Check(check::CheckArgs),
    /// Begin the next stage now, even if the rollout is held or paused
    #[command(after_help = examples!("meridian rollout advance shop/live --stage 1 --reason checked"))]
    Advance(StageStep),
    /// Stop the bake time until `resume`. Guards can still revert the rollout
    #[command(after_help = examples!("meridian rollout pause shop/live --reason INC-812"))]
    Pause(StageStep),
    /// Continue a paused rollout
    #[command(after_help = examples!("meridian rollout resume shop/live --reason resolved"))]
    Resume(StageStep),
    /// Restore the document from before the rollout, as a new version in all regions
    #[command(after_help = examples!("meridian rollout abort shop/live --reason INC-812"))]
    Abort {
        #[command(flatten)]
        step: Step,
        #[command(flatten)]
        wait: wait::WaitArgs,
    },
    /// Choose the policy of an environment
    #[command(after_help = examples!("meridian rollout use shop/staging quick", "meridian rollout use shop/drill now"))]
    Use {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The policy. `now` is built in, and has no stages
        name: Name,
        #[command(flatten)]
        retry: Retry,
    },
    /// Set, show and remove policies
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
}

#[derive(Clone, Debug, Args)]
pub struct Step {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The reason, for the audit log and for clients that wait
    #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
    reason: String,
    /// Require the rollout of this version
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    version: Option<u64>,
    #[command(flatten)]
    retry: Retry,
}

#[derive(Clone, Debug, Args)]
pub struct StageStep {
    #[command(flatten)]
    step: Step,
    /// Require the rollout to be in this stage
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    stage: Option<u32>,
}

pub(crate) async fn run(client: &Client, command: RolloutCommand, output: Output) -> Result<(), Exit> {
    let (action, StageStep { step, stage }) = match command {
        RolloutCommand::Status { environment } => return status::run(client, environment, output).await,
        RolloutCommand::Wait { environment, version, until, wait_for } => {
            let wait = wait::Wait { goal: until, limit: wait_for };
            return wait::run(client, &environment, version, wait, output).await;
        }
        RolloutCommand::Check(args) => return check::run(client, args, output).await,
        RolloutCommand::Use { environment, name, retry } => {
            return policy::choose(client, &environment, &name, &retry, output).await;
        }
        RolloutCommand::Policy(command) => return policy::run(client, command, output).await,
        RolloutCommand::Advance(step) => (Action::Advance, step),
        RolloutCommand::Pause(step) => (Action::Pause, step),
        RolloutCommand::Resume(step) => (Action::Resume, step),
        RolloutCommand::Abort { step, wait } => return abort::run(client, step, wait, output).await,
    };
    let (project, environment) = step.environment.parts();
    let request = ChangeRolloutRequest {
        project,
        environment,
        action: action.into(),
        reason: step.reason,
        version: step.version.unwrap_or_default(),
        stage: stage.unwrap_or_default(),
        request_id: step.retry.id(),
    };
    let rollout = status::complete(client, &step.environment, client.change_rollout(request).await?).await;
    output.show(&line(rollout, |rollout, _| status::headline(rollout)))
}
