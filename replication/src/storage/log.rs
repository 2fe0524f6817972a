//! The Raft log and the vote, on `raft-log`.
//!
//! An append is readable when the call returns, and is reported durable after its fdatasync. A vote is
//! durable before [`save_vote`](RaftLogStorage::save_vote) returns. Writes reach the disk and are reported in
//! the order of the calls. A failed write or sync is never retried: it ends all writing, and openraft stops.
//! Damage is an error at open, except for a torn tail, which is cut off because it was never reported
//! durable.
//!
//! Callers wait for [`FlushTimes::room`], because `append` blocks its thread when too many writes wait for the
//! disk. A file that is cut between two records looks like a complete one.

mod align;
mod codec;
mod completion;
mod flushes;
mod group_commit;
mod open;
mod read;
mod scan;
#[cfg(feature = "simulation")]
mod simulated;
mod usage;

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, Weak};
use std::time::Duration;

use codeq::OffsetSize as _;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt as _;
use openraft::{LogState, OptionalSend};
#[cfg(not(feature = "simulation"))]
use raft_log::{RaftLog, api::raft_log_writer::RaftLogWriter as _};
use raft_log::{Segment, Types as _};
use tokio::sync::oneshot;
use tokio::time::sleep;

use self::codec::{Stored, Types};
use self::completion::Completion;
use self::group_commit::UnsyncedWrites;
#[cfg(feature = "simulation")]
use self::simulated::RaftLog;
use self::usage::Extent;
use super::Error;
use crate::failpoint::planted;
use crate::trace::Step;
use crate::types::{Entry, EntryPayload, LogId, TypeConfig, Vote};

pub(crate) use self::flushes::FlushTimes;
pub(crate) use self::scan::{LogFiles, scan};
#[cfg(feature = "simulation")]
pub use self::simulated::{DiskFault, DurableLog, Written};
#[cfg(feature = "simulation")]
pub(crate) use self::simulated::{durable, durable_end, lose_unsynced, set_fault, unsynced_vote};
pub(crate) use self::usage::{LogStats, LogUsage};

/// Largest encoded command. A larger one stops Raft here, so refuse it before it is proposed.
pub(crate) const MAX_ENTRY_BYTES: usize = 16 << 20;

/// The payload cache usually reaches its bound in bytes first.
const CACHE_ENTRIES: usize = 100_000;

/// How long a commit index waits for an append to carry it into the file, which saves a wake-up of the log's
/// thread. A node that dies meanwhile learns the index from the leader.
const COMMIT_DELAY: Duration = Duration::from_millis(50);

/// How long a written commit index waits for the sync of an append before it gets its own. A node that starts
/// alone after a power cut replays up to that index. Longer than a tick, so a working cluster pays no extra sync.
const COMMIT_SYNC_DELAY: Duration = Duration::from_millis(1_500);

/// Sizes that tests make smaller.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Not larger, because purging frees whole chunks and the open chunk stays in memory. Not smaller,
    /// because each new chunk syncs the directory during an append.
    chunk_bytes: usize,
    /// Payloads held in memory beyond the open chunk, for followers that are not far behind.
    cache_bytes: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { chunk_bytes: 64 << 20, cache_bytes: 64 << 20 }
    }
}

/// Clones share one log. Dropping the last one waits for the disk and unlocks the directory. Writes that are
/// unreported by then are reported as failed.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// `None` after [`LogStore::discard_unsynced`].
    engine: RwLock<Option<Engine>>,
    durable_end: Arc<AtomicU64>,
    usage: LogUsage,
    flushes: FlushTimes,
    dir: PathBuf,
    /// The first index that no durable snapshot covers.
    keep_from: AtomicU64,
    cache_bytes: usize,
}

#[derive(Debug)]
struct Engine {
    log: RaftLog<Types>,
    unsynced: UnsyncedWrites,
    /// A task writes the commit index within [`COMMIT_DELAY`].
    commit_waits: bool,
    /// A write failed, so memory and disk may differ.
    failed: bool,
}

impl Drop for Engine {
    fn drop(&mut self) {
        if self.commit_waits && !self.failed {
            // After a failure the next start learns the commit index from the leader.
            let _ = self.log.flush(false, None);
        }
    }
}

impl LogStore {
    pub(crate) fn usage(&self) -> LogUsage {
        self.shared.usage.clone()
    }

    pub(crate) fn flushes(&self) -> FlushTimes {
        self.shared.flushes.clone()
    }

