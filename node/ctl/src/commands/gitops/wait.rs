//! `apply --wait`: applies each waiting environment once its rollout has ended, and awaits the versions of the files.
//!
//! One poll covers all running rollouts, so that a long stage costs no call for each environment.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::mem;
use std::time::Duration;

use futures::future::join_all;
use meridian_api::rollouts::DescribedRollout;
use meridian_api::views::Unconfirmed;
use meridian_client::proto::admin::ListRolloutsRequest;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::admin_v2::{Cause as PinCause, HistoryRequest, Origin};
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::apply::{Applier, OnRefusal, Stopped};
use super::cluster::{ClusterState, position};
use super::id_lists::PlannedList;
use super::policies::PolicyChanges;
use super::undone::{Cause, Item, Problem};
use super::work::Work;
use super::{check, release};
use crate::commands::rollout::goal;
use crate::commands::rollout::judgement::{Judgement, Watch};
use crate::commands::rollout::results::Results;
use crate::commands::rollout::wait::{GRACE, POLL_INTERVAL};
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;
use crate::text::clean;
use crate::view::View;

/// A node takes a second to judge a version while another node does not answer.
const CONCURRENT_LOOKS: usize = 8;

/// A version that has the document of a file.
pub(super) struct Awaited {
    pub(super) at: EnvironmentName,
    pub(super) version: u64,
    /// An earlier run has published it, so only a failure is worth a line.
    pub(super) is_quiet: bool,
}

/// One environment's wait.
struct Waiter {
    at: EnvironmentName,
    goal: Goal,
    began: Instant,
    /// The time that the stages of the first rollout that it has seen can take.
    bake: Option<Duration>,
    noted: Option<Step>,
    /// The rollout that it waits for, for the error after a timeout.
    last_seen: Option<String>,
    /// Its time is over, so the next look is the last one.
    is_late: bool,
}

