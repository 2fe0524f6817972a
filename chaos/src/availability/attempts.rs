//! Retry amplification: hedges and retries hide failures, but must not multiply the load.

use std::collections::HashMap;

use serde::Serialize;

use crate::delays::{Delays, Miss};
use crate::recording::{self, Recording};

/// Requests allowed per read.
const MAX_STEADY_RATIO: f64 = 1.1;
const MAX_FAULT_RATIO: f64 = 2.0;

/// A ratio of fewer reads is noise.
const MIN_READS: u64 = 1_000;

/// Requests in flight are still affected for this long after a fault is healed.
const FAULT_TAIL_US: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Attempts {
    /// The share of requests that were answered: the availability without retries.
    pub(crate) answered: f64,
    /// Requests per read outside of faults; `None` with too few reads.
    pub(crate) steady: Option<f64>,
    /// Requests per read during faults.
    pub(crate) in_faults: Option<f64>,
    /// The share of the reads that fell into the machine's delays, outside of faults and during them. A client
    /// repeats a request whose answer is late, so each of these reads excuses one more request.
    #[serde(skip)]
    delayed: [f64; 2],
}

#[derive(Clone, Copy, Default)]
struct Sum {
    reads: u64,
    attempts: u64,
    answered: u64,
    delayed_reads: u64,
}

/// Returns `None` if the recording has no attempt counters.
pub(crate) fn of(recording: &Recording) -> Option<Attempts> {
    let is_faulty = |from_us: u64, until_us: u64| {
        recording.faults.iter().any(|fault| {
            let (Some(install), Some(heal)) = (fault.install, fault.heal) else { return false };
            install.dispatched_us <= until_us && heal.acknowledged_us + FAULT_TAIL_US >= from_us
        })
    };
    let delays = Delays::of(recording);
    let mut last: HashMap<u16, recording::Attempts> = HashMap::new();
    let [mut steady, mut faulty] = [Sum::default(); 2];
    for now in &recording.attempts {
        let Some(before) = last.insert(now.region, *now) else { continue };
        let sum = if is_faulty(before.at_us, now.at_us) { &mut faulty } else { &mut steady };
        let reads = now.reads.saturating_sub(before.reads);
        sum.reads += reads;
        sum.delayed_reads += reads * delays.during_us(&(before.at_us..now.at_us))
            / now.at_us.saturating_sub(before.at_us).max(1);
        sum.attempts += now.attempts.saturating_sub(before.attempts);
        sum.answered += now.answered.saturating_sub(before.answered);
    }
    let attempts = steady.attempts + faulty.attempts;
    (attempts > 0).then(|| Attempts {
        answered: (steady.answered + faulty.answered) as f64 / attempts as f64,
        steady: steady.for_each_read(),
        in_faults: faulty.for_each_read(),
        delayed: [steady, faulty].map(|sum| sum.delayed_reads as f64 / sum.reads.max(1) as f64),
    })
}

impl Sum {
    fn for_each_read(self) -> Option<f64> {
        (self.reads >= MIN_READS).then(|| self.attempts as f64 / self.reads as f64)
    }
}

impl Attempts {
    /// Whether the run has enough reads for a ratio.
    pub(crate) fn has_ratio(&self) -> bool {
        self.steady.or(self.in_faults).is_some()
    }

    pub(crate) fn excesses(&self) -> impl Iterator<Item = Miss> {
        let bounds = [
            (self.steady, MAX_STEADY_RATIO, "while there was no fault"),
            (self.in_faults, MAX_FAULT_RATIO, "during faults"),
        ];
        bounds.into_iter().zip(self.delayed).filter_map(|((rate, most, when), delayed)| {
            let rate = rate.filter(|rate| *rate > most)?;
            let text = format!("{rate:.2} requests for each read {when}, where {most} are allowed");
            Some(Miss { text, is_excused: rate - delayed <= most })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::cases::{Case, fault, late};

    #[test]
    fn attempts_are_split_by_fault_time() {
        // The fault lasts from 3 s to 4 s, and counts until 5 s.
        let at = |region, at_s: u64, reads, attempts, answered| recording::Attempts {
            region,
            at_us: at_s * 1_000_000,
            reads,
            attempts,
            answered,
        };
        let attempts = vec![
            at(0, 1, 10, 10, 10),
            at(1, 1, 900, 900, 900),
            at(0, 2, 1_010, 1_110, 1_010),
            at(0, 4, 2_010, 3_610, 2_010),
            at(1, 2, 1_900, 2_000, 1_900),
            at(0, 9, 2_010, 3_610, 2_010),
        ];
        let recording = Recording {
            attempts,
            ..Case { faults: vec![fault(&[0], 3_000..4_000)], ..Case::default() }.recording()
        };
        let attempts = of(&recording).unwrap_or_else(|| panic!("nothing was counted"));
        assert_eq!((attempts.steady, attempts.in_faults), (Some(1.1), Some(2.5)));
        assert!((attempts.answered - 3_000.0 / 4_700.0).abs() < 1e-9);
        let reported: Vec<String> = attempts.excesses().map(|miss| miss.text).collect();
        assert_eq!(reported, ["2.50 requests for each read during faults, where 2 are allowed"]);
        assert_eq!(of(&Recording::default()), None);

        // The excess of half a request takes a delay of half the time from 2 s to 4 s.
        for (delay_ms, is_excused) in [(2_000..3_000, true), (2_000..2_990, false), (1_000..2_000, false)] {
            let busy = Recording { reads: vec![late(delay_ms.clone())], ..recording.clone() };
            let miss = of(&busy).and_then(|attempts| attempts.excesses().next());
            assert_eq!(miss.map(|miss| miss.is_excused), Some(is_excused), "{delay_ms:?}");
        }
    }
}
