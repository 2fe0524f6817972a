//! Compares the voters' clocks, and commits the agreed time once a second.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_model::bounds::EXPIRY_HOLD_MS;
use meridian_model::fleet::TokenPrefix;
use meridian_model::{Command, Mutation, wire};
use meridian_proto::raft::{SharedSettings, SpareRoom};
use tokio::time::{Instant, timeout, timeout_at};

use super::{Coordinator, first_tokens, state_version};
use crate::clock::Sample;
use crate::failpoint::planted;
use crate::time::{millis, now_ms, ticker};
use crate::types::EncodedCommand;

/// How often the leader commits its clock. The `fresh_as_of` of a response is older by up to this.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// The least time from the commit of a tick to the next tick. A stage can be short by the rest of a second.
const MIN_TICK_GAP: Duration = Duration::from_millis(500);

/// Longer than a slow commit. It ends the wait for entries that another leader has removed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Followers compare too, so that a new leader knows the time at once.
pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let comparing = async {
        let mut interval = ticker(TICK_INTERVAL);
        loop {
            interval.tick().await;
            if let Some(listed) = compare_clocks(&cluster).await {
                first_tokens::record(&cluster, listed).await;
            }
        }
    };
    let _: ((), ()) = join(comparing, commit_ticks(&cluster)).await;
}

/// With a rollout policy or a ramp, ticks measure bake times. So they must not pile up without a majority and commit
/// together, or closely follow a late tick or one of the previous leader.
async fn commit_ticks(cluster: &Arc<Coordinator>) {
    let last_tick = || cluster.catalog.view().tallied.map(|(index, _)| index);
    let (mut interval, mut held_since) = (ticker(TICK_INTERVAL), None);
    let (mut seen, mut was_committed) = (None, false);
    loop {
        let mut due = interval.tick().await;
        let seen_before = std::mem::replace(&mut seen, last_tick());
        if !cluster.raft.is_leader() {
            (held_since, was_committed) = (None, false);
            continue;
        }
        let view = cluster.catalog.view();
        let measures = view.directory.policies().next().is_some() || view.directory.has_ramps();
        drop(view);
        if measures && !was_committed {
            let is_applied = apply_own_log(cluster, due + APPLY_TIMEOUT).await.is_some();
            interval.reset();
            (due, seen) = (Instant::now(), last_tick());
            if !is_applied || seen != seen_before {
                continue;
            }
        }
        let Some(time_ms) = tick_time(cluster, &mut held_since).await else { continue };
        let tick = wire::encode_command(&Command::by_cluster("", Mutation::Tick, time_ms));
        // A failed tick is not repeated, because the next one replaces it.
        let written = timeout(TICK_INTERVAL, cluster.raft.client_write(EncodedCommand(tick))).await;
        was_committed = matches!(written, Ok(Ok(_)));
        if measures && due.elapsed() + MIN_TICK_GAP > TICK_INTERVAL {
            interval.reset_after(MIN_TICK_GAP);
        }
    }
}

/// Compares the clocks unless a majority has answered since the start. Returns whether one has.
pub(crate) async fn agree_on_time(cluster: &Coordinator) -> bool {
    if !cluster.raft.clock.is_agreed() {
        // Boxed, so that this rare path does not enlarge every proposal's future.
        Box::pin(compare_clocks(cluster)).await;
    }
    cluster.raft.clock.is_agreed()
}

/// Returns the voters' first tokens if all of them have told theirs.
async fn compare_clocks(cluster: &Coordinator) -> Option<BTreeSet<TokenPrefix>> {
    let voters: Vec<u64> = cluster.raft.membership().voter_ids().collect();
    if !voters.contains(&cluster.raft.id) {
        return None;
    }
    let answers = join_all(voters.iter().map(|id| ask(cluster, *id))).await;
    let answers: Vec<_> = answers.into_iter().flatten().collect();
    *cluster.spare_space.lock() = answers.iter().map(|answer| (answer.node_id, answer.spare)).collect();
    if answers.len() > voters.len() / 2 {
        let clocks = answers.iter().map(|answer| (answer.node_id, answer.clock)).collect();
        cluster.raft.clock.adjust(clocks, cluster.catalog.view().fresh_as_of_ms());
    }
    let told: Vec<_> = answers.into_iter().filter_map(|answer| answer.settings).collect();
    (told.len() == voters.len())
        .then(|| told.into_iter().flat_map(|it| it.operator_tokens).map(TokenPrefix).collect())
}

struct Answer {
    node_id: u64,
    clock: Sample,
    spare: Option<SpareRoom>,
    settings: Option<SharedSettings>,
}