    /// Permits purging up to `index`, because a durable snapshot covers it. openraft may purge when it starts.
    pub(crate) fn allow_purge(&self, index: u64) {
        self.shared.keep_from.fetch_max(index.saturating_add(1), Ordering::AcqRel);
    }

    /// Waits until all earlier writes are durable.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        self.write_durably(|_| Ok(None)).await
    }

    async fn write_durably(
        &self,
        write: impl FnOnce(&mut Engine) -> io::Result<Option<Segment>>,
    ) -> io::Result<()> {
        let (sender, durable) = TypeConfig::oneshot();
        let done = Completion::new(IOFlushed::signal(sender), self.flushes(), 0);
        self.write(|engine| {
            let written = write(engine)?;
            engine.unsynced.add(done, 0);
            self.schedule_sync(engine, true)?;
            Ok(written)
        })?;
        durable.await.map_err(io::Error::other)?
    }

    /// Runs one write; `None` says that there was nothing to do. No write follows a failed one.
    fn write(&self, write: impl FnOnce(&mut Engine) -> io::Result<Option<Segment>>) -> io::Result<()> {
        let stopped = || io::Error::other("the log stopped after a failed write");
        let mut engine = self.shared.engine.write().map_err(|_poisoned| stopped())?;
        let engine = engine.as_mut().filter(|engine| !engine.failed).ok_or_else(stopped)?;
        match write(engine) {
            Ok(None) => Ok(()),
            Ok(Some(last_record)) => {
                self.shared.usage.advance(extent(&engine.log, last_record.end().0));
                Ok(())
            }
            Err(error) => {
                engine.failed = true;
                engine.unsynced.fail_all();
                Err(error)
            }
        }
    }

    fn schedule_sync(&self, engine: &mut Engine, at_once: bool) -> io::Result<()> {
        let Engine { log, unsynced, .. } = engine;
        if !unsynced.has_sync_task {
            let ended = unsynced.sync(log)?;
            unsynced.has_sync_task = true;
            tokio::spawn(keep_syncing(Arc::downgrade(&self.shared), ended));
        } else if at_once || unsynced.is_full() {
            unsynced.sync(log)?;
        }
        Ok(())
    }

    fn read<T>(&self, read: impl FnOnce(&RaftLog<Types>) -> io::Result<T>) -> io::Result<T> {
        let engine =
            self.shared.engine.read().map_err(|_| io::Error::other("a panic interrupted a log write"))?;
        read(&engine.as_ref().ok_or(ErrorKind::NotConnected)?.log)
    }
}

/// Syncs the writes that arrived during the previous sync, until there are none. Does not keep the log open.
async fn keep_syncing(shared: Weak<Shared>, mut ended: oneshot::Receiver<()>) {
    loop {
        // The sender is dropped when the sync has ended.
        let _ = ended.await;
        let Some(shared) = shared.upgrade() else { return };
        let mut next = None;
        let synced = LogStore { shared }.write(|Engine { log, unsynced, .. }| {
            unsynced.has_sync_task = !unsynced.is_empty();
            if unsynced.has_sync_task {
                next = Some(unsynced.sync(log)?);
            }
            Ok(None)
        });
        // The waiting writes have received any error.
        match (synced, next) {
            (Ok(()), Some(next)) => ended = next,
            _ => return,
        }
    }
}

/// Writes the commit index, and later syncs it unless another write has. Does not keep the log open.
async fn write_commit(shared: Weak<Shared>) {
    let store = || shared.upgrade().map(|shared| LogStore { shared });
    let mut syncs = 0;
    sleep(COMMIT_DELAY).await;
    // After an error every write fails, so the next one tells openraft.
    let _ = store().map(|store| {
        store.write(|engine| {
            engine.commit_waits = false;
            syncs = engine.unsynced.syncs;
            engine.log.flush(false, None).map(|()| None)
        })
    });
    sleep(COMMIT_SYNC_DELAY).await;
    let _ = store().map(|store| {
        store.write(|Engine { log, unsynced, .. }| {
            if unsynced.syncs == syncs {
                unsynced.sync(log)?;
            }
            Ok(None)
        })
    });
}

/// Tells damage from errors of the operating system, behind which the data is good.
fn read_error(dir: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::WouldBlock => Error::Locked { path: dir.to_owned() },
        // `Other` is a record that was read well and contradicts those before it.
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::Other => {
            Error::LogDamaged { path: dir.to_owned(), why: error.to_string() }
        }
        _ => Error::Io { doing: "read the log in", path: dir.to_owned(), source: error },
    }
}

