//! The cost of each fault. Failures come in clusters, so availability is also estimated by resampling whole
//! faults, and the lower estimate counts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use super::{CONFIDENCE, Request, share};
use crate::delays::{Delays, Miss};
use crate::percentiles::Percentiles;
use crate::random::Random;
use crate::recording::{Bounds, Fault, FaultOutcome, PublishOutcome, Recording};

/// The cluster has recovered after this long without a bad request.
const CALM_US: u64 = 5_000_000;

const RESAMPLES: usize = 10_000;

const RANDOM_STREAM: u64 = 1;

/// A fault that was proved to be active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Episode {
    pub(crate) class: String,
    /// The start of the injection.
    pub(crate) begun_us: u64,
    /// The time of the proof.
    pub(crate) installed_us: u64,
    pub(crate) healed_us: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) valid: u64,
    pub(crate) bad: u64,
}

/// Totals of all faults of one kind.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Class {
    pub(crate) name: String,
    pub(crate) installed: usize,
    pub(crate) reads: Effect,
    pub(crate) publishes: Effect,
    /// The longest time between two acknowledged publishes, from the beginning of the fault to its end.
    pub(crate) write_gap: Percentiles,
    /// The same without the machine's delays.
    #[serde(skip)]
    undelayed_write_gap: Percentiles,
}

impl Class {
    /// Describes each bound that the write gap exceeds.
    pub(crate) fn excesses(&self, bounds: &Bounds) -> Vec<Miss> {
        let Self { name, write_gap: gap, undelayed_write_gap: undelayed, .. } = self;
        let figures = [
            ("p50", gap.p50_ms, undelayed.p50_ms, bounds.p50_ms),
            ("p99", gap.p99_ms, undelayed.p99_ms, bounds.p99_ms),
        ];
        let excess = |(figure, seen_ms, undelayed_ms, most_ms): (&str, f64, f64, Option<f64>)| {
            let most_ms = most_ms.filter(|most_ms| seen_ms > *most_ms)?;
            let text = format!(
                "{name}: {seen_ms:.0} ms without an acknowledged publish ({figure}), at most {most_ms:.0}"
            );
            Some(Miss { text, is_excused: undelayed_ms <= most_ms })
        };
        figures.into_iter().filter_map(excess).collect()
    }
}

/// The effect of one kind of fault on one plane.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Effect {
    pub(crate) bad: u64,
    /// From the proof of the fault to the first 5 seconds without a bad request.
    pub(crate) recovery: Percentiles,
    /// Episodes without such 5 seconds before the run ended.
    pub(crate) not_recovered: usize,
}

/// Returns the proved faults in order of time.
pub(crate) fn of(faults: &[Fault]) -> Vec<Episode> {
    let installed = faults.iter().filter(|fault| matches!(fault.outcome, FaultOutcome::Installed { .. }));
    let episode = |fault: &Fault| {
        let (install, heal) = (fault.install?, fault.heal?);
        let (begun_us, installed_us) = (install.dispatched_us, install.acknowledged_us);
        Some(Episode { class: fault.kind(), begun_us, installed_us, healed_us: heal.acknowledged_us })
    };
    let mut episodes: Vec<Episode> = installed.filter_map(episode).collect();
    episodes.sort_by_key(|episode| episode.begun_us);
    episodes
}

/// Counts requests by the episode in which they ended. Index 0 holds the time before the first fault.
pub(crate) fn tally(requests: &[Request], episodes: &[Episode]) -> Vec<Tally> {
    let mut tallies = vec![Tally::default(); episodes.len() + 1];
    for request in requests {
        let index = episodes.partition_point(|episode| episode.begun_us <= request.ended_us);
        tallies[index].valid += 1;
        tallies[index].bad += u64::from(!request.good);
    }
    tallies
}

/// Returns the lower confidence bound of availability by Efron's bootstrap (1979) over episodes. The time
/// before the first fault is not resampled.
pub(crate) fn proved(tallies: &[Tally], seed: u64) -> Option<f64> {
    let (calm, episodes) = tallies.split_first()?;
    if episodes.len() < 2 {
        return None;
    }
    let mut random = Random::new(seed, RANDOM_STREAM);
    let mut shares: Vec<f64> = (0..RESAMPLES)
        .map(|_| {
            let mut sum = *calm;
            for _ in episodes {
                let episode = episodes[random.below(episodes.len())];
                sum.valid += episode.valid;
                sum.bad += episode.bad;
            }
            if sum.valid == 0 { 0.0 } else { share(sum.valid - sum.bad, sum.valid) }
        })
        .collect();
    shares.sort_unstable_by(f64::total_cmp);
    Some(shares[((1.0 - CONFIDENCE) * RESAMPLES as f64) as usize])
}

