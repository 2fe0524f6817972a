//! The result of each check, and the verdict of a run.

use std::fmt;

use serde::Serialize;

use crate::output::printable;

/// Further violations are only counted.
const MAX_EXAMPLES: usize = 20;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Check {
    pub(crate) promise: String,
    /// No violation was found. That is also true of a promise that was not tested.
    pub(crate) kept: bool,
    pub(crate) violations: usize,
    /// Descriptions of the first violations.
    pub(crate) examples: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Pass,
    Fail,
    /// No violation was found, but the run did not cover its requirements.
    Inconclusive,
}

impl Check {
    pub(crate) fn new(
        promise: impl Into<String>,
        violations: impl IntoIterator<Item = impl fmt::Display>,
    ) -> Self {
        let mut examples = Vec::new();
        let mut count = 0;
        for violation in violations {
            count += 1;
            if examples.len() < MAX_EXAMPLES {
                examples.push(printable(&violation.to_string()));
            }
        }
        Self { promise: promise.into(), kept: count == 0, violations: count, examples }
    }
}

impl Verdict {
    pub(crate) fn of(checks: &[Check], shortfalls: &[String]) -> Self {
        match (checks.iter().all(|check| check.kept), shortfalls.is_empty()) {
            (false, _) => Self::Fail,
            (true, false) => Self::Inconclusive,
            (true, true) => Self::Pass,
        }
    }

    pub fn exit_code(self) -> u8 {
        match self {
            Self::Pass => 0,
            Self::Fail => 1,
            Self::Inconclusive => 2,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Pass => "PASS",
            Self::Fail => "FAIL",
            Self::Inconclusive => "INCONCLUSIVE",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_with_shortfall_never_passes() {
        let kept = Check::new("kept", [""; 0]);
        let broken = Check::new("broken", ["because"]);
        let short = ["1 of 2 kills".to_owned()];
        for (checks, shortfalls, verdict) in [
            (vec![kept.clone()], &short[..0], Verdict::Pass),
            (vec![kept.clone()], &short[..], Verdict::Inconclusive),
            (vec![kept.clone(), broken.clone()], &short[..0], Verdict::Fail),
            (vec![kept, broken], &short[..], Verdict::Fail),
        ] {
            assert_eq!(Verdict::of(&checks, shortfalls), verdict);
        }
    }
}
