//! Log compaction: decides when a member writes a snapshot, and how far it purges the log.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout};

use super::disk_budget::DiskBudget;
use super::machine::StateMachine;
use super::store::{Capture, Store};
use crate::platform::offload;
use crate::storage::Error;
use crate::storage::snapshot::SnapshotFile;
use crate::types::TypeConfig;

type Raft = openraft::Raft<TypeConfig, StateMachine>;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Pause after a failed snapshot, because an attempt may write most of the file before it fails.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A member writes a snapshot when the log after the newest one is as large as that snapshot, so that snapshots write
/// about as much as the log does. This bounds that log, and so the replay after a crash. It also holds while a follower
/// receives a snapshot, which a new one would restart.
const MAX_LOG_BYTES: u64 = 1 << 30;

/// The same bound for small entries, each of which takes 200 bytes of memory.
const MAX_LOG_ENTRIES: u64 = 500_000;

/// Each member draws its share of both bounds, so that equal members do not write snapshots together.
const THRESHOLD_PERCENT: std::ops::RangeInclusive<u64> = 70..=100;

/// A member that stops writes a snapshot if its next start would replay more entries than this.
const SNAPSHOT_AT_STOP_ENTRIES: u64 = 5_000;

/// A stop does not wait longer for its snapshot, because the log holds the same state.
const SNAPSHOT_AT_STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the log within its bounds. `sending` gives the index of the snapshot that a follower is receiving.
///
/// Returns only if a document on disk is damaged. Raft must restart then, from the older snapshot.
pub(crate) async fn run(raft: &Raft, store: &Arc<Store>, sending: impl Fn() -> Option<u64>) -> Error {
    let mut retry_at = Instant::now();
    let percent = fastrand::u64(THRESHOLD_PERCENT);
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(budget) = store.disk_budget() else { continue };
        let newest = newest_index(store);
        let (entries, bytes) = (entries_since_snapshot(raft, store), store.usage.bytes_since(newest));
        let sending = if bytes < MAX_LOG_BYTES { sending() } else { None };
        // An error of a trigger means that Raft has stopped, which another task reports.
        if raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index) < newest {
            let _ = raft.trigger().snapshot().await;
        }
        if let Some(upto) =
            purge_target(store, &budget).filter(|upto| sending.is_none_or(|sending| *upto <= sending))
        {
            let _ = raft.trigger().purge_log(upto).await;
        }
        let max_bytes = budget.newest_bytes.clamp(budget.space.chunk_bytes(), MAX_LOG_BYTES);
        let is_due = bytes > max_bytes * percent / 100
            || entries > MAX_LOG_ENTRIES * percent / 100
            || budget.awaits_patches
            || frees_space(store, &budget)
            || !store.has_fallback()
            || store.snapshot_error().is_some();
        if is_due && entries > 0 && sending.is_none() && Instant::now() >= retry_at {
            match snapshot(raft, store).await {
                Ok(_) | Err(Error::Closed) => {}
                Err(error) if error.is_damage() => return error,
                Err(error) => {
                    tracing::error!(error = error.with_cause(), "snapshot postponed; the log keeps growing");
                    retry_at = Instant::now() + RETRY_INTERVAL;
                }
            }
        }
    }
}

/// Returns a snapshot that holds every entry that was applied before the call.
pub(crate) async fn snapshot(raft: &Raft, store: &Arc<Store>) -> Result<SnapshotFile, Error> {
    let lock = store.lock_snapshots().await;
    write(store, capture(raft).await?, lock).await
}

/// Captures the state if the next start would have a long replay. The returned future writes the snapshot. Await
/// it after Raft has stopped, so that the member cannot be elected meanwhile.
pub(crate) async fn prepare_stop(raft: &Raft, store: &Arc<Store>) -> Option<impl Future<Output = ()>> {
    if entries_since_snapshot(raft, store) <= SNAPSHOT_AT_STOP_ENTRIES {
        return None;
    }
    let capture = timeout(SNAPSHOT_AT_STOP_TIMEOUT, capture(raft)).await.ok()?.ok()?;
    let written = async { write(store, capture, store.lock_snapshots().await).await };
    Some(async {
        if !matches!(timeout(SNAPSHOT_AT_STOP_TIMEOUT, written).await, Ok(Ok(_))) {
            tracing::info!("stopping without a new snapshot; the next start replays the log");
        }
    })
}

async fn capture(raft: &Raft) -> Result<Capture, Error> {
    let capture = raft.with_state_machine(|machine| Box::pin(std::future::ready(machine.capture())));
    capture.await.map_err(|_| Error::Closed)
}

async fn write(
    store: &Arc<Store>,
    capture: Capture,
    lock: OwnedMutexGuard<()>,
) -> Result<SnapshotFile, Error> {
    let store = store.clone();
    offload(move || store.write_snapshot(&capture, &lock)).await.map_err(|_| Error::Closed)?
}

fn newest_index(store: &Store) -> u64 {
    store.newest_snapshot().map_or(0, |file| file.index())
}

fn entries_since_snapshot(raft: &Raft, store: &Store) -> u64 {
    let applied = raft.metrics().borrow_watched().last_applied.map_or(0, |id| id.index);
    applied.saturating_sub(newest_index(store))
}

/// Whether new snapshots would free more than they write, or more than the disk has to spare.
fn frees_space(store: &Store, budget: &DiskBudget) -> bool {
    let least_bytes = budget.space.chunk_bytes();
    let log_bytes = store.usage.bytes_since(store.purge_limit().unwrap_or(0));
    budget.outdated_bytes() > budget.next_bytes.max(least_bytes)
        || budget.outdated_bytes() + log_bytes > budget.spare_bytes().max(least_bytes)
}

/// Never past the older snapshot, so that it can stand in for a damaged newest one.
fn purge_target(store: &Store, budget: &DiskBudget) -> Option<u64> {
    let chunk_bytes = budget.space.chunk_bytes();
    let retained_bytes = store.usage.stats().retained_bytes;
    // One chunk stays before the newest snapshot, so that a follower needs no snapshot after a short absence.
    let kept_bytes = if retained_bytes > budget.spare_bytes() { 0 } else { chunk_bytes };
    let upto = store.purge_limit()?.min(store.usage.index_before(newest_index(store), kept_bytes)?);
    let purged_bytes = retained_bytes.saturating_sub(store.usage.bytes_since(upto));
    // Each purge costs a sync, and only whole chunks free disk space.
    (purged_bytes >= chunk_bytes / 4).then_some(upto)
}
