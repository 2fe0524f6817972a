//! `apply --wait`: applies each waiting environment once its rollout has ended, and awaits the rollouts of the files.
//!
//! One poll covers all running rollouts. It goes to any member, so the wait outlasts a change of leader.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::mem;
use std::time::Duration;

use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::Unconfirmed;
use meridian_client::Error;
use meridian_client::proto::admin::ListRolloutsRequest;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin_v2::{Cause as PinCause, HistoryRequest, Origin};
use meridian_client::proto::reason;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::apply::{Applier, OnRefusal, Stopped};
use super::cluster::{ClusterState, position};
use super::policies::PolicyChanges;
use super::undone::{Cause, Item, Problem};
use super::work::Work;
use super::{check, release};
use crate::commands::rollout::results::Results;
use crate::commands::rollout::wait::{GRACE, POLL_INTERVAL, wait_again};
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;
use crate::text::clean;
use crate::view::View;

/// One environment's wait.
struct Waiter {
    at: EnvironmentName,
    goal: Goal,
    began: Instant,
    /// The bake times of the first rollout that it has seen.
    bake: Option<Duration>,
    noted: Option<Step>,
    /// For the error after a timeout.
    last_seen: String,
}

enum Goal {
    /// No rollout runs, so that these changes can be made.
    Idle(Box<Work>),
    /// The rollout of this version is done.
    Done(u64),
}

/// The part of a rollout whose change is worth a line of progress.
#[derive(PartialEq)]
struct Step {
    version: u64,
    state: State,
    stage: u32,
    is_held: bool,
}