pub(crate) fn classes(
    recording: &Recording,
    episodes: &[Episode],
    reads: &[Request],
    publishes: &[Request],
) -> Vec<Class> {
    let end_us = recording.end.map_or(0, |end| end.at_us);
    let is_acknowledged = |outcome: &_| matches!(outcome, PublishOutcome::Acknowledged { .. });
    let acknowledged = recording.publishes.iter().filter(|publish| is_acknowledged(&publish.outcome));
    // A gap that no acknowledgement ends lasts until the last publish timed out.
    let last_us = recording.publishes.iter().map(|publish| publish.ended_us).max();
    let mut acknowledged_us: Vec<u64> = acknowledged.map(|publish| publish.ended_us).chain(last_us).collect();
    acknowledged_us.sort_unstable();
    let (read_tallies, publish_tallies) = (tally(reads, episodes), tally(publishes, episodes));
    let mut classes: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, episode) in episodes.iter().enumerate() {
        classes.entry(&episode.class).or_default().push(index);
    }
    let delays = Delays::of(recording);
    let class = |(name, indexes): (&str, Vec<usize>)| {
        let effect = |requests: &[Request], tallies: &[Tally]| {
            let bad = indexes.iter().map(|index| tallies[index + 1].bad).sum();
            let recoveries = indexes.iter().filter_map(|index| {
                recovery_us(requests, episodes[*index].installed_us, end_us).map(Duration::from_micros)
            });
            let recovery = Percentiles::of(recoveries);
            let not_recovered = indexes.len() - recovery.count;
            Effect { bad, recovery, not_recovered }
        };
        let gaps = |delays: &Delays| {
            let gap = |index: &usize| write_gap(&acknowledged_us, &episodes[*index], episodes, delays);
            Percentiles::of(indexes.iter().filter_map(gap))
        };
        Class {
            name: name.to_owned(),
            installed: indexes.len(),
            reads: effect(reads, &read_tallies),
            publishes: effect(publishes, &publish_tallies),
            write_gap: gaps(&Delays::default()),
            undelayed_write_gap: gaps(&delays),
        }
    };
    classes.into_iter().map(class).collect()
}

/// Returns the longest gap between two acknowledgements that overlaps the episode. A gap ends for this episode where a
/// later fault begins, and counts whole for that fault. The delays are subtracted.
fn write_gap(
    acknowledged_us: &[u64],
    episode: &Episode,
    all: &[Episode],
    delays: &Delays,
) -> Option<Duration> {
    let next = all.iter().find(|next| next.begun_us > episode.healed_us);
    let next_us = next.map_or(u64::MAX, |next| next.begun_us);
    let gaps = acknowledged_us.windows(2).map(|pair| (pair[0], pair[1]));
    let within = gaps.filter(|(from, until)| *until > episode.begun_us && *from < episode.healed_us);
    let length = |gap: Range<u64>| Duration::from_micros(gap.end - gap.start - delays.during_us(&gap));
    within.map(|(from, until)| length(from..until.min(next_us))).max()
}

