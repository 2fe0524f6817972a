//! Suspends Raft when the disk or openraft fails, and starts it again from the disk (ADR 0024).
//!
//! The peers see a crash and a restart. Readers see neither, because the catalog and the listeners stay.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use openraft::Config;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, sleep};

use super::MemberState;
use crate::error::StartError;
use crate::network::peer::{PeerFactory, Peers};
use crate::platform::{block_in_place, offload};
use crate::raft::{Engine, Raft};
use crate::state::machine::StateMachine;
use crate::state::{compaction, disk};
use crate::storage::log::LogStore;
use crate::storage::{Error, files};
use crate::timing::Timing;

/// How long a stopped Raft may go unnoticed.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

const SPACE_INTERVAL: Duration = Duration::from_millis(250);

/// Raft is suspended before a write fails, because a failed write leaves the outcome of a publish unknown.
const MIN_FREE_BYTES: u64 = 1 << 20;

/// A disk that takes longer has failed. This also bounds the small writes in the log's queue.
const MAX_SYNC_TIME: Duration = Duration::from_secs(20);

/// Commits that may wait while the state machine reads a document from the disk. openraft's core stops at a full
/// queue, and its heartbeats with it. This is twice the number of proposals that a leader lets wait.
const MAX_WAITING_COMMITS: u64 = 65_536;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The pause before a start doubles while starts do not last, because each one reads the whole state.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// A Raft that ran this long has written several ticks, so its start has lasted.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Rounds of heartbeats in one interval. A far follower gets the newest heartbeat when it has answered the one before,
/// and the lease counts from that heartbeat's round. With one round, `wan` has gaps in its lease from 175 ms on.
const HEARTBEAT_ROUNDS: u64 = 3;

/// The supervisor's observations, for the handle.
pub(crate) struct Supervision {
    pub(crate) restarts: AtomicU64,
    pub(crate) free_bytes: AtomicU64,
    /// The newest view's revision at the last restart. The store lacks a part of it until Raft has applied it again.
    pub(crate) restarted_at: AtomicU64,
}

impl Default for Supervision {
    fn default() -> Self {
        Self { restarts: 0.into(), free_bytes: u64::MAX.into(), restarted_at: 0.into() }
    }
}

/// Starts Raft, at the start of the process and after each suspension.
pub(super) async fn start(
    raft: &Raft,
    peers: &Peers,
    log: LogStore,
    machine: StateMachine,
) -> Result<Engine, StartError> {
    let network = PeerFactory { peers: peers.clone(), lease: raft.lease() };
    let started = Engine::new(raft.id, raft.config().clone(), network, log, machine).await;
    let engine = started.map_err(|error| StartError::Storage(error.to_string()))?;
    // The metrics lack the membership until the core runs.
    engine.with_raft_state(|_| ()).await.map_err(|error| StartError::Storage(error.to_string()))?;
    raft.resume(engine.clone());
    Ok(engine)
}

