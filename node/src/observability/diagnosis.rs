//! Subjects, severities and runbooks of the findings that `meridian doctor` shows.

use meridian_proto::admin::Diagnosis;
use meridian_proto::admin::diagnosis::Severity;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// Whether all nodes hold the same state.
    State,
    Quorum,
    Drill,
    Leader,
    Clocks,
    /// How the votes are spread.
    Votes,
    Members,
    Versions,
    Configuration,
    /// Addresses of a node that does not run.
    Listeners,
    Certificates,
    Disk,
    /// Round trips between voters.
    Latency,
    /// Descriptors and connections.
    Limits,
}

impl Subject {
    #[cfg(test)]
    const ALL: [Self; 14] = [
        Self::State,
        Self::Quorum,
        Self::Drill,
        Self::Leader,
        Self::Clocks,
        Self::Votes,
        Self::Members,
        Self::Versions,
        Self::Configuration,
        Self::Listeners,
        Self::Certificates,
        Self::Disk,
        Self::Latency,
        Self::Limits,
    ];

    /// Released in JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::State => "state",
            Self::Quorum => "quorum",
            Self::Drill => "drill",
            Self::Leader => "leader",
            Self::Clocks => "clocks",
            Self::Votes => "votes",
            Self::Members => "members",
            Self::Versions => "versions",
            Self::Configuration => "configuration",
            Self::Listeners => "listeners",
            Self::Certificates => "certificates",
            Self::Disk => "disk",
            Self::Latency => "latency",
            Self::Limits => "limits",
        }
    }

    /// The page of `docs/operations` that says more.
    const fn runbook(self) -> &'static str {
        match self {
            Self::State => "backup-and-damage.md",
            Self::Quorum | Self::Leader => "quorum-lost.md",
            Self::Drill => "drills.md",
            Self::Votes => "members-and-placement.md#votes",
            Self::Members => "running-a-node.md#health",
            Self::Versions => "draining-and-rolling-restarts.md",
            Self::Configuration => "running-a-node.md#configuration",
            Self::Listeners => "running-a-node.md#ports-and-who-may-reach-them",
            Self::Certificates => "security.md#renew",
            Self::Limits => "limits-and-overload.md#how-to-choose",
            Self::Clocks => "doctor.md#clocks",
            Self::Disk => "doctor.md#disk",
            Self::Latency => "doctor.md#latency",
        }
    }

    pub(crate) fn well(self, seen: impl Into<String>) -> Diagnosis {
        self.judged(Severity::Ok, seen, "")
    }

    /// The subject works, but is probably unintended or will need attention.
    pub(crate) fn warning(self, seen: impl Into<String>, advice: impl Into<String>) -> Diagnosis {
        self.judged(Severity::Warning, seen, advice)
    }

    /// The subject stays broken or gets worse until an operator acts.
    pub(crate) fn needs_human(self, seen: impl Into<String>, advice: impl Into<String>) -> Diagnosis {
        self.judged(Severity::NeedsHuman, seen, advice)
    }

    pub(crate) fn judged(
        self,
        severity: Severity,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) -> Diagnosis {
        Diagnosis {
            subject: self.name().to_owned(),
            severity: severity.into(),
            seen: seen.into(),
            advice: advice.into(),
            runbook: if severity == Severity::Ok { "" } else { self.runbook() }.to_owned(),
        }
    }
}

/// Returns the problems, or the line for a healthy subject if there are none.
pub(crate) fn ill_or(ill: Vec<Diagnosis>, well: impl FnOnce() -> Option<Diagnosis>) -> Vec<Diagnosis> {
    if ill.is_empty() { well().into_iter().collect() } else { ill }
}

/// Sorts the most severe first, and otherwise keeps the order.
pub(crate) fn by_urgency(diagnoses: &mut [Diagnosis]) {
    diagnoses.sort_by_key(|diagnosis| std::cmp::Reverse(diagnosis.severity));
}

pub(crate) fn list(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    /// GitHub's anchor for a heading.
    fn anchor(heading: &str) -> String {
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        kept.collect::<String>().trim().to_lowercase().replace(' ', "-")
    }

    #[test]
    fn each_subject_has_unique_name_and_existing_runbook() {
        let names: BTreeSet<_> = Subject::ALL.iter().map(|subject| subject.name()).collect();
        assert_eq!(names.len(), Subject::ALL.len());
        let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations");
        for subject in Subject::ALL {
            let (page, section) = subject.runbook().split_once('#').unwrap_or((subject.runbook(), ""));
            let text = fs::read_to_string(pages.join(page)).unwrap_or_default();
            assert!(!text.is_empty(), "{subject:?}: there is no page {page}");
            let mut headings = text.lines().filter(|line| line.starts_with('#'));
            let is_there = |line: &str| anchor(line.trim_start_matches('#')) == section;
            assert!(section.is_empty() || headings.any(is_there), "{subject:?}: {page} has no #{section}");
        }
    }
}
