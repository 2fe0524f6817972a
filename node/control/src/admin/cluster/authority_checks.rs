//! Names the members that need each authority while one is unused or not trusted by all, so that an operator drops none too early.

use meridian_proto::admin::Diagnosis;
use meridian_proto::raft::TrustedAuthority;
use meridian_replication::NodeReport;
use meridian_serve::observability::diagnosis::{Subject, list};

/// A replacement has two authorities, but a file may be a whole bundle.
const MAX_NAMED: usize = 8;

const ADVICE: &str = "sign only with an authority that all members trust, and drop one when no member needs it: see \
                      `meridian help stolen-machine`";

pub(super) fn diagnoses(reports: &[NodeReport]) -> Vec<Diagnosis> {
    [false, true].into_iter().filter_map(|is_for_learners| of_file(reports, is_for_learners)).collect()
}

fn of_file(reports: &[NodeReport], is_for_learners: bool) -> Option<Diagnosis> {
    let mut ids = Vec::new();
    for authority in reports.iter().flat_map(trusted).filter(|it| it.is_for_learners == is_for_learners) {
        if !ids.contains(&authority.id) {
            ids.push(authority.id.clone());
        }
    }
    let told = || reports.iter().map(trusted).filter(|all| !all.is_empty());
    // As with an authority for each region. Learners come and go, and a silent member is a finding of its own.
    let is_settled = |id: &String| {
        (is_for_learners || told().flatten().any(|it| it.id == *id && it.is_own))
            && told().all(|all| all.iter().any(|it| it.id == *id))
    };
    if ids.len() < 2 || ids.iter().all(is_settled) {
        return None;
    }
    let unknown = members(reports, |all| !all.iter().any(|it| it.is_own));
    let unneeded = if unknown.is_some() { "may still be needed" } else { "is needed by no member" };
    let mut facts = Vec::new();
    for id in ids.iter().take(MAX_NAMED) {
        let needing = members(reports, |all| all.iter().any(|it| it.id == *id && it.is_own));
        facts.push(
            needing
                .map_or_else(|| format!("{id} {unneeded}"), |members| format!("{id} is needed by {members}")),
        );
        let lacking = members(reports, |all| !all.is_empty() && all.iter().all(|it| it.id != *id));
        facts.extend(lacking.map(|members| format!("{id} is not trusted by {members}")));
    }
    facts.extend(unknown.map(|members| format!("the authority of {members} is unknown")));
    let setting = if is_for_learners { "peer_tls.learner_ca_file" } else { "peer_tls.ca_file" };
    let seen = format!("{setting} has {} authorities: {}", ids.len(), facts.join("; "));
    Some(Subject::Certificates.warning(seen, ADVICE))
}

/// Empty for a member that is silent or older.
fn trusted(report: &NodeReport) -> &[TrustedAuthority] {
    report.status.as_ref().map(|status| status.authorities.as_slice()).unwrap_or_default()
}

fn members(reports: &[NodeReport], passes: impl Fn(&[TrustedAuthority]) -> bool) -> Option<String> {
    let ids: Vec<_> = reports.iter().filter(|report| passes(trusted(report))).map(|it| it.node_id).collect();
    (!ids.is_empty()).then(|| format!("node {}", list(&ids)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::tests::answered;
    use super::*;

    /// Each letter is an authority that the member trusts. A capital has signed its certificate, and `l` is for learners.
    fn seen(members: &[&str]) -> String {
        let authority = |letter: char| TrustedAuthority {
            id: letter.to_lowercase().to_string(),
            is_for_learners: letter.eq_ignore_ascii_case(&'l'),
            is_own: letter.is_uppercase(),
        };
        let reports = (1..).zip(members).map(|(id, letters)| {
            let mut report = answered(id, Some(1), 3, 90);
            report.status.as_mut().unwrap().authorities = letters.chars().map(authority).collect();
            report
        });
        let found = diagnoses(&reports.collect::<Vec<_>>()).into_iter();
        found.map(|it| it.seen.replace("peer_tls.ca_file has 2 authorities: ", "")).collect()
    }

    #[test]
    fn doctor_names_the_members_that_need_each_authority() {
        assert_eq!(seen(&["Al", "aL", ""]), "");
        assert_eq!(seen(&["Ab", "aB"]), "");
        assert_eq!(
            seen(&["Ba", "A"]),
            "b is needed by node 1; b is not trusted by node 2; a is needed by node 2"
        );
        assert_eq!(
            seen(&["Ba", ""]),
            "b is needed by node 1; a may still be needed; the authority of node 2 is unknown"
        );
    }
}
