//! `meridian drill`: injects a fault into a live cluster, measures reads and publishes, and undoes it.
//!
//! The steps are: check (`plan`, `budget`), confirm, start clients (`probes`), enrol nodes (`leases`),
//! inject, heal, wait for recovery, `report`.
//!
//! After the first lease every exit passes through [`Run::heal`]. If the process dies, the leases expire and
//! the nodes undo the fault.

mod args;
mod budget;
mod leases;
mod plan;
mod probes;
mod report;

use std::time::Duration;

use meridian_api::views::is_running;
use meridian_client::proto::admin::{ClusterStatusResponse, DrainRequest, ListRolloutsRequest, Node};
use meridian_client::{Client, Error};
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;

use super::drain::Goal;
use super::history;
use super::rollout::status::next_policy;
use super::status::POLL_INTERVAL;
use crate::error::CommandError;
use crate::exit;
use crate::input;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{millis, now_ms, span};
pub(crate) use args::DrillCommand;
use args::DrillOptions;
use budget::Budget;
use leases::Leases;
use plan::{Fault, Plan};
use probes::{CANARY_PREFIX, Phase, Probes};
use report::{DrillReport, Ending};

/// Probes run this long before the fault, to reveal failures that it does not cause.
const BASELINE_TIME: Duration = Duration::from_secs(2);

/// Probes run this long after a leadership transfer, which takes well under a second.
const TRANSFER_TIME: Duration = Duration::from_secs(3);

/// Covers the drain window (ten seconds by default) and stuck streams.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

/// After this time the command tells the operator how to undo the fault.
const HEAL_TIMEOUT: Duration = Duration::from_secs(60);

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) async fn run(
    options: &meridian_client::Options,
    client: &Client,
    command: DrillCommand,
    output: Output,
) -> Result<(), Exit> {
    let (fault, lasts, args) = match command {
        DrillCommand::LeaderTransfer { to, args } => (Fault::LeaderTransfer { to }, TRANSFER_TIME, args),
        DrillCommand::RegionDrain { region, lasts, args } => {
            (Fault::RegionDrain { region: region.to_string() }, lasts, args)
        }
        DrillCommand::PeerCut { node, from, lasts, args } => {
            let from = from.iter().map(ToString::to_string).collect();
            (Fault::PeerCut { node, from }, lasts, args)
        }
    };
    let status = client.cluster_status().await?;
    let hint = "nothing was done; `meridian status` shows how the nodes are";
    let plan = Plan::new(fault, &status).map_err(|why| refused(&why).hint(hint))?;
    let budget = Budget::of(&status.nodes);
    let overridden = check_preconditions(&status, &budget, args.force)?;
    let read = environments(client, &args).await?;
    confirm(&plan, lasts, &budget, args.yes, output)?;

    let began_at_ms = now_ms();
    let drill = Uuid::new_v4();
    if let Some(canary) = &args.publish {
        let published = publish_everywhere(client, canary, drill);
        let late = |_| CommandError::local(format!("a version of {canary} did not reach every node in time"));
        tokio::time::timeout(RECOVERY_TIMEOUT, published).await.map_err(late)??;
    }
    let leases = Leases::new(options, drill, &plan, &status)?;
    let probes = Probes::start(options, &status, read, args.publish.clone(), drill)?;
    let run = Run { client, plan: &plan, lasts, output };
    let interrupted = tokio::signal::ctrl_c();
    let ending = tokio::select! {
        ending = run.fault(&leases, &probes) => ending,
        why = probes.abort_reason() => Ending::Aborted(why),
        why = leases.lost() => Ending::Aborted(why),
        // This branch is disabled if the signal handler cannot be installed.
        Ok(()) = interrupted => Ending::Aborted("interrupted".to_owned()),
    };
    probes.enter(Phase::After);
    if let Ending::Aborted(why) = &ending {
        output.note(&format!("stopping early: {why}"));
    }
    let healed_at = Instant::now();
    let unhealed = run.heal(&leases, &ending).await.err();
    let after = match &unhealed {
        None => run.wait_for_recovery(&status).await,
        Some(_) => Err("it is not undone".to_owned()),
    };
    let observed = probes.end().await;

    let report = DrillReport {
        drill: drill.to_string(),
        fault: plan.fault.name(),
        purpose: plan.purpose.clone(),
        began_at_ms,
        ended_at_ms: now_ms(),
        ending,
        leader_before: plan.leader,
        leader_after: after.as_ref().ok().copied(),
        well_after_ms: after.is_ok().then(|| millis(healed_at.elapsed())),
        not_well: after.err(),
        budget: budget.text(),
        overridden,
        broken: Vec::new(),
        observed,
    };
    let report = report.judged();
    if let Some(path) = &args.report {
        let json = serde_json::to_vec_pretty(&report).expect("numbers and texts have a JSON form");
        let written = std::fs::write(path, json);
        written.map_err(|error| CommandError::local(format!("cannot write {}: {error}", path.display())))?;
    }
    output.show(&report)?;
    match unhealed {
        Some(problem) => Err(problem.into()),
        None if report.is_kept() => Ok(()),
        None => Err(Exit::Code(exit::FAILED)),
    }
}

