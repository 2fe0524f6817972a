//! Estimates the leader's wall clock, so that every node can tell the age of a release.
//!
//! Each freshness proof carries a reading, which the local monotonic clock extrapolates. Wall clocks of
//! different machines are never compared. The next reading reveals a jump, see [`Reading::foretold`].

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::time::millis;

/// The newest reading.
#[derive(Debug, Default)]
pub(crate) struct LeaderClock(Mutex<Option<Reading>>);

/// The leader's clock at one local instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    at: Instant,
    clock_ms: u64,
    /// The uncertainty of `at`, in both directions.
    within: Duration,
}

impl LeaderClock {
    /// Records a clock that was read at some point during a call. Ignores 0, which means unknown.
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
    pub fn exact(at: Instant, clock_ms: u64) -> Self {
        Self { at, clock_ms, within: Duration::ZERO }
    }

    /// Returns how long before `at` the leader's clock showed `shown_ms`. `None` if that time is still in the
    /// future, because the clock jumped or the leader changed.
    pub fn since(&self, shown_ms: u64, at: Instant) -> Option<Duration> {
        let latest = self.at(at).saturating_add(millis(self.within)).saturating_add(1);
        let since = latest.checked_sub(shown_ms)?;
        Some(Duration::from_millis(since.saturating_sub(millis(self.within) + 1)))
    }

    /// Returns whether `later` agrees with this reading, so that the clock has not jumped between them.
    pub fn foretold(&self, later: &Self) -> bool {
        /// Synchronized clocks differ by a few milliseconds.
        const MAX_SKEW_MS: u64 = 50;
        self.at(later.at).abs_diff(later.clock_ms) <= millis(self.within + later.within) + MAX_SKEW_MS
    }

    /// Estimates the clock at an instant, in Unix milliseconds.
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
    fn leader_clock_extrapolates_from_last_reading() {
        let now = Instant::now();
        let reading = Reading { at: now, clock_ms: HOUR_MS, within: ms(40) };
        for (shown_ms, at, expected) in [
            (HOUR_MS - 7, now, Some(ms(7))),
            (HOUR_MS - 7, now + ms(500), Some(ms(507))),
            (HOUR_MS + 300, now + ms(500), Some(ms(200))),
            // Within the uncertainty.
            (HOUR_MS + 30, now, Some(ms(0))),
            (HOUR_MS + 42, now, None),
            (2 * HOUR_MS, now, None),
            (0, now, Some(ms(HOUR_MS))),
        ] {
            assert_eq!(reading.since(shown_ms, at), expected, "{shown_ms}");
        }
    }

    #[test]
    fn leader_clock_detects_jump() {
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
