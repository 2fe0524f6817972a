//! The time for which a voter avoids the lead after it has stepped down. Only time with sound links counts.

use std::time::Duration;

/// The time doubles with each step down, so that a fault that flaps costs ever fewer elections.
const MIN_TIME: Duration = Duration::from_secs(5);
const MAX_TIME: Duration = Duration::from_secs(600);

/// After so long without a step down, the next one is a new fault.
const RESET_TIME: Duration = Duration::from_secs(1_800);

#[derive(Debug, Default)]
pub(super) struct Backoff {
    length: Duration,
    elapsed: Duration,
}

impl Backoff {
    pub(super) fn begin(&mut self) {
        let is_repeated = self.elapsed < RESET_TIME;
        self.length = if is_repeated { (2 * self.length).clamp(MIN_TIME, MAX_TIME) } else { MIN_TIME };
        self.elapsed = Duration::ZERO;
    }

    pub(super) fn elapse(&mut self, time: Duration) {
        self.elapsed += time;
    }

    pub(super) fn is_running(&self) -> bool {
        self.elapsed < self.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds_after_step_down(backoff: &mut Backoff) -> u64 {
        backoff.begin();
        while backoff.is_running() {
            backoff.elapse(Duration::from_secs(1));
        }
        backoff.elapsed.as_secs()
    }

    #[test]
    fn lead_returns_ever_later_after_a_fault_that_flaps() {
        let mut backoff = Backoff::default();
        assert!(!backoff.is_running());
        for expected in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
            assert_eq!(seconds_after_step_down(&mut backoff), expected);
        }
        backoff.elapse(RESET_TIME);
        assert_eq!(seconds_after_step_down(&mut backoff), 5);
    }
}
