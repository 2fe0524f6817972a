//! Reports to openraft that a write is durable.

use std::io;
use std::time::Instant;

use openraft::storage::IOFlushed;

use super::flushes::FlushTimes;
use crate::trace::Step;
use crate::types::TypeConfig;

/// Answers openraft exactly once.
///
/// raft-log drops the callbacks of writes which were queued behind a failed one. openraft would wait for them for
/// ever, so being dropped counts as failure.
pub(super) struct Completion {
    flushed: Option<IOFlushed<TypeConfig>>,
    /// Spans of sampled entries. They end with the write.
    steps: Vec<Step>,
    begun: Instant,
    times: FlushTimes,
}

impl Completion {
    pub(super) fn new(flushed: IOFlushed<TypeConfig>, times: FlushTimes, bytes: usize) -> Self {
        let begun = Instant::now();
        times.enqueue(begun, bytes as u64);
        Self { flushed: Some(flushed), steps: Vec::new(), begun, times }
    }

    pub(super) fn follow(&mut self, steps: impl Iterator<Item = Step>) {
        self.steps.extend(steps);
    }

    /// The write is durable, or failed.
    pub(super) fn end(mut self, result: io::Result<()>) {
        self.steps.clear();
        if let Some(flushed) = self.flushed.take() {
            self.times.note(self.begun.elapsed());
            flushed.io_completed(result);
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.times.dequeue();
        if let Some(flushed) = self.flushed.take() {
            flushed.io_completed(Err(io::Error::other("the log stopped before this write was durable")));
        }
    }
}
