//! `meridian flag ramp`: sets the share of a flag, or queues steps that raise it while a check passes (ADR 0062).

mod attend;
mod flag;
mod start;

use std::time::Duration;

use clap::{ArgGroup, Args};
pub(super) use meridian_api::ramp::Users;
use meridian_api::ramp::are_rising;
use meridian_client::Client;
use serde_json::json;

pub(super) use self::flag::Flag;
use super::change::{self, Terms};
use super::conditions::percent;
use crate::commands::queue::check::Checker;
use crate::error::{CommandError, Kind};
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::line;
use crate::{flags, script, shell};

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("guard").args(["require", "run", "unchecked"]).requires("bake").conflicts_with_all(["at", "schema"])))]
pub struct Ramp {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    id: String,
    /// One percentage, or rising ones joined by commas
    #[arg(value_name = "PERCENT", required = true, value_delimiter = ',', value_parser = percent)]
    steps: Vec<f64>,
    /// Keep the flag's rules, such as one for the staff, and ramp the users that they do not cover
    #[arg(long)]
    everyone_else: bool,
    /// Apply the percentage inside the flag's conditional rule, although that rule is at 100 %
    #[arg(long, conflicts_with = "everyone_else")]
    in_rule: bool,
    /// How long all regions serve a step before the check can pass it
    #[arg(long, value_name = "TIME", requires = "guard", value_parser = flags::bake_time)]
    bake: Option<Duration>,
    /// The name of the check that each step needs. `meridian queue check` or a webhook reports it
    #[arg(long, value_name = "NAME")]
    require: Option<Name>,
    /// Make each step after its bake time, without a check
    #[arg(long)]
    unchecked: bool,
    /// The shell command that checks the flag: 0 passes, 1 stops the flag, and any other exit code waits. {share} stands for
    /// the served percentage, and {flag} for the name
    #[arg(
        long,
        value_name = "CMD",
        conflicts_with_all = ["queue", "wait", "request_id"],
        value_parser = script::command
    )]
    run: Option<String>,
    /// The time between the end of a run and the next one. A run also begins when the bake time ends
    #[arg(long, value_name = "TIME", default_value = "30s", requires = "run", value_parser = flags::up_to_an_hour)]
    every: Duration,
    /// Kill the command of --run if it takes longer than this
    #[arg(long, value_name = "TIME", default_value = "1m", requires = "run", value_parser = flags::up_to_a_day)]
    run_timeout: Duration,
    #[command(flatten)]
    terms: Terms,
}

pub(super) async fn run(client: &Client, ramp: Ramp, output: Output) -> Result<(), Exit> {
    let usage = |text: &str| Err(CommandError::new(Kind::Usage, text).into());
    match (&ramp.steps[..], ramp.bake, ramp.run.as_deref()) {
        (&[share], None, _) => set(client, ramp, share, output).await,
        (_, None, _) => usage(
            "several steps need a check: add --bake TIME with --require NAME or --run CMD, or write one percentage, as 12.5",
        ),
        (steps, ..) if !are_rising(steps) => {
            usage("the steps must be above 0, and rise: write them as 1,10,50,100")
        }
        (_, Some(_), None) => queue(client, ramp, output).await,
        // Dropping the ramp kills a run that is under way.
        (_, Some(_), Some(command)) => tokio::select! {
            ended = attend(client, &ramp, command, output) => ended,
            code = shell::interrupted() => Err(Exit::Code(code)),
        },
    }
}

async fn queue(client: &Client, mut ramp: Ramp, output: Output) -> Result<(), Exit> {
    let flag = read_flag(client, &ramp, output).await?;
    let start = start::plan(&ramp, &flag)?;
    start::check(client, &ramp, &flag, &start).await?;
    ramp.terms.timing = Some(Box::new(start.timing));
    change::send(client, &ramp.environment, start.first, flag.version, ramp.terms, output).await
}

async fn attend(client: &Client, ramp: &Ramp, command: &str, output: Output) -> Result<(), Exit> {
    let at = &ramp.environment;
    let flag = read_flag(client, ramp, output).await?;
    let start = start::plan(ramp, &flag)?;
    let checker = Checker { client, at, command, every: ramp.every, timeout: ramp.run_timeout, output };
    let own = attend::own_entry(&checker, &flag, &start).await?;
    if own.is_none() {
        start::check(client, ramp, &flag, &start).await?;
    }
    let id = &flag.id;
    if ramp.terms.validate_only {
        let text = format!("valid: {id} of {at} can be ramped and stopped");
        let answer = json!({ "id": id, "steps": start.steps, "validate_only": true });
        return output.show(&line(answer, |_, _| text.clone()));
    }
    let change = match own {
        Some(own) => own,
        None => attend::begin(&checker, ramp, &flag, &start).await?,
    };
    attend::until_done(&checker, ramp, &flag, change).await?;
    let flag = flag.newest(client, at).await?;
    let share = flag.share(at)?.percent();
    let answer = json!({ "id": id, "share": share, "version": flag.version, "summary": flag.summary() });
    let text = format!("done: {id} of {at} is at {share} %, and has passed its check; {}", flag.who_has());
    output.show(&line(answer, |_, _| text.clone()))
}

/// Reads the flag, and says what the ramp takes it to mean before anything changes.
async fn read_flag(client: &Client, ramp: &Ramp, output: Output) -> Result<Flag, CommandError> {
    let at = &ramp.environment;
    let users = if ramp.everyone_else { Users::EveryoneElse } else { Users::OfRule };
    let flag = Flag::read_newest(client, at, &ramp.id, users).await?;
    let share = flag.share(at)?;
    flag.must_be_able_to_grow(client, at, ramp.steps.last().copied().unwrap_or_default()).await?;
    if let Some(condition) = share.condition() {
        // A ramp that has ended may be repeated, and 0 can only mean the users that have the flag.
        let takes_users_out = matches!(ramp.steps[..], [.., last] if last > 0.0 && last < 100.0);
        if share.percent() == 100.0 && takes_users_out && !ramp.in_rule {
            let message =
                format!("{} is at 100 % if {condition}, so it is unclear whom this ramp means", flag.id);
            return Err(CommandError::local(message)
                .hint("add --everyone-else to keep that rule and ramp all other users, or --in-rule to lower its percentage"));
        }
        output.note(&clean(&format!(
            "note: the percentage applies only if {condition}; --everyone-else keeps that rule, and ramps all other users"
        )));
    }
    Ok(flag)
}

async fn set(client: &Client, ramp: Ramp, share: f64, output: Output) -> Result<(), Exit> {
    let at = &ramp.environment;
    let before = read_flag(client, &ramp, output).await?;
    let objects = before.ramped(at)?.with_share(share, ramp.terms.at.is_some());
    change::send(client, at, objects, before.version, ramp.terms, output).await?;
    // The change is made, so a failed look-up only shortens the answer.
    let Ok(flag) = before.newest(client, at).await else { return Ok(()) };
    if let Some(why) = flag.why_inactive(at, share) {
        output.warn(&why);
    }
    // A dry run or a queued change has left the flag as it was, and has described what it would do.
    if output.is_text() && flag.share(at).is_ok_and(|now| now.percent() == share) {
        output.show(&line((), |_, _| flag.who_has()))?;
    }
    Ok(())
}
