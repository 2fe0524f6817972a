//! `meridian rollout check`: runs an operator's command beside a wait, and reports what it finds.
//!
//! Only exit codes 0 and 1 are findings. A command that cannot run, hangs or lacks data leaves the stage waiting.
//! So does a failure during a mitigation, because the errors that it sees may be those that the mitigation fixes.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::time::Duration;

use clap::Args;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::{is_running, state_name};
use meridian_client::proto::admin::ListRolloutsRequest;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Abort, PassCheckRequest, WriteRequest, WriteResponse};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep};

use super::goal::Goal;
use super::judgement::{poll, question};
use super::take_back::TakeBack;
use super::wait::{self, POLL_INTERVAL, Wait};
use crate::commands::operators;
use crate::error::{CommandError, Kind};
use crate::findings;
use crate::flags;
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::script::{self, Verdict};
use crate::shell;
use crate::text::clean;

/// In the order of the command's arguments.
const PLACEHOLDERS: [&str; 3] = ["{regions}", "{version}", "{stage}"];

#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The check, as in `policy set --require`
    name: Name,
    /// The shell command. {regions} stands for the regions of the current stage, joined by commas, or @canary; {version} for the
    /// version that they get, and {stage} for the number of the stage
    #[arg(long, value_name = "CMD", value_parser = script::command)]
    run: String,
    /// The time between the end of a run and the next one. A run also begins when the bake time ends
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = flags::up_to_an_hour)]
    every: Duration,
    /// Kill the command of --run if it takes longer than this
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = flags::up_to_a_day)]
    run_timeout: Duration,
    /// Check the rollout of this version [default: the last rollout]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    version: Option<u64>,
    /// Exit with 11 after this time [default: 10 minutes, plus up to twice the bake time of each stage]
    #[arg(long, value_name = "TIME", value_parser = flags::wait_time)]
    wait_for: Option<Duration>,
    /// Let a failure also abort a mitigation, which is a rollout that only stops flags or moves users toward their safe
    /// values
    #[arg(long)]
    abort_retreats: bool,
    /// Also check each later rollout that requires this check, until interrupted
    #[arg(long, conflicts_with_all = ["version", "wait_for"])]
    follow: bool,
}

pub(super) async fn run(client: &Client, args: CheckArgs, output: Output) -> Result<(), Exit> {
    let checks = async {
        must_be_able_to_report(client, &args.environment).await?;
        if args.follow {
            check_each(client, &args, output).await
        } else {
            check_one(client, &args, output).await
        }
    };
    // Dropping a checker kills a run that is under way.
    tokio::select! {
        ended = checks => ended,
        code = shell::interrupted() => Err(Exit::Code(code)),
    }
}

