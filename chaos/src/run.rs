//! `meridian-chaos run`: injects a scenario's faults into a multi-region cluster under load, on one machine.
//!
//! Each node has its own network namespace and disk. Client results and faults go into one recording, from
//! which the verdict is computed.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, bail, ensure};
use meridian_client::proto::admin::ListReleasesRequest;
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep, sleep_until};

use crate::check::durability::Releases;
use crate::clients::{Clients, PROJECT, environment_name};
use crate::cluster::{Cluster, ClusterOptions, Node};
use crate::document;
use crate::facility::{Facilities, Facility};
use crate::fault::{Builds, Injector};
use crate::isolation::{self, Isolation};
use crate::output::{Output, note};
use crate::recording::{self, Breakdown, Held, HeldRelease, Run};
use crate::report;
use crate::scenario::{Planned, Scenario};
use crate::{Verdict, tool};

/// Bounds the wait for all nodes to converge after the load.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(20);

/// The whole history that a node keeps of an environment, in one page.
const MAX_RELEASES: u32 = 1_000;

/// Inject a scenario's faults into a cluster under load (needs root and TUN devices)
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The daemon under test
    #[arg(long, value_name = "FILE", default_value = "target/release/meridian")]
    binary: PathBuf,

    /// Repeat the random choices of an earlier run; timing still varies [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Keep the recording, the report and the logs here [default: target/chaos/NAME]
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,

    /// Format of the result
    #[arg(long, value_enum, default_value_t)]
    output: Output,

    /// A name in chaos/scenarios, or a file
    #[arg(long, value_name = "NAME", default_value = "smoke")]
    scenario: String,

    /// For how long: 90s, 10m, 1h [default: one round of the scenario]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    duration: Option<u64>,

    /// The previous build of the daemon, for upgrade scenarios
    #[arg(long, value_name = "FILE")]
    previous: Option<PathBuf>,

    #[command(flatten)]
    isolation: Isolation,
}

impl Args {
    fn skip(&self, dir: &Path, why: &str) -> anyhow::Result<u8> {
        let report = serde_json::json!({ "scenario": self.scenario, "verdict": "skipped", "why": why });
        std::fs::write(dir.join("report.json"), report.to_string()).context("cannot write the report")?;
        self.output.print(&report, &format!("SKIPPED: run: {why}"))?;
        Ok(Verdict::Inconclusive.exit_code())
    }

    fn builds(&self) -> anyhow::Result<Builds> {
        let find =
            |path: &Path| path.canonicalize().with_context(|| format!("no daemon at {}", path.display()));
        let tested = find(&self.binary)?;
        let Some(previous) = &self.previous else { return Ok(Builds { tested, previous: None }) };
        let previous = find(previous)?;
        let bytes =
            |path: &Path| std::fs::read(path).with_context(|| format!("cannot read {}", path.display()));
        ensure!(bytes(&tested)? != bytes(&previous)?, "--previous names the build that is under test");
        Ok(Builds { tested, previous: Some(previous) })
    }
}

/// Returns the exit code. An error makes the run inconclusive.
pub async fn run(args: Args) -> anyhow::Result<u8> {
    let scenario = Scenario::load(&args.scenario)?;
    let dir = args.report.clone().unwrap_or_else(|| Path::new("target/chaos").join(&scenario.name));
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let dir = dir.canonicalize()?;
    if scenario.needs_previous() && args.previous.is_none() {
        return args.skip(&dir, "the scenario needs an earlier build: name it with --previous");
    }
    let Some(files) = args.isolation.files() else {
        return match isolation::skip_reason() {
            Some(why) => args.skip(&dir, &why),
            None => isolation::enter(&dir).await,
        };
    };
    tokio::select! {
        ended = execute(&args, &scenario, &dir, files) => ended,
        () = isolation::asked_to_end() => {
            bail!("the run was interrupted; what it saw until then is in {}", dir.display())
        }
    }
}

