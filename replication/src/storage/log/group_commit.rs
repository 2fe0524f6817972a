//! Group commit: one sync for all writes that arrived during the previous one.
//!
//! raft-log syncs once for each write that asks for it, so concurrent publishes would queue for a sync each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{io, mem};

use codeq::OffsetSize as _;
use raft_log::Callback;
#[cfg(not(feature = "simulation"))]
use raft_log::api::raft_log_writer::RaftLogWriter as _;
use tokio::sync::oneshot;

use super::RaftLog;
use super::codec::Types;
use super::completion::Completion;

/// A larger group gains nothing. It would only delay its first write, and enlarge raft-log's buffer.
const MAX_GROUP_BYTES: usize = 1 << 20;

/// Writes that are in the log and not durable yet.
#[derive(Default)]
pub(super) struct UnsyncedWrites {
    writes: Vec<Completion>,
    bytes: usize,
    /// The offset up to which a sync has succeeded.
    pub(super) durable_end: Arc<AtomicU64>,
}

/// Reports the writes of one sync, in their order.
pub(super) struct Synced {
    writes: Vec<Completion>,
    end: u64,
    durable_end: Arc<AtomicU64>,
    /// Dropped when the writes are reported or abandoned.
    _over: oneshot::Sender<()>,
}

impl UnsyncedWrites {
    pub(super) fn add(&mut self, write: Completion, bytes: usize) {
        self.writes.push(write);
        self.bytes = self.bytes.saturating_add(bytes);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_GROUP_BYTES
    }

    /// Syncs all writes so far. The receiver completes when the sync has succeeded or failed.
    pub(super) fn sync(&mut self, log: &mut RaftLog<Types>) -> io::Result<oneshot::Receiver<()>> {
        let (over, ended) = oneshot::channel();
        self.bytes = 0;
        let (end, durable_end) = (end_offset(log)?, self.durable_end.clone());
        log.flush(true, Some(Synced { writes: mem::take(&mut self.writes), end, durable_end, _over: over }))?;
        Ok(ended)
    }

    /// Puts all writes so far into the file, and reports none. The receiver completes as for a sync.
    pub(super) fn write_out(&self, log: &mut RaftLog<Types>) -> io::Result<oneshot::Receiver<()>> {
        let (over, ended) = oneshot::channel();
        let durable_end = self.durable_end.clone();
        log.flush(false, Some(Synced { writes: Vec::new(), end: 0, durable_end, _over: over }))?;
        Ok(ended)
    }

    /// Reports all waiting writes as failed.
    pub(super) fn fail_all(&mut self, error: &io::Error) {
        self.writes.drain(..).for_each(|write| write.end(Err(copy(error))));
    }
}

fn copy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

/// An empty append writes nothing, and returns the position of the last record.
pub(super) fn end_offset(log: &mut RaftLog<Types>) -> io::Result<u64> {
    Ok(log.append(Vec::new())?.end().0)
}

impl Callback for Synced {
    fn send(self, result: io::Result<()>) {
        if result.is_ok() {
            self.durable_end.fetch_max(self.end, Ordering::AcqRel);
        }
        for write in self.writes {
            write.end(result.as_ref().copied().map_err(copy));
        }
    }
}