/// A reader can watch a rollout, so its check would seem to work until the first report.
async fn must_be_able_to_report(client: &Client, at: &EnvironmentName) -> Result<(), CommandError> {
    match operators::own(client).await {
        Ok(token) if !operators::is_publisher_of(&token, at) => {
            let message = format!("this token can neither pass nor abort a rollout of {at}");
            Err(CommandError::new(Kind::NotAllowed, message)
                .hint(format!("use the token of a publisher of {at}")))
        }
        // The check's own calls report other failures, and outlast those that pass.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Ends only for an error that would recur, such as a revoked token.
async fn check_each(client: &Client, args: &CheckArgs, output: Output) -> Result<(), Exit> {
    let at = &args.environment;
    let (project, environment) = at.parts();
    let request = ListRolloutsRequest { project, environment, running: true, version: 0 };
    let mut checked = 0;
    output.note(&format!("check {} waits for the rollouts of {at}", args.name));
    loop {
        let running = match client.describe_rollouts(request.clone()).await {
            Ok(described) => DescribedRollout::all(&described).last(),
            Err(error) if error.is_retryable() => {
                output.note(&clean(&format!("still waiting: {error}")));
                None
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(rollout) = running.filter(|rollout| rollout.base.version != checked) {
            checked = rollout.base.version;
            let checker = Checker { client, args, version: checked, output };
            match checker.must_be_required(&rollout) {
                Ok(()) => checker.until_ended().await?,
                Err(error) => output.warn(&error.message),
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn check_one(client: &Client, args: &CheckArgs, output: Output) -> Result<(), Exit> {
    let at = &args.environment;
    let mut wait = Wait { goal: Goal::Done, limit: args.wait_for };
    let version = match args.version {
        Some(named) => named,
        None => match wait.read_environment(client, at, output).await?.rollout {
            Some(last) => last.version,
            None => return wait::show_no_rollout(at, output),
        },
    };
    let checker = Checker { client, args, version, output };
    let waited = tokio::select! {
        waited = wait.follow(client, at, version, output) => waited?,
        Err(error) = checker.repeat() => return Err(error.into()),
    };
    // The checker has seen nothing if the rollout was done before it began.
    if waited.reached {
        let mut seen = poll(client, question(at, version)).await?;
        seen.take_rollout(version).map(|rollout| checker.must_be_required(&rollout)).transpose()?;
    }
    checker.note_abort().await;
    waited.show_as(&waited, output)
}

struct Checker<'a> {
    client: &'a Client,
    args: &'a CheckArgs,
    version: u64,
    output: Output,
}

/// A run that has ended.
struct Run {
    stage: u32,
    /// Whether the stage had baked when the run began.
    could_pass: bool,
    ended: Instant,
}

impl Checker<'_> {
    /// Unlike a wait, it does not need all regions to confirm, because a lost region must not keep it from the next rollout.
    async fn until_ended(&self) -> Result<(), CommandError> {
        let at = &self.args.environment;
        let ended = async {
            loop {
                match poll(self.client, question(at, self.version)).await {
                    Ok(seen) if !is_running(seen.progress.state()) => return Ok(seen.progress.state()),
                    Err(error) if !error.is_retryable() => return Err(error),
                    Ok(_) | Err(_) => sleep(POLL_INTERVAL).await,
                }
            }
        };
        let state = tokio::select! {
            state = ended => state?,
            Err(error) = self.repeat() => return Err(error),
        };
        self.output.note(&format!("{at} version {}: {}", self.version, state_name(state)));
        self.note_abort().await;
        Ok(())
    }

    /// Says who may still have the version if its rollout was aborted.
    async fn note_abort(&self) {
        let at = &self.args.environment;
        let last =
            super::status::last_rollout(self.client, at).await.filter(|last| last.has_version(self.version));
        if let Some(aborted) = last.filter(|last| last.base.state() == State::Aborted) {
            TakeBack::of_version(self.client, at, aborted.base.newest_version + 1).await.note(self.output);
        }
    }

    /// Returns only an error that would recur. The wait notices the end of the rollout.
    async fn repeat(&self) -> Result<Infallible, CommandError> {
        let mut last: Option<Run> = None;
        loop {
            // The wait reports what keeps a poll from its answer.
            let mut seen =
                poll(self.client, question(&self.args.environment, self.version)).await.unwrap_or_default();
            if let Some(rollout) =
                seen.take_rollout(self.version).filter(|rollout| is_running(rollout.base.state()))
            {
                self.must_be_required(&rollout)?;
                let stage = rollout.base.stage;
                let could_pass = rollout.additions.has_baked;
                let is_due = |last: &Run| {
                    (last.stage, last.could_pass) != (stage, could_pass)
                        || last.ended.elapsed() >= self.args.every
                };
                if last.as_ref().is_none_or(is_due) {
                    self.run_once(&rollout).await?;
                    last = Some(Run { stage, could_pass, ended: Instant::now() });
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A misspelt name would leave the stage waiting.
    fn must_be_required(&self, described: &DescribedRollout) -> Result<(), CommandError> {
        let CheckArgs { environment, name, .. } = self.args;
        let DescribedRollout { base: rollout, additions } = described;
        let hint = match additions.required_checks.as_slice() {
            names if names.iter().any(|it| it == name.as_str()) => return Ok(()),
            [] => format!(
                "`meridian rollout policy set {} --require {name}` adds it for later rollouts",
                rollout.policy
            ),
            names => format!("it requires {}", names.join(", ")),
        };
        let message =
            format!("the rollout of {environment} version {} requires no check {name}", rollout.version);
        Err(CommandError::new(Kind::NotFound, message).hint(hint))
    }

    async fn run_once(&self, described: &DescribedRollout) -> Result<(), CommandError> {
        let DescribedRollout { base: rollout, additions } = described;
        let CheckArgs { name, run, run_timeout, .. } = self.args;
        let values =
            [additions.regions.join(","), rollout.newest_version.to_string(), rollout.stage.to_string()];
        let arguments = values.each_ref().map(OsStr::new);
        let note = |text: &str| {
            self.output.note(&clean(&format!("check {name} in stage {}: {text}", rollout.stage)))
        };
        let ended = shell::run(name.as_str(), run, &PLACEHOLDERS, &arguments, *run_timeout).await;
        let is_missing = additions.missing_checks.iter().any(|it| it == name.as_str());
        match Verdict::of(ended, *run_timeout) {
            Verdict::Passed if additions.has_baked && is_missing => {
                if self.report(|| self.pass(rollout.stage)).await?.is_some() {
                    note("passed");
                }
            }
            Verdict::Passed => note("fine so far"),
            Verdict::Failed(why) => {
                note(&why);
                let reason = format!("check {name} {why}");
                let answer = self.report(|| self.abort(&reason)).await?.unwrap_or_default();
                if !answer.ignored.is_empty() {
                    note(&format!("no result, because {}", answer.ignored));
                }
                for warning in answer.warnings {
                    self.output.note(&clean(&findings::line(&warning.into())));
                }
            }
            Verdict::NoResult(why) | Verdict::Broken(why) => note(&format!("no result, because it {why}")),
        }
        Ok(())
    }

    /// Repeats a report until the cluster decides it, because the next run may miss what this one has found. Returns
    /// `None` if the rollout has moved on.
    async fn report<T, F: Future<Output = Result<T, Error>>>(
        &self,
        send: impl Fn() -> F,
    ) -> Result<Option<T>, CommandError> {
        loop {
            match send().await {
                Ok(answer) => return Ok(Some(answer)),
                Err(Error::Refused { reason, .. })
                    if [reason::ROLLOUT_MOVED, reason::NO_ROLLOUT].contains(&reason.as_str()) =>
                {
                    return Ok(None);
                }
                // Both reports name their rollout, so a second one does no harm.
                Err(error) if error.is_retryable() => {
                    self.output.note(&clean(&format!("still reporting: {error}")));
                }
                Err(error) => return Err(error.into()),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn pass(&self, stage: u32) -> Result<(), Error> {
        let mut request = PassCheckRequest::default();
        (request.project, request.environment) = self.args.environment.parts();
        request.version = self.version;
        request.stage = stage;
        request.name = self.args.name.to_string();
        self.client.pass_check(request).await
    }

    async fn abort(&self, reason: &str) -> Result<WriteResponse, Error> {
        let mut abort = Abort::default();
        abort.version = self.version;
        abort.unless_retreat = !self.args.abort_retreats;
        let mut request = WriteRequest::default();
        (request.project, request.environment) = self.args.environment.parts();
        request.what = Some(What::Abort(abort));
        let options = request.options.get_or_insert_default();
        reason.clone_into(&mut options.reason);
        options.automatic = true;
        self.client.write(request).await
    }
}
