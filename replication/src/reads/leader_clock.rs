//! What the leader's clock shows, as far as this node can tell: releases are stamped with it, and how long ago that was is
//! to be known on every node.
//!
//! The leader says it with each proof of freshness, twice a second; from there on this node's own stopwatch counts. So no
//! two clocks are compared, however far they are apart. A clock that jumps is noticed at the next answer: see
//! [`Reading::foretold`].

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::time::millis;

/// The newest reading.
#[derive(Debug, Default)]
pub(crate) struct LeaderClock(Mutex<Option<Reading>>);

/// What the leader's clock showed at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    at: Instant,
    clock_ms: u64,
    /// It may have been so much earlier or later.
    within: Duration,
}

impl LeaderClock {
    /// Takes note of an answer: its clock was read somewhere between the question and its arrival. 0 is no reading.
    pub(crate) fn note(&self, asked_at: Instant, took: Duration, clock_ms: u64) {
        if clock_ms > 0 {
            let reading = Reading { at: asked_at + took / 2, clock_ms, within: took / 2 };
            *self.0.lock() = Some(reading);
        }
    }

    pub(crate) fn newest(&self) -> Option<Reading> {
        *self.0.lock()
    }
}

impl Reading {
    /// Without a doubt about the moment.
    pub fn exact(at: Instant, clock_ms: u64) -> Self {
        Self { at, clock_ms, within: Duration::ZERO }
    }

    /// How long before `at` the leader's clock showed this. `None`: it has not shown it by then, so that it was another
    /// clock, or has jumped.
    pub fn since(&self, shown_ms: u64, at: Instant) -> Option<Duration> {
        let latest = self.at(at).saturating_add(millis(self.within)).saturating_add(1);
        let since = latest.checked_sub(shown_ms)?;
        Some(Duration::from_millis(since.saturating_sub(millis(self.within) + 1)))
    }

    /// Whether a later reading is what this one led to expect: it is of the same clock, or of one that is in step, and that
    /// has not jumped.
    pub fn foretold(&self, later: &Self) -> bool {
        /// Two clocks that are kept in step differ by a few milliseconds.
        const APART_MS: u64 = 50;
        self.at(later.at).abs_diff(later.clock_ms) <= millis(self.within + later.within) + APART_MS
    }

    /// What it shows at a moment, give or take, in Unix milliseconds.
    pub fn at(&self, moment: Instant) -> u64 {
        match moment.checked_duration_since(self.at) {
            Some(after) => self.clock_ms.saturating_add(millis(after)),
            None => self.clock_ms.saturating_sub(millis(self.at - moment)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_stopwatch_goes_on_from_the_last_reading() {
        let now = Instant::now();
        let reading = Reading { at: now, clock_ms: HOUR_MS, within: ms(40) };
        for (shown_ms, at, expected) in [
            (HOUR_MS - 7, now, Some(ms(7))),
            (HOUR_MS - 7, now + ms(500), Some(ms(507))),
            (HOUR_MS + 300, now + ms(500), Some(ms(200))),
            // Within what is not known for sure.
            (HOUR_MS + 30, now, Some(ms(0))),
            (HOUR_MS + 42, now, None),
            (2 * HOUR_MS, now, None),
            (0, now, Some(ms(HOUR_MS))),
        ] {
            assert_eq!(reading.since(shown_ms, at), expected, "{shown_ms}");
        }
    }

    #[test]
    fn a_jump_is_not_foretold() {
        let now = Instant::now();
        let reading = Reading { at: now, clock_ms: HOUR_MS, within: ms(1) };
        for (clock_ms, expected) in [
            (HOUR_MS + 500, true),
            (HOUR_MS + 540, true),
            (HOUR_MS + 600, false),
            (HOUR_MS, false),
            (2 * HOUR_MS, false),
            (1, false),
            (u64::MAX, false),
        ] {
            let later = Reading { at: now + ms(500), clock_ms, within: ms(1) };
            assert_eq!(reading.foretold(&later), expected, "{clock_ms}");
            assert_eq!(later.foretold(&reading), expected, "{clock_ms}, the other way round");
        }
    }
}
