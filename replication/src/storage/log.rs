//! The Raft log and the vote, on `raft-log`.
//!
//! An append is readable when the call returns, and is reported durable after its fdatasync. A vote is
//! durable before [`save_vote`](RaftLogStorage::save_vote) returns. Writes reach the disk and are reported in
//! the order of the calls. A failed write or sync is never retried: it ends all writing, and openraft stops.
//! Damage is an error at open, except for a torn tail, which is cut off because it was never reported
//! durable.
//!
//! No call of openraft blocks its thread on the disk, because that thread sends the heartbeats. A write changes
//! the `tail` and joins the `queue`, both in memory, and the `writer` passes it to raft-log. Callers wait for
//! [`FlushTimes::wait_for_capacity`], which bounds the queue.
//!
//! A file that is cut between two records looks like a complete one.

mod align;
mod codec;
mod completion;
mod flushes;
mod group_commit;
mod open;
mod queue;
mod read;
mod scan;
#[cfg(feature = "simulation")]
mod simulated;
mod tail;
mod usage;
mod writer;

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt as _;
use openraft::{LogState, OptionalSend};
use parking_lot::{Mutex, RwLock};
#[cfg(not(feature = "simulation"))]
use raft_log::RaftLog;
use raft_log::Types as _;

use self::codec::Types;
use self::completion::Completion;
use self::queue::{Queue, Write};
#[cfg(feature = "simulation")]
use self::simulated::RaftLog;
use self::tail::Tail;
use self::usage::Extent;
use self::writer::Engine;
use super::Error;
use super::space::{MAX_CHUNK_BYTES, Space};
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

/// Sizes that small disks and tests make smaller.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Not larger, because purging frees whole chunks and the open chunk stays in memory. Not smaller,
    /// because writes wait for a sync of the directory at each new chunk.
    chunk_bytes: usize,
    /// Payloads held in memory beyond the open chunk, for followers that are not far behind.
    cache_bytes: usize,
    /// Written entries that stay in the tail, so that applying and replicating them needs no other thread. They
    /// share their bytes with the cache.
    tail_bytes: usize,
}

impl Bounds {
    /// A small disk gets small chunks, because a purge frees only whole ones.
    pub(crate) fn on(space: Space) -> Self {
        Self { chunk_bytes: space.chunk_bytes() as usize, ..Self::default() }
    }
}

impl Default for Bounds {
    fn default() -> Self {
        Self { chunk_bytes: MAX_CHUNK_BYTES, cache_bytes: MAX_CHUNK_BYTES, tail_bytes: 8 << 20 }
    }
}

/// Clones share one log. Dropping the last one waits for the disk and unlocks the directory. Writes that are
/// unreported by then may be lost, so call [`LogStore::sync`] first.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    _closer: Arc<Closer>,
}

/// Closes the log on drop, although its tasks may still hold [`Shared`].
struct Closer(Arc<Shared>);

struct Shared {
    /// Held across disk work, so async code only tries this lock. Taken before `memory`. `None` once closed.
    engine: RwLock<Option<Engine>>,
    /// Never held across disk work.
    memory: Mutex<Memory>,
    durable_end: Arc<AtomicU64>,
    usage: LogUsage,
    flushes: FlushTimes,
    dir: PathBuf,
    /// The first index that no durable snapshot covers.
    keep_from: AtomicU64,
    bounds: Bounds,
}

struct Memory {
    tail: Tail,
    queue: Queue,
}

