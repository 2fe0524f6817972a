//! Checks a recorded history, one guarantee per file. The checks are pure, so tests feed them bad histories.
//!
//! A check must not raise false alarms: equal timestamps and concurrent operations count in the cluster's
//! favour. Each check reports how much it examined, because an untested guarantee is not a pass.

use serde::Serialize;

use crate::clients::environment_name;
use crate::delays::Miss;
use crate::document::Digest;
use crate::recording::{Application, Recording};
use crate::verdict::Check;

mod acknowledged;
pub(crate) mod applications;
mod bounded_staleness;
#[cfg(test)]
pub(crate) mod cases;
pub mod durability;
mod elections;
mod freshness;
mod linearizability;
mod monotonic_reads;
pub(crate) mod pipeline;
mod progress;
mod provenance;
mod recovery;
pub(crate) mod stops;
pub(crate) mod tallies;
mod visibility;
pub(crate) mod watch_gaps;
mod watches;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Finding {
    #[serde(flatten)]
    pub(crate) check: Check,
    /// The number of requests or deliveries examined.
    pub(crate) judged: usize,
    /// Reasons why the check is incomplete.
    pub(crate) undecided: Vec<String>,
}

/// What every report says of a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Status {
    Kept,
    Broken,
    NotTested,
    /// The check found no violation, but is incomplete.
    Undecided,
}

/// Runs all checks. If events are missing, skips the checks in which a gap could look like a violation.
pub(crate) fn recording(recording: &Recording) -> Vec<Finding> {
    let mut findings = vec![linearizability::check(recording)];
    findings.extend(durability::check(recording));
    findings.extend([provenance::check(recording), visibility::check(recording)]);
    if !recording.is_whole() {
        findings =
            findings.iter().map(|finding| Finding::new(&finding.check.promise, 0, Vec::new())).collect();
    }
    findings.extend([
        monotonic_reads::check(recording),
        bounded_staleness::check(recording),
        freshness::check(recording),
        watches::check(recording),
        watch_gaps::check(recording),
        recovery::check(recording),
    ]);
    findings.extend(applications::check(recording));
    findings.extend(tallies::check(recording));
    findings.extend(stops::check(recording));
    findings.extend(pipeline::check(recording));
    findings.extend(progress::check(recording));
    findings.extend(elections::check(recording));
    findings
}

/// Runs the checks that concern one application, as if the run had no other.
pub(crate) fn application(recording: &Recording, application: &Application) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(sdk) = recording.sdks.iter().find(|sdk| sdk.application == application.id) {
        findings.extend(stops::check_sdk(recording, sdk));
        findings.extend(pipeline::check_sdk(recording, sdk));
    }
    findings.extend(applications::check_one(recording, application));
    let own = recording.tallies.iter().filter(|tally| tally.application == application.id);
    findings.extend(own.map(tallies::finding));
    findings
}

/// Describes each violated guarantee.
pub fn broken(history: &Recording) -> Vec<String> {
    let broken = recording(history).into_iter().filter(|finding| !finding.check.kept);
    broken.map(|Finding { check, .. }| format!("{}: {}", check.promise, check.examples.join("; "))).collect()
}

impl Finding {
    pub(crate) fn new(promise: impl Into<String>, judged: usize, violations: Vec<String>) -> Self {
        Self { check: Check::new(promise, violations), judged, undecided: Vec::new() }
    }

    /// For a promise with a deadline. An excused miss leaves it undecided, because nothing shows that it was kept.
    pub(crate) fn timed(promise: impl Into<String>, judged: usize, misses: Vec<Miss>) -> Self {
        let texts = |is_excused| {
            misses.iter().filter(|miss| miss.is_excused == is_excused).map(|miss| miss.text.clone()).collect()
        };
        let mut finding = Self::new(promise, judged, texts(false));
        let excused = Self::new("", 0, texts(true)).details();
        if !excused.is_empty() {
            finding.undecided.push(format!("the busy machine may have caused this: {}", excused.join("; ")));
        }
        finding
    }

    pub(crate) fn status(&self) -> Status {
        match (self.check.kept, self.judged, self.undecided.is_empty()) {
            (false, _, _) => Status::Broken,
            (true, 0, _) => Status::NotTested,
            (true, _, false) => Status::Undecided,
            (true, _, true) => Status::Kept,
        }
    }

    /// Returns the first violations, and the number of the others.
    pub(crate) fn details(&self) -> Vec<String> {
        let more = self.check.violations - self.check.examples.len();
        self.check.examples.iter().cloned().chain((more > 0).then(|| format!("and {more} more"))).collect()
    }
}

impl Status {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Broken => "BROKEN",
            Self::NotTested => "not tested",
            Self::Undecided => "undecided",
        }
    }
}

fn short(digest: &Digest) -> String {
    hex::encode(&digest[..6])
}

fn seconds(at_us: u64) -> String {
    format!("{}.{:03} s", at_us / 1_000_000, at_us / 1_000 % 1_000)
}

#[cfg(test)]
mod tests {
    use super::cases::{Case, acknowledged, read};
    use super::*;
    use crate::recording::End;

    #[test]
    fn incomplete_history_raises_no_false_alarm() {
        // The publish of version 2 is missing from the history, and the client reads backwards.
        let reads = vec![read(1, 2, 20..30), read(1, 1, 40..50)];
        let whole = Case { publishes: vec![acknowledged(1, 0..10)], reads, ..Case::default() }.recording();
        let gaps = Recording { end: Some(End { at_us: 9, dropped: 1 }), ..whole.clone() };
        let broken = |history: &Recording| -> Vec<String> {
            let broken = recording(history).into_iter().filter(|finding| !finding.check.kept);
            broken.map(|finding| finding.check.promise).collect()
        };
        let [provenance, monotonic_reads] = &broken(&whole)[..] else { panic!("{:?}", broken(&whole)) };
        assert!(provenance.starts_with("everything that is served"));
        assert_eq!(broken(&gaps), [monotonic_reads.as_str()]);
        assert_eq!(broken(&Recording { end: None, ..whole.clone() }), [monotonic_reads.as_str()]);
    }
}
