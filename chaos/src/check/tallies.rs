//! Each promise that an application counts by itself was tested, and never failed.

use super::Finding;
use crate::recording::{Recording, Tally};

pub(crate) fn check(recording: &Recording) -> Vec<Finding> {
    recording.tallies.iter().map(finding).collect()
}

pub(super) fn finding(tally: &Tally) -> Finding {
    let Tally { promise, tried, failed, examples, not_tested, .. } = tally;
    let mut finding = Finding::new(promise, *tried, examples.iter().take(*failed).cloned().collect());
    finding.check.kept = *failed == 0;
    finding.check.violations = *failed;
    if let Some(why) = not_tested.as_deref().or((*tried == 0).then_some("the application never tried it")) {
        finding.judged = 0;
        finding.undecided.push(format!("not tested whether {promise}: {why}"));
    }
    finding
}
