//! A watch that loses its node reconnects soon, unless all nodes are down.

use std::collections::BTreeMap;
use std::time::Duration;

use super::visibility::due;
use super::{Finding, seconds};
use crate::delays::Delays;
use crate::percentiles::Percentiles;
use crate::recording::{Fault, Recording, WatchLink};

/// The client's longest back-off, which spreads reconnects after a total outage.
const MAX_BACKOFF_US: u64 = 5_000_000;

/// A time without a node.
struct Gap {
    client: u32,
    from_us: u64,
    /// `None` if the watch never reconnected.
    until_us: Option<u64>,
}

pub(super) fn check(recording: &Recording) -> Finding {
    const PROMISE: &str = "a watch that loses its node has another one in time";
    let Some(within_ms) = recording.run.requires.watch_gap_ms else {
        return Finding::new(PROMISE, 0, Vec::new());
    };
    let end_us = recording.end.map_or(0, |end| end.at_us);
    let outages = recording.faults.iter().filter_map(Fault::outage_us);
    let outages: Vec<_> = outages.map(|(from_us, until_us)| (from_us, until_us + MAX_BACKOFF_US)).collect();
    let gaps = gaps(recording);
    let (delays, within_us) = (Delays::of(recording), within_ms.saturating_mul(1_000));
    let violations = gaps.iter().filter_map(|&Gap { client, from_us, until_us }| {
        let (due_us, ended_us) = (due(from_us, within_us, &outages), until_us.unwrap_or(end_us));
        (ended_us > due_us).then(|| {
            let (from, until) = (seconds(from_us), until_us.map_or_else(|| "the end".to_owned(), seconds));
            let text = format!(
                "watch {client} had no node from {from} to {until}, where {within_ms} ms are allowed"
            );
            delays.miss(due_us - within_us..ended_us, within_us, text)
        })
    });
    Finding::timed(PROMISE, gaps.len(), violations.collect())
}

/// Returns the durations of the gaps that ended.
pub(crate) fn figures(recording: &Recording) -> Percentiles {
    let gaps = gaps(recording).into_iter();
    Percentiles::of(gaps.filter_map(|gap| Some(Duration::from_micros(gap.until_us? - gap.from_us))))
}

fn gaps(recording: &Recording) -> Vec<Gap> {
    let mut watches: BTreeMap<u32, Vec<&WatchLink>> = BTreeMap::new();
    for link in &recording.watch_links {
        watches.entry(link.client).or_default().push(link);
    }
    let mut gaps = Vec::new();
    for (client, mut links) in watches {
        links.sort_by_key(|link| link.at_us);
        let mut lost_us = None;
        for link in links {
            if !link.connected {
                lost_us.get_or_insert(link.at_us);
            } else if let Some(from_us) = lost_us.take() {
                gaps.push(Gap { client, from_us, until_us: Some(link.at_us) });
            }
        }
        gaps.extend(lost_us.map(|from_us| Gap { client, from_us, until_us: None }));
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, connected, fault, lost};
    use crate::recording::{Fault, Requirements, Run};

    #[test]
    fn long_disconnect_is_violation() {
        // The run ends at 10,000 ms.
        let outage = |ms| Fault { is_outage: true, ..fault(&[0], ms) };
        for (links, faults, broken) in [
            (vec![connected(1, 0), lost(1, 1_000), connected(1, 3_000)], vec![], 0),
            (vec![connected(1, 0), lost(1, 1_000), connected(1, 3_001)], vec![], 1),
            (vec![connected(1, 0), lost(1, 1_000), connected(2, 1_001)], vec![], 1),
            (vec![connected(1, 0), lost(1, 9_000)], vec![], 0),
            // Only a total outage extends the bound.
            (vec![lost(1, 1_000), connected(1, 6_000)], vec![fault(&[0], 900..2_000)], 1),
            (vec![lost(1, 1_000), connected(1, 9_000)], vec![outage(900..2_000)], 0),
            (vec![lost(1, 1_000), connected(1, 9_001)], vec![outage(900..2_000)], 1),
        ] {
            let requires = Requirements { watch_gap_ms: Some(2_000), ..Requirements::default() };
            let run = Run { requires, ..Run::default() };
            Case { run, watch_links: links, faults, ..Case::default() }.check(super::check, broken);
        }
    }
}
