//! The events of one project on one node.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use meridian_proto::admin::LiveEvent;
use meridian_proto::raft::{ActivityRequest, ActivityResponse};

use super::MAX_TEXT_BYTES;
use super::counts::Counts;
use crate::counters::Generation;

/// The number of events that a node keeps of a project, and that a stream begins with.
pub const MAX_EVENTS: usize = 50;

/// The largest size of an event: three texts and overhead.
const EVENT_BYTES: u64 = 3 * MAX_TEXT_BYTES as u64 + 192;

/// The last events, numbered from 0 on, and the counts of all.
#[derive(Debug, Default)]
pub(super) struct Activity {
    pub(super) generation: Generation,
    /// Identifies this numbering, which changes with a restart or an eviction.
    memory: u64,
    next: u64,
    /// The numbering of the previous run, and its next number at the last save.
    restored: Option<(u64, u64)>,
    /// Rises with each change. It starts at random, so that it differs after an eviction too.
    pub(super) revision: u64,
    last: VecDeque<LiveEvent>,
    /// The time of the last recorded rejection, and the number of suppressed ones since.
    rejected: Option<(Instant, u64)>,
    /// `None` until an SDK sends events.
    counts: Option<Box<Counts>>,
}

impl Activity {
    pub(super) fn new() -> Self {
        // A reader without a position sends 0.
        let memory = fastrand::u64(1..);
        Self { memory, revision: memory, ..Self::default() }
    }

    pub(super) fn push(&mut self, event: LiveEvent) {
        if self.last.len() == MAX_EVENTS {
            self.last.pop_front();
        }
        self.last.push_back(event);
        self.next += 1;
    }

    /// Counts events that the rest of their batch would displace at once.
    pub(super) fn skip(&mut self, events: u64) {
        if events > 0 {
            self.last.clear();
            self.next += events;
        }
    }

    /// Allows one rejection a second, and returns how many were suppressed before it.
    pub(super) fn allow_rejection(&mut self, now: Instant) -> Option<u64> {
        const INTERVAL: Duration = Duration::from_secs(1);
        match &mut self.rejected {
            Some((said, suppressed)) if now.saturating_duration_since(*said) < INTERVAL => {
                *suppressed += 1;
                None
            }
            rejected => Some(rejected.replace((now, 0)).map_or(0, |(_, suppressed)| suppressed)),
        }
    }

    pub(super) fn counts(&mut self, now_ms: u64) -> &mut Counts {
        self.counts.get_or_insert_with(|| Box::new(Counts::since(now_ms)))
    }

    /// Starts anew if a later project has taken the name.
    pub(super) fn advance(&mut self, generation: Generation) {
        if self.generation.advance(generation) {
            *self = Self { generation, ..Self::new() };
        }
    }

    /// Puts the events of the previous run before those of this run, and adds its counts.
    pub(super) fn restore(&mut self, saved: ActivityResponse, generation: Generation) {
        if generation.precedes(self.generation) {
            return;
        }
        self.advance(generation);
        self.restored = Some((saved.memory, saved.next));
        self.next += saved.next;
        for event in saved.events.into_iter().rev().take(MAX_EVENTS - self.last.len()) {
            self.last.push_front(event);
        }
        if let Some(counts) = saved.counts {
            self.counts(counts.since_ms).restore(&counts);
        }
    }

    pub(super) fn answer(&self, request: &ActivityRequest) -> ActivityResponse {
        let oldest = self.next - self.last.len() as u64;
        let from = match self.restored {
            _ if request.memory == self.memory => request.next.min(self.next),
            // The reader may have seen events that a crash lost, and their numbers are in use again.
            Some((memory, next)) if request.memory == memory => request.next.min(next),
            // A reader without a known position gets all kept events, and none counts as skipped.
            _ => oldest,
        };
        let seen = from.saturating_sub(oldest) as usize;
        ActivityResponse {
            memory: self.memory,
            next: self.next,
            skipped: oldest.saturating_sub(from),
            events: self.last.iter().skip(seen).cloned().collect(),
            counts: match &self.counts {
                Some(counts) if request.with_counts => Some(counts.encode()),
                _ => None,
            },
            ..Default::default()
        }
    }

    /// Estimates the memory, slightly low.
    pub(super) fn bytes(&self) -> u64 {
        /// This struct, the project's name and the cache's overhead.
        const EMPTY_BYTES: u64 = 512;
        let counts = self.counts.as_ref().map_or(0, |counts| counts.bytes());
        EMPTY_BYTES + self.last.len() as u64 * EVENT_BYTES + counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(events: u64) -> Activity {
        let mut activity = Activity::new();
        for time_ms in 0..events {
            activity.push(LiveEvent { time_ms, ..Default::default() });
        }
        activity
    }

    #[test]
    fn activity_returns_newer_events_and_skipped_count() {
        for (events, knows_memory, next, first, count, skipped) in [
            (0, false, 0, None, 0, 0),
            (3, false, 0, Some(0), 3, 0),
            (3, true, 0, Some(0), 3, 0),
            (3, true, 2, Some(2), 1, 0),
            (3, true, 3, None, 0, 0),
            (3, true, 9, None, 0, 0),
            // The reader's position belongs to another numbering.
            (3, false, 9, Some(0), 3, 0),
            (120, false, 0, Some(70), 50, 0),
            (120, true, 60, Some(70), 50, 10),
            (120, true, 70, Some(70), 50, 0),
            (120, true, 119, Some(119), 1, 0),
        ] {
            let activity = with(events);
            let memory = if knows_memory { activity.memory } else { activity.memory ^ 1 };
            let answer = activity.answer(&ActivityRequest { memory, next, ..Default::default() });
            let found =
                (answer.events.first().map(|event| event.time_ms), answer.events.len(), answer.skipped);
            assert_eq!(found, (first, count, skipped), "{events} events, from {next}");
            assert_eq!((answer.memory, answer.next), (activity.memory, events));
        }
    }

    #[test]
    fn activity_counts_displaced_events_as_skipped() {
        let mut activity = with(10);
        activity.skip(1_000);
        (0..MAX_EVENTS).for_each(|_| activity.push(LiveEvent::default()));
        let request = ActivityRequest { memory: activity.memory, next: 10, ..Default::default() };
        let answer = activity.answer(&request);
        assert_eq!((answer.events.len(), answer.skipped, answer.next), (MAX_EVENTS, 1_000, 1_060));
    }

    #[test]
    fn activity_records_one_rejection_per_second() {
        let (mut activity, began) = (Activity::new(), Instant::now());
        let shown: Vec<_> = [0, 1, 999, 1_000, 1_500, 5_000]
            .into_iter()
            .map(|ms| activity.allow_rejection(began + Duration::from_millis(ms)))
            .collect();
        assert_eq!(shown, [Some(0), None, None, Some(2), None, Some(1)]);
    }
}
