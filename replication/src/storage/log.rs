//! The Raft log and the vote, on `raft-log`: the only place where an acknowledged command is sure to be.
//!
//! Guarantees: an append is readable when the call returns and reported durable only after its fdatasync; a vote is
//! durable before [`save_vote`](RaftLogStorage::save_vote) returns; all writes reach the disk in the order of the
//! calls, and are reported in that order. A failed write or sync ends all writing, and nothing is ever retried: the
//! error makes openraft stop, and whoever watches it stops the process. Damage is an error at open. The exception is
//! a torn tail, which is cut off: it was never reported durable.
//!
//! Left to others: how many entries and bytes are proposed at once. From 64 MB or 1,024 writes waiting for the disk,
//! `append` blocks its thread. A file cut at the border of two records looks like one never written further; compare
//! the last index with the snapshot and the catalog at start.

mod codec;
mod completion;
mod floor;
mod flushes;
mod group_commit;
mod read;
#[cfg(feature = "simulation")]
mod simulated;
mod usage;

use std::io::{self, ErrorKind};
use std::path::Path;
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
use self::group_commit::Gathered;
#[cfg(feature = "simulation")]
use self::simulated::RaftLog;
use self::usage::Extent;
use super::{Error, files};
use crate::failpoint::planted;
use crate::trace::Step;
use crate::types::{Entry, EntryPayload, LogId, TypeConfig, Vote};

pub(crate) use self::floor::PurgeFloor;
pub(crate) use self::flushes::FlushTimes;
#[cfg(feature = "simulation")]
pub(crate) use self::simulated::durable;
pub(crate) use self::usage::LogUsage;

/// Largest encoded command. Refuse larger ones before they are proposed: here it is too late, and stops the node.
pub(crate) const MAX_ENTRY_BYTES: usize = 16 << 20;

/// Entries are indexed by log id in memory; the cache beside it is bounded by bytes first.
const CACHE_ENTRIES: usize = 100_000;

/// How long the note of a commit waits for an append that takes it along, instead of waking the log's thread once more. A node that
/// dies meanwhile learns at its next start from the leader what it knew.
const COMMIT_DELAY: Duration = Duration::from_millis(50);

/// One buffer, while the log opens.
const READ_BUFFER_BYTES: usize = 8 << 20;

/// What may differ between production and tests.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// Purging frees whole chunks, and the payloads of the open one can't leave memory: not too large. Each change of
    /// chunk syncs a directory within an append: not too small.
    chunk_bytes: usize,
    /// Payloads held in memory beyond the open chunk, for followers that are not far behind.
    cache_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { chunk_bytes: 64 << 20, cache_bytes: 64 << 20 }
    }
}

/// The log of one group on this node. Clones share it; the last one to go waits for the disk and unlocks the directory.
/// Writes that were not reported by then may be lost, and are reported as failed.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    engine: RwLock<Engine>,
    usage: LogUsage,
    flushes: FlushTimes,
    floor: PurgeFloor,
    cache_bytes: usize,
}

#[derive(Debug)]
struct Engine {
    log: RaftLog<Types>,
    gathered: Gathered,
    /// Somebody writes it within [`COMMIT_DELAY`].
    commit_waits: bool,
    /// A write failed: what is in memory and what is on disk may differ.
    failed: bool,
}

impl Drop for Engine {
    fn drop(&mut self) {
        if self.commit_waits && !self.failed {
            // If it fails, the leader tells it at the next start.
            let _ = self.log.flush(false, None);
        }
    }
}

impl LogStore {
    /// Opens the log in `dir`, creating it if it is not there, and replays it: about 3 s for 1 GB. Blocks.
    ///
    /// Raise `floor` to the newest verified snapshot before Raft starts: openraft may purge at start.
    ///
    /// # Errors
    /// [`Error::Locked`] if another process has it open; [`Error::LogDamaged`] if a record can't be read back, in
    /// which case the vote may be lost too; [`Error::Machine`] if the operating system refuses.
    pub(crate) fn open(dir: &Path, floor: PurgeFloor) -> Result<Self, Error> {
        Self::open_with(dir, floor, Limits::default())
    }

