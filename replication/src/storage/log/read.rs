//! Reads log entries in pieces of bounded size.
//!
//! Most reads find their entries in the tail and run in place, because a switch of threads costs more. All others
//! run on a blocking thread. They hold raft-log for one entry at a time, so a write waits for one read at most.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};

use futures::stream::{self, Stream, TryStreamExt as _};
use openraft::storage::RaftLogReader;
use openraft::{Entry as RaftEntry, OptionalSend};

use super::codec::{Stored, payload_bytes};
use super::{LogStore, Shared, read_error};
use crate::failpoint::planted;
use crate::platform::offload;
use crate::storage::Error;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// One append to a follower, one step of applying. It takes one entry even if that is larger.
pub(super) const MAX_PIECE_BYTES: usize = 2 << 20;

impl LogStore {
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.shared.memory.lock().tail.committed
    }

    /// `None` if the entry is purged. Blocks on the disk.
    pub(crate) fn entry(&self, index: u64) -> Result<Option<Entry>, Error> {
        Ok(self.shared.load(index..index + 1, 0).map_err(|error| read_error(&self.shared.dir, error))?.pop())
    }

    /// A missing entry is an error. Blocks on the disk.
    pub(crate) fn entries_in(&self, range: Range<u64>) -> impl Iterator<Item = Result<Entry, Error>> {
        range.map(|index| self.entry(index)?.ok_or_else(|| read_error(&self.shared.dir, gap(index))))
    }

    /// Consecutive entries of `range`, up to `max_bytes` but at least one. Purged entries are left out, so a
    /// caller that needs them checks the first index.
    async fn entries(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        if let Some(entries) = self.shared.load_from_tail(&range, max_bytes) {
            return entries;
        }
        let shared = self.shared.clone();
        offload(move || shared.load(range, max_bytes)).await.map_err(io::Error::other)?
    }
}

impl Shared {
    /// `None` if the range begins before the tail.
    fn load_from_tail(&self, range: &Range<u64>, max_bytes: usize) -> Option<io::Result<Vec<Entry>>> {
        let tail = &self.memory.lock().tail;
        let indexes = tail.span().clamp(range);
        let entry = |index| tail.get(index).cloned().ok_or_else(|| gap(index));
        (indexes.is_empty() || indexes.start >= tail.start()).then(|| piece(indexes.map(entry), max_bytes))
    }

    /// Blocks on the disk.
    fn load(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        loop {
            let span = self.memory.lock().tail.span();
            let entries = piece(span.clamp(&range).map(|index| self.load_one(index)), max_bytes);
            // A truncation between two entries would mix two histories, and a purge would look like damage.
            if self.memory.lock().tail.still_has(&span) {
                return entries;
            }
        }
    }

    fn load_one(&self, index: u64) -> io::Result<Entry> {
        if let Some(entry) = self.memory.lock().tail.get(index) {
            return Ok(entry.clone());
        }
        let engine = self.engine.read();
        let log = &engine.as_ref().ok_or(io::ErrorKind::NotConnected)?.log;
        let (Stored(log_id), Stored(payload)) =
            log.read(index, index + 1).next().ok_or_else(|| gap(index))??;
        Ok(RaftEntry { log_id, payload })
    }
}

/// Takes entries up to `max_bytes`, but at least one.
fn piece(entries: impl Iterator<Item = io::Result<Entry>>, max_bytes: usize) -> io::Result<Vec<Entry>> {
    let mut piece = Vec::new();
    let mut bytes = 0_usize;
    for entry in entries {
        let entry = entry?;
        bytes = bytes.saturating_add(payload_bytes(&entry.payload));
        if bytes <= max_bytes || piece.is_empty() {
            piece.push(entry);
        }
        if bytes > max_bytes {
            break;
        }
    }
    Ok(piece)
}

/// Skipping an entry would let replicas drift apart in silence, so a missing one is fatal.
fn gap(index: u64) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("log entry {index} is missing, or was purged while it was needed"),
    )
}

fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&start) => start,
        Bound::Excluded(&before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&last) => last.saturating_add(1),
        Bound::Excluded(&end) => end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// All at once, as the contract asks. openraft uses it for single entries and, at start, for 64 at a time.
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.entries(bounds(&range), usize::MAX).await
    }

    /// At most 2 MB, or one entry. Empty if the first entry is not there: the replication stream of a leader that was
    /// just deposed can ask for entries truncated or purged since. openraft takes that for a heartbeat; an error
    /// would stop the node, and entries from a later index on would corrupt the follower.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut entries = self.entries(start..end, MAX_PIECE_BYTES).await?;
        if entries.first().is_some_and(|first| first.log_id.index != start) {
            entries.clear();
        }
        Ok(entries)
    }

    /// Holds one piece in memory, not the range. Ends at the end of the log as it is now; an entry missing before
    /// that is an error, the first one included.
    async fn entries_stream<R>(&mut self, range: R) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = bounds(&range);
        let end = range.end.min(self.shared.memory.lock().tail.span().indexes.end);
        let pieces = stream::try_unfold((self.clone(), range.start), move |(store, start)| async move {
            if start >= end {
                return Ok(None);
            }
            let entries = store.entries(start..end, MAX_PIECE_BYTES).await?;
            if entries.first().is_none_or(|first| first.log_id.index != start) {
                return Err(gap(start));
            }
            let next = start + entries.len() as u64;
            Ok(Some((stream::iter(entries.into_iter().map(Ok)), (store, next))))
        });
        pieces.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        if planted("forget-votes") {
            return Ok(None);
        }
        Ok(self.shared.memory.lock().tail.vote)
    }
}
