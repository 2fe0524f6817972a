//! `meridian-chaos run`: injects a scenario's faults into a multi-region cluster under load, on one machine.
//!
//! Each node has its own network namespace and disk. Client results and faults go into one recording, from
//! which the verdict is computed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, bail};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::application::{Applications, Launch};
use crate::clients::Clients;
use crate::cluster::{Cluster, ClusterOptions, Node};
use crate::drill::{self, Drill, Operator};
use crate::facility::{Facilities, Facility};
use crate::fault::tenant::Tenant;
use crate::fault::{Builds, Injector};
use crate::isolation::{self, Isolation};
use crate::output::{Output, note};
use crate::recording::{self, Breakdown, NoMajority, Run};
use crate::report::{self, Cause, Directory, Unjudged};
use crate::scenario::{Planned, Scenario, with_nested};
use crate::usage::UsageError;
use crate::{Verdict, daemon, tool};

mod age;
mod holdings;
mod monitor;

const DEFAULT_SCENARIO: &str = "smoke";

/// Inject a scenario's faults into a cluster under load (needs root and TUN devices)
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The daemon under test [default: target/release/meridian, else the one beside this program or on PATH]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,

    /// Repeat the random choices of an earlier run; timing still varies [default: the scenario's, else CI_SEED, else random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Keep the recording, the reports and the logs here [default: target/chaos/NAME]
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,

    /// Format of the result
    #[arg(long, value_enum, default_value_t)]
    output: Output,

    /// A name from `meridian-chaos list`, or a file that ends in .toml
    #[arg(long, value_name = "NAME", default_value = DEFAULT_SCENARIO)]
    scenario: String,

    /// For how long: 90s, 10m, 1h [default: one round of the scenario]
    #[arg(long, value_name = "TIME", value_parser = seconds, overrides_with = "duration")]
    duration: Option<u64>,

    /// The previous build of the daemon, for upgrade scenarios
    #[arg(long, value_name = "FILE")]
    previous: Option<PathBuf>,

    /// The interpreter of the scenario `sdks`; applications get it as $CHAOS_PYTHON
    #[arg(long, value_name = "FILE", default_value = "python3")]
    python: PathBuf,

    #[command(flatten)]
    isolation: Isolation,
}

impl Args {
    fn builds(&self) -> Result<Builds, UsageError> {
        daemon::builds(self.binary.as_deref(), self.previous.as_deref()).map_err(UsageError::of)
    }
}

/// Returns the exit code. After an error, the reports have the error in place of a verdict.
pub async fn run(args: Args) -> anyhow::Result<u8> {
    let name = Scenario::name_of(&args.scenario);
    let dir = report_dir(args.report.clone(), &name);
    let leave = |error: &anyhow::Error| {
        let cause = if error.is::<UsageError>() { Cause::Refused } else { Cause::Inconclusive };
        // If this fails too, the reports still say that the run is unfinished.
        let _ = Unjudged { scenario: &name, verdict: cause, why: &format!("{error:#}") }.write(&dir);
    };
    if let Some(files) = args.isolation.files() {
        return run_isolated(&args, &dir, files).await.inspect_err(leave);
    }
    let scenario = match Scenario::load(&args.scenario) {
        // A misspelt name gets no directory.
        Err(error) if args.report.is_none() && !dir.exists() => return Err(error.into()),
        loaded => loaded,
    };
    let directory = Directory::open(&dir, &name)?;
    let ended = async { prepare_and_isolate(&args, &scenario?, &dir.canonicalize()?).await };
    let ended = ended.await.inspect_err(leave);
    directory.close();
    ended
}

/// Replaces the reports that a `run` with these words would replace, although the words are wrong.
pub fn refuse(words: &[String], why: &str) -> anyhow::Result<()> {
    let value = |flag: &str| {
        let apart = words.windows(2).find_map(|pair| (pair[0] == flag).then_some(&*pair[1]));
        apart.or_else(|| words.iter().find_map(|word| word.strip_prefix(flag)?.strip_prefix('=')))
    };
    let name = Scenario::name_of(value("--scenario").unwrap_or(DEFAULT_SCENARIO));
    let dir = report_dir(value("--report").map(PathBuf::from), &name);
    if !Directory::has_reports(&dir) {
        return Ok(());
    }
    let directory = Directory::open(&dir, &name)?;
    Unjudged { scenario: &name, verdict: Cause::Refused, why }.write(&dir)?;
    directory.close();
    Ok(())
}

fn report_dir(asked: Option<PathBuf>, scenario: &str) -> PathBuf {
    asked.unwrap_or_else(|| Path::new("target/chaos").join(scenario))
}