/// Checks the conditions that `--force` can override, and returns the overridden ones.
fn check_preconditions(
    status: &ClusterStatusResponse,
    budget: &Budget,
    force: bool,
) -> Result<Vec<String>, CommandError> {
    let mut against = status.problems.clone();
    against.extend(budget.is_low().then(|| budget.text()));
    match against.as_slice() {
        [_, ..] if !force => Err(refused(&against.join("; ")).hint(
            "nothing was done; solve this first, or wait until the error budget has recovered. `--force` \
             starts the drill anyway, and the report says so",
        )),
        _ => Ok(against),
    }
}

fn refused(why: &str) -> CommandError {
    CommandError::local(format!("no drill now: {why}"))
}

/// Picks the environment to read, and checks that the publish target belongs to drills.
async fn environments(client: &Client, args: &DrillOptions) -> Result<EnvironmentName, CommandError> {
    if let Some(canary) = &args.publish {
        let newest = history::releases(client, canary, 1).await?.pop();
        if newest.is_some_and(|newest| !newest.message.starts_with(CANARY_PREFIX)) {
            return Err(CommandError::local(format!("{canary} has a version that no drill published")).hint(
                "a drill publishes to an environment of its own: make one with `meridian env create`, and name it",
            ));
        }
        check_unstaged(client, canary).await?;
    }
    if let Some(read) = args.read.as_ref().or(args.publish.as_ref()) {
        return Ok(read.clone());
    }
    for project in client.projects().await? {
        let published = project.environments.iter().find(|environment| environment.version > 0);
        if let Some(environment) = published {
            let name = format!("{}/{}", project.name, environment.name);
            return name.parse().map_err(|error| CommandError::local(format!("{name:?}: {error}")));
        }
    }
    Err(CommandError::local("nothing is published, so there is nothing to read while it is drilled")
        .hint("make an environment for drills, and name it with --publish"))
}

/// A rollout would refuse the drill's publishes.
async fn check_unstaged(client: &Client, canary: &EnvironmentName) -> Result<(), CommandError> {
    let (project, environment) = canary.parts();
    let listed = client.rollouts(ListRolloutsRequest { project, environment, ..Default::default() }).await?;
    let mut rollouts = listed.environments.iter().filter_map(|it| it.rollout.as_ref());
    match next_policy(&listed) {
        "now" if rollouts.any(|rollout| is_running(rollout.state())) => {
            Err(refused(&format!("{canary} has a running rollout"))
                .hint(format!("nothing was done; `meridian rollout wait {canary}` waits for its end")))
        }
        "now" => Ok(()),
        policy => Err(refused(&format!("{canary} uses the rollout policy {policy}"))
            .hint(format!("nothing was done; run `meridian rollout use {canary} now` first"))),
    }
}

