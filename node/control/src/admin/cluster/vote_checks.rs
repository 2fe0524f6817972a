//! Diagnoses the number of voters and their regions, and names the learners whose votes would mend them.

use std::collections::{BTreeMap, BTreeSet};

use meridian_api::released_texts::REGION_MAJORITY;
use meridian_proto::admin::Diagnosis;
use meridian_replication::NodeReport;
use meridian_serve::observability::diagnosis::{Subject, problems_or};

/// How the votes are spread.
pub(super) fn votes(reports: &[NodeReport]) -> Vec<Diagnosis> {
    let mut regions: BTreeMap<&str, usize> = BTreeMap::new();
    for report in reports.iter().filter(|report| report.voter) {
        *regions.entry(&report.member.region).or_default() += 1;
    }
    let voters: usize = regions.values().sum();
    let mut findings = Vec::new();
    if voters > 0 && voters.is_multiple_of(2) {
        findings.push(Subject::Votes.warning(
            format!(
                "{voters} voters are an even number: publishing stops with the loss of {}, as it does with one voter fewer",
                voters / 2
            ),
            odd_count_advice(reports, &regions, voters),
        ));
    }
    let majorities = regions.iter().filter(|(_, votes)| voters > 2 && 2 * **votes > voters);
    findings.extend(majorities.map(|(region, votes)| {
        let told = format!("region {region} holds {votes} of {voters}{REGION_MAJORITY}");
        // A single region is a choice. With nodes in other regions, the votes are misplaced.
        if reports.iter().any(|report| report.member.region != **region) {
            Subject::Votes.needs_human(
                told,
                "spread the votes over three regions, so that any one may go. A small third voter is enough: `meridian help two-regions`",
            )
        } else {
            Subject::Votes.warning(told, "add nodes in two more regions if its loss is to be survived")
        }
    }));
    problems_or(findings, || {
        let spread = regions.iter().map(|(region, votes)| format!("{region} {votes}"));
        Some(Subject::Votes.ok(spread.collect::<Vec<_>>().join(", ")))
    })
}

/// Warns of one voter among enough members for three. A restore and a recovery leave that behind.
pub(super) fn redundancy(reports: &[NodeReport]) -> Option<Diagnosis> {
    let [voter] = reports.iter().filter(|report| report.voter).collect::<Vec<_>>()[..] else { return None };
    if reports.len() < 3 {
        return None;
    }
    let seen = format!(
        "node {} is the only voter of {} members: without it nothing can be published",
        voter.node_id,
        reports.len()
    );
    Some(Subject::Redundancy.warning(seen, three_voters_advice(reports, voter)))
}

/// Names two learners that the rules for votes accept: all three voters are in different regions, unless the cluster
/// has only one.
fn three_voters_advice(reports: &[NodeReport], voter: &NodeReport) -> String {
    let region_count = reports.iter().map(|report| &report.member.region).collect::<BTreeSet<_>>().len();
    let mut regions = BTreeSet::from([&voter.member.region]);
    let mut fitting =
        ready_learners(reports).filter(|it| region_count == 1 || regions.insert(&it.member.region));
    match (fitting.next(), fitting.next()) {
        (Some(first), Some(second)) => {
            format!("give two learners a vote: `meridian member promote {} {}`", first.node_id, second.node_id)
        }
        _ if region_count == 2 => {
            "add a node in a third region, then give each region one vote: `meridian member promote NODE NODE`".to_owned()
        }
        _ => "when two more learners are ready, give them a vote: `meridian member promote NODE NODE`".to_owned(),
    }
}

/// `regions` has the votes of each region.
fn odd_count_advice(reports: &[NodeReport], regions: &BTreeMap<&str, usize>, voters: usize) -> String {
    const ADD: &str = "add a voter, as `meridian help replace-a-lost-node` shows";
    let votes_beside =
        |learner: &NodeReport| regions.get(learner.member.region.as_str()).copied().unwrap_or(0);
    // One more vote must not give its region a majority.
    let has_one_region = reports.iter().all(|report| report.member.region == reports[0].member.region);
    let fitting = ready_learners(reports).filter(|it| has_one_region || 2 * votes_beside(it) < voters);
    match fitting.min_by_key(|it| votes_beside(it)) {
        Some(learner) => format!("give one more node a vote: `meridian member promote {}`", learner.node_id),
        None if voters == 2 => ADD.to_owned(),
        None => format!("{ADD}, or take one vote away with `meridian member demote NODE`"),
    }
}

fn ready_learners(reports: &[NodeReport]) -> impl Iterator<Item = &NodeReport> {
    reports.iter().filter(|report| !report.voter && report.status.as_ref().is_ok_and(|status| status.ready))
}

#[cfg(test)]
mod tests {
    use super::super::tests::answered;
    use super::*;

    /// Each letter is the region of one member, and a capital is a voter. `-` is a silent learner. Ids start at 1.
    fn reports(members: &str) -> Vec<NodeReport> {
        let report = |(node_id, letter): (u64, char)| {
            let mut report = answered(node_id, Some(1), 3, 90);
            report.voter = letter.is_ascii_uppercase();
            report.member.region = letter.to_ascii_lowercase().to_string();
            if letter == '-' {
                report.status = Err("no answer".to_owned());
            }
            report
        };
        (1..).zip(members.chars()).map(report).collect()
    }

    #[test]
    fn only_voter_of_three_members_gets_advice_that_the_rules_accept() {
        for members in ["A", "Ab", "ABC", "ABCd"] {
            assert_eq!(redundancy(&reports(members)), None, "{members}");
        }
        for (members, expected) in [
            ("Abc", "`meridian member promote 2 3`"),
            ("Aaa", "`meridian member promote 2 3`"),
            ("aAbbc", "`meridian member promote 3 5`"),
            ("Abb", "a third region"),
            ("Ab-", "when two more learners are ready"),
        ] {
            let advice = redundancy(&reports(members)).unwrap_or_default().advice;
            assert!(advice.contains(expected), "{members}: {advice}");
        }
    }

    #[test]
    fn even_count_names_the_learner_that_spreads_the_votes() {
        for (members, expected) in [
            ("ABac", "`meridian member promote 4`"),
            ("AAa", "`meridian member promote 3`"),
            ("ABa", "replace-a-lost-node"),
            ("AB-", "replace-a-lost-node"),
            ("ABCD", "`meridian member demote NODE`"),
        ] {
            let advice = &votes(&reports(members))[0].advice;
            assert!(advice.contains(expected), "{members}: {advice}");
        }
    }
}