/// Finds the user's mistakes first, because that needs no root.
async fn prepare_and_isolate(args: &Args, scenario: &Scenario, dir: &Path) -> anyhow::Result<u8> {
    let skip = |why: &str| {
        let report = Unjudged { scenario: &args.scenario, verdict: Cause::Skipped, why };
        report.write(dir)?;
        args.output.print(&report, &format!("SKIPPED: run: {why}"))?;
        Ok(Verdict::Inconclusive.exit_code())
    };
    if scenario.needs_previous() && args.previous.is_none() {
        return skip("the scenario needs an earlier build: name it with --previous");
    }
    let builds = args.builds()?;
    for binary in [&builds.tested].into_iter().chain(&builds.previous) {
        daemon::check_settings(binary, scenario).await?;
    }
    let launch = Launch::new(&scenario.dir, &args.python)?;
    scenario.applications.iter().try_for_each(|application| launch.find(application))?;
    for application in &scenario.applications {
        if let Err(error) = launch.precheck(application).await {
            return skip(&format!("{error:#}"));
        }
    }
    match isolation::skip_reason().or_else(|| drill::skip_reason(scenario)) {
        Some(why) => skip(&why),
        None => isolation::enter(dir, needs(scenario, scenario.duration(args.duration))).await,
    }
}

fn needs(scenario: &Scenario, duration: Duration) -> BTreeSet<Facility> {
    let plan = scenario.plan(duration);
    let undrawn = scenario.random_faults.iter().flat_map(|random| &random.classes);
    let classes = with_nested(&plan).map(|fault| &fault.class).chain(undrawn);
    classes.filter_map(|class| class.needs()).chain([Facility::Disk]).collect()
}

async fn run_isolated(args: &Args, dir: &Path, files: &Path) -> anyhow::Result<u8> {
    let mut scenario = Scenario::load(&args.scenario)?;
    let dir = dir.canonicalize()?;
    let ci_seed = std::env::var("CI_SEED").ok().and_then(|seed| seed.parse().ok());
    // A short seed is easier to type.
    let seed = args
        .seed
        .or(scenario.seed())
        .or(ci_seed)
        .unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().0 >> 40);
    let round_s = scenario.duration(args.duration).as_secs();
    if let Some(plan) = scenario.draw(seed, round_s).map_err(UsageError::of)? {
        let file = dir.join(format!("plan-{seed}.toml"));
        std::fs::write(&file, plan).with_context(|| format!("cannot write {}", file.display()))?;
        note(&format!("to repeat this run, give it `--scenario {}`", file.display()));
    }
    tokio::select! {
        recorded = record(args, &scenario, seed, &dir, files) => recorded?,
        () = isolation::asked_to_end() => {
            bail!("the run was interrupted; `meridian-chaos check {}` judges what it saw", dir.display())
        }
    }
    let judged = report::write(&dir)?;
    args.output.print(&judged, &judged.text())?;
    note(&format!("see {}, and junit.xml and summary.md beside it", dir.join("report.html").display()));
    Ok(judged.verdict.exit_code())
}

