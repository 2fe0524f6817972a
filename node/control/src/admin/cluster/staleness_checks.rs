//! Diagnoses the members that answer but are not current, with the causes that the reports show.
//!
//! `meridian status` prints no advice, so a finding names the command that helps.

use meridian_proto::admin::Diagnosis;
use meridian_replication::NodeStatus;
use meridian_serve::observability::diagnosis::{Subject, problems_or};

use super::facts::{ClusterFacts, is_current};
use super::links::{self, Link};

pub(super) fn diagnoses(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    let left_behind = seen.answers().filter(|(_, status)| seen.is_left_behind(status));
    let mut findings: Vec<_> =
        left_behind.map(|(_, status)| stale(status).about(&[status.node_id])).collect();
    findings.extend(links::broken(seen).into_iter().map(|link| broken_link(seen, link)));
    problems_or(findings, || {
        let current = seen.answers().filter(|(_, status)| is_current(status, seen.freshness)).count();
        let members = seen.reports.len();
        (current == members)
            .then(|| Subject::Staleness.ok(format!("{current} of {members} members are current")))
    })
}

/// The text has no time, because a drill compares the problems before and after its fault.
fn stale(status: &NodeStatus) -> Diagnosis {
    let id = status.node_id;
    if status.ready {
        Subject::Staleness.needs_human(
            format!("node {id} is stale, so its clients may be missing changes"),
            "if its lag falls, it is catching up: wait. Otherwise look at its log, its disk and its link to the leader",
        )
    } else {
        Subject::Staleness.warning(
            format!("node {id} is stale, and not ready yet"),
            "wait; if this does not change for minutes, look at its log",
        )
    }
}

fn broken_link(seen: &ClusterFacts<'_>, Link { near, far }: Link) -> Diagnosis {
    let mut text = format!("the link between node {near} and node {far} is broken");
    let leader =
        seen.leader_id().filter(|leader| [near, far].contains(leader)).and_then(|id| seen.report(id));
    if let Some(leader) = leader
        && let Some(next) = links::successor(seen, &[near, far])
    {
        text += &format!(
            "; `meridian leader transfer --to {}` gives the lead to a voter that reaches both",
            next.node_id
        );
        if links::rank(seen, leader) < links::rank(seen, next) {
            text += &format!(", but the placement moves it back unless it prefers {}", next.member.region);
        }
    }
    if let Some(leader) = seen.leader_id().filter(|leader| ![near, far].contains(leader)) {
        text += &format!("; keep node {leader} as the leader, because neither of the two can lead the other");
    }
    Subject::Staleness
        .needs_human(text, "let the two nodes reach each other's peer ports again")
        .about(&[near, far])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Name;
    use meridian_proto::admin::diagnosis::Severity;
    use meridian_replication::NodeReport;

    use super::super::tests::{answered, facts};
    use super::*;

    const STALE: &str = "node 3 is stale, so its clients may be missing changes";
    const LINK: &str = "the link between node 1 and node 3 is broken";
    const TRANSFER: &str = "; `meridian leader transfer --to 2` gives the lead to a voter that reaches both";

    /// Node 1 leads three voters in regions of their own. Each list has the peers that a node reaches.
    fn cluster(reached: [&[u64]; 3]) -> Vec<NodeReport> {
        let report = |(node_id, reached): (u64, &[u64])| {
            let mut report = answered(node_id, Some(1), 3, 90);
            report.member.region = format!("r{node_id}");
            status(&mut report).reached = reached.to_vec();
            report
        };
        (1..).zip(reached).map(report).collect()
    }

    fn status(report: &mut NodeReport) -> &mut NodeStatus {
        report.status.as_mut().unwrap()
    }

    fn problems(seen: &ClusterFacts<'_>) -> Vec<String> {
        diagnoses(seen).into_iter().filter(|it| it.severity() != Severity::Ok).map(|it| it.seen).collect()
    }

    #[test]
    fn broken_link_to_the_leader_is_named_at_each_node() {
        let link = format!("{LINK}{TRANSFER}");
        let mut reports = cluster([&[2], &[1, 3], &[2]]);
        status(&mut reports[2]).staleness_ms = Some(9_000);
        assert_eq!(problems(&facts(&reports, 2)), [STALE, &link]);

        let preferred: [Name; 1] = ["r1".parse().unwrap()];
        let placed = ClusterFacts { preferred_regions: &preferred, ..facts(&reports, 2) };
        assert_eq!(
            problems(&placed)[1],
            format!("{link}, but the placement moves it back unless it prefers r2")
        );
        assert_eq!(problems(&ClusterFacts { drained: [2].into(), ..facts(&reports, 2) }), [STALE, LINK]);

        let mut at_leader = reports.clone();
        at_leader[2].status = Err("no answer".to_owned());
        assert_eq!(problems(&facts(&at_leader, 1)), [link]);

        reports[0].status = Err("no answer".to_owned());
        let reversed = format!("the link between node 3 and node 1 is broken{TRANSFER}");
        assert_eq!(problems(&facts(&reports, 3)), [reversed]);
    }

    #[test]
    fn link_is_not_blamed_for_a_dead_slow_or_starting_node() {
        let mut dead = cluster([&[2], &[1], &[]]);
        dead[2].status = Err("no answer".to_owned());
        assert_eq!(problems(&facts(&dead, 1)), [""; 0]);

        let mut slow = cluster([&[2, 3], &[1, 3], &[1, 2]]);
        status(&mut slow[2]).staleness_ms = Some(9_000);
        assert_eq!(problems(&facts(&slow, 2)), [STALE]);

        let mut starting = cluster([&[2], &[1], &[]]);
        status(&mut starting[2]).staleness_ms = None;
        status(&mut starting[2]).ready = false;
        assert_eq!(problems(&facts(&starting, 2)), ["node 3 is stale, and not ready yet"]);
    }

    #[test]
    fn broken_link_between_followers_needs_no_transfer() {
        let link = "the link between node 2 and node 3 is broken; keep node 1 as the leader, because neither of the two \
                    can lead the other";
        let mut reports = cluster([&[2, 3], &[1], &[1]]);
        assert_eq!(problems(&facts(&reports, 1)), [link]);
        reports[2].status = Err("no answer".to_owned());
        assert_eq!(problems(&facts(&reports, 2)), [link]);

        let restarted = cluster([&[2, 3], &[1], &[1, 2]]);
        assert_eq!(problems(&facts(&restarted, 1)), [""; 0]);
    }
}
