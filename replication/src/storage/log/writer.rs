//! Passes the queue to raft-log, one batch at a time. Writes that arrive during a sync share the next one.
//!
//! raft-log writes and syncs on a thread of its own, but it blocks its caller in two cases. A record that fills
//! a chunk makes the caller create the next file and sync the directory. A full queue makes the caller wait. A
//! reader also holds the engine while it reads from the disk.
//!
//! A batch therefore runs on a blocking thread, unless none of this can happen to it. It then runs in place,
//! because two more switches of threads would slow each publish.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use codeq::OffsetSize as _;
use parking_lot::MutexGuard;
use raft_log::Segment;
#[cfg(not(feature = "simulation"))]
use raft_log::api::raft_log_writer::RaftLogWriter as _;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::codec::{Stored, Types, payload_bytes};
use super::group_commit::{UnsyncedWrites, end_offset};
use super::queue::Write;
use super::{Memory, RaftLog, Shared, extent, next_index};
use crate::failpoint::planted;
use crate::platform::offload;
use crate::types::LogId;

/// How long a commit index waits for an append to carry it into the file, which saves a wake-up of the log's
/// thread. A node that dies meanwhile learns the index from the leader.
pub(super) const COMMIT_DELAY: Duration = Duration::from_millis(50);

/// How long a written commit index waits for the sync of an append before it gets its own. A node that starts
/// alone after a power cut replays up to that index. Longer than a tick, so a working cluster pays no extra sync.
const COMMIT_SYNC_DELAY: Duration = Duration::from_millis(1_500);

/// Encoding more than this costs Raft's thread more than a switch of threads.
const MAX_IN_PLACE_BYTES: usize = 256 << 10;

pub(super) struct Engine {
    pub(super) log: RaftLog<Types>,
    pub(super) unsynced: UnsyncedWrites,
    /// raft-log begins the next file at this offset, or later.
    pub(super) chunk_end: u64,
}

/// Completes when raft-log has reported a batch.
type Ended = oneshot::Receiver<()>;

/// Writes until nothing is due. Waiting for each batch keeps raft-log's own queue almost empty.
pub(super) async fn keep_writing(shared: Arc<Shared>) {
    while shared.memory.lock().queue.keep_writer() {
        let ended = match shared.write_in_place() {
            InPlace::Written(ended) => ended,
            InPlace::MayBlock => {
                let shared = shared.clone();
                // This fails only if the runtime ends.
                let Ok(ended) = offload(move || shared.write_blocking()).await else { return };
                ended
            }
        };
        if let Some(ended) = ended {
            // The writes have received any error.
            let _ = ended.await;
        }
    }
}

/// Writes the commit index, and later syncs it unless another write has.
pub(super) async fn write_commit(shared: Arc<Shared>) {
    let mut syncs = 0;
    sleep(COMMIT_DELAY).await;
    // After an error every write fails, so the next one tells openraft.
    let _ = shared.submit(|Memory { queue, .. }| {
        queue.commit_waits = false;
        queue.make_due();
        syncs = queue.syncs;
        Ok(())
    });
    sleep(COMMIT_SYNC_DELAY).await;
    let _ = shared.submit(|Memory { queue, .. }| {
        if queue.syncs == syncs {
            queue.push(Write::Sync(None));
        }
        Ok(())
    });
}

pub(super) enum InPlace {
    /// `None` after a failure.
    Written(Option<Ended>),
    MayBlock,
}

impl Shared {
    /// Never waits for the disk.
    pub(super) fn write_in_place(&self) -> InPlace {
        let Some(mut engine) = self.engine.try_write() else { return InPlace::MayBlock };
        let Some(engine) = engine.as_mut() else { return InPlace::MayBlock };
        let remaining = end_offset(&mut engine.log).map_or(0, |end| engine.chunk_end.saturating_sub(end));
        let memory = self.memory.lock();
        match memory.queue.max_bytes() {
            Some(bytes) if bytes <= MAX_IN_PLACE_BYTES && (bytes as u64) < remaining => {
                InPlace::Written(self.write_batch(engine, memory))
            }
            _ => InPlace::MayBlock,
        }
    }

