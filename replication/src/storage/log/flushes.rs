//! Measures the time until a log write is durable, and the writes that wait for the disk.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::storage::metrics::{FLUSH_MICROS, Flushes};

/// New entries wait outside of Raft while this much is not durable, because the log's queue keeps them in
/// memory.
const MAX_BACKLOG_BYTES: u64 = 32 << 20;

/// Short compared with the time that a disk needs for the backlog.
const BACKLOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Clones share the counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlushTimes(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// One for each of [`FLUSH_MICROS`], and one for those that take longer.
    counts: [AtomicU64; FLUSH_MICROS.len() + 1],
    sum_micros: AtomicU64,
    last_micros: AtomicU64,
    /// The start and the size of each write that is not durable yet, oldest first.
    backlog: Mutex<VecDeque<(Instant, u64)>>,
    backlog_bytes: AtomicU64,
    last_ended: Mutex<Option<Instant>>,
}

impl FlushTimes {
    pub(crate) fn enqueue(&self, begun: Instant, bytes: u64) {
        self.0.backlog_bytes.fetch_add(bytes, Relaxed);
        self.0.backlog.lock().push_back((begun, bytes));
    }

    /// Writes end in the order in which they began.
    pub(crate) fn dequeue(&self) {
        let bytes = self.0.backlog.lock().pop_front().map_or(0, |(_, bytes)| bytes);
        self.0.backlog_bytes.fetch_sub(bytes, Relaxed);
        *self.0.last_ended.lock() = Some(Instant::now());
    }

    /// How long writes have waited without any of them ending. A slow disk with a long queue is not stalled.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.longest_wait().min(self.0.last_ended.lock().map_or(Duration::MAX, |at| at.elapsed()))
    }

    /// The age of the oldest write that is not durable yet.
    pub(crate) fn longest_wait(&self) -> Duration {
        self.0.backlog.lock().front().map_or(Duration::ZERO, |(begun, _)| begun.elapsed())
    }

    /// The duration of the last write, or of a pending one that takes longer.
    pub(crate) fn latency(&self) -> Duration {
        self.longest_wait().max(Duration::from_micros(self.0.last_micros.load(Relaxed)))
    }

    /// Waits until the log has capacity for more entries.
    pub(crate) async fn wait_for_capacity(&self) {
        while self.0.backlog_bytes.load(Relaxed) >= MAX_BACKLOG_BYTES {
            tokio::time::sleep(BACKLOG_POLL_INTERVAL).await;
        }
    }

    pub(super) fn note(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let place = FLUSH_MICROS.partition_point(|bound| *bound < micros);
        self.0.counts[place].fetch_add(1, Relaxed);
        self.0.sum_micros.fetch_add(micros, Relaxed);
        self.0.last_micros.store(micros, Relaxed);
    }

    /// Since the process started.
    pub(crate) fn look(&self) -> Flushes {
        let counts = self.0.counts.each_ref().map(|count| count.load(Relaxed));
        Flushes { counts, sum: Duration::from_micros(self.0.sum_micros.load(Relaxed)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_write_behind_a_finished_one_is_not_a_stall() {
        let (times, age) = (FlushTimes::default(), Duration::from_secs(30));
        (0..2).for_each(|_| times.enqueue(Instant::now() - age, 1));
        assert!(times.stalled_for() >= age);
        times.dequeue();
        assert!(times.stalled_for() < age && times.longest_wait() >= age);
    }

    #[test]
    fn each_flush_is_in_the_first_bucket_that_holds_it() {
        let times = FlushTimes::default();
        let longest = FLUSH_MICROS[FLUSH_MICROS.len() - 1];
        for micros in [0, FLUSH_MICROS[0], FLUSH_MICROS[0] + 1, longest, longest + 1] {
            times.note(Duration::from_micros(micros));
        }
        let Flushes { counts, sum } = times.look();
        let [first, second, .., last, beyond] = counts;
        assert_eq!((first, second, last, beyond), (2, 1, 1, 1));
        assert_eq!(sum, Duration::from_micros(2 * (FLUSH_MICROS[0] + longest) + 2));
    }
}
