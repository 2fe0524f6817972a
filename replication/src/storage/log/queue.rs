//! The writes that raft-log has not taken yet, in the order of the calls.
//!
//! [`FlushTimes::wait_for_capacity`](super::FlushTimes::wait_for_capacity) bounds the entries in the queue. The other
//! writes are small, and the supervisor stops Raft when the disk completes no sync.

use std::collections::VecDeque;
use std::{io, mem};

use super::codec::{CACHED_ENTRY_OVERHEAD_BYTES, cached_bytes};
use super::completion::Completion;
use crate::types::{Entry, LogId, Vote};

pub(super) enum Write {
    Append {
        entries: Vec<Entry>,
        done: Completion,
    },
    Vote {
        vote: Vote,
        done: Completion,
    },
    Commit(LogId),
    /// Names the first entry to go.
    Truncate(u64),
    Purge(LogId),
    Sync(Option<Completion>),
}

impl Write {
    pub(super) fn needs_sync(&self) -> bool {
        match self {
            // Only a synced flush lets raft-log delete the files of a purge.
            Self::Append { .. } | Self::Vote { .. } | Self::Purge(_) | Self::Sync(_) => true,
            Self::Commit(_) | Self::Truncate(_) => false,
        }
    }

    /// More than the write adds to the file. `None` if it is rare, and its work does not follow from its size.
    fn max_bytes(&self) -> Option<usize> {
        match self {
            Self::Append { entries, .. } => {
                Some(entries.iter().map(|entry| cached_bytes(&entry.payload)).sum())
            }
            Self::Vote { .. } | Self::Commit(_) | Self::Sync(_) => Some(CACHED_ENTRY_OVERHEAD_BYTES as usize),
            Self::Truncate(_) | Self::Purge(_) => None,
        }
    }
}

#[derive(Default)]
pub(super) struct Queue {
    writes: VecDeque<Write>,
    /// The writer has work. A commit index alone is not due, because an append usually carries it soon.
    is_due: bool,
    has_writer: bool,
    /// A task makes the commit index due.
    pub(super) commit_waits: bool,
    /// Counts the writes that needed a sync.
    pub(super) syncs: u64,
    /// Why the log takes no more writes.
    stopped: Option<String>,
}

impl Queue {
    pub(super) fn check(&self) -> io::Result<()> {
        self.stopped.as_ref().map_or(Ok(()), |why| Err(io::Error::other(why.clone())))
    }

    pub(super) fn push(&mut self, write: Write) {
        if matches!(write, Write::Commit(_)) {
            self.writes.pop_back_if(|last| matches!(last, Write::Commit(_)));
        } else {
            self.is_due = true;
        }
        self.syncs += u64::from(write.needs_sync());
        self.writes.push_back(write);
    }

    pub(super) fn make_due(&mut self) {
        self.is_due = !self.writes.is_empty();
    }

    /// Returns whether the caller must start the writer.
    pub(super) fn claim_writer(&mut self) -> bool {
        self.is_due && !mem::replace(&mut self.has_writer, true)
    }

    /// Returns whether the writer has more work. It must end otherwise.
    pub(super) fn keep_writer(&mut self) -> bool {
        self.has_writer = self.is_due;
        self.has_writer
    }

    /// See [`Write::max_bytes`].
    pub(super) fn max_bytes(&self) -> Option<usize> {
        self.writes.iter().map(Write::max_bytes).sum()
    }

    pub(super) fn take(&mut self) -> VecDeque<Write> {
        self.is_due = false;
        mem::take(&mut self.writes)
    }

    /// Reports the queued writes as failed, and refuses later ones. The first reason stays.
    pub(super) fn stop(&mut self, why: String) {
        self.stopped.get_or_insert(why);
        drop(self.take());
    }

    pub(super) fn stop_after(&mut self, failure: &io::Error) {
        self.stop(format!("the log stopped after a failed write: {failure}"));
    }
}