    pub(super) fn write_blocking(&self) -> Option<Ended> {
        let mut engine = self.engine.write();
        let engine = engine.as_mut()?;
        let ended = self.write_batch(engine, self.memory.lock());
        engine.chunk_end = chunk_end(&engine.log, self.bounds.chunk_bytes);
        ended
    }

    /// Takes the queue, and unlocks `memory` before it calls raft-log. No write follows a failed one.
    fn write_batch(&self, engine: &mut Engine, mut memory: MutexGuard<'_, Memory>) -> Option<Ended> {
        // A refused write may have stopped the log since the writer looked.
        memory.queue.check().ok()?;
        let mut writes = memory.queue.take();
        let span = memory.tail.span();
        drop(memory);
        let written = catch_unwind(AssertUnwindSafe(|| self.write_all(engine, &mut writes)));
        match written.unwrap_or_else(|_| Err(io::Error::other("a panic interrupted a log write"))) {
            Ok(ended) => {
                self.memory.lock().tail.release(&span, self.bounds.tail_bytes);
                Some(ended)
            }
            Err(error) => {
                self.memory.lock().queue.stop_after(&error);
                engine.unsynced.fail_all(&error);
                None
            }
        }
    }

    fn write_all(&self, engine: &mut Engine, writes: &mut VecDeque<Write>) -> io::Result<Ended> {
        let mut needs_sync = false;
        while let Some(write) = writes.pop_front() {
            if engine.unsynced.is_full() {
                engine.unsynced.sync(&mut engine.log)?;
                needs_sync = false;
            }
            needs_sync |= write.needs_sync();
            if let Some(last_record) = engine.write(write)? {
                self.usage.advance(extent(&engine.log, last_record.end().0));
            }
        }
        if planted("skip-fsync") && engine.unsynced.is_empty() {
            needs_sync = false;
        }
        let Engine { log, unsynced, .. } = engine;
        if needs_sync { unsynced.sync(log) } else { unsynced.write_out(log) }
    }
}

impl Engine {
    /// Returns the last record, if the write has one.
    fn write(&mut self, write: Write) -> io::Result<Option<Segment>> {
        let Self { log, unsynced, .. } = self;
        match write {
            Write::Append { entries, done } => {
                if planted("skip-fsync") {
                    done.end(Ok(()));
                } else {
                    unsynced.add(done, entries.iter().map(|entry| payload_bytes(&entry.payload)).sum());
                }
                let records = entries.into_iter().map(|entry| (Stored(entry.log_id), Stored(entry.payload)));
                log.append(records).map(Some)
            }
            Write::Vote { vote, done } => {
                unsynced.add(done, 0);
                log.save_vote(Stored(vote)).map(Some)
            }
            Write::Commit(committed) => log.commit(Stored(committed)).map(Some),
            Write::Truncate(from) => log.truncate(from).map(Some),
            Write::Purge(upto) => purge(log, upto).map(Some),
            Write::Sync(done) => {
                done.into_iter().for_each(|done| unsynced.add(done, 0));
                Ok(None)
            }
        }
    }
}

/// First truncates uncommitted entries of a later term than the snapshot that replaces them. raft-log would keep
/// their greater id as the end of the log, and refuse the entries after the snapshot.
pub(super) fn purge(log: &mut RaftLog<Types>, upto: LogId) -> io::Result<Segment> {
    let state = log.log_state();
    if state.last().is_some_and(|last| last.0 > upto && last.0.index <= upto.index) {
        let keep = std::cmp::max(state.purged(), state.committed());
        log.truncate(next_index(keep.map(|id| id.0)))?;
    }
    log.purge(Stored(upto))
}

#[cfg(not(feature = "simulation"))]
pub(super) fn chunk_end(log: &RaftLog<Types>, chunk_bytes: usize) -> u64 {
    log.stat().open_chunk.global_start + chunk_bytes as u64
}

/// The simulated log has no files, so its only chunk never ends.
#[cfg(feature = "simulation")]
pub(super) fn chunk_end(_: &RaftLog<Types>, _: usize) -> u64 {
    u64::MAX
}