/// Returns the time from `from_us` to the first calm period. `requests` are sorted by scheduled time.
fn recovery_us(requests: &[Request], from_us: u64, end_us: u64) -> Option<u64> {
    let mut calm_us = from_us;
    let first = requests.partition_point(|request| request.intended_us < from_us);
    for bad in requests[first..].iter().filter(|request| !request.good) {
        if bad.intended_us >= calm_us + CALM_US {
            break;
        }
        calm_us = bad.intended_us + 1;
    }
    (calm_us + CALM_US <= end_us).then_some(calm_us - from_us)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::cases::{Case, acknowledged, late, unknown};

    fn episode(begun_ms: u64) -> Episode {
        let begun_us = begun_ms * 1_000;
        Episode {
            class: "kill".to_owned(),
            begun_us,
            installed_us: begun_us,
            healed_us: begun_us + 1_000_000,
        }
    }

    #[test]
    fn write_gap_is_longest_overlapping_gap() {
        let acknowledged_us = [8_000, 9_900, 10_800, 11_900, 15_000].map(|ms| ms * 1_000);
        let gap_ms = |at_ms| {
            write_gap(&acknowledged_us, &episode(at_ms), &[], &Delays::default()).map(|gap| gap.as_millis())
        };
        assert_eq!([gap_ms(10_000), gap_ms(8_500), gap_ms(15_000)], [Some(1_100), Some(1_900), None]);
    }

    #[test]
    fn write_gap_leaves_out_the_outage_of_the_next_fault() {
        let acknowledged_us = [10_000, 10_800, 40_000].map(|ms| ms * 1_000);
        let all = [episode(10_000), episode(11_100)];
        let gap_ms = |index: usize| {
            write_gap(&acknowledged_us, &all[index], &all, &Delays::default()).map(|gap| gap.as_millis())
        };
        assert_eq!([gap_ms(0), gap_ms(1)], [Some(800), Some(29_200)]);
    }

    #[test]
    fn write_gap_without_acknowledgement_ends_at_last_publish() {
        let publishes = vec![acknowledged(1, 900..1_000), unknown(2, 2_000..9_000)];
        let recording = Case { publishes, ..Case::default() }.recording();
        let classes = classes(&recording, &[episode(2_000)], &[], &[]);
        assert_eq!(classes[0].write_gap, Percentiles::of([Duration::from_secs(8)]));
    }

    #[test]
    fn long_write_gap_is_excused_by_no_more_than_the_delay() {
        for (most_ms, excused) in [(3_000.0, &[][..]), (2_500.0, &[true]), (2_499.0, &[false])] {
            let publishes = vec![acknowledged(1, 900..1_000), acknowledged(2, 2_000..4_000)];
            let recording =
                Case { publishes, reads: vec![late(2_000..2_500)], ..Case::default() }.recording();
            let bounds = Bounds { p50_ms: Some(most_ms), p99_ms: None };
            let misses = classes(&recording, &[episode(2_000)], &[], &[])[0].excesses(&bounds);
            assert_eq!(misses.iter().map(|miss| miss.is_excused).collect::<Vec<_>>(), excused, "{most_ms}");
        }
    }

    /// One request every 100 ms for 60 s, bad within the given ranges.
    fn requests(bad_ms: &[(u64, u64)]) -> Vec<Request> {
        (0..600)
            .map(|number| number * 100)
            .map(|at_ms| Request {
                intended_us: at_ms * 1_000,
                ended_us: at_ms * 1_000 + 500,
                good: !bad_ms.iter().any(|&(from, until)| (from..until).contains(&at_ms)),
            })
            .collect()
    }

    #[test]
    fn recovery_lasts_until_five_good_seconds() {
        for (bad_ms, expected) in [
            (vec![], Some(0)),
            (vec![(9_000, 9_900)], Some(0)),
            (vec![(10_000, 12_000)], Some(1_900)),
            (vec![(10_000, 12_000), (16_000, 16_100)], Some(6_000)),
            (vec![(10_000, 12_000), (17_000, 17_100)], Some(1_900)),
            (vec![(10_000, 54_900)], Some(44_800)),
            (vec![(10_000, 55_200)], None),
        ] {
            let recovery_us = recovery_us(&requests(&bad_ms), 10_000_000, 60_000_000);
            assert_eq!(recovery_us.map(|us| us / 1_000), expected, "{bad_ms:?}");
        }
    }

    #[test]
    fn each_request_belongs_to_one_episode() {
        let requests = requests(&[(0, 200), (10_000, 11_000), (30_000, 30_300)]);
        let tallies = tally(&requests, &[episode(10_000), episode(20_000), episode(30_000)]);
        let of = |valid, bad| Tally { valid, bad };
        assert_eq!(tallies, [of(100, 2), of(100, 10), of(100, 0), of(300, 3)]);
    }

    #[test]
    fn clustered_failures_prove_less() {
        let calm = Tally { valid: 1_000, bad: 0 };
        let spread = vec![Tally { valid: 1_000, bad: 10 }; 20];
        let mut clustered = vec![Tally { valid: 1_000, bad: 0 }; 20];
        clustered[7].bad = 200;
        let proved = |episodes: &[Tally]| proved(&[&[calm], episodes].concat(), 7).unwrap_or_default();
        assert!((proved(&spread) - (1.0 - 200.0 / 21_000.0)).abs() < 1e-9);
        assert!(proved(&clustered) < proved(&spread) - 0.01);
        assert_eq!(proved(&clustered), proved(&clustered));
        assert_eq!(super::proved(&[calm, calm], 7), None);
    }
}