pub(super) async fn run(
    applier: &mut Applier<'_>,
    waiting: Vec<Work>,
    limit: Option<Duration>,
) -> Result<(), Stopped> {
    let began = Instant::now();
    let mut waiters = Vec::from_iter(
        waiting.into_iter().map(|work| Waiter::new(work.at.clone(), Goal::Idle(Box::new(work)))),
    );
    let mut result = Ok(());
    while result.is_ok() {
        waiters.extend(applier.rollouts.drain(..).map(|(at, version)| Waiter::new(at, Goal::Done(version))));
        if waiters.is_empty() {
            break;
        }
        result = poll(applier, &mut waiters).await;
        let is_late = |waiter: &mut Waiter| match limit {
            Some(limit) => began.elapsed() >= limit,
            None => waiter.began.elapsed() >= waiter.patience(),
        };
        for late in waiters.extract_if(.., is_late) {
            applier.ledger.add(late.item(), vec![late.not_in_time()]);
        }
        if !waiters.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
    waiters.iter().for_each(|waiter| applier.ledger.add(waiter.item(), Vec::new()));
    result
}

/// Whether a document met a rollout or a release that began after the check, as a queued change does.
pub(super) fn may_retry(applier: &Applier<'_>, work: &mut Work, error: &CommandError) -> bool {
    /// Such a race is over within seconds. A conflict that lasts is reported.
    const MAX_FAILURES: u32 = 20;
    work.failures += 1;
    let only_document_is_left = work.choice.is_none() && work.lists.is_empty() && work.release.is_some();
    matches!(applier.run.on_refusal, OnRefusal::Wait { .. })
        && only_document_is_left
        && work.failures < MAX_FAILURES
        && matches!(error.code, Kind::VersionConflict | Kind::Busy)
}

/// Leaves in `waiters` those that go on waiting.
async fn poll(applier: &mut Applier<'_>, waiters: &mut Vec<Waiter>) -> Result<(), Stopped> {
    let request = ListRolloutsRequest { running: true, ..Default::default() };
    let described = match applier.run.client.describe_rollouts(request).await {
        Ok(described) if described.base.as_ref().is_some_and(|listed| listed.may_be_stale) => return Ok(()),
        Ok(described) => described,
        Err(error) if error.is_retryable() => {
            applier.run.output.note(&clean(&format!("still waiting: {error}")));
            return Ok(());
        }
        Err(error) => return applier.failed(Item::default(), error.into()).and(Err(Stopped)),
    };
    let running: BTreeMap<_, _> =
        DescribedRollout::all(&described).map(|it| (it.environment_name(), it)).collect();
    let mut result = Ok(());
    let mut is_state_fresh = false;
    for mut waiter in mem::take(waiters) {
        let rollout = running.get(&waiter.at.to_string()).filter(|rollout| match waiter.goal {
            Goal::Idle(_) => true,
            Goal::Done(version) => rollout.has_version(version),
        });
        let outcome = match (rollout, &mut waiter.goal) {
            _ if result.is_err() => Ok(Outcome::Waits),
            (Some(rollout), _) => {
                waiter.see(rollout, applier);
                Ok(Outcome::Waits)
            }
            (None, Goal::Idle(work)) => resume(applier, work, &mut is_state_fresh).await,
            (None, Goal::Done(version)) => ending(applier, &waiter.at, *version, &mut waiter.last_seen).await,
        };
        match outcome {
            Ok(Outcome::Reached) => {}
            Ok(Outcome::Waits) => waiters.push(waiter),
            Ok(Outcome::Refused(problems)) => applier.ledger.add(waiter.item(), problems),
            Err(error) if matches!(error.code, Kind::Unavailable | Kind::Busy) => {
                applier.run.output.note(&format!("still waiting after an {}", error.text()));
                waiters.push(waiter);
            }
            Err(error) => result = applier.failed(waiter.item(), error.about(&waiter.at.to_string())),
        }
    }
    result
}

enum Outcome {
    Reached,
    Waits,
    Refused(Vec<Problem>),
}

/// Checks and applies the changes of an environment whose rollout has ended.
async fn resume(
    applier: &mut Applier<'_>,
    work: &mut Work,
    is_state_fresh: &mut bool,
) -> Result<Outcome, CommandError> {
    let client = applier.run.client;
    let name = work.at.to_string();
    if !*is_state_fresh {
        applier.state = ClusterState::of(client, &applier.state.scope).await?;
        *is_state_fresh = true;
    }
    if applier.state.running(&name).is_some() {
        return Ok(Outcome::Waits);
    }
    if let Some(planned) = work.release.as_ref().filter(|_| !applier.run.is_saved) {
        if let Some(version) = later_apply(applier, &work.at, planned.expect_version).await? {
            let message = format!("{name} got version {version} while this apply waited");
            let error = CommandError::new(Kind::VersionConflict, message)
                .reason(reason::VERSION_CONFLICT)
                .hint("it may come from a later commit: apply the newest commit again");
            return Ok(Outcome::Refused(vec![Problem { cause: Cause::Outdated, error }]));
        }
        let choices =
            PolicyChanges { policy_choices: work.choice.iter().cloned().collect(), policies: Vec::new() };
        let policy = choices.policy_of(&applier.state, &name);
        match release::plan(client, &applier.state, planned.candidate(&work.at), policy, &applier.overrides)
            .await
        {
            // A queued change has begun in this moment.
            Err(error) if error.code == Kind::VersionConflict => return Ok(Outcome::Waits),
            planned => {
                work.release = match planned? {
                    release::Planned::Release(release) => Some(*release),
                    release::Planned::Unchanged { .. } => None,
                }
            }
        }
    }
    let problems = check::problems(applier, work).await?;
    if !problems.is_empty() {
        return Ok(Outcome::Refused(problems));
    }
    match work.apply(applier).await {
        Err(error) if may_retry(applier, work, &error) => Ok(Outcome::Waits),
        applied => applied.map(|()| Outcome::Reached),
    }
}

/// A version after `planned` that another `apply` made, or may have made. Publishing on top of it could put an older
/// commit over a newer one.
async fn later_apply(
    applier: &Applier<'_>,
    at: &EnvironmentName,
    planned: u64,
) -> Result<Option<u64>, CommandError> {
    let client = applier.run.client;
    let newest = applier.state.head(&at.to_string()).version;
    // Such a cluster has no origins, and no pin would keep an aborted change from returning.
    if !applier.state.keeps_pins {
        return Ok((newest > planned).then_some(newest));
    }
    let pins = applier.state.pins(client, &at.to_string()).await?;
    let is_pinned =
        |version| pins.iter().any(|pin| pin.cause() == PinCause::TakenBack && pin.version == version);
    let mut request = HistoryRequest::default();
    (request.project, request.environment) = at.parts();
    request.before_version = newest + 1;
    while request.before_version > planned + 1 {
        let page = client.history(request.clone()).await?;
        for entry in page.entries {
            let version = entry.release.as_ref().map_or(0, |release| release.version);
            match entry.origin() {
                _ if version <= planned => return Ok(None),
                // An operator's abort leaves pins, and that of a revert in git does not.
                Origin::Abort if is_pinned(version) => {}
                Origin::Apply | Origin::Abort | Origin::Unspecified => return Ok(Some(version)),
                _ => {}
            }
        }
        request.before_version = page.next_before_version;
    }
    Ok(None)
}

/// Asks how a rollout of the files has ended.
async fn ending(
    applier: &mut Applier<'_>,
    at: &EnvironmentName,
    version: u64,
    last_seen: &mut String,
) -> Result<Outcome, CommandError> {
    let (project, environment) = at.parts();
    let asked = ListRolloutsRequest { project, environment, running: false, version };
    let described = applier.run.client.describe_rollouts(asked.clone()).await?;
    let results = Results::of(&described, version);
    let listed = described.base.unwrap_or_default();
    let progress = listed.progress.ok_or(Error::Malformed { missing: "progress" })?;
    let unconfirmed = Unconfirmed::from(&progress);
    let ended = match progress.state() {
        State::Done if progress.in_all_regions => {
            let ListRolloutsRequest { project, environment, .. } = asked;
            let doubts = described.progress.map(|it| it.doubts).unwrap_or_default();
            applier.show(&Done {
                project,
                environment,
                version,
                state: "done",
                unconfirmed,
                doubts,
                results,
            });
            return Ok(Outcome::Reached);
        }
        State::Done | State::Baking | State::Paused => {
            let gap = unconfirmed.sentence("it").map(|gap| format!(": {gap}")).unwrap_or_default();
            *last_seen = format!("not all regions are known to serve version {version}{}", clean(&gap));
            return Ok(Outcome::Waits);
        }
        State::Unspecified => {
            let message =
                format!("it has had two rollouts since version {version}, so its end is no longer kept");
            return Err(CommandError::local(message).hint("`meridian audit tail` shows it"));
        }
        State::Reverted => "reverted",
        State::Aborted => "aborted",
        State::Superseded => "superseded",
    };
    let error = CommandError::new(
        Kind::RolloutEnded,
        format!("{at} version {version} was {ended}: {}", progress.reason),
    )
    .reason(ended)
    .hint(format!("`meridian history {at}` shows what is served now"));
    Ok(Outcome::Refused(vec![Problem { cause: Cause::RolloutEnded, error }]))
}

#[derive(Serialize)]
struct Done {
    project: String,
    environment: String,
    version: u64,
    state: &'static str,
    #[serde(skip_serializing_if = "Unconfirmed::is_empty")]
    unconfirmed: Unconfirmed,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    doubts: Vec<String>,
    #[serde(flatten)]
    results: Results,
}

impl View for Done {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Self { project, environment, version, unconfirmed, results, .. } = self;
        let line = match unconfirmed.sentence("it") {
            Some(gap) => {
                format!("done: {project}/{environment} version {version} is served; {}", clean(&gap))
            }
            None => format!("done: all regions serve {project}/{environment} version {version}"),
        };
        let line = self.doubts.iter().fold(line, |line, doubt| format!("{line}; {}", clean(doubt)));
        writeln!(to, "{}", results.after(line))
    }
}

