//! Compares the voters' clocks, and commits the agreed time once a second.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_model::fleet::TokenPrefix;
use meridian_model::{Command, Mutation, wire};
use meridian_proto::raft::{SharedSettings, SpareRoom};
use tokio::time::{Instant, timeout, timeout_at};

use super::{Coordinator, first_tokens, state_version};
use crate::clock::Sample;
use crate::time::{now_ms, ticker};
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
    let mut interval = ticker(TICK_INTERVAL);
    let (mut seen, mut was_committed) = (None, false);
    loop {
        let mut due = interval.tick().await;
        let seen_before = std::mem::replace(&mut seen, last_tick());
        if !cluster.raft.is_leader() {
            was_committed = false;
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
        // An old state would expire credentials at the first tick after a jump of the clock.
        if !agree_on_time(cluster).await
            || state_version::raise_to_minimum(cluster, Instant::now() + TICK_INTERVAL).await.is_err()
        {
            continue;
        }
        let time_ms = cluster.raft.clock.now_ms();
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
    use meridian_proto::formats::MIN_STATE;

    use super::*;
    use crate::options::Options;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn jumping_tick_expires_nothing() {
        const DAY_MS: u64 = 86_400_000;
        let (listener, dir) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
        let handle = crate::start(Options::lone(&listener, dir.path()), listener).unwrap();
        let (raft, catalog) = (&handle.state.raft, handle.catalog());
        let tick_after = async |index| {
            let mut view = catalog.view();
            while view.tallied.is_none_or(|(tick, _)| tick <= index) {
                timeout(Duration::from_secs(30), catalog.reached(view.revision + 1)).await.unwrap();
                view = catalog.view();
            }
            view
        };
        assert_eq!(tick_after(0).await.directory.state_version(), MIN_STATE, "before the first tick");
        // To a log of 400 days ago, the true time is a jump.
        let then_ms = now_ms() - 400 * DAY_MS;
        let token = Mutation::CreateOperator {
            hash: KeyHash([1; 32]),
            prefix: String::new(),
            name: "ann".to_owned(),
            role: Role::Reader,
            projects: Vec::new(),
            narrowing: Default::default(),
            valid_for_ms: Some(DAY_MS),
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
        assert_eq!(directory.operators().count(), 1);
        assert!(directory.clock_ms() > Some(then_ms));
        handle.stop().await;
    }
}