    fn open_with(dir: &Path, floor: PurgeFloor, limits: Limits) -> Result<Self, Error> {
        files::create_dir(dir)?;
        let utf8 =
            dir.to_str().ok_or_else(|| Error::refused(dir.display().to_string(), "the path is not UTF-8"))?;
        let mut config = raft_log::Config::new(utf8);
        // The default waits 1 ms for company before each sync, also where there is none.
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        config.wal.chunk_max_size = Some(limits.chunk_bytes);
        config.wal.read_buffer_size = Some(READ_BUFFER_BYTES);
        config.wal.truncate_incomplete_record = Some(true);
        config.log_cache_capacity = Some(limits.cache_bytes);
        config.log_cache_max_items = Some(CACHE_ENTRIES);

        let log = RaftLog::open(Arc::new(config)).map_err(|error| cannot_open(dir, error))?;
        check_first(&log).map_err(|error| cannot_open(dir, error))?;

        let usage = LogUsage::default();
        restore_usage(&usage, &log);
        let engine =
            RwLock::new(Engine { log, gathered: Gathered::default(), commit_waits: false, failed: false });
        let flushes = FlushTimes::default();
        let shared = Shared { engine, usage, flushes, floor, cache_bytes: limits.cache_bytes };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// The size of the log, for other tasks.
    pub(crate) fn usage(&self) -> LogUsage {
        self.shared.usage.clone()
    }

    /// How long its writes take, for other tasks.
    pub(crate) fn flushes(&self) -> FlushTimes {
        self.shared.flushes.clone()
    }

    /// Runs one write; `None` says that there was nothing to do. No write follows a failed one.
    fn write(&self, write: impl FnOnce(&mut Engine) -> io::Result<Option<Segment>>) -> io::Result<()> {
        let stopped = || io::Error::other("the log stopped after a failed write: restart the node");
        let mut engine = self.shared.engine.write().map_err(|_poisoned| stopped())?;
        if engine.failed {
            return Err(stopped());
        }
        match write(&mut engine) {
            Ok(None) => Ok(()),
            Ok(Some(last_record)) => {
                self.shared.usage.advance(extent(&engine.log, last_record.end().0));
                Ok(())
            }
            Err(error) => {
                engine.failed = true;
                engine.gathered.give_up();
                Err(error)
            }
        }
    }

    /// Sees to it that what was gathered becomes durable.
    fn sync(&self, engine: &mut Engine, at_once: bool) -> io::Result<()> {
        let Engine { log, gathered, .. } = engine;
        if !gathered.is_followed {
            let ended = gathered.sync(log)?;
            gathered.is_followed = true;
            tokio::spawn(keep_syncing(Arc::downgrade(&self.shared), ended));
        } else if at_once || gathered.is_full() {
            gathered.sync(log)?;
        }
        Ok(())
    }

    fn read<T>(&self, read: impl FnOnce(&RaftLog<Types>) -> io::Result<T>) -> io::Result<T> {
        let engine =
            self.shared.engine.read().map_err(|_| io::Error::other("a panic interrupted a log write"))?;
        read(&engine.log)
    }
}

/// Syncs what came while the disk was busy, until nothing did. Does not keep the log open.
async fn keep_syncing(shared: Weak<Shared>, mut ended: oneshot::Receiver<()>) {
    loop {
        // Nothing is sent: it ends when the other end is dropped.
        let _ = ended.await;
        let Some(shared) = shared.upgrade() else { return };
        let mut next = None;
        let synced = LogStore { shared }.write(|Engine { log, gathered, .. }| {
            gathered.is_followed = !gathered.is_empty();
            if gathered.is_followed {
                next = Some(gathered.sync(log)?);
            }
            Ok(None)
        });
        // An error was told to all who wait.
        match (synced, next) {
            (Ok(()), Some(next)) => ended = next,
            _ => return,
        }
    }
}

/// Writes a commit that no append may have taken along. Does not keep the log open.
async fn write_commit(shared: Weak<Shared>) {
    sleep(COMMIT_DELAY).await;
    let Some(shared) = shared.upgrade() else { return };
    // After an error no other write succeeds: the next one tells openraft.
    let _ = LogStore { shared }.write(|engine| {
        engine.commit_waits = false;
        engine.log.flush(false, None)?;
        Ok(None)
    });
}

/// Only damage is called damage: a log that the machine can't read just now holds perfectly good data.
fn cannot_open(dir: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::WouldBlock => Error::Locked { path: dir.to_owned() },
        // `Other` is a record that was read well and contradicts those before it.
        ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::Other => {
            Error::LogDamaged { path: dir.to_owned(), why: error.to_string() }
        }
        _ => Error::Machine { doing: "open the log in", path: dir.to_owned(), source: error },
    }
}