async fn ask(cluster: &Coordinator, node_id: u64) -> Option<Answer> {
    let began = Instant::now();
    let (clock_ms, spare, settings) = if node_id == cluster.raft.id {
        (now_ms(), None, Some(cluster.settings.clone()))
    } else {
        let member = cluster.raft.member(node_id)?;
        let status = cluster.peers.status(node_id, &member);
        let status = cluster.peers.detector.call(node_id, TICK_INTERVAL, status).await.ok()?;
        (status.vitals?.clock_ms, status.spare_room, status.settings)
    };
    // The answer outlives its timeout if this process has stalled.
    let took = began.elapsed();
    (took <= TICK_INTERVAL).then(|| Answer {
        node_id,
        clock: Sample { at: began + took / 2, clock_ms },
        spare,
        settings,
    })
}

/// The time of the next tick, or `None` to skip it.
///
/// State version 1 deletes a credential at the first tick past its expiry, so the leader raises the version
/// before such a tick. If a member prevents that, the leader holds a jump back by repeating the last time.
async fn tick_time(cluster: &Arc<Coordinator>, held_since: &mut Option<Instant>) -> Option<u64> {
    agree_on_time(cluster).await.then_some(())?;
    if cluster.state_version() >= 2 || planted("expire-on-jump") {
        return Some(cluster.raft.clock.now_ms());
    }
    // A new leader may not have applied the newest credentials yet.
    let deadline = Instant::now() + TICK_INTERVAL;
    apply_own_log(cluster, deadline).await?;

    let (view, time_ms) = (cluster.catalog.view(), cluster.raft.clock.now_ms());
    let is_jump = view.directory.is_jump(time_ms);
    let horizon_ms = if is_jump { time_ms.saturating_add(EXPIRY_HOLD_MS) } else { time_ms };
    let is_due = view.next_expiry_ms.is_some_and(|at_ms| at_ms <= horizon_ms);
    let since = held_since.take();
    if is_due
        && let Err(error) = state_version::require(cluster, 2, deadline).await
        && is_jump
        && since.is_none_or(|since| millis(since.elapsed()) < EXPIRY_HOLD_MS)
    {
        *held_since = since.or_else(|| {
            tracing::warn!(%error, "the clock has jumped: in five minutes, credentials expire and cannot be reinstated");
            Some(Instant::now())
        });
        return Some(view.fresh_as_of_ms());
    }
    Some(time_ms)
}

/// Waits until the view has all entries that this node's log has now. `None` at the deadline.
async fn apply_own_log(cluster: &Coordinator, deadline: Instant) -> Option<()> {
    let last_index = cluster.raft.with_metrics(|metrics| metrics.last_log_index.unwrap_or(0));
    timeout_at(deadline, cluster.catalog.reached(last_index)).await.ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::TcpListener;

    use meridian_model::{KeyHash, Role};

    use super::*;
    use crate::options::Options;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn jumping_tick_expires_nothing_in_either_state_version() {
        const DAY_MS: u64 = 86_400_000;
        for (max_state_version, valid_days, version) in [(2, 1, 2), (1, 1, 1), (2, 500, 1)] {
            let (listener, dir) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
            let options = Options { max_state_version, ..Options::lone(&listener, dir.path()) };
            let handle = crate::start(options, listener).unwrap();
            let (raft, catalog) = (&handle.state.raft, handle.catalog());
            let tick_after = async |index| {
                let mut view = catalog.view();
                while view.tallied.is_none_or(|(tick, _)| tick <= index) {
                    timeout(Duration::from_secs(30), catalog.reached(view.revision + 1)).await.unwrap();
                    view = catalog.view();
                }
                view
            };
            tick_after(0).await;
            // To a log of 400 days ago, the true time is a jump.
            let then_ms = now_ms() - 400 * DAY_MS;
            let token = Mutation::CreateOperator {
                hash: KeyHash([1; 32]),
                prefix: String::new(),
                name: "ann".to_owned(),
                role: Role::Reader,
                projects: Vec::new(),
                narrowing: Default::default(),
                valid_for_ms: Some(valid_days * DAY_MS),
                ends_by_ms: None,
                is_extendable: false,
            };
            let writes = [Mutation::Tick, token].map(|mutation| {
                raft.client_write(EncodedCommand(wire::encode_command(&Command::by_cluster(
                    "", mutation, then_ms,
                ))))
            });
            let index = join_all(writes).await.pop().unwrap().unwrap().log_id.index;
            let directory = &tick_after(index).await.directory;
            assert_eq!((directory.operators().count(), directory.state_version()), (1, version));
            assert_eq!(directory.clock_ms() == Some(then_ms), max_state_version == 1);
            handle.stop().await;
        }
    }
}
