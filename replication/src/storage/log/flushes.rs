//! A histogram of the time until a log write is durable. Each publish and each vote waits that long.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::storage::metrics::{FLUSH_MICROS, Flushes};

/// Clones share the counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlushTimes(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// One for each of [`FLUSH_MICROS`], and one for those that take longer.
    counts: [AtomicU64; FLUSH_MICROS.len() + 1],
    sum_micros: AtomicU64,
}

impl FlushTimes {
    pub(super) fn note(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let place = FLUSH_MICROS.partition_point(|bound| *bound < micros);
        self.0.counts[place].fetch_add(1, Relaxed);
        self.0.sum_micros.fetch_add(micros, Relaxed);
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
