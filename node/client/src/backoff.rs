//! Exponential back-off with full jitter, so that clients which fail together do not retry together.

use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Backoff {
    floor: Duration,
    cap: Duration,
    limit: Duration,
}

impl Backoff {
    /// The cap is low because an election takes about a second at most. A longer pause would extend the
    /// outage.
    pub(crate) fn within_a_call() -> Self {
        Self::new(Duration::from_millis(40), Duration::from_millis(300))
    }

    /// Pauses are longer here, because a node may have tens of thousands of watches.
    pub(crate) fn between_streams() -> Self {
        Self::new(Duration::from_millis(100), Duration::from_secs(5))
    }

    fn new(floor: Duration, cap: Duration) -> Self {
        Self { floor, cap, limit: floor }
    }

    pub(crate) fn pause(&mut self) -> Duration {
        let limit = self.limit;
        self.limit = (limit * 2).min(self.cap);
        limit.mul_f64(fastrand::f64())
    }

    pub(crate) fn reset(&mut self) {
        self.limit = self.floor;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_to_cap_and_resets() {
        let mut backoff = Backoff::within_a_call();
        for limit in [40, 80, 160, 300, 300] {
            assert_eq!(backoff.limit, Duration::from_millis(limit));
            assert!(backoff.pause() <= Duration::from_millis(limit));
        }
        backoff.reset();
        assert_eq!(backoff.limit, Duration::from_millis(40));
    }

    #[test]
    fn backoff_pauses_are_jittered() {
        let pauses: Vec<_> = (0..50).map(|_| Backoff::between_streams().pause()).collect();
        assert!(pauses.iter().any(|pause| *pause != pauses[0]), "{pauses:?}");
    }
}
