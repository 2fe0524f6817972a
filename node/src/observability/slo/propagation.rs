//! How long releases take from the publish to readers here, by the leader's clock and this node's stopwatch.
//!
//! A release is judged once the leader has said what its clock shows both before and after it came: only if the two agree was
//! the clock in order meanwhile. What came while it jumped is not judged, and the jump is counted.

use std::collections::VecDeque;
use std::time::Duration;

use meridian_replication::LeaderClockReading;
use meridian_replication::reads::catalog::{Arrival, Arrivals};

/// Releases that wait to be judged; then the oldest are let go. Some seconds of the fastest publishing.
const WAITING: usize = 1_024;

/// The releases that are not judged yet.
#[derive(Debug, Default)]
pub(super) struct Propagation {
    last: Option<LeaderClockReading>,
    waiting: VecDeque<Arrival>,
}

/// What was found out at one look.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Judged {
    /// How long releases took.
    pub(super) took: Vec<Duration>,
    /// The leader's clock jumped, or another leader's is not in step with it.
    pub(super) jumped: bool,
}

impl Propagation {
    /// `arrivals` are those since the last look, `reading` is the newest there is.
    pub(super) fn look(&mut self, arrivals: Arrivals, reading: Option<LeaderClockReading>) -> Judged {
        let mut judged = Judged::default();
        if let Some(reading) = reading.filter(|reading| Some(*reading) != self.last) {
            let before = self.last.replace(reading);
            judged.jumped = before.is_some_and(|before| !before.foretold(&reading));
            let known = self.waiting.drain(..).filter(|_| before.is_some() && !judged.jumped);
            judged.took = known.filter_map(|it| reading.since(it.published_ms, it.seen_at)).collect();
        }
        // Of these nobody knows on which side of the jump they came.
        if !judged.jumped {
            self.waiting.extend(arrivals.last);
            let excess = self.waiting.len().saturating_sub(WAITING);
            self.waiting.drain(..excess);
        }
        judged
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// Looks once a second; each time a release has come that took 30 ms, by a clock that is ahead by so much.
    fn check(ahead_ms: &[u64], expected: &[(usize, bool)]) {
        let (began, mut propagation) = (Instant::now(), Propagation::default());
        for (second, (ahead_ms, expected)) in (0..).zip(ahead_ms.iter().zip(expected)) {
            let now = began + Duration::from_secs(second);
            let clock_ms = 10 * HOUR_MS + ahead_ms + second * 1_000;
            let reading = LeaderClockReading::exact(now, clock_ms);
            let arrival = Arrival { published_ms: clock_ms - 40, seen_at: now - Duration::from_millis(10) };
            let judged = propagation.look(Arrivals { last: [arrival].into(), forgotten: 0 }, Some(reading));
            assert_eq!((judged.took.len(), judged.jumped), *expected, "second {second} of {ahead_ms}");
            assert!(judged.took.iter().all(|took| *took == Duration::from_millis(30)), "{judged:?}");
        }
    }

    #[test]
    fn each_release_is_judged_a_look_later() {
        check(&[0, 0, 0, 0], &[(0, false), (1, false), (1, false), (1, false)]);
    }

    #[test]
    fn nothing_is_judged_by_a_clock_that_jumps() {
        let ahead = [HOUR_MS, HOUR_MS, 0, 0, 0, HOUR_MS, HOUR_MS, HOUR_MS];
        let jumps = [false, false, true, false, false, true, false, false];
        let judged = [0, 1, 0, 0, 1, 0, 0, 1];
        check(&ahead, &judged.into_iter().zip(jumps).collect::<Vec<_>>());
    }

    #[test]
    fn while_no_leader_answers_no_more_than_so_many_wait() {
        let mut propagation = Propagation::default();
        let arrival = Arrival { published_ms: 1, seen_at: Instant::now() };
        for _ in 0..10 {
            let arrivals = Arrivals { last: vec![arrival; WAITING].into(), forgotten: 3 };
            assert_eq!(propagation.look(arrivals, None), Judged::default());
            assert_eq!(propagation.waiting.len(), WAITING);
        }
    }
}