/// Never returns. `engine` is `None` if the member has started read-only.
pub(super) async fn run(state: &MemberState, mut engine: Option<Engine>) {
    let MemberState { raft, store, .. } = state;
    let (mut pause, mut old_log) = (MIN_PAUSE, None);
    loop {
        if let Some(engine) = engine.take() {
            let began = Instant::now();
            raft.suspend(tokio::select! {
                cause = engine_failure(state, &engine) => cause,
                cause = lack_of_space(state) => cause,
                damage = compaction::run(&engine, store, || state.peers.sending.index()) => damage.to_string(),
            });
            if began.elapsed() >= STABLE_AFTER {
                pause = MIN_PAUSE;
            }
            // The cause is reported already. The sync saves the commit index if the log still works.
            let _ = engine.shutdown().await;
            if let Ok(log) = store.log() {
                let _ = log.sync().await;
            }
        }
        sleep(pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
        while let Err(error) = block_in_place(|| files::probe(&store.dirs.log)) {
            raft.suspend(error.with_cause());
            sleep(PROBE_INTERVAL).await;
        }
        engine = restart(state, &mut old_log).await.map_err(|error| raft.suspend(error.to_string())).ok();
    }
}

/// `old_log` keeps a log whose unsynced records are not discarded yet for the next attempt.
async fn restart(state: &MemberState, old_log: &mut Option<LogStore>) -> Result<Engine, StartError> {
    let MemberState { raft, peers, store, publisher, supervision, .. } = state;
    let (machine_lock, _snapshots) = (store.lock_machine().await, store.lock_snapshots().await);
    supervision.restarted_at.store(publisher.revision(), Ordering::Release);
    supervision.free_bytes.store(u64::MAX, Ordering::Relaxed);
    let machine = block_in_place(|| {
        *old_log = old_log.take().or_else(|| store.detach_log());
        old_log.iter().try_for_each(LogStore::discard_unsynced)?;
        *old_log = None;
        let applied = disk::restore(state.data_dir.lock().as_mut().ok_or(Error::Closed)?, store)?;
        StateMachine::new(applied, publisher.clone(), store.clone(), machine_lock)
    })?;
    let engine = start(raft, peers, store.log()?, machine).await?;
    supervision.restarts.fetch_add(1, Ordering::Relaxed);
    tracing::info!("this node takes part again");
    Ok(engine)
}

/// Polls, because the metrics change with each entry and would wake this task each time.
async fn engine_failure(state: &MemberState, engine: &Engine) -> String {
    let mut metrics = engine.metrics();
    let sync_hangs = || state.store.flushes.stalled_for() > MAX_SYNC_TIME;
    loop {
        // Checked twice, because a process that was paused has not seen the end of its sync yet.
        let sync_hung = sync_hangs();
        sleep(WATCH_INTERVAL).await;
        // A core that panics only drops the sender.
        let has_ended = matches!(metrics.changed().now_or_never(), Some(Err(_)));
        let error = metrics.borrow_watched().running_state.clone().err();
        if let Some(cause) = state.raft.read_only().or(error.map(|error| error.to_string())) {
            return cause;
        } else if has_ended {
            return "raft panicked; the log says where".to_owned();
        } else if sync_hung && sync_hangs() {
            return format!("the disk has not completed a sync for {MAX_SYNC_TIME:?}");
        }
    }
}

async fn lack_of_space(state: &MemberState) -> String {
    loop {
        let store = state.store.clone();
        let view = state.catalog.view();
        if let Ok(Ok(space)) = offload(move || store.measure(&view)).await {
            let free = space.free_bytes;
            if free < MIN_FREE_BYTES {
                let path = state.store.dirs.log.clone();
                return Error::NoSpace { path, needed: space.working_bytes(), free }.to_string();
            }
            state.supervision.free_bytes.store(free, Ordering::Relaxed);
        }
        sleep(SPACE_INTERVAL).await;
    }
}

/// See the section "Timers" of docs/adr/0001 for the reasons.
pub(super) fn config(cluster_id: &str, timing: Timing) -> Result<Arc<Config>, StartError> {
    let Timing { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms } = timing;
    let round_ms = (heartbeat_interval_ms / HEARTBEAT_ROUNDS).max(1);
    let config = Config {
        cluster_name: cluster_id.to_owned(),
        heartbeat_interval: round_ms,
        // A round skips each follower that has answered a message of the last interval.
        heartbeat_min_interval: Some(heartbeat_interval_ms.saturating_sub(round_ms.div_ceil(2))),
        election_timeout_min: election_timeout_min_ms,
        // Also the lease.
        election_timeout_max: election_timeout_max_ms,
        // A node that cannot hear the leader must not depose it by campaigning.
        enable_pre_vote: Some(true),
        // A leader without a quorum must stop blocking an election. At least twice the maximum timeout.
        quorum_loss_probe_interval: Some(election_timeout_max_ms * 3),
        // A restarted leader asks to be elected again: its state machine may be a little behind its log.
        enable_leader_restore: Some(false),
        // Without this, a follower that has lost entries still votes, but never catches up under this leader. A simulated
        // disk loses none, so there openraft's assertion finds a missing sync.
        allow_log_reversion: Some(!cfg!(feature = "simulation")),
        // Snapshots and purges are triggered by bytes, because entry counts say nothing about size.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Only passed through to our own transfer, which has its own deadline.
        install_snapshot_timeout: 60_000,
        state_machine_channel_size: Some(MAX_WAITING_COMMITS),
        ..Config::default()
    };
    Ok(Arc::new(config.validate().map_err(|error| StartError::Timing(error.to_string()))?))
}
