//! Every node recovers from every fault, and neither exits nor panics.

use super::{Finding, seconds};
use crate::recording::{FaultOutcome, Recording};

pub(super) fn check(recording: &Recording) -> Finding {
    let was_there = |outcome: &FaultOutcome| matches!(outcome, FaultOutcome::Installed { .. });
    let judged = recording.faults.iter().filter(|fault| was_there(&fault.outcome)).count();
    let breakdowns = recording.breakdowns.iter();
    let violations = breakdowns.map(|breakdown| format!("{}: {}", seconds(breakdown.at_us), breakdown.why));
    Finding::new("every node comes back, and none ends by itself", judged, violations.collect())
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, fault};
    use super::*;
    use crate::recording::Breakdown;

    #[test]
    fn breakdown_is_violation() {
        let calm = Case { faults: vec![fault(&[0], 10..20)], ..Case::default() }.recording();
        assert_eq!((check(&calm).judged, check(&calm).check.violations), (1, 0));
        let why = "us-east-1 ended by itself".to_owned();
        let broken = Recording { breakdowns: vec![Breakdown { at_us: 1_500_000, why }], ..calm };
        assert_eq!(check(&broken).check.examples, ["1.500 s: us-east-1 ended by itself"]);
    }
}
