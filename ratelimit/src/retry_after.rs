//! Spreads the retry delays of rejected requests.
//!
//! Clients that get the same delay return in one wave. Each rejected request therefore gets the next slot of
//! a virtual queue that advances at the limit's rate. The delay is random within the slot.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use governor::nanos::Nanos;

#[derive(Clone, Debug)]
pub struct RetryAfter {
    horizon: u64,
    random: fn() -> f64,
}

/// The horizon is one minute, because a longer queue consists of clients that ignore their delay.
impl Default for RetryAfter {
    fn default() -> Self {
        Self::new(Duration::from_secs(60), fastrand::f64)
    }
}

impl RetryAfter {
    /// Spreads retries over `horizon`, at most an hour. `random` draws from `0.0..1.0`.
    pub fn new(horizon: Duration, random: fn() -> f64) -> Self {
        let horizon = horizon.min(Duration::from_secs(60 * 60));
        Self { horizon: horizon.as_nanos() as u64, random }
    }

    /// Draws a uniform delay, for limits whose queue length is unknown.
    pub fn between(&self, shortest: Duration, longest: Duration) -> Duration {
        shortest + longest.saturating_sub(shortest).mul_f64((self.random)().clamp(0.0, 1.0))
    }

    /// Takes the next slot of `queue` and returns its delay. The limit has capacity again at `earliest`, and
    /// serving one request takes `each`.
    pub(crate) fn next(&self, queue: &RetryQueue, earliest: Nanos, each: Nanos, now: Nanos) -> Duration {
        let (earliest, each) = (earliest.as_u64(), each.as_u64());
        let latest = earliest.saturating_add(self.horizon);
        let end = |until: u64| until.max(earliest).saturating_add(each).min(latest);
        let before = queue.0.fetch_update(Relaxed, Relaxed, |until| Some(end(until))).unwrap_or_default();
        let (from, to) = match before.max(earliest) {
            place if place.saturating_add(each) <= latest => {
                (place, place.saturating_add(each.max((place - earliest) / 8)).min(latest))
            }
            // The queue has reached the horizon. Its first half is taken, so use the second.
            _ => (earliest + self.horizon / 2, latest),
        };
        let drawn = from as f64 + (self.random)().clamp(0.0, 1.0) * (to - from) as f64;
        Duration::from_nanos((drawn as u64).max(earliest).saturating_sub(now.as_u64()))
    }
}

/// A virtual queue, stored as the time at which its last slot ends.
#[derive(Debug, Default)]
pub(crate) struct RetryQueue(AtomicU64);

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn delays(refused: usize, each: u64, horizon: Duration) -> Vec<u64> {
        fastrand::seed(7);
        let retry_after = RetryAfter::new(horizon, fastrand::f64);
        let queue = RetryQueue::default();
        let now = Nanos::new(5 * SECOND);
        let delay =
            |_| retry_after.next(&queue, now + Nanos::new(each), Nanos::new(each), now).as_nanos() as u64;
        (0..refused).map(delay).collect()
    }

    #[test]
    fn retries_arrive_at_the_limits_rate() {
        let delays = delays(20_000, SECOND / 1_000, Duration::from_secs(60));
        let mut per_second = [0; 24];
        delays.iter().for_each(|delay| per_second[(delay / SECOND) as usize] += 1);
        assert!(per_second.iter().all(|back| *back <= 1_300), "{per_second:?}");
        assert!(per_second[..18].iter().all(|back| *back >= 700), "{per_second:?}");
    }

    #[test]
    fn overlong_queue_spreads_over_second_half() {
        let delays = delays(200_000, SECOND / 1_000, Duration::from_secs(20));
        let beyond = &delays[20_000..];
        assert!(beyond.iter().all(|delay| (10 * SECOND..=21 * SECOND).contains(delay)));
        let first_half = beyond.iter().filter(|delay| **delay < 15 * SECOND).count();
        assert!((first_half as f64 / beyond.len() as f64 - 0.5).abs() < 0.02, "{first_half}");
    }

    #[test]
    fn retry_queue_starts_at_earliest_and_drains_with_time() {
        let retry_after = RetryAfter::new(Duration::from_secs(60), || 0.0);
        let queue = RetryQueue::default();
        let next = |now| retry_after.next(&queue, Nanos::new(now + 10), Nanos::new(10), Nanos::new(now));
        assert_eq!([next(0), next(0), next(0)].map(|delay| delay.as_nanos()), [10, 20, 30]);
        assert_eq!(next(20).as_nanos(), 20);
        assert_eq!(next(1_000).as_nanos(), 10);
    }
}