impl fmt::Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the log in {}", self.shared.dir.display())
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl LogStore {
    pub(crate) fn usage(&self) -> LogUsage {
        self.shared.usage.clone()
    }

    /// Permits purging up to `index`, because a durable snapshot covers it. openraft may purge when it starts.
    pub(crate) fn allow_purge(&self, index: u64) {
        self.shared.keep_from.fetch_max(index.saturating_add(1), Ordering::AcqRel);
    }

    /// Waits until all earlier writes are durable.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        self.write_durably(|done| Write::Sync(Some(done))).await
    }

    async fn write_durably(&self, write: impl FnOnce(Completion) -> Write) -> io::Result<()> {
        let (sender, durable) = TypeConfig::oneshot();
        let done = Completion::new(IOFlushed::signal(sender), self.shared.flushes.clone(), 0);
        self.shared.submit(|memory| {
            memory.queue.push(write(done));
            Ok(())
        })?;
        durable.await.map_err(io::Error::other)?
    }
}

impl Shared {
    /// Changes the tail and the queue together, and starts the writer. No write follows a refused one.
    fn submit(self: &Arc<Self>, change: impl FnOnce(&mut Memory) -> io::Result<()>) -> io::Result<()> {
        let mut memory = self.memory.lock();
        memory.queue.check()?;
        change(&mut memory).inspect_err(|error| memory.queue.stop_after(error))?;
        if memory.queue.claim_writer() {
            tokio::spawn(writer::keep_writing(self.clone()));
        }
        Ok(())
    }

    /// Blocks until raft-log's thread has made its last report.
    fn close(&self) {
        let mut memory = self.memory.lock();
        memory.queue.stop("the log is closed".to_owned());
        memory.tail.forget_entries();
        drop(memory);
        let engine = self.engine.write().take();
        drop(engine);
    }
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
        let tail = &self.shared.memory.lock().tail;
        Ok(LogState { last_purged_log_id: tail.purged(), last_log_id: tail.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write_durably(|done| Write::Vote { vote: *vote, done }).await?;
        self.shared.memory.lock().tail.vote = Some(*vote);
        Ok(())
    }

    /// Durable within two seconds: see [`writer::write_commit`].
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        self.shared.submit(|Memory { tail, queue }| {
            tail.committed = Some(committed);
            queue.push(Write::Commit(committed));
            if !std::mem::replace(&mut queue.commit_waits, true) {
                tokio::spawn(writer::write_commit(self.shared.clone()));
            }
            Ok(())
        })
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = Vec::from_iter(entries);
        let bytes = entries.iter().map(|entry| codec::payload_bytes(&entry.payload)).sum();
        let mut done = Completion::new(flushed, self.shared.flushes.clone(), bytes);
        // An entry that fails to encode would leave half a record in raft-log's buffer: sizes are checked before.
        entries.iter().try_for_each(check_size)?;
        done.follow(entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Step::of_command("write log", &command.0),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }));
        self.shared.submit(|Memory { tail, queue }| {
            entries.iter().try_for_each(|entry| tail.append(entry.clone()))?;
            queue.push(Write::Append { entries, done });
            Ok(())
        })
    }

    /// Not synced: an entry that comes back after a crash was never agreed on, and no later write to the log gets
    /// past it. A snapshot can, so a start calls [`LogStore::align_with_snapshot`].
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.shared.submit(|Memory { tail, queue }| {
            if tail.truncate_after(last)? {
                queue.push(Write::Truncate(next_index(last)));
            }
            Ok(())
        })
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let keep_from = self.shared.keep_from.load(Ordering::Acquire);
        if upto.index >= keep_from {
            let why = format!("refusing to purge the log up to {upto}: no snapshot covers entry {keep_from}");
            return Err(io::Error::new(ErrorKind::InvalidInput, why));
        }
        self.shared.submit(|Memory { tail, queue }| {
            tail.purge(upto);
            queue.push(Write::Purge(upto));
            Ok(())
        })
    }
}

fn check_size(entry: &Entry) -> io::Result<()> {
    let bytes = codec::payload_bytes(&entry.payload);
    if bytes > MAX_ENTRY_BYTES {
        let why =
            format!("entry {} has {bytes} bytes, the log takes at most {MAX_ENTRY_BYTES}", entry.log_id);
        return Err(io::Error::new(ErrorKind::InvalidInput, why));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
