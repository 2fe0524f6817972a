//! Tracks the size of each log entry, which decides when to write a snapshot and how far to purge.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

/// The log's size at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogStats {
    /// The first entry kept, or the next one written if none is.
    pub(crate) first_index: u64,
    /// The last entry written, kept or purged. `None`: the log was never written.
    pub(crate) last_index: Option<u64>,
    /// Size of the kept entries, with the votes and commit indexes between them. Entries from before a
    /// restart share the size of their chunk evenly.
    pub(crate) retained_bytes: u64,
    /// Size of the files. Purged entries count until their whole chunk is deleted.
    pub(crate) disk_bytes: u64,
}

/// A view of the log's size for other tasks. Cheap to clone, never waits for the disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogUsage(Arc<Mutex<Sizes>>);

impl LogUsage {
    pub(crate) fn stats(&self) -> LogStats {
        let sizes = self.0.lock();
        LogStats {
            first_index: sizes.first_index,
            last_index: sizes.next_index().checked_sub(1),
            retained_bytes: sizes.since(sizes.first_index),
            disk_bytes: sizes.disk_bytes,
        }
    }

    /// Bytes written after the entry at `index`.
    pub(crate) fn bytes_since(&self, index: u64) -> u64 {
        self.0.lock().since(index.saturating_add(1))
    }

    /// The last entry that ends at least `bytes` before the end of entry `index`.
    pub(crate) fn index_before(&self, index: u64, bytes: u64) -> Option<u64> {
        let sizes = self.0.lock();
        let offset = (sizes.end_offset - sizes.since(index + 1)).checked_sub(bytes)?;
        let entries = sizes.ends.partition_point(|end| *end <= offset) as u64;
        Some(sizes.first_index + entries.checked_sub(1)?)
    }

    /// Initialises the sizes of an opened log. `chunks` gives the end offset and the next index of each
    /// chunk, oldest first.
    pub(super) fn restore(&self, now: Extent, start_offset: u64, chunks: impl Iterator<Item = (u64, u64)>) {
        let mut sizes = Sizes {
            first_index: now.first_index,
            start_offset,
            end_offset: start_offset,
            ..Sizes::default()
        };
        for (end_offset, next_index) in chunks {
            sizes.advance(Extent { next_index, end_offset, ..now });
        }
        sizes.advance(now);
        *self.0.lock() = sizes;
    }

    /// After a write of any kind.
    pub(super) fn advance(&self, now: Extent) {
        self.0.lock().advance(now);
    }
}

/// Where the log begins and ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) first_index: u64,
    pub(super) next_index: u64,
    /// Bytes ever written. raft-log's own offsets: they survive restarts and never fall.
    pub(super) end_offset: u64,
    pub(super) disk_bytes: u64,
}

#[derive(Debug, Default)]
struct Sizes {
    first_index: u64,
    /// Where the first entry begins.
    start_offset: u64,
    /// Where each entry ends: eight bytes, beside the two hundred that the log's own index takes for one.
    ends: VecDeque<u64>,
    /// Where the last one ends.
    end_offset: u64,
    disk_bytes: u64,
}

impl Sizes {
    fn next_index(&self) -> u64 {
        self.first_index + self.ends.len() as u64
    }

    fn advance(&mut self, now: Extent) {
        let written = now.next_index.saturating_sub(self.next_index().max(now.first_index));
        let kept = now.next_index.saturating_sub(self.first_index);
        self.ends.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        let purged = now.first_index.saturating_sub(self.first_index).min(self.ends.len() as u64);
        if let Some(end) = self.ends.drain(..purged as usize).next_back() {
            self.start_offset = end;
        }
        self.first_index = now.first_index;
        if self.ends.is_empty() {
            self.start_offset = self.end_offset;
        }
        // Written at once, they are taken to be of one size.
        let (from, bytes) = (self.end_offset, now.end_offset - self.end_offset);
        self.ends.extend((1..=written).map(|entry| from + bytes * entry / written));
        // Votes, commit marks, and what a truncation wasted count for the last entry.
        match self.ends.back_mut() {
            Some(end) => *end = now.end_offset,
            None => self.start_offset = now.end_offset,
        }
        (self.end_offset, self.disk_bytes) = (now.end_offset, now.disk_bytes);
    }

    /// Size of the entries from `index` on.
    fn since(&self, index: u64) -> u64 {
        let begin = match index.checked_sub(self.first_index + 1) {
            None => self.start_offset,
            Some(before) => self.ends.get(before as usize).copied().unwrap_or(self.end_offset),
        };
        self.end_offset - begin
    }
}

#[cfg(test)]
mod tests;
