//! The leader's task that surveys the nodes, and proposes what the judge decides.
//!
//! A new leader needs nothing from the old one, because the log has the stages, the nodes have the counts, and each
//! member has the baselines of all nodes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use meridian_flags::formats;
use meridian_flags::objects::Index;
use meridian_model::bounds::MAX_TEXT_BYTES;
use meridian_model::rollout::{GuardMode, Rollout, Signal, Step};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Mutation, Release, RequestId, Version};
use meridian_proto::admin::ServiceLevel;
use meridian_proto::raft::uptake_request::Names;
use meridian_proto::raft::{RolloutHold, UptakeRequest};
use meridian_replication::Handle;
use meridian_serve::adoption::{self, AdoptionTracker, Baselines};
use meridian_serve::millis;
use meridian_serve::objects::{self, Objects};
use meridian_serve::observability::slo;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::Metrics;
use super::judge::{Decision, Evidence, Seen};
use super::survey::{Survey, question};
use super::words::Hold;
use crate::writes::{Options, Sender, To, What, Write, Writes};

/// The actor in the audit log.
const ACTOR: &str = "rollout";

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Service levels change slowly, and their responses are large.
const LEVELS_INTERVAL: Duration = Duration::from_secs(5);

/// The next round repeats a step that did not commit.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A member that fails to answer twice within this time is unsteady, until it has answered for as long.
const STEADY_AFTER: Duration = Duration::from_secs(5);

/// Shorter holds are not shown, because nodes and edges need a moment to confirm each stage.
const SHOW_HOLD_AFTER: Duration = Duration::from_secs(2);

/// A new leader asks for the kept baselines for this long, because a member may miss its first questions.
const RECALL_TIME: Duration = Duration::from_secs(10);

/// The removed objects of one rollout that `missing-name` watches. Each round sends their ids.
const MAX_WATCHED_NAMES: usize = 1_000;

/// Indexing stops for a round after this time, so that many new rollouts do not delay a revert.
const INDEX_BUDGET: Duration = Duration::from_millis(500);

pub struct Controller {
    pub handle: Handle,
    pub writes: Writes,
    pub adoption: Arc<AdoptionTracker>,
    pub objects: Objects,
    pub metrics: Metrics,
}

type StageKey = (EnvironmentRef, Version, u32);

/// What a leader keeps between rounds.
#[derive(Default)]
struct Memory {
    /// The first of these rounds.
    since: Option<Instant>,
    kept: Baselines,
    outages: BTreeMap<u64, Outage>,
    held_since: BTreeMap<StageKey, Instant>,
    seen: BTreeMap<StageKey, Seen>,
    /// The ids that the newest version of each rollout lacks.
    removed: BTreeMap<(EnvironmentRef, Version), Vec<String>>,
    levels: Vec<ServiceLevel>,
    levels_at: Option<Instant>,
}

/// The first and the last round of a series in which a member did not answer.
struct Outage {
    first: Instant,
    last: Instant,
}