/// raft-log misses a lost file between two others, but not the oldest one.
fn check_first(log: &RaftLog<Types>) -> io::Result<()> {
    let Extent { first_index, next_index, .. } = extent(log, 0);
    if first_index == next_index {
        return Ok(());
    }
    match log.read(first_index, first_index + 1).next() {
        Some(entry) => entry.map(drop),
        None => {
            Err(io::Error::new(ErrorKind::InvalidData, format!("entry {first_index}, the first, is missing")))
        }
    }
}

#[cfg(feature = "simulation")]
fn restore_usage(usage: &LogUsage, log: &RaftLog<Types>) {
    usage.restore(extent(log, log.on_disk_size()), 0, std::iter::empty());
}

#[cfg(not(feature = "simulation"))]
fn restore_usage(usage: &LogUsage, log: &RaftLog<Types>) {
    let stat = log.stat();
    let start = stat.closed_chunks.first().map_or(stat.open_chunk.global_start, |chunk| chunk.global_start);
    let chunks = stat
        .closed_chunks
        .iter()
        .map(|chunk| (chunk.global_end, Types::next_log_index(chunk.log_state.last())));
    usage.restore(extent(log, stat.open_chunk.global_end), start, chunks);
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
        let (sender, durable) = TypeConfig::oneshot();
        let done = Completion::new(IOFlushed::signal(sender), self.flushes());
        self.write(|engine| {
            let written = engine.log.save_vote(Stored(*vote))?;
            engine.gathered.add(done, 0);
            self.sync(engine, true)?;
            Ok(Some(written))
        })?;
        durable.await.map_err(io::Error::other)?
    }

    /// In the file with the next append, or after [`COMMIT_DELAY`], and durable with the next synced write: losing it costs a
    /// replay, not an answer.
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
        self.read(|log| Ok(log.log_state().committed().map(|id| id.0)))
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut done = Completion::new(flushed, self.flushes());
        // An entry that fails to encode would leave half a record in raft-log's buffer: sizes are checked before.
        let entries = entries.into_iter().map(storable).collect::<io::Result<Vec<_>>>()?;
        done.follow(entries.iter().filter_map(|(_, Stored(payload))| match payload {
            EntryPayload::Normal(command) => Step::of_command("write log", &command.0),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }));
        let bytes = entries.iter().map(|(_, Stored(payload))| codec::payload_bytes(payload)).sum();
        self.write(|engine| {
            let written = engine.log.append(entries)?;
            if planted("skip-fsync") {
                done.end(Ok(()));
                return Ok(Some(written));
            }
            engine.gathered.add(done, bytes);
            self.sync(engine, false)?;
            Ok(Some(written))
        })
    }

    /// Not synced: an entry that comes back after a crash was never agreed on, and no later write gets past it.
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
        if !self.shared.floor.allows(upto.index) {
            let floor = self
                .shared
                .floor
                .index()
                .map_or("no entry".to_owned(), |index| format!("entries up to {index}"));
            let why =
                format!("refusing to purge the log up to {}: durable snapshots cover {floor}", upto.index);
            return Err(io::Error::new(ErrorKind::InvalidInput, why));
        }
        self.write(|Engine { log, .. }| {
            drop_contradicted(log, upto)?;
            let written = log.purge(Stored(upto))?;
            // Only a synced flush lets raft-log delete the files.
            log.flush(true, None)?;
            Ok(Some(written))
        })
    }
}

/// A snapshot may end in an earlier term than uncommitted entries it replaces: those of a leader that lost. raft-log
/// would take their last id for the end of the log, being the greater one, and refuse what comes after the snapshot.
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
