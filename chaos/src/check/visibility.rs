//! An acknowledged publish reaches every connected watch within the scenario's bound.
//!
//! The bound restarts after a disconnect, and after a fault that makes the watch's region lag. A newer
//! version counts as a delivery. Deadlines after the end of the run are ignored.

use std::collections::{BTreeMap, HashMap};

use super::{Finding, environment_name, seconds};
use crate::delays::Delays;
use crate::recording::{Fault, FaultOutcome, PublishOutcome, Recording, WatchLink};

pub(super) fn check(recording: &Recording) -> Finding {
    const PROMISE: &str = "what is acknowledged reaches every connected watch in time";
    let Some(within_ms) = recording.run.requires.visible_within_ms else {
        return Finding::new(PROMISE, 0, Vec::new());
    };
    let bound_us = within_ms.saturating_mul(1_000);
    let end_us = recording.end.map_or(0, |end| end.at_us);

    let mut watches: BTreeMap<(u32, u32), Watch> = BTreeMap::new();
    for link in &recording.watch_links {
        let watch = watches.entry((link.environment, link.client)).or_default();
        watch.links.push(link);
    }
    for delivery in &recording.deliveries {
        let watch = watches.entry((delivery.environment, delivery.client)).or_default();
        watch.given.push((delivery.at_us, delivery.version));
    }
    let mut acknowledged: HashMap<u32, Vec<(u64, u64)>> = HashMap::new();
    for publish in &recording.publishes {
        if let PublishOutcome::Acknowledged { version, .. } = publish.outcome {
            acknowledged.entry(publish.environment).or_default().push((publish.ended_us, version));
        }
    }

    let delays = Delays::of(recording);
    let (mut judged, mut violations) = (0, Vec::new());
    for ((environment, client), mut watch) in watches {
        watch.given.sort_unstable();
        let excuses = watch.excuses(&recording.faults);
        for &(acknowledged_us, version) in acknowledged.get(&environment).into_iter().flatten() {
            let due_us = due(acknowledged_us, bound_us, &excuses);
            if due_us > end_us {
                continue;
            }
            judged += 1;
            let given_us = watch.given.iter().find(|(_, given)| *given >= version).map(|(at_us, _)| *at_us);
            if given_us.is_some_and(|at_us| at_us <= due_us) {
                continue;
            }
            let text = format!(
                "{}: version {version} was acknowledged at {}, was due at watch {client} by {}, and came {}",
                environment_name(environment),
                seconds(acknowledged_us),
                seconds(due_us),
                given_us.map_or_else(|| "never".to_owned(), |at_us| format!("at {}", seconds(at_us))),
            );
            violations.push(delays.miss(due_us - bound_us..given_us.unwrap_or(end_us), bound_us, text));
        }
    }
    let mut finding = Finding::timed(PROMISE, judged, violations);
    if judged == 0 {
        finding.undecided.push("no watch was there to show when a release becomes visible".to_owned());
    }
    finding
}

#[derive(Default)]
struct Watch<'a> {
    links: Vec<&'a WatchLink>,
    /// Time and version of each delivery.
    given: Vec<(u64, u64)>,
}

impl Watch<'_> {
    /// Returns the intervals in which no delivery is expected, sorted by start.
    fn excuses(&mut self, faults: &[Fault]) -> Vec<(u64, u64)> {
        self.links.sort_by_key(|link| link.at_us);
        let mut excuses = Vec::new();
        let mut lost_us = Some(0);
        for link in &self.links {
            match (link.connected, lost_us) {
                (true, Some(from_us)) => {
                    excuses.push((from_us, link.at_us));
                    lost_us = None;
                }
                (false, None) => lost_us = Some(link.at_us),
                (true, None) | (false, Some(_)) => {}
            }
        }
        excuses.extend(lost_us.map(|from_us| (from_us, u64::MAX)));
        let region = self.links.first().map(|link| link.region);
        let lagged = faults.iter().filter(|fault| {
            !matches!(fault.outcome, FaultOutcome::Skipped { .. })
                && region.is_some_and(|region| fault.regions.contains(&region))
        });
        excuses.extend(lagged.filter_map(|fault| {
            let until_us = fault.heal.map_or(u64::MAX, |heal| heal.acknowledged_us);
            Some((fault.install?.dispatched_us, until_us))
        }));
        excuses.sort_unstable();
        excuses
    }
}

/// Returns the deadline of a delivery. It restarts after each excused interval that overlaps it.
pub(super) fn due(from_us: u64, bound_us: u64, excuses: &[(u64, u64)]) -> u64 {
    let mut due_us = from_us.saturating_add(bound_us);
    for &(begins_us, ends_us) in excuses {
        if begins_us <= due_us && ends_us >= from_us {
            due_us = due_us.max(ends_us.saturating_add(bound_us));
        }
    }
    due_us
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, acknowledged, connected, delivery, fault, lost};
    use crate::recording::{Requirements, Run};

    #[test]
    fn late_or_missing_delivery_is_violation() {
        // Version 1 is acknowledged at 1,000 ms and due within 200 ms. The run ends at 10,000 ms.
        for (links, given, faults, broken) in [
            (vec![connected(1, 0)], vec![delivery(1, 1, 1_200)], vec![], 0),
            (vec![connected(1, 0)], vec![delivery(1, 1, 1_201)], vec![], 1),
            (vec![connected(1, 0)], vec![], vec![], 1),
            // Before its acknowledgement, or a newer one instead.
            (vec![connected(1, 0)], vec![delivery(1, 1, 990)], vec![], 0),
            (vec![connected(1, 0)], vec![delivery(1, 2, 1_100)], vec![], 0),
            // Not connected at the time.
            (
                vec![connected(1, 0), lost(1, 1_100), connected(1, 2_000)],
                vec![delivery(1, 1, 2_200)],
                vec![],
                0,
            ),
            (
                vec![connected(1, 0), lost(1, 1_100), connected(1, 2_000)],
                vec![delivery(1, 1, 2_201)],
                vec![],
                1,
            ),
            (
                vec![connected(1, 0), lost(1, 1_201), connected(1, 2_000)],
                vec![delivery(1, 1, 2_200)],
                vec![],
                1,
            ),
            (vec![connected(1, 0), lost(1, 500)], vec![], vec![], 0),
            (vec![connected(1, 5_000)], vec![], vec![], 1),
            // Its region lagged.
            (vec![connected(1, 0)], vec![delivery(1, 1, 3_100)], vec![fault(&[0], 900..3_000)], 0),
            (vec![connected(1, 0)], vec![delivery(1, 1, 3_100)], vec![fault(&[1], 900..3_000)], 1),
            (vec![connected(1, 0)], vec![delivery(1, 1, 3_201)], vec![fault(&[0], 900..3_000)], 1),
            (vec![connected(1, 0)], vec![], vec![fault(&[0], 900..9_900)], 0),
        ] {
            let requires = Requirements { visible_within_ms: Some(200), ..Requirements::default() };
            let run = Run { requires, ..Run::default() };
            let publishes = vec![acknowledged(1, 900..1_000)];
            Case { run, publishes, watch_links: links, deliveries: given, faults, ..Case::default() }
                .check(super::check, broken);
        }
    }
}