async fn execute(args: &Args, scenario: &Scenario, dir: &Path, files: &Path) -> anyhow::Result<u8> {
    let builds = args.builds()?;
    // A short seed is easier to type.
    let seed = args.seed.unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().0 >> 40);
    let duration = scenario.duration(args.duration);
    let plan = scenario.plan(duration);
    note(&format!(
        "{}: {}\n{} s, {} faults, seed {seed}, report in {}",
        scenario.name,
        scenario.about,
        duration.as_secs(),
        plan.len(),
        dir.display()
    ));
    let faults = plan.iter().flat_map(|fault| [fault].into_iter().chain(&fault.meanwhile));
    let needed = faults.filter_map(|fault| fault.class.needs()).chain([Facility::Disk]);
    let facilities = Facilities::find(needed.collect::<std::collections::BTreeSet<_>>(), files).await;
    for (facility, found) in facilities.iter() {
        if let Err(why) = found {
            note(&format!("SKIPPED: all that needs {}: {why}", facility.name()));
        }
    }
    let with_disks = facilities.skip_reason(Facility::Disk).is_none();
    let first = builds.previous.as_ref().filter(|_| scenario.from_previous).unwrap_or(&builds.tested);
    let parts = ClusterOptions { scenario, binary: first, report: dir, files, seed, with_disks };
    let mut cluster = Cluster::start(parts).await.context("the cluster did not come up")?;
    note(&format!("{} nodes are healthy", cluster.nodes.len()));

    let (recorder, writing) = recording::start(dir, first_line(scenario, &builds, seed, duration, &plan)?)?;
    let clients = Clients::start(&cluster, scenario, duration, seed, &recorder).await?;
    let began = Instant::now();
    let mut injector =
        Injector { cluster: &mut cluster, facilities: &facilities, builds: &builds, recorder: &recorder };
    let mut result = inject_plan(&plan, began, &mut injector).await;
    if result.is_ok() {
        sleep_until(began + duration).await;
        result = cluster.check_alive().and_then(|()| cluster.nodes.iter().try_for_each(Node::check_no_panic));
    }
    let environments = clients.stop().await?;
    match result {
        Ok(()) => holdings(&cluster, environments).await?.into_iter().for_each(|held| recorder.record(held)),
        Err(error) => recorder.record(Breakdown { at_us: recorder.now_us(), why: format!("{error:#}") }),
    }
    writing.end().await?;
    let judged = report::write(dir)?;
    args.output.print(&judged, &judged.text())?;
    note(&format!("see {}", dir.join("report.html").display()));
    Ok(judged.verdict.exit_code())
}

/// Injects each fault at its time, or as soon as the previous one is healed.
async fn inject_plan(plan: &[Planned], began: Instant, injector: &mut Injector<'_>) -> anyhow::Result<()> {
    for planned in plan {
        sleep_until(began + Duration::from_secs(planned.at_s)).await;
        injector.cluster.check_alive()?;
        injector.inject(planned, None).await?;
    }
    Ok(())
}

fn first_line(
    scenario: &Scenario,
    builds: &Builds,
    seed: u64,
    duration: Duration,
    plan: &[Planned],
) -> anyhow::Result<Run> {
    let mut build = version(&builds.tested)?;
    if let Some(previous) = &builds.previous {
        build = format!("{build}, and before it {}", version(previous)?);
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

/// The release of a daemon, and the commit that it is built from.
fn version(binary: &Path) -> anyhow::Result<String> {
    let version = tool::run(&binary.to_string_lossy(), |daemon| daemon.arg("--version"))?;
    Ok(version.lines().take(2).collect::<Vec<_>>().join(", "))
}

/// Returns each node's releases, once all nodes agree or the timeout has passed.
async fn holdings(cluster: &Cluster, environments: u32) -> anyhow::Result<Vec<Held>> {
    let deadline = Instant::now() + AGREEMENT_TIMEOUT;
    loop {
        let mut held = Vec::new();
        let mut agree = true;
        for environment in 0..environments {
            let mut first = None;
            for (node, client) in cluster.clients() {
                let releases = releases(client, environment).await;
                let releases = releases.with_context(|| format!("cannot read the history of {node}"))?;
                agree &= *first.get_or_insert_with(|| releases.clone()) == releases;
                let releases = releases.into_iter().map(|(version, digest)| HeldRelease { version, digest });
                held.push(Held { node: node.to_owned(), environment, releases: releases.collect() });
            }
        }
        if agree || Instant::now() > deadline {
            return Ok(held);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Returns no releases if the node does not know the environment.
async fn releases(client: &Client, environment: u32) -> anyhow::Result<Releases> {
    let environment = environment_name(environment);
    let message = ListReleasesRequest {
        project: PROJECT.to_owned(),
        environment: environment.clone(),
        limit: MAX_RELEASES,
        before_version: 0,
    };
    let page = match client.releases(message).await {
        Ok(page) => page,
        Err(Error::NotFound { .. }) => return Ok(Releases::new()),
        Err(error) => return Err(error.into()),
    };
    ensure!(page.next_before_version == 0, "{environment} holds more releases than were sent");
    let digest =
        |text: &str| document::parse_digest(text).with_context(|| format!("{text:?} is not a digest"));
    page.releases.into_iter().map(|release| Ok((release.version, digest(&release.digest)?))).collect()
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
