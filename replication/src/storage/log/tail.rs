//! The log as Raft sees it: with all writes applied, also those that still wait in the queue.
//!
//! The tail holds the newest entries. An entry leaves it only after raft-log has taken that entry, and so all
//! earlier truncations. raft-log is therefore right about every entry before the tail.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::ops::Range;

use super::codec::{Types, cached_bytes};
use super::{RaftLog, next_index};
use crate::types::{Entry, LogId, Vote};

#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The newest durable vote.
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// The first entry of the log.
    first_index: u64,
    /// They end with `last`.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// Counts the truncations and purges.
    cuts: u64,
}

/// The indexes of the log's entries at one moment.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) indexes: Range<u64>,
    cuts: u64,
}

impl Span {
    pub(super) fn clamp(&self, range: &Range<u64>) -> Range<u64> {
        range.start.max(self.indexes.start)..range.end.min(self.indexes.end)
    }
}

impl Tail {
    pub(super) fn of(log: &RaftLog<Types>) -> Self {
        let state = log.log_state();
        let purged = state.purged().map(|id| id.0);
        Self {
            vote: state.vote().map(|vote| vote.0),
            committed: state.committed().map(|id| id.0),
            purged,
            last: state.last().map(|id| id.0),
            first_index: next_index(purged),
            ..Self::default()
        }
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.last
    }

    pub(super) fn span(&self) -> Span {
        Span { indexes: self.first_index..next_index(self.last), cuts: self.cuts }
    }

    /// Whether the log still has the same entry at each index of `span`.
    pub(super) fn still_has(&self, span: &Span) -> bool {
        self.cuts == span.cuts
    }

    /// The index of the oldest entry in memory.
    pub(super) fn start(&self) -> u64 {
        next_index(self.last) - self.entries.len() as u64
    }

    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.checked_sub(self.start())?).ok()?)
    }

    pub(super) fn append(&mut self, entry: Entry) -> io::Result<()> {
        let id = entry.log_id;
        match self.last {
            None => self.first_index = id.index,
            Some(last) if id > last && id.index == next_index(self.last) => {}
            Some(last) => return Err(refusal(format!("entry {id} does not follow {last}"))),
        }
        self.last = Some(id);
        self.bytes += cached_bytes(&entry.payload);
        self.entries.push_back(entry);
        Ok(())
    }

    /// Returns whether there was an entry after `last`.
    pub(super) fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<bool> {
        let from = next_index(last);
        if from >= next_index(self.last) {
            return Ok(false);
        }
        if from < next_index(self.committed.max(self.purged)) {
            return Err(refusal(format!("entry {from} is committed, and cannot be truncated")));
        }
        while let Some(entry) = self.entries.pop_back_if(|entry| entry.log_id.index >= from) {
            self.bytes -= cached_bytes(&entry.payload);
        }
        self.last = last;
        self.cuts += 1;
        Ok(true)
    }

    pub(super) fn purge(&mut self, upto: LogId) {
        if upto.index < next_index(self.purged) {
            return;
        }
        // As in raft-log, entries of an earlier leader do not outlive the snapshot.
        if self.last.is_none_or(|last| last < upto || last.index <= upto.index) {
            self.forget_entries();
            self.last = Some(upto);
        }
        self.evict(upto.index + 1, 0);
        self.purged = Some(upto);
        self.first_index = upto.index + 1;
        self.cuts += 1;
    }

    /// Shrinks to `max_bytes`, after raft-log has taken all writes up to the moment of `written`.
    pub(super) fn release(&mut self, written: &Span, max_bytes: usize) {
        // After a truncation these indexes may belong to entries in the queue.
        if self.still_has(written) {
            self.evict(written.indexes.end, max_bytes);
        }
    }

    pub(super) fn forget_entries(&mut self) {
        self.entries = VecDeque::new();
        self.bytes = 0;
    }

    fn evict(&mut self, before: u64, max_bytes: usize) {
        while self.bytes > max_bytes
            && let Some(entry) = self.entries.pop_front_if(|entry| entry.log_id.index < before)
        {
            self.bytes -= cached_bytes(&entry.payload);
        }
    }
}

fn refusal(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, why)
}
