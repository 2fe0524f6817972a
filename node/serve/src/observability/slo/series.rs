//! Good and bad events of the last 30 days in at most 8 KB, with coarser slots for longer windows.
//!
//! The caller passes the time. A jump of that time expires slots, and never adds memory.

use std::collections::VecDeque;
use std::ops::{AddAssign, Sub};
use std::time::Duration;

use prost::Message as _;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) good: u64,
    pub(crate) bad: u64,
}

impl Counts {
    pub(crate) fn one(is_good: bool) -> Self {
        Self { good: is_good.into(), bad: (!is_good).into() }
    }

    pub(crate) fn all(self) -> u64 {
        self.good.saturating_add(self.bad)
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, more: Self) {
        self.good = self.good.saturating_add(more.good);
        self.bad = self.bad.saturating_add(more.bad);
    }
}

impl Sub for Counts {
    type Output = Self;

    fn sub(self, less: Self) -> Self {
        Self { good: self.good.saturating_sub(less.good), bad: self.bad.saturating_sub(less.bad) }
    }
}

/// The windows of the alerts, and the period of the objectives.
pub(crate) const WINDOWS: [Window; 6] = [
    Window { name: "5m", seconds: 300, resolution: 0 },
    Window { name: "30m", seconds: 1_800, resolution: 0 },
    Window { name: "1h", seconds: 3_600, resolution: 0 },
    Window { name: "6h", seconds: 21_600, resolution: 1 },
    Window { name: "3d", seconds: 259_200, resolution: 2 },
    Window { name: "30d", seconds: SLO_PERIOD.as_secs(), resolution: 3 },
];

/// The period of the objectives.
pub(crate) const SLO_PERIOD: Duration = Duration::from_secs(30 * 86_400);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) name: &'static str,
    pub(crate) seconds: u64,
    /// An index of [`RESOLUTIONS`].
    resolution: usize,
}

/// Seconds per slot, and the number of past slots. A slot is at most a tenth of its window.
const RESOLUTIONS: [(u64, u64); 4] = [(30, 120), (300, 72), (3_600, 72), (43_200, 60)];

#[derive(Clone, Debug, Default)]
pub(crate) struct Series {
    total: Counts,
    slots: [VecDeque<Slot>; RESOLUTIONS.len()],
}

/// Slots without events are left out.
#[derive(Clone, Copy, Debug)]
struct Slot {
    number: u64,
    counts: Counts,
}

/// The stored form of a series. A change of [`RESOLUTIONS`] needs a new tag.
#[derive(prost::Message)]
struct StoredSeries {
    /// Four numbers for each slot: the index of its resolution, its number, good and bad events.
    #[prost(uint64, repeated, tag = "1")]
    slots: Vec<u64>,
}