/// Runs the scenario, and writes its history.
async fn record(args: &Args, scenario: &Scenario, seed: u64, dir: &Path, files: &Path) -> anyhow::Result<()> {
    let builds = args.builds()?;
    let duration = scenario.duration(args.duration);
    let plan = scenario.plan(duration);
    note(&format!(
        "{}: {}\n{} s, {} faults, seed {seed}, daemon {}, report in {}",
        scenario.name,
        scenario.about,
        duration.as_secs(),
        plan.len(),
        builds.tested.display(),
        dir.display()
    ));
    let facilities = Facilities::find(needs(scenario, duration), files).await;
    for (facility, found) in facilities.iter() {
        if let Err(why) = found {
            note(&format!("SKIPPED: all that needs {}: {why}", facility.name()));
        }
    }
    let with_disks = facilities.skip_reason(Facility::Disk).is_none();
    let first = match &builds.previous {
        Some(previous) if scenario.from_previous => previous,
        _ => &builds.tested,
    };
    let parts = ClusterOptions { scenario, binary: first, report: dir, files, seed, with_disks };
    let mut cluster = Cluster::create(parts).context("this machine cannot make the hosts of the cluster")?;
    let started = cluster.start().await.context("the cluster did not come up");

    let (recorder, writing) =
        recording::start(dir, first_line(scenario, &builds, seed, duration, &plan).await?)?;
    let break_down =
        |error| recorder.record(Breakdown { at_us: recorder.now_us(), why: format!("{error:#}") });
    if let Err(error) = started {
        break_down(error);
        return writing.end().await.map(drop);
    }
    note(&format!("{} nodes are healthy", cluster.nodes.len()));
    if scenario.kept_releases > 0 {
        let tenant = Tenant::create(&cluster, None).await?;
        age::publish(&tenant, scenario.kept_releases).await.context("cannot give the cluster its history")?;
        note(&format!("the cluster keeps {} releases", scenario.kept_releases));
    }

    let mut drill = Drill::start(scenario, &plan, &cluster, &recorder, dir).await?;
    let longest = duration + Applications::longest_start(scenario);
    let clients = Clients::start(&cluster, scenario, longest, seed, &recorder).await?;
    let launch = Launch::new(&scenario.dir, &args.python)?;
    let mut applications =
        Applications::start(scenario, &launch, &cluster, &clients.served, drill.as_mut(), &recorder, dir)
            .await?;
    if let Some(drill) = &mut drill {
        drill.until_sdks_read().await;
    }
    let mut monitoring = JoinSet::new();
    if scenario.requires.change_within_ms.is_some() {
        monitoring.spawn(monitor::run(Operator::unhindered(&cluster, &[]), recorder.clone()));
    }
    let began = Instant::now();
    let mut injector = Injector {
        cluster: &mut cluster,
        facilities: &facilities,
        builds: &builds,
        recorder: &recorder,
        requires: &scenario.requires,
        drill: drill.as_mut(),
    };
    let mut result = inject_plan(scenario, &plan, began, &mut injector).await;
    if result.is_ok() {
        let _ = timeout_at(began + duration, applications.until_judged()).await;
        result = cluster.check_alive().and_then(|()| cluster.nodes.iter().try_for_each(Node::check_no_panic));
    }
    if let Some(drill) = &mut drill {
        result = result.and(drill.end().await);
    }
    monitoring.shutdown().await;
    let environments = clients.stop().await?;
    let is_sound = result.is_ok();
    match result {
        Ok(()) => {
            holdings::of(&cluster, environments).await?.into_iter().for_each(|held| recorder.record(held))
        }
        Err(error) => break_down(error),
    }
    // The time that applications take to end does not count, because the watches have stopped.
    let end_us = recorder.now_us();
    if is_sound {
        applications.catch_up().await;
    }
    applications.stop().await?;
    writing.end_at(end_us).await.map(drop)
}

/// Injects each fault at its time, or as soon as the previous one is healed.
async fn inject_plan(
    scenario: &Scenario,
    plan: &[Planned],
    began: Instant,
    injector: &mut Injector<'_>,
) -> anyhow::Result<()> {
    for (number, planned) in plan.iter().enumerate() {
        sleep_until(began + Duration::from_secs(planned.at_s)).await;
        injector.cluster.check_alive()?;
        if let Some(drill) = &mut injector.drill {
            drill.prepare(number, planned).await?;
        }
        let from_us = injector.recorder.now_us();
        let injected = injector.inject(planned, None).await;
        if !scenario.spares_majority(planned) {
            injector.recorder.record(NoMajority { from_us, until_us: injector.recorder.now_us() });
        }
        injected?;
    }
    Ok(())
}

async fn first_line(
    scenario: &Scenario,
    builds: &Builds,
    seed: u64,
    duration: Duration,
    plan: &[Planned],
) -> anyhow::Result<Run> {
    let mut build = daemon::version(&builds.tested).await;
    if let Some(previous) = &builds.previous {
        build = format!("{build}, and before it {}", daemon::version(previous).await);
    }
    // The recipes build the daemon from this checkout.
    if let Ok(commit) = tool::run("git", |git| git.args(["describe", "--always", "--dirty"])) {
        build = format!("{build}, run from a checkout of {}", commit.trim());
    }
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock stands before 1970")?;
    Ok(Run {
        scenario: scenario.name.clone(),
        seed,
        build,
        started_ms: u64::try_from(since_epoch.as_millis())?,
        duration_us: u64::try_from(duration.as_micros())?,
        regions: scenario.regions.iter().map(|region| region.name.clone()).collect(),
        requires: scenario.requirements(plan),
    })
}

/// Parses a duration such as `90s` or `10m`.
fn seconds(text: &str) -> Result<u64, String> {
    let (number, factor) = match text.strip_suffix(['s', 'm', 'h']) {
        Some(number) if text.ends_with('h') => (number, 3_600),
        Some(number) if text.ends_with('m') => (number, 60),
        Some(number) => (number, 1),
        None => return Err("write a number and s, m or h".to_owned()),
    };
    let number = number.parse::<u64>().map_err(|error| error.to_string())?;
    number.checked_mul(factor).ok_or_else(|| "that is too long".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        for (text, expected) in
            [("90s", Some(90)), ("10m", Some(600)), ("1h", Some(3_600)), ("90", None), ("m", None)]
        {
            assert_eq!(seconds(text).ok(), expected, "{text}");
        }
    }
}