fn extent(log: &RaftLog<Types>, end_offset: u64) -> Extent {
    let state = log.log_state();
    let first_index = Types::next_log_index(state.purged());
    let next_index = Types::next_log_index(state.last());
    Extent { first_index, next_index, end_offset, disk_bytes: log.on_disk_size() }
}

fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.read(|log| {
            let state = log.log_state();
            Ok(LogState {
                last_purged_log_id: state.purged().map(|id| id.0),
                last_log_id: state.last().map(|id| id.0),
            })
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write_durably(|engine| engine.log.save_vote(Stored(*vote)).map(Some)).await
    }

    /// In the file within [`COMMIT_DELAY`], and durable [`COMMIT_SYNC_DELAY`] later at most.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        self.write(|engine| {
            let written = engine.log.commit(Stored(committed))?;
            if !std::mem::replace(&mut engine.commit_waits, true) {
                tokio::spawn(write_commit(Arc::downgrade(&self.shared)));
            }
            Ok(Some(written))
        })
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.committed().map_err(io::Error::other)
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = Vec::from_iter(entries);
        let bytes = entries.iter().map(|entry| codec::payload_bytes(&entry.payload)).sum();
        let mut done = Completion::new(flushed, self.flushes(), bytes);
        // An entry that fails to encode would leave half a record in raft-log's buffer: sizes are checked before.
        let entries = entries.into_iter().map(storable).collect::<io::Result<Vec<_>>>()?;
        done.follow(entries.iter().filter_map(|(_, Stored(payload))| match payload {
            EntryPayload::Normal(command) => Step::of_command("write log", &command.0),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }));
        self.write(|engine| {
            let written = engine.log.append(entries)?;
            if planted("skip-fsync") {
                done.end(Ok(()));
                return Ok(Some(written));
            }
            engine.unsynced.add(done, bytes);
            self.schedule_sync(engine, false)?;
            Ok(Some(written))
        })
    }

    /// Not synced: an entry that comes back after a crash was never agreed on, and no later write to the log gets
    /// past it. A snapshot can, so a start calls [`LogStore::align_with_snapshot`].
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        // raft-log names the first entry to go, and rejects one past the end.
        let from = next_index(last);
        self.write(|Engine { log, .. }| {
            if from >= Types::next_log_index(log.log_state().last()) {
                return Ok(None);
            }
            log.truncate(from).map(Some)
        })
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let keep_from = self.shared.keep_from.load(Ordering::Acquire);
        if upto.index >= keep_from {
            let why = format!("refusing to purge the log up to {upto}: no snapshot covers entry {keep_from}");
            return Err(io::Error::new(ErrorKind::InvalidInput, why));
        }
        self.write(|engine| purge(engine, upto).map(Some))
    }
}

fn purge(Engine { log, unsynced, .. }: &mut Engine, upto: LogId) -> io::Result<Segment> {
    drop_contradicted(log, upto)?;
    let written = log.purge(Stored(upto))?;
    // Only a synced flush lets raft-log delete the files.
    unsynced.sync(log)?;
    Ok(written)
}

/// Truncates uncommitted entries of a later term than the snapshot that replaces them. raft-log would keep
/// their greater id as the end of the log, and refuse the entries after the snapshot.
fn drop_contradicted(log: &mut RaftLog<Types>, upto: LogId) -> io::Result<()> {
    let state = log.log_state();
    match state.last() {
        Some(last) if last.0 > upto && last.0.index <= upto.index => {
            let keep = std::cmp::max(state.purged(), state.committed());
            let from = Types::next_log_index(keep);
            log.truncate(from).map(drop)
        }
        _ => Ok(()),
    }
}

fn storable(entry: Entry) -> io::Result<(Stored<LogId>, Stored<EntryPayload>)> {
    let bytes = codec::payload_bytes(&entry.payload);
    if bytes > MAX_ENTRY_BYTES {
        let why =
            format!("entry {} has {bytes} bytes, the log takes at most {MAX_ENTRY_BYTES}", entry.log_id);
        return Err(io::Error::new(ErrorKind::InvalidInput, why));
    }
    Ok((Stored(entry.log_id), Stored(entry.payload)))
}

#[cfg(test)]
mod tests;
