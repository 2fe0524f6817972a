//! The time with which a leader stamps commands (ADR 0025).
//!
//! It is the median of the voters' wall clocks, carried forward by the monotonic clock. A minority of wrong
//! clocks never changes it. A jump of the majority changes it only after [`JUMP_DELAY`].

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::time::{self, millis};

/// Clocks within this distance agree. It is far above the error of a reading, which is half a round trip.
const MAX_SKEW_MS: u64 = 5_000;

/// Outlasts a glitch. It is short, because the stamps are wrong meanwhile if the jump was a correction.
const JUMP_DELAY: Duration = Duration::from_secs(10);

/// A wall clock at one local instant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) at: Instant,
    pub(crate) clock_ms: u64,
}

impl Sample {
    fn now_ms(self) -> u64 {
        self.clock_ms.saturating_add(millis(self.at.elapsed()))
    }

    fn agrees(self, other: Self) -> bool {
        self.now_ms().abs_diff(other.now_ms()) <= MAX_SKEW_MS
    }
}

#[derive(Debug, Default)]
pub(crate) struct Clock(Mutex<Agreement>);

#[derive(Debug, Default)]
struct Agreement {
    /// `None` until a majority has answered.
    time: Option<Sample>,
    /// The first median that disagreed with `time`.
    jump: Option<Sample>,
    outliers: Vec<u64>,
}

impl Clock {
    /// Unix milliseconds. Prefers this machine's clock while it agrees, because a sample is less exact.
    pub(crate) fn now_ms(&self) -> u64 {
        let (own_ms, agreed_ms) = (time::now_ms(), self.0.lock().time.map(Sample::now_ms));
        agreed_ms.filter(|agreed_ms| agreed_ms.abs_diff(own_ms) > MAX_SKEW_MS).unwrap_or(own_ms)
    }

    pub(crate) fn is_agreed(&self) -> bool {
        self.0.lock().time.is_some()
    }

    /// The voters whose clocks were off from the median in the last comparison.
    pub(crate) fn outliers(&self) -> Vec<u64> {
        self.0.lock().outliers.clone()
    }

    /// Takes the clocks of a majority of the voters, by node id. Of two middle clocks, the one wins that is
    /// nearer to the time so far. After a start, that time is `last_tick_ms`.
    pub(crate) fn adjust(&self, mut clocks: Vec<(u64, Sample)>, last_tick_ms: u64) {
        let Agreement { time, jump, outliers } = &mut *self.0.lock();
        clocks.sort_by_cached_key(|(_, sample)| sample.now_ms());
        let so_far_ms = time.map_or(last_tick_ms, Sample::now_ms);
        let (lower, upper) = (clocks[(clocks.len() - 1) / 2].1, clocks[clocks.len() / 2].1);
        let median = std::cmp::min_by_key(lower, upper, |sample| sample.now_ms().abs_diff(so_far_ms));
        *outliers = clocks.iter().filter(|(_, sample)| !sample.agrees(median)).map(|(id, _)| *id).collect();
        let since = jump.take().filter(|jump| jump.agrees(median)).unwrap_or(median);
        if time.is_none_or(|time| time.agrees(median)) || since.at.elapsed() >= JUMP_DELAY {
            *time = Some(median);
        } else {
            *jump = Some(since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[tokio::test(start_paused = true)]
    async fn clock_follows_only_a_lasting_majority() {
        let (clock, began) = (Clock::default(), Instant::now());
        // The days that the voters' clocks show, for how many seconds, the agreed day, and the outliers.
        let steps: [(&[u64], u32, u64, &[u64]); _] = [
            (&[100, 500], 1, 500, &[1]),
            (&[900, 500, 500], 60, 500, &[1]),
            (&[900, 500], 60, 500, &[1]),
            (&[900, 900, 100, 500, 500], 60, 500, &[3, 1, 2]),
            (&[900, 900, 900], 9, 500, &[]),
            (&[100], 9, 500, &[]),
            (&[500], 1, 500, &[]),
            (&[100, 100, 500], 10, 500, &[3]),
            (&[100, 100, 500], 1, 100, &[3]),
        ];
        for (days, seconds, agreed, outliers) in steps {
            for _ in 0..seconds {
                tokio::time::advance(Duration::from_secs(1)).await;
                let sample = |day: &u64| Sample {
                    at: Instant::now(),
                    clock_ms: day * DAY_MS + millis(began.elapsed()),
                };
                clock.adjust((1..).zip(days.iter().map(sample)).collect(), 499 * DAY_MS);
                assert_eq!((clock.now_ms() / DAY_MS, &*clock.outliers()), (agreed, outliers), "{days:?}");
            }
        }
    }
}
