//! When the clients of one key have ended on this node. All times are milliseconds since the node's start.

use std::collections::VecDeque;
use std::ops::Range;

use meridian_model::Version;
use meridian_proto::relay::Baseline;

const MINUTE_MS: u64 = 60_000;

/// A life below this is short. Short lives count for as long.
pub const WINDOW_MS: u64 = 10 * MINUTE_MS;

/// The windows of the hour before a version.
pub const WINDOWS: usize = 6;

/// An hour with a few versions in it. The oldest entry goes first.
const MAX_MINUTES: usize = 64;

/// The precision with which short lives leave their window.
const SLOT_MS: u64 = 10_000;

/// A longer chain says nothing new.
const MAX_ROUNDS: usize = 9;

/// The ends of the last hour.
#[derive(Clone, Default)]
pub(super) struct History(VecDeque<Minute>);

#[derive(Clone, Copy)]
struct Minute {
    number: u32,
    /// The low bits of the version that the clients had.
    version: u32,
    ends: u16,
    short: u16,
}

impl History {
    pub(super) fn add(&mut self, now: u64, version: Version, is_short: bool) {
        let (number, version) = ((now / MINUTE_MS) as u32, version as u32);
        if let Some(minute) = self.0.iter_mut().rev().find(|it| it.number == number && it.version == version)
        {
            minute.ends = minute.ends.saturating_add(1);
            minute.short = minute.short.saturating_add(is_short.into());
            return;
        }
        if self.0.len() == MAX_MINUTES {
            self.0.pop_front();
        }
        self.0.push_back(Minute { number, version, ends: 1, short: is_short.into() });
    }

    pub(super) fn expire(&mut self, now: u64) {
        self.0.retain(|minute| minute.age(now) < WINDOWS * 10);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ends in the minutes that this time touches.
    pub(super) fn ends(&self, time: &Range<u64>) -> u64 {
        let numbers = time.start / MINUTE_MS..time.end.div_ceil(MINUTE_MS);
        let minutes = self.0.iter().filter(|minute| numbers.contains(&minute.number.into()));
        minutes.map(|minute| u64::from(minute.ends)).sum()
    }

    /// The last hour of the time in which the node has `watched` the key, without the versions that were taken back.
    pub(super) fn baseline(&self, watched: &Range<u64>, taken_back: &[Version]) -> Baseline {
        let mut baseline = Baseline::default();
        let mut last_minutes = [0; 2];
        for minute in self.0.iter().filter(|it| taken_back.iter().all(|bad| *bad as u32 != it.version)) {
            let age = minute.age(watched.end);
            if age < WINDOWS * 10 {
                baseline.ends.resize(WINDOWS, 0);
                baseline.short.resize(WINDOWS, 0);
                baseline.ends[age / 10] += u32::from(minute.ends);
                baseline.short[age / 10] += u32::from(minute.short);
            }
            if let Some(short) = last_minutes.get_mut(age) {
                *short += u32::from(minute.short);
            }
        }
        // An earlier window gets the mean, because a zero would make workers that are recycled look like a crash loop.
        // Less than a minute gives no mean, because one break of the network would then excuse a crash loop.
        let watched_ms = watched.end.saturating_sub(watched.start);
        if watched_ms >= MINUTE_MS {
            for windows in [&mut baseline.ends, &mut baseline.short] {
                let mean = u64::from(windows.iter().sum::<u32>()) * WINDOW_MS / watched_ms;
                let earlier = windows.iter_mut().skip((watched_ms / WINDOW_MS) as usize);
                earlier.for_each(|window| *window = mean as u32);
            }
        }
        // The current minute may have only just begun.
        baseline.last_minute = last_minutes[0].max(last_minutes[1]);
        baseline
    }
}

impl Minute {
    fn age(&self, now: u64) -> usize {
        (now / MINUTE_MS).saturating_sub(self.number.into()) as usize
    }
}

/// The short lives that began on one version.
#[derive(Default)]
pub(super) struct ShortLives {
    /// The number of ends in each [`SLOT_MS`], oldest first.
    slots: VecDeque<(u64, u32)>,
    /// When the longest chain of lives, each begun after the one before had ended, reached each length.
    rounds: Vec<u64>,
    last_end: u64,
}

impl ShortLives {
    pub(super) fn add(&mut self, began: u64, ended: u64) {
        if ended >= self.last_end + 2 * WINDOW_MS {
            self.rounds.clear();
        }
        self.last_end = self.last_end.max(ended);
        if self.rounds.len() < MAX_ROUNDS && self.rounds.last().is_none_or(|last| *last < began) {
            self.rounds.push(ended);
        }
        match self.slots.back_mut() {
            Some((since, count)) if ended < *since + SLOT_MS => *count = count.saturating_add(1),
            _ => self.slots.push_back((ended, 1)),
        }
        while self.slots.pop_front_if(|(since, _)| *since + WINDOW_MS <= ended).is_some() {}
    }

    /// Those that ended within the window.
    pub(super) fn recent(&self, now: u64) -> u32 {
        let recent = self.slots.iter().filter(|(since, _)| now < since + WINDOW_MS);
        recent.fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    pub(super) fn last_end(&self) -> u64 {
        self.last_end
    }

    pub(super) fn rounds(&self, now: u64) -> u32 {
        if now < self.last_end + WINDOW_MS { self.rounds.len() as u32 } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_extended_only_after_a_minute() {
        let mut history = History::default();
        (0..3).for_each(|_| history.add(10_000, 1, true));
        assert_eq!(history.baseline(&(0..20_000), &[]).short, [3, 0, 0, 0, 0, 0]);
        assert_eq!(history.baseline(&(0..2 * MINUTE_MS), &[]).short, [15; WINDOWS]);
    }
}