impl Series {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let slots = (0..).zip(&self.slots).flat_map(|(resolution, slots)| {
            slots.iter().flat_map(move |slot| [resolution, slot.number, slot.counts.good, slot.counts.bad])
        });
        StoredSeries { slots: slots.collect() }.encode_to_vec()
    }

    /// Adds the slots of an earlier run, moved by `shift_s`, but for expired and future ones. The total stays,
    /// because Prometheus expects counters to restart at zero.
    pub(crate) fn restore(&mut self, now: Duration, shift_s: i64, encoded: &[u8]) -> Option<()> {
        for &[resolution, number, good, bad] in StoredSeries::decode(encoded).ok()?.slots.as_chunks().0 {
            let (seconds, kept) = *RESOLUTIONS.get(resolution as usize)?;
            let number = number.saturating_mul(seconds).saturating_add_signed(shift_s) / seconds;
            let (slots, counts) = (&mut self.slots[resolution as usize], Counts { good, bad });
            if (now.as_secs() / seconds).checked_sub(number).is_some_and(|past| past <= kept) {
                match slots.binary_search_by_key(&number, |slot| slot.number) {
                    Ok(index) => slots[index].counts += counts,
                    Err(index) => slots.insert(index, Slot { number, counts }),
                }
            }
        }
        Some(())
    }

    pub(crate) fn add(&mut self, now: Duration, more: Counts) {
        if more == Counts::default() {
            return;
        }
        self.total += more;
        for ((seconds, kept), slots) in RESOLUTIONS.into_iter().zip(&mut self.slots) {
            let present = now.as_secs() / seconds;
            while slots.front().is_some_and(|first| first.number + kept < present) {
                slots.pop_front();
            }
            match slots.back_mut() {
                // Time that goes back counts as standing still.
                Some(last) if last.number >= present => last.counts += more,
                _ => slots.push_back(Slot { number: present, counts: more }),
            }
        }
    }

    /// The events since the process started.
    pub(crate) fn total(&self) -> Counts {
        self.total
    }

    /// The events in each of [`WINDOWS`].
    pub(crate) fn windows(&self, now: Duration) -> [Counts; WINDOWS.len()] {
        WINDOWS.map(|window| {
            let (seconds, _) = RESOLUTIONS[window.resolution];
            let (present, slots) = (now.as_secs() / seconds, window.seconds / seconds);
            let mut sum = Counts::default();
            let within =
                self.slots[window.resolution].iter().rev().take_while(|slot| slot.number + slots >= present);
            within.for_each(|slot| sum += slot.counts);
            sum
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60;
    const HOUR: u64 = 3_600;
    const DAY: u64 = 86_400;

    fn bad(series: &Series, seconds: u64) -> [u64; 6] {
        series.windows(Duration::from_secs(seconds)).map(|counts| counts.bad)
    }

    #[test]
    fn series_expires_events_per_window() {
        let mut series = Series::default();
        series.add(Duration::from_secs(10), Counts { good: 5, bad: 1 });
        for (seconds, expected) in [
            (10, [1, 1, 1, 1, 1, 1]),
            (5 * MINUTE, [1, 1, 1, 1, 1, 1]),
            (6 * MINUTE, [0, 1, 1, 1, 1, 1]),
            (31 * MINUTE, [0, 0, 1, 1, 1, 1]),
            (HOUR + MINUTE, [0, 0, 0, 1, 1, 1]),
            (6 * HOUR + 10 * MINUTE, [0, 0, 0, 0, 1, 1]),
            (3 * DAY + 2 * HOUR, [0, 0, 0, 0, 0, 1]),
            (30 * DAY + DAY, [0; 6]),
        ] {
            assert_eq!(bad(&series, seconds), expected, "after {seconds} s");
        }
        assert_eq!(series.total(), Counts { good: 5, bad: 1 });
    }

    /// A month of events, followed by a broken clock.
    #[test]
    fn series_stays_within_8_kb() {
        let mut series = Series::default();
        let steady = (0..31 * DAY).step_by(10);
        let clock_jumps = [u64::MAX, 0, 1, u64::MAX / 2, 40 * DAY, 3, u64::MAX];
        for (event, seconds) in (0..).zip(steady.chain(clock_jumps)) {
            series.add(Duration::from_secs(seconds), Counts::one(event % 10 > 0));
            let slots: usize = series.slots.iter().map(VecDeque::len).sum();
            assert!(slots * size_of::<Slot>() <= 8_000, "{slots} slots");
        }
        assert_eq!(series.total().all(), 31 * DAY / 10 + 7);
    }

    #[test]
    fn series_shows_steady_ratio_in_all_windows() {
        let mut series = Series::default();
        for second in 0..31 * DAY {
            series.add(Duration::from_secs(second), Counts::one(second % 100 > 0));
        }
        for (window, counts) in WINDOWS.iter().zip(series.windows(Duration::from_secs(31 * DAY - 1))) {
            let share = counts.bad as f64 / counts.all() as f64;
            assert!((0.009..0.011).contains(&share), "{}: {counts:?}", window.name);
            let covered = counts.all() as f64 / window.seconds as f64;
            assert!((1.0..1.11).contains(&covered), "{}: {covered}", window.name);
        }
    }
}