impl Waiter {
    fn new(at: EnvironmentName, goal: Goal) -> Self {
        let last_seen = "its progress is unknown".to_owned();
        Self { at, goal, began: Instant::now(), bake: None, noted: None, last_seen }
    }

    fn see(&mut self, described: &DescribedRollout, applier: &Applier<'_>) {
        self.bake.get_or_insert(described.total_bake_time());
        let verb = if matches!(self.goal, Goal::Idle(_)) { "waits for" } else { "rolls out" };
        self.last_seen = format!("it {verb} {}", position(described));
        let rollout = &described.base;
        let is_held = !rollout.hold.is_empty();
        let step =
            Some(Step { version: rollout.version, state: rollout.state(), stage: rollout.stage, is_held });
        if step != self.noted {
            applier.run.output.note(&clean(&format!("{} {verb} {}", self.at, position(described))));
        }
        self.noted = step;
    }

    fn patience(&self) -> Duration {
        // The rollout of the queue may come between.
        let rollouts = if matches!(self.goal, Goal::Idle(_)) { 2 } else { 1 };
        GRACE + self.bake.unwrap_or_default() * rollouts
    }

    fn item(&self) -> Item {
        match &self.goal {
            Goal::Idle(work) => work.item(),
            Goal::Done(version) => {
                Item::of(self.at.project.as_str(), self.at.environment.as_str(), format!("rollout/{version}"))
            }
        }
    }

    fn not_in_time(&self) -> Problem {
        let Self { at, last_seen, .. } = self;
        let hint = match self.goal {
            Goal::Idle(_) => "its files are not applied; repeat the command".to_owned(),
            Goal::Done(version) => wait_again(at, version, self.noted.as_ref().map(|step| step.state)),
        };
        let error =
            CommandError::new(Kind::NotInTime, format!("{at} is not in time: {last_seen}")).hint(hint);
        Problem { cause: Cause::NotInTime, error }
    }
}
