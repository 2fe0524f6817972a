//! Measures the delay from a publish to this node, by the leader's clock and the local monotonic clock.
//!
//! A release is measured only if the readings of the leader's clock before and after it agree. Otherwise the
//! node counts a clock jump.

use std::collections::VecDeque;
use std::time::Duration;

use meridian_replication::LeaderClockReading;
use meridian_replication::reads::catalog::{Arrival, Arrivals};

/// Some seconds of the fastest publishing. Beyond it, the oldest releases are not measured.
const MAX_PENDING: usize = 1_024;

/// Releases that wait for the next reading of the leader's clock.
#[derive(Debug, Default)]
pub(super) struct Propagation {
    last: Option<LeaderClockReading>,
    waiting: VecDeque<Arrival>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Measured {
    pub(super) took: Vec<Duration>,
    /// The leader's clock jumped, or another leader's is not in step with it.
    pub(super) jumped: bool,
}

impl Propagation {
    /// Takes the arrivals since the last call, and the newest reading.
    pub(super) fn sample(&mut self, arrivals: Arrivals, reading: Option<LeaderClockReading>) -> Measured {
        let mut measured = Measured::default();
        if let Some(reading) = reading.filter(|reading| Some(*reading) != self.last) {
            let before = self.last.replace(reading);
            measured.jumped = before.is_some_and(|before| !before.foretold(&reading));
            let waiting = self.waiting.drain(..);
            if before.is_some() && !measured.jumped {
                measured.took = waiting.filter_map(|it| reading.since(it.published_ms, it.seen_at)).collect();
            }
        }
        // These releases may have arrived on either side of the jump.
        if !measured.jumped {
            self.waiting.extend(arrivals.last);
            let excess = self.waiting.len().saturating_sub(MAX_PENDING);
            self.waiting.drain(..excess);
        }
        measured
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// Samples once a second, each time with a release that took 30 ms and a leader's clock that is this far
    /// ahead.
    fn check(ahead_ms: &[u64], expected: &[(usize, bool)]) {
        let (began, mut propagation) = (Instant::now(), Propagation::default());
        for (second, (ahead_ms, expected)) in (0..).zip(ahead_ms.iter().zip(expected)) {
            let now = began + Duration::from_secs(second);
            let clock_ms = 10 * HOUR_MS + ahead_ms + second * 1_000;
            let reading = LeaderClockReading::exact(now, clock_ms);
            let arrival = Arrival { published_ms: clock_ms - 40, seen_at: now - Duration::from_millis(10) };
            let measured =
                propagation.sample(Arrivals { last: [arrival].into(), forgotten: 0 }, Some(reading));
            assert_eq!((measured.took.len(), measured.jumped), *expected, "second {second} of {ahead_ms}");
            assert!(measured.took.iter().all(|took| *took == Duration::from_millis(30)), "{measured:?}");
        }
    }

    #[test]
    fn propagation_is_measured_one_sample_later() {
        check(&[0, 0, 0, 0], &[(0, false), (1, false), (1, false), (1, false)]);
    }

    #[test]
    fn propagation_skips_releases_around_clock_jump() {
        let ahead = [HOUR_MS, HOUR_MS, 0, 0, 0, HOUR_MS, HOUR_MS, HOUR_MS];
        let jumps = [false, false, true, false, false, true, false, false];
        let measured = [0, 1, 0, 0, 1, 0, 0, 1];
        check(&ahead, &measured.into_iter().zip(jumps).collect::<Vec<_>>());
    }

    #[test]
    fn propagation_bounds_pending_releases_without_leader() {
        let mut propagation = Propagation::default();
        let arrival = Arrival { published_ms: 1, seen_at: Instant::now() };
        for _ in 0..10 {
            let arrivals = Arrivals { last: vec![arrival; MAX_PENDING].into(), forgotten: 3 };
            assert_eq!(propagation.sample(arrivals, None), Measured::default());
            assert_eq!(propagation.waiting.len(), MAX_PENDING);
        }
    }
}