impl Controller {
    /// Boxed, because the crate that awaits it would otherwise compile the pipeline of writes again.
    pub fn run(self, stopping: CancellationToken) -> BoxFuture<'static, Result<(), Infallible>> {
        Box::pin(self.run_rounds(stopping))
    }

    async fn run_rounds(self, stopping: CancellationToken) -> Result<(), Infallible> {
        let (mut memory, mut audited) = (Memory::default(), None);
        let mut ticks = meridian_serve::ticks(ROUND_INTERVAL);
        let rounds = async {
            loop {
                ticks.tick().await;
                let directory = self.handle.catalog().view().directory.clone();
                if self.handle.readiness().is_ready() {
                    self.metrics.follow(&directory, &mut audited);
                }
                let leads = self.handle.check_leader().is_ok();
                self.metrics.take_interventions(self.writes.interventions());
                self.metrics.set_mirrors(self.writes.syncs().sweep(&directory, leads, self.handle.now_ms()));
                let holds = if leads && directory.running_rollouts().next().is_some() {
                    self.round(&directory, &mut memory).await
                } else {
                    memory = Memory::default();
                    Vec::new()
                };
                self.metrics.set_holds(&holds);
                self.metrics.rejecting_clients.set(self.adoption.rejecting_clients().cast_signed());
                *self.adoption.holds.lock() = holds;
            }
        };
        // Queues have a loop of their own, so that checking one delays no revert.
        let both = async {
            tokio::select! {
                ended = rounds => ended,
                never = self.writes.release_queues() => match never {},
            }
        };
        stopping.run_until_cancelled(both).await.unwrap_or(Ok(()))
    }

    async fn round(&self, directory: &Directory, memory: &mut Memory) -> Vec<RolloutHold> {
        let since = *memory.since.get_or_insert_with(Instant::now);
        let request = UptakeRequest {
            kept: memory.kept.all().cloned().collect(),
            recall: since.elapsed() < RECALL_TIME,
            ..self.request(directory, memory).await
        };
        let levels = async {
            if memory.levels_at.is_none_or(|at| at.elapsed() >= LEVELS_INTERVAL) {
                memory.levels_at = Some(Instant::now());
                memory.levels = slo::of_cluster(&self.handle).await.levels;
                memory.levels.retain(|level| !level.alert.is_empty());
            }
        };
        let (mut survey, ()) = tokio::join!(Survey::ask(&self.handle, &request), levels);
        memory.mark_outages(&mut survey);
        request.kept.into_iter().for_each(|counts| survey.kept.merge(counts));
        survey.kept.retain(|at, version| {
            let rollout = adoption::parse(at).and_then(|at| directory.running_rollout(&at));
            rollout.is_some_and(|rollout| rollout.version == version)
        });
        for (at, rollout) in directory.running_rollouts() {
            survey.keep(at, rollout, directory.ticks());
        }

        let held_before = std::mem::take(&mut memory.held_since);
        let mut seen_before = std::mem::take(&mut memory.seen);
        let (mut holds, mut proposals) = (Vec::new(), Vec::new());
        for (at, rollout) in directory.running_rollouts() {
            let (version, stage) = (rollout.version, rollout.stage());
            let evidence =
                Evidence { at, rollout, ticks: directory.ticks(), survey: &survey, levels: &memory.levels };
            let is_compared = memory.removed.contains_key(&(at.clone(), rollout.newest));
            let key = (at.clone(), version, stage);
            let seen = memory.seen.entry(key.clone()).or_insert(seen_before.remove(&key).unwrap_or_default());
            let Hold { fact, text: reason } = match evidence.judge(seen, millis(since.elapsed())) {
                Decision::Propose(Step::Baked { .. }, _) if !is_compared => format!(
                    "the leader has not compared versions {} and {} yet",
                    rollout.from, rollout.newest
                )
                .into(),
                Decision::Propose(step, reason) => {
                    proposals.push(self.propose(at, version, step, reason));
                    continue;
                }
                Decision::Hold(hold) => hold,
                Decision::Wait => continue,
            };
            let since = held_before.get(&key).copied().unwrap_or_else(Instant::now);
            memory.held_since.insert(key, since);
            if since.elapsed() >= SHOW_HOLD_AFTER {
                let held_ms = millis(since.elapsed());
                let environment = at.to_string();
                holds.push(RolloutHold { environment, version, stage, reason, held_ms, fact });
            }
        }
        memory.kept = survey.kept;
        join_all(proposals).await;
        holds
    }

    async fn request(&self, directory: &Directory, memory: &mut Memory) -> UptakeRequest {
        let (mut request, began) = (UptakeRequest::default(), Instant::now());
        let mut known = std::mem::take(&mut memory.removed);
        let running: Vec<_> = directory.running_rollouts().collect();
        for (at, rollout) in running {
            request.questions.push(question(directory, at, rollout));
            let key = (at.clone(), rollout.newest);
            let ids = match known.remove(&key) {
                None if began.elapsed() < INDEX_BUDGET => self.removed(directory, at, rollout).await,
                ids => ids,
            };
            if let Some(ids) = ids {
                request.names.push(Names { environment: at.to_string(), ids: ids.clone() });
                memory.removed.insert(key, ids);
            }
        }
        request
    }

    /// The objects that a rollout removes, if SDKs report missing names. `None` if the documents cannot be read now.
    async fn removed(
        &self,
        directory: &Directory,
        at: &EnvironmentRef,
        rollout: &Rollout,
    ) -> Option<Vec<String>> {
        let (old, new) = (directory.release(at, rollout.from)?, directory.release(at, rollout.newest)?);
        if !formats::reports_missing_names(old.format)
            || rollout.policy.guards.mode(Signal::MissingName) == GuardMode::Off
        {
            return Some(Vec::new());
        }
        match (self.index(old).await?, self.index(new).await?) {
            (Ok(old), Ok(new)) => {
                let removed = old.objects().iter().filter(|object| new.get(&object.id).is_none());
                Some(removed.take(MAX_WATCHED_NAMES).map(|object| object.id.to_string()).collect())
            }
            (Err(objects::Error::TooMany(_)), _) | (_, Err(objects::Error::TooMany(_))) => Some(Vec::new()),
            (Err(_), _) | (_, Err(_)) => None,
        }
    }

    async fn index(&self, release: &Release) -> Option<Result<Arc<Index>, objects::Error>> {
        let document = self.handle.document(release).await.ok()??;
        Some(self.objects.index(&document).await)
    }

    async fn propose(&self, at: &EnvironmentRef, version: Version, step: Step, reason: String) {
        tracing::info!(environment = %at, version, ?step, reason, "proposing a step of a rollout");
        let id = RequestId(Uuid::new_v4().into_bytes());
        let proposed = match step {
            // A revert makes a release, so it is a write. It has as long again for its pins.
            Step::Revert(signal) => {
                let sender = Sender::of_cluster(ACTOR, 2 * PROPOSE_TIMEOUT);
                let options = Options { reason: writable(reason), ..Options::default() };
                let write =
                    Write { at: at.clone(), id, what: What::Rollback(To::Revert(version, signal)), options };
                self.writes.submit(&sender, &write).await.map(drop).map_err(|error| error.to_string())
            }
            _ => {
                let mutation = Mutation::StepRollout { environment: at.clone(), version, step, reason };
                let proposed =
                    self.handle.propose(id, ACTOR.to_owned(), String::new(), mutation, PROPOSE_TIMEOUT);
                proposed.await.map(drop).map_err(|error| error.to_string())
            }
        };
        if let Err(error) = proposed {
            tracing::warn!(environment = %at, version, %error, "a step of a rollout may not have been committed");
        }
    }
}

/// A reason quotes clients, and a write refuses long texts and control characters.
fn writable(reason: String) -> String {
    let mut reason = reason.replace(char::is_control, " ");
    reason.truncate(reason.floor_char_boundary(MAX_TEXT_BYTES));
    reason
}

impl Memory {
    /// Adds what earlier rounds have shown about each member.
    fn mark_outages(&mut self, survey: &mut Survey) {
        let now = Instant::now();
        self.outages.retain(|_, outage| now - outage.last < STEADY_AFTER);
        for node in survey.nodes.iter_mut().filter(|node| node.edge.is_none()) {
            if let Some(silent_ms) = &mut node.silent_ms {
                let outage = self.outages.entry(node.id).or_insert(Outage { first: now, last: now });
                outage.last = now;
                *silent_ms = millis(now - outage.first);
            }
            node.is_unsteady = self.outages.get(&node.id).is_some_and(|outage| outage.first < outage.last);
        }
    }
}
