//! A sound majority takes changes, whatever fails at the other nodes. While the cluster takes none, `status --check` fails.
//!
//! The load's documents are small, so their bytes get no time of their own.

use std::ops::Range;

use super::visibility::due;
use super::{Finding, seconds};
use crate::delays::Delays;
use crate::recording::{PublishOutcome, Recording};

/// The cluster may be well again for this long before a client has found its leader.
const CLIENT_LAG_US: u64 = 3_000_000;

pub(super) fn check(recording: &Recording) -> Vec<Finding> {
    let Some(within_ms) = recording.run.requires.change_within_ms else { return Vec::new() };
    // A publish that is missing in the history would look like a pause.
    let pauses = if recording.is_whole() { pauses(recording) } else { Vec::new() };
    let within_us = within_ms.saturating_mul(1_000);
    vec![changes_go_on(recording, &pauses, within_us), status_tells(recording, &pauses, within_us)]
}

/// The times in which the load sent publishes, and none was acknowledged.
fn pauses(recording: &Recording) -> Vec<Range<u64>> {
    let publishes = recording.publishes.iter();
    let sent = publishes.clone().map(|publish| publish.sent_us);
    let acknowledged =
        publishes.filter(|publish| matches!(publish.outcome, PublishOutcome::Acknowledged { .. }));
    let mut times: Vec<u64> =
        acknowledged.map(|publish| publish.ended_us).chain(sent.clone().min()).chain(sent.max()).collect();
    times.sort_unstable();
    times.windows(2).map(|pair| pair[0]..pair[1]).collect()
}

fn changes_go_on(recording: &Recording, pauses: &[Range<u64>], within_us: u64) -> Finding {
    let excused: Vec<_> = recording.without_majority.iter().map(|it| (it.from_us, it.until_us)).collect();
    let delays = Delays::of(recording);
    let violations = pauses.iter().filter_map(|pause| {
        let due_us = due(pause.start, within_us, &excused);
        (pause.end > due_us).then(|| {
            let (from, until) = (seconds(pause.start), seconds(pause.end));
            let text = format!("no publish was acknowledged from {from} to {until}");
            delays.miss(due_us - within_us..pause.end, within_us, text)
        })
    });
    Finding::timed("a sound majority takes a change in time", pauses.len(), violations.collect())
}

fn status_tells(recording: &Recording, pauses: &[Range<u64>], within_us: u64) -> Finding {
    let delays = Delays::of(recording);
    let mut judged = 0;
    let mut violations = Vec::new();
    for pause in pauses.iter().filter(|pause| pause.end - pause.start > within_us) {
        let overdue = pause.start + within_us..pause.end.saturating_sub(CLIENT_LAG_US);
        let checks = recording.status_checks.iter();
        for check in
            checks.filter(|check| overdue.contains(&check.from_us) && overdue.contains(&check.until_us))
        {
            judged += 1;
            if check.has_passed {
                let text = format!(
                    "it passed at {}, and the last change was at {}",
                    seconds(check.from_us),
                    seconds(pause.start)
                );
                violations.push(delays.miss(pause.start..check.from_us, within_us, text));
            }
        }
    }
    let mut finding =
        Finding::timed("`status --check` fails while the cluster takes no change", judged, violations);
    if judged > 0 && !recording.status_checks.iter().any(|check| check.has_passed) {
        finding.undecided.push("`status --check` never passed, so its failure shows nothing".to_owned());
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::super::Status::{Broken, Kept, NotTested, Undecided};
    use super::super::cases::{Case, acknowledged, unknown};
    use super::*;
    use crate::recording::{NoMajority, Publish, StatusCheck};

    /// The first change is acknowledged at 1 s.
    fn recording(last: Publish) -> Recording {
        let mut recording =
            Case { publishes: vec![acknowledged(1, 0..1_000), last], ..Case::default() }.recording();
        recording.run.requires.change_within_ms = Some(15_000);
        recording
    }

    #[test]
    fn long_pause_is_a_violation_unless_the_majority_was_lost() {
        let lost = Some(NoMajority { from_us: 2_000_000, until_us: 30_000_000 });
        for (last, lost, status) in [
            (acknowledged(2, 15_900..16_000), None, Kept),
            (acknowledged(2, 16_001..16_100), None, Broken),
            (unknown(2, 20_000..25_000), None, Broken),
            (acknowledged(2, 44_000..45_000), lost, Kept),
            (acknowledged(2, 46_000..47_000), lost, Broken),
        ] {
            let mut recording = recording(last);
            recording.without_majority.extend(lost);
            assert_eq!(check(&recording)[0].status(), status, "{:?}", recording.publishes[1]);
        }
    }

    #[test]
    fn passing_status_in_a_long_pause_is_a_violation() {
        for (checks, status) in [
            (&[(10, true), (20, false)][..], Kept),
            (&[(20, true)], Broken),
            (&[(20, false)], Undecided),
            (&[(10, true), (39, true)], NotTested),
        ] {
            let mut recording = recording(acknowledged(2, 40_000..40_100));
            for &(at_s, has_passed) in checks {
                let from_us = at_s * 1_000_000;
                recording.status_checks.push(StatusCheck { from_us, until_us: from_us + 100, has_passed });
            }
            assert_eq!(check(&recording)[1].status(), status, "{checks:?}");
        }
    }
}
