//! Measures when a busy machine held the run up, and decides which missed deadlines that excuses.
//!
//! The load sends its requests at fixed times, whatever the cluster does, so a request that leaves late shows a delay
//! of the machine. A delay excuses only a wait that it overlaps, and only by its own length.

use std::ops::Range;

use crate::recording::Recording;

/// Longer than a machine with idle cores takes to wake a task.
const LATE_US: u64 = 50_000;

/// The times in which a request was overdue. They are in order, and do not overlap.
#[derive(Debug, Default)]
pub(crate) struct Delays(Vec<Range<u64>>);

/// A violation of a promise that has a deadline.
#[derive(Clone, Debug)]
pub(crate) struct Miss {
    pub(crate) text: String,
    /// The deadline may have been met without the delays.
    pub(crate) is_excused: bool,
}

impl Delays {
    pub(crate) fn of(recording: &Recording) -> Self {
        let reads = recording.reads.iter().map(|read| read.intended_us..read.sent_us);
        let publishes = recording.publishes.iter().map(|publish| publish.intended_us..publish.sent_us);
        let mut late: Vec<_> = reads.chain(publishes).filter(|span| length_us(span) > LATE_US).collect();
        late.sort_unstable_by_key(|span| span.start);
        // One delay holds many requests up, and must count once.
        let mut delays: Vec<Range<u64>> = Vec::new();
        for span in late {
            match delays.last_mut() {
                Some(last) if span.start <= last.end => last.end = last.end.max(span.end),
                _ => delays.push(span),
            }
        }
        Self(delays)
    }

    pub(crate) fn total_us(&self) -> u64 {
        self.0.iter().map(length_us).sum()
    }

    pub(crate) fn during_us(&self, wait: &Range<u64>) -> u64 {
        let first = self.0.partition_point(|delay| delay.end <= wait.start);
        let overlapping = self.0[first..].iter().take_while(|delay| delay.start < wait.end);
        overlapping.map(|delay| length_us(&(delay.start.max(wait.start)..delay.end.min(wait.end)))).sum()
    }

    /// Whether a wait is too long, but by no more than the delays during it.
    pub(crate) fn excuses(&self, wait: &Range<u64>, allowed_us: u64) -> bool {
        (1..=self.during_us(wait)).contains(&length_us(wait).saturating_sub(allowed_us))
    }

    /// Judges a violation, which `text` describes.
    pub(crate) fn miss(&self, wait: Range<u64>, allowed_us: u64, text: String) -> Miss {
        if !self.excuses(&wait, allowed_us) {
            return Miss { text, is_excused: false };
        }
        let delay_ms = self.during_us(&wait).div_ceil(1_000);
        Miss { text: format!("{text} (the machine's delay was {delay_ms} ms)"), is_excused: true }
    }
}

fn length_us(span: &Range<u64>) -> u64 {
    span.end.saturating_sub(span.start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::cases::{Case, late};

    #[test]
    fn delay_excuses_only_its_own_length_of_a_wait_that_it_overlaps() {
        // The wait begins at 1,000 ms, and is due at 2,000 ms.
        for (overdue_ms, ended_ms, is_excused) in [
            (&[][..], 2_001, false),
            (&[(1_200, 1_500)], 2_300, true),
            (&[(1_200, 1_500)], 2_301, false),
            // A deadline that was met needs no excuse.
            (&[(1_200, 1_500)], 2_000, false),
            // Separate delays add up, and simultaneous ones do not.
            (&[(1_600, 1_700), (1_200, 1_500)], 2_400, true),
            (&[(1_200, 1_500), (1_300, 1_400), (1_400, 1_550)], 2_350, true),
            (&[(1_200, 1_500), (1_300, 1_400), (1_400, 1_550)], 2_351, false),
            // Only the part within the wait counts.
            (&[(0, 1_000), (2_001, 9_000)], 2_001, false),
            (&[(0, 1_100)], 2_100, true),
            (&[(0, 1_100)], 2_101, false),
            // The deadline had passed when the delay began.
            (&[(2_001, 9_000)], 9_000, false),
            // Any machine takes a moment to wake a task.
            (&[(1_200, 1_250)], 2_001, false),
            (&[(1_200, 1_251)], 2_001, true),
        ] {
            let reads = overdue_ms.iter().map(|&(from_ms, until_ms)| late(from_ms..until_ms)).collect();
            let delays = Delays::of(&Case { reads, ..Case::default() }.recording());
            let miss = delays.miss(1_000_000..ended_ms * 1_000, 1_000_000, String::new());
            assert_eq!(miss.is_excused, is_excused, "{overdue_ms:?}, ended at {ended_ms}");
        }
    }
}
