//! Subjects, severities and runbooks of the findings that `meridian doctor` shows.

use meridian_proto::admin::Diagnosis;
use meridian_proto::admin::diagnosis::Severity;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A node that is not in a cluster yet.
    Founding,
    /// Whether all nodes hold the same state.
    State,
    Quorum,
    /// Members that answer but are not current, and the causes that the nodes can tell.
    Staleness,
    Drill,
    Leader,
    Clocks,
    /// How the votes are spread.
    Votes,
    /// Whether the cluster survives the loss of a disk.
    Redundancy,
    Backups,
    Members,
    Versions,
    Configuration,
    /// Addresses of a node that does not run.
    Listeners,
    /// Files of a node that does not run.
    Permissions,
    Certificates,
    Disk,
    /// Round trips between voters.
    Latency,
    /// The kernel's settings on voters.
    Kernel,
    /// Descriptors and connections.
    Limits,
    Rollouts,
    /// Rollouts that an operator or a restore has paused.
    Pauses,
    /// Queued changes that are paused or overdue.
    Queues,
    /// The regions that rollout policies name.
    Policies,
    /// Environments whose clients may hold kill switches that a restore has lost.
    Restore,
    /// Clients whose credential is no longer accepted.
    Denials,
    /// Clients that reject the served version.
    Rejections,
}

impl Subject {
    /// The name, and the runbook in `docs/operations` or `docs/tasks`.
    const fn name_and_runbook(self) -> (&'static str, &'static str) {
        match self {
            Self::Founding => ("founding", "first-cluster.md"),
            Self::State => ("state", "backup-and-damage.md"),
            Self::Quorum => ("quorum", "quorum-lost.md"),
            Self::Staleness => ("staleness", "doctor.md#staleness"),
            Self::Drill => ("drill", "drills.md"),
            Self::Leader => ("leader", "quorum-lost.md"),
            Self::Clocks => ("clocks", "doctor.md#clocks"),
            Self::Votes => ("votes", "members-and-placement.md#votes"),
            Self::Redundancy => ("redundancy", "members-and-placement.md#votes"),
            Self::Backups => ("backups", "production.md#backups"),
            Self::Members => ("members", "running-a-node.md#health"),
            Self::Versions => ("versions", "upgrading.md"),
            Self::Configuration => ("configuration", "running-a-node.md#configuration"),
            Self::Listeners => ("listeners", "running-a-node.md#ports-and-who-may-reach-them"),
            Self::Permissions => ("permissions", "doctor.md#a-node-does-not-start"),
            Self::Certificates => ("certificates", "renew-certificates.md"),
            Self::Disk => ("disk", "doctor.md#disk"),
            Self::Latency => ("latency", "doctor.md#latency"),
            Self::Kernel => ("kernel", "installing.md#kernel-settings"),
            Self::Limits => ("limits", "limits-and-overload.md#how-to-choose"),
            Self::Rollouts => ("rollouts", "alerts/MeridianRolloutHeld.md"),
            Self::Pauses => ("pauses", "doctor.md#pauses"),
            Self::Queues => ("queues", "doctor.md#queues"),
            Self::Policies => ("policies", "add-and-remove-a-region.md"),
            Self::Restore => ("restore", "restore-a-backup.md#5-reconcile"),
            Self::Denials => ("denials", "doctor.md#denials"),
            Self::Rejections => ("rejections", "alerts/MeridianConfigRejected.md"),
        }
    }

    pub fn ok(self, seen: impl Into<String>) -> Diagnosis {
        self.diagnosis(Severity::Ok, seen, "")
    }

    /// The subject works, but is probably unintended or will need attention.
    pub fn warning(self, seen: impl Into<String>, advice: impl Into<String>) -> Diagnosis {
        self.diagnosis(Severity::Warning, seen, advice)
    }

    /// The subject stays broken or gets worse until an operator acts.
    pub fn needs_human(self, seen: impl Into<String>, advice: impl Into<String>) -> Diagnosis {
        self.diagnosis(Severity::NeedsHuman, seen, advice)
    }

    pub(crate) fn diagnosis(
        self,
        severity: Severity,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) -> Diagnosis {
        let (name, runbook) = self.name_and_runbook();
        Diagnosis {
            subject: name.to_owned(),
            severity: severity.into(),
            seen: seen.into(),
            advice: advice.into(),
            runbook: if severity == Severity::Ok { "" } else { runbook }.to_owned(),
            nodes: Vec::new(),
        }
    }
}

/// Returns the problems, or the line for a healthy subject if there are none.
pub fn problems_or(findings: Vec<Diagnosis>, ok: impl FnOnce() -> Option<Diagnosis>) -> Vec<Diagnosis> {
    if findings.is_empty() { ok().into_iter().collect() } else { findings }
}

/// Sorts the most severe first, and otherwise keeps the order.
pub fn sort_by_severity(diagnoses: &mut [Diagnosis]) {
    diagnoses.sort_by_key(|diagnosis| std::cmp::Reverse(diagnosis.severity));
}

pub fn list(nodes: &[u64]) -> String {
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
        use Subject::*;
        let of_cluster = [
            Founding, State, Quorum, Drill, Leader, Clocks, Votes, Redundancy, Members, Versions, Rollouts,
            Policies, Staleness,
        ];
        let of_host = [Configuration, Listeners, Permissions, Certificates, Disk, Latency, Limits];
        let mut names = BTreeSet::new();
        let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
        for subject in of_cluster.into_iter().chain(of_host) {
            let (name, runbook) = subject.name_and_runbook();
            assert!(names.insert(name));
            let (page, section) = runbook.split_once('#').unwrap_or((runbook, ""));
            let read = |directory| fs::read_to_string(pages.join(directory).join(page));
            let text = read("operations").or_else(|_| read("tasks")).unwrap_or_default();
            assert!(!text.is_empty(), "{subject:?}: there is no page {page}");
            let mut headings = text.lines().filter(|line| line.starts_with('#'));
            let is_there = |line: &str| anchor(line.trim_start_matches('#')) == section;
            assert!(section.is_empty() || headings.any(is_there), "{subject:?}: {page} has no #{section}");
        }
    }
}