enum Goal {
    /// No rollout runs, so that these changes can be made.
    Idle(Box<Work>),
    Arrival {
        watch: Watch,
        is_quiet: bool,
    },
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
    let mut waiters: Vec<_> =
        waiting.into_iter().map(|work| Waiter::new(work.at.clone(), Goal::Idle(Box::new(work)))).collect();
    let mut result = Ok(());
    while result.is_ok() {
        waiters.extend(applier.awaited.drain(..).map(|Awaited { at, version, is_quiet }| {
            let watch = Watch::new(&at, version, goal::Goal::Done);
            Waiter::new(at, Goal::Arrival { watch, is_quiet })
        }));
        if waiters.is_empty() {
            break;
        }
        for waiter in &mut waiters {
            waiter.is_late = match limit {
                Some(limit) => began.elapsed() >= limit,
                None => waiter.began.elapsed() >= waiter.patience(),
            };
        }
        result = poll(applier, &mut waiters).await;
        for late in waiters.extract_if(.., |waiter| waiter.is_late) {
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
    let running: Running = DescribedRollout::all(&described).map(|it| (it.environment_name(), it)).collect();
    let mut looks = Vec::new();
    for chunk in waiters.chunks(CONCURRENT_LOOKS) {
        looks.extend(join_all(chunk.iter().map(|it| it.look(applier.run.client, &running))).await);
    }
    let mut result = Ok(());
    let mut is_state_fresh = false;
    for (mut waiter, look) in mem::take(waiters).into_iter().zip(looks) {
        let outcome = match (look, waiter.rollout(&running), &mut waiter.goal) {
            _ if result.is_err() => Ok(Outcome::Waits),
            (Some(Ok(judged)), ..) => Ok(waiter.conclude(judged, applier)),
            (Some(Err(error)), ..) => Err(error.into()),
            (None, Some(rollout), _) => {
                waiter.see(rollout, applier);
                Ok(Outcome::Waits)
            }
            (None, None, Goal::Idle(work)) => resume(applier, work, &mut is_state_fresh).await,
            (None, None, Goal::Arrival { .. }) => Ok(Outcome::Waits),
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

/// The running rollouts, by `project/environment`.
type Running = BTreeMap<String, DescribedRollout>;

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
    if !applier.run.is_saved
        && let Some(planned) = &work.release
    {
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
        match release::plan(
            client,
            &applier.state,
            planned.candidate(&work.at, work.lists.iter().map(PlannedList::id).collect()),
            policy,
            &applier.overrides,
        )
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

#[derive(Serialize)]
struct Done {
    #[serde(skip)]
    text: String,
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
        writeln!(to, "{}", self.text)
    }
}

impl Waiter {
    fn new(at: EnvironmentName, goal: Goal) -> Self {
        Self { at, goal, began: Instant::now(), bake: None, noted: None, last_seen: None, is_late: false }
    }

    /// The running rollout that it waits for.
    fn rollout<'a>(&self, running: &'a Running) -> Option<&'a DescribedRollout> {
        running.get(&self.at.to_string()).filter(|rollout| match &self.goal {
            Goal::Idle(_) => true,
            Goal::Arrival { watch, .. } => rollout.has_version(watch.version),
        })
    }

    /// Judges its version, unless that is still rolling out and has time left.
    async fn look(&self, client: &Client, running: &Running) -> Option<Result<Judgement, Error>> {
        let is_due = self.is_late || self.rollout(running).is_none();
        match &self.goal {
            Goal::Arrival { watch, .. } if is_due => Some(watch.look(client).await),
            _ => None,
        }
    }

    fn conclude(&mut self, judged: Judgement, applier: &mut Applier<'_>) -> Outcome {
        let Goal::Arrival { watch, is_quiet } = &self.goal else { return Outcome::Waits };
        if !judged.is_final && !self.is_late {
            if judged.obstacle.is_some() && judged.obstacle != self.last_seen {
                self.last_seen = judged.obstacle;
                self.last_seen
                    .iter()
                    .for_each(|it| applier.run.output.note(&format!("{} waits: {it}", self.at)));
            }
            return Outcome::Waits;
        }
        match judged.result {
            Ok(_) if *is_quiet => Outcome::Reached,
            Ok(text) => {
                let (project, environment) = self.at.parts();
                applier.show(&Done {
                    text,
                    project,
                    environment,
                    version: watch.version,
                    state: "done",
                    unconfirmed: judged.count.unconfirmed,
                    doubts: judged.count.doubts,
                    results: judged.results,
                });
                Outcome::Reached
            }
            Err(error) => Outcome::Refused(vec![match error.code {
                Kind::NotInTime => {
                    Problem { cause: Cause::NotInTime, error: error.about(&self.at.to_string()) }
                }
                Kind::RolloutEnded => Problem { cause: Cause::RolloutEnded, error },
                _ => Problem { cause: Cause::Failed, error },
            }]),
        }
    }

    fn see(&mut self, described: &DescribedRollout, applier: &Applier<'_>) {
        self.bake.get_or_insert(described.longest_time());
        let verb = if matches!(self.goal, Goal::Idle(_)) { "waits for" } else { "rolls out" };
        self.last_seen = Some(format!("it {verb} {}", position(described)));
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
            Goal::Arrival { watch, .. } => {
                let change = format!("rollout/{}", watch.version);
                Item::of(self.at.project.as_str(), self.at.environment.as_str(), change)
            }
        }
    }

    /// For a wait that has ended without a judgement.
    fn not_in_time(&self) -> Problem {
        let at = &self.at;
        let error = match &self.goal {
            Goal::Idle(_) => {
                let why = self.last_seen.as_deref().unwrap_or("its progress is unknown");
                CommandError::new(Kind::NotInTime, format!("{at} is not in time: {why}"))
                    .hint("its files are not applied; repeat the command")
            }
            Goal::Arrival { watch, .. } => watch.unknown("no node can report it").about(&at.to_string()),
        };
        Problem { cause: Cause::NotInTime, error }
    }
}