/// Publishes a first release and waits for all nodes, so that every probe has a config to read.
async fn publish_everywhere(client: &Client, canary: &EnvironmentName, drill: Uuid) -> Result<(), Error> {
    let revision = client.write(probes::canary(canary, &drill.to_string(), 0)).await?.revision;
    let lacks_it = |node: &Node| node.healthy && node.applied_index < revision;
    while client.cluster_status().await?.nodes.iter().any(lacks_it) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Prints the plan and asks the operator to confirm it.
fn confirm(
    plan: &Plan,
    lasts: Duration,
    budget: &Budget,
    agreed: bool,
    output: Output,
) -> Result<(), CommandError> {
    let lasting = match plan.fault {
        Fault::LeaderTransfer { .. } => String::new(),
        Fault::RegionDrain { .. } | Fault::PeerCut { .. } => format!(", for {}", span(millis(lasts))),
    };
    output.note(&format!("{}{lasting}", plan.purpose));
    output.note(&budget.text());
    if agreed {
        return Ok(());
    }
    input::confirm("This is done to the live cluster. Begin?", "`--yes` begins immediately")
}

/// One drill, from its first lease on.
struct Run<'a> {
    client: &'a Client,
    plan: &'a Plan,
    lasts: Duration,
    output: Output,
}

impl Run<'_> {
    /// Injects the fault and holds it for its duration.
    async fn fault(&self, leases: &Leases, probes: &Probes) -> Ending {
        sleep(BASELINE_TIME).await;
        probes.enter(Phase::During);
        match self.make(leases).await {
            Ok(()) => {
                let until = Instant::now() + self.lasts;
                while Instant::now() + PROGRESS_INTERVAL < until {
                    sleep(PROGRESS_INTERVAL).await;
                    let left = span(millis(until.saturating_duration_since(Instant::now())));
                    self.output.note(&format!("{}; {left} left", probes.progress()));
                }
                sleep_until(until).await;
                Ending::AsPlanned
            }
            Err(error) => Ending::Aborted(error.to_string()),
        }
    }

    async fn make(&self, leases: &Leases) -> Result<(), Error> {
        leases.begin().await?;
        match &self.plan.fault {
            Fault::LeaderTransfer { to } => {
                let began = Instant::now();
                let leader = self.client.transfer_leader(to.unwrap_or_default()).await?;
                let took = span(millis(began.elapsed()));
                self.output.note(&format!("node {leader} leads, {took} after it was asked for"));
            }
            Fault::RegionDrain { region } => {
                let message = DrainRequest { region: region.clone(), ..DrainRequest::default() };
                let nodes = self.client.drain(message).await?.nodes;
                self.output.note(&format!("{region} leaves service"));
                let missing = Goal::Drained.wait(self.client, &nodes, DRAIN_TIMEOUT, |_| {}).await?.missing;
                if !missing.is_empty() {
                    return Err(Error::Unavailable { message: missing.join("; ") });
                }
                self.output.note(&format!("{region} serves no clients"));
            }
            Fault::PeerCut { node, .. } => {
                leases.cut().await?;
                self.output.note(&format!("node {node} is cut off"));
            }
        }
        Ok(())
    }

    /// Undoes the fault. On failure the leases are left to expire, so that the nodes undo it themselves.
    async fn heal(&self, leases: &Leases, ending: &Ending) -> Result<(), CommandError> {
        if let Fault::RegionDrain { region } = &self.plan.fault {
            let deadline = Instant::now() + HEAL_TIMEOUT;
            let undrain =
                || DrainRequest { region: region.clone(), undrain: true, ..DrainRequest::default() };
            while let Err(error) = self.client.drain(undrain()).await {
                if Instant::now() > deadline {
                    return Err(CommandError::from(error).hint(format!(
                        "the cluster puts {region} back automatically as soon as it can; `meridian status` shows \
                         whether it has, and `meridian undrain --region {region}` does it"
                    )));
                }
                self.output.note(&format!("{region} is not back yet, trying again: {error}"));
                sleep(POLL_INTERVAL).await;
            }
        }
        leases.end(ending).await;
        self.output.note("undone; waiting until all is well");
        Ok(())
    }

    /// Waits until the cluster is as healthy as before, and returns the leader.
    async fn wait_for_recovery(&self, before: &ClusterStatusResponse) -> Result<u64, String> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            let missing = match self.client.cluster_status().await {
                Ok(now) => match plan::is_healthy(before, &now) {
                    Ok(leader) => return Ok(leader),
                    Err(missing) => missing,
                },
                Err(error) => error.to_string(),
            };
            if Instant::now() > deadline {
                return Err(missing);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
