//! Whether this node keeps up with what it has let in: how late the timers of the runtime are that serves SDKs.
//!
//! A task that wants to run every 10 ms runs later the more work waits before it, whatever that work is. From some
//! lateness on single reads are refused, and further on new streams too: what still gets in is then answered in time, and
//! the rest can ask another node while it would only have waited here. Operators and health checks are never refused.
//!
//! The lateness is smoothed, and a single reading counts half a second at most: one stall, of whatever length, is not
//! pressure. Shedding ends at half the lateness at which it began, so that it does not flicker.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use meridian_ratelimit::{Limit, LimitError, RetryAfter};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::{Admission, Class};

/// How often the timers are looked at. Each look is one wakeup of an idle node.
const INTERVAL: Duration = Duration::from_millis(10);

/// One reading in this many: some 80 ms on a node that keeps up, and about a second on one that is 100 ms late.
const SMOOTHING: u64 = 8;

/// The most that one reading counts.
const MOST: Duration = Duration::from_millis(500);

/// When to come back: after the second or so that it takes to work off what waits, and not all at once.
const COMEBACK: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(2_000));

/// How late this node is, and what it refuses because of that.
#[derive(Debug)]
pub(super) struct Pressure {
    late_us: AtomicU64,
    pub(super) fetches: Shed,
    pub(super) streams: Shed,
}

/// One kind of request that is refused from some lateness on.
#[derive(Debug)]
pub(super) struct Shed {
    from_us: Option<u64>,
    is_on: AtomicBool,
    refused: AtomicU64,
}

impl Pressure {
    /// `None`: never refused.
    pub(super) fn new(fetches_after: Option<Duration>, streams_after: Option<Duration>) -> Self {
        Self {
            late_us: AtomicU64::new(0),
            fetches: Shed::new(fetches_after),
            streams: Shed::new(streams_after),
        }
    }

    /// Takes note of one reading.
    pub(super) fn seen(&self, late: Duration) {
        let (before, now) = (self.late_us.load(Relaxed), late.min(MOST).as_micros() as u64);
        let smoothed = (before * (SMOOTHING - 1) + now) / SMOOTHING;
        // One task writes.
        self.late_us.store(smoothed, Relaxed);
        self.fetches.look(smoothed, "single reads");
        self.streams.look(smoothed, "new streams");
    }

    /// Smoothed.
    pub(super) fn late(&self) -> Duration {
        Duration::from_micros(self.late_us.load(Relaxed))
    }

    pub(super) fn check(&self, class: Class, comeback: &RetryAfter) -> Result<(), LimitError> {
        let shed = match class {
            Class::Fetch => &self.fetches,
            Class::Stream => &self.streams,
            Class::Operators | Class::Health | Class::Relay => return Ok(()),
        };
        if !shed.is_on() {
            return Ok(());
        }
        shed.refused.fetch_add(1, Relaxed);
        let (shortest, longest) = COMEBACK;
        Err(LimitError::new(Limit::Pressure, comeback.between(shortest, longest), None))
    }
}

impl Shed {
    fn new(after: Option<Duration>) -> Self {
        let from_us = after.map(|after| after.as_micros() as u64);
        Self { from_us, is_on: AtomicBool::new(false), refused: AtomicU64::new(0) }
    }

    fn look(&self, late_us: u64, what: &str) {
        let Some(from_us) = self.from_us else { return };
        let was_on = self.is_on();
        let is_on = late_us >= if was_on { from_us / 2 } else { from_us };
        self.is_on.store(is_on, Relaxed);
        match (was_on, is_on) {
            (false, true) => {
                tracing::warn!(late_ms = late_us / 1_000, "this node falls behind: it refuses {what}")
            }
            (true, false) => tracing::info!("this node keeps up again: it takes {what}"),
            (false, false) | (true, true) => {}
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }
}

/// Watches the runtime that it runs on, until cancelled.
pub async fn watch(admission: Admission, stopping: CancellationToken) -> Result<(), Infallible> {
    let mut ticks = tokio::time::interval(INTERVAL);
    // What was missed was seen by the reading that was late.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while let Some(due) = stopping.run_until_cancelled(ticks.tick()).await {
        admission.note_lateness(Instant::now().saturating_duration_since(due));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(pressure: &Pressure) -> [bool; 4] {
        [Class::Operators, Class::Health, Class::Stream, Class::Fetch]
            .map(|class| pressure.check(class, &RetryAfter::default()).is_err())
    }

    #[test]
    fn the_later_the_more_is_refused_and_never_operators() {
        let ms = Duration::from_millis;
        let pressure = Pressure::new(Some(ms(100)), Some(ms(250)));
        let check = |readings: usize, late_ms: u64, expected: [bool; 4]| {
            (0..readings).for_each(|_| pressure.seen(ms(late_ms)));
            assert_eq!(refused(&pressure), expected, "{late_ms} ms: {pressure:?}");
        };
        check(100, 90, [false, false, false, false]);
        check(100, 110, [false, false, false, true]);
        // Between half and the whole it stays as it is.
        check(100, 60, [false, false, false, true]);
        check(100, 300, [false, false, true, true]);
        check(100, 130, [false, false, true, true]);
        check(100, 110, [false, false, false, true]);
        check(100, 10, [false, false, false, false]);
        // One stall of a minute.
        check(1, 60_000, [false, false, false, false]);
        check(2, 60_000, [false, false, false, true]);
        let shed = [&pressure.streams, &pressure.fetches].map(Shed::refused);
        assert_eq!(shed, [2, 6]);
    }

    #[test]
    fn nothing_is_shed_where_that_is_off() {
        let pressure = Pressure::new(None, None);
        (0..100).for_each(|_| pressure.seen(Duration::from_secs(10)));
        assert_eq!(refused(&pressure), [false; 4]);
        assert!(pressure.late() > Duration::from_millis(400));
    }
}
