//! Diagnoses the cluster as a whole from the reports of its nodes.

use std::collections::BTreeMap;

use meridian_proto::admin::Diagnosis;
use meridian_replication::{NodeReport, NodeStatus, SLOW_SYNC_MS};
use meridian_serve::observability::diagnosis::{Subject, list, problems_or};

use super::facts::ClusterFacts;
use super::fork_checks::{self, KEEP_IT, may_be_recovered};
use super::links::Link;
use super::vote_checks::votes;
use super::{links, progress_checks, staleness_checks};

/// Time synchronization keeps clocks within milliseconds. This also exceeds the measurement error, which is
/// at most 250 ms.
const MAX_CLOCK_SKEW_MS: u64 = 1_000;

/// From this skew on, credentials and certificates expire at noticeably wrong times.
const HARMFUL_CLOCK_SKEW_MS: u64 = 60_000;

/// A sync that takes this long can prevent an election, because a vote is synced before it is granted.
const SLOW_VOTE_SYNC_MS: u64 = 100;

/// Returns the problems of each subject, or one line that it is fine. The most urgent subjects come first.
pub(super) fn diagnoses(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    [
        fork_checks::rivals(seen.reports),
        differences(seen),
        disks(seen),
        quorum(seen),
        drills(seen),
        leadership(seen),
        staleness_checks::diagnoses(seen),
        clocks(seen),
        votes(seen.reports),
    ]
    .concat()
}

/// Equal index means equal state (invariant I3).
fn differences(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    let mut states: BTreeMap<u64, BTreeMap<&[u8], Vec<u64>>> = BTreeMap::new();
    for status in seen.reports.iter().filter_map(|report| report.status.as_ref().ok()) {
        let at_index = states.entry(status.state_index).or_default();
        at_index.entry(&status.state_digest).or_default().push(status.node_id);
    }
    states.retain(|index, digests| *index > 0 && digests.len() > 1);
    let described = states.into_iter().map(|(index, digests)| {
        let groups: Vec<String> = digests.values().map(|nodes| list(nodes)).collect();
        Subject::State.needs_human(
            format!(
                "corruption: at revision {index} the state of node {} differs; stop publishing, and rebuild the minority \
                 from an empty data directory",
                groups.join(" and that of node ")
            ),
            "take a backup first, from a node of the majority. Then stop the other node, and follow `meridian help replace-a-lost-node`",
        )
        .about(&digests.into_values().flatten().collect::<Vec<_>>())
    });
    problems_or(described.collect(), || Some(Subject::State.ok("no two nodes differ at the same revision")))
}

fn disks(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    const MEND: &str = "free some space or repair the disk; the node retries automatically";
    let slow_ms = if seen.leader.is_some() { SLOW_SYNC_MS } else { SLOW_VOTE_SYNC_MS };
    let answers = seen.reports.iter().filter_map(|report| report.status.as_ref().ok());
    let findings =
        answers.filter_map(|NodeStatus { node_id, read_only, snapshot_postponed, spare_room, sync_ms, .. }| {
            let found = if !read_only.is_empty() {
                Some(Subject::Disk.needs_human(format!("node {node_id} is read-only: {read_only}"), MEND))
            } else if !snapshot_postponed.is_empty() {
                let seen = format!("node {node_id} postpones its snapshot: {snapshot_postponed}");
                Some(Subject::Disk.needs_human(seen, MEND))
            } else if spare_room.is_some_and(|spare| spare.bytes == 0) {
                Some(Subject::Disk.needs_human(
                    format!("the disk of node {node_id} has space only for emergency changes"),
                    "free space, or shorten a history with `meridian env set PROJECT/ENV --keep-releases 10`. \
                     The leader refuses publishes when no majority of the voters has enough disk space",
                ))
            } else {
                let seen = format!("the disk of node {node_id} is slow: a sync takes {sync_ms} ms");
                (*sync_ms >= slow_ms)
                    .then(|| Subject::Disk.warning(seen, "give the node a faster disk of its own"))
            };
            Some(found?.about(&[*node_id]))
        });
    findings.collect()
}

fn quorum(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    let voters = seen.reports.iter().filter(|report| report.voter);
    let (answering, silent): (Vec<&NodeReport>, Vec<&NodeReport>) =
        voters.partition(|report| report.status.as_ref().is_ok_and(|status| status.read_only.is_empty()));
    let stale =
        answering.iter().filter(|it| it.status.as_ref().is_ok_and(|status| seen.is_left_behind(status)));
    let stale: Vec<_> = stale.map(|it| it.node_id).collect();
    let (answering, silent) = (answering.len(), silent.iter().map(|it| it.node_id).collect::<Vec<_>>());
    let voters = answering + silent.len();
    let current = answering - stale.len();
    let majority = voters / 2 + 1;
    let verb = if silent.len() == 1 { "does" } else { "do" };
    let running = seen.reports.iter().filter(|report| report.voter && report.status.is_ok()).count();
    let here = seen.answered_by;
    vec![if answering <= majority && running > answering {
        Subject::Quorum.needs_human(
            format!("only {answering} of {voters} voters can write, {majority} are needed to publish"),
            "repair the disks of the read-only nodes; they rejoin automatically",
        )
    } else if answering < majority
        && let Some(leader) = seen.working_leader().filter(|leader| leader.node_id != here)
    {
        Subject::Quorum
            .needs_human(
                format!(
                    "node {here} reaches only {answering} of {voters} voters, but node {} leads a majority",
                    leader.node_id
                ),
                "ask the leader with --endpoints, and let the voters reach each other's peer ports again",
            )
            .about(&[here])
    } else if answering < majority {
        Subject::Quorum.needs_human(
            format!(
                "quorum lost: {answering} of {voters} voters answer, {majority} are needed to publish; node {} {verb} not",
                list(&silent)
            ),
            format!(
                "ask the unreachable voters too, because node {here} may only be cut off from them. Otherwise \
                 bring one of them back with its disk; if the disks of a majority are gone permanently, follow \
                 the runbook"
            ),
        )
        .about(&silent)
    } else if current <= majority && current < voters {
        let is = if stale.len() == 1 { "is" } else { "are" };
        let facts = [
            (!silent.is_empty()).then(|| format!("node {} {verb} not answer", list(&silent))),
            (!stale.is_empty()).then(|| format!("node {} {is} stale", list(&stale))),
        ];
        let facts = facts.into_iter().flatten().collect::<Vec<_>>().join(", and ");
        let advice = if silent.is_empty() {
            "stop no other voter until it has caught up"
        } else if silent.iter().any(|id| may_be_recovered(seen.reports, *id)) {
            KEEP_IT
        } else {
            "start it again, or repair its network if it runs. If it is gone permanently, follow `meridian \
             help replace-a-lost-node`"
        };
        Subject::Quorum
            .needs_human(format!("no further voter may be lost: {facts}"), advice)
            .about(&[silent, stale].concat())
    } else {
        let state = if stale.is_empty() { "answer" } else { "are current" };
        Subject::Quorum.ok(format!("{current} of {voters} voters {state}, {majority} are needed to publish"))
    }]
}

/// Reports drills, so that operators do not take them for faults.
fn drills(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    let answers = seen.reports.iter().filter_map(|report| report.status.as_ref().ok());
    let cuts = answers.filter_map(|status| {
        let drill = status.drill.as_ref()?;
        (!drill.cut_from.is_empty()).then(|| {
            let seen = format!(
                "a drill of {} cuts node {} off from node {}: it ends in {} s unless it is renewed",
                drill.operator,
                status.node_id,
                list(&drill.cut_from),
                drill.ends_in_ms.div_ceil(1_000)
            );
            Subject::Drill.warning(seen, "wait until it ends, or ask whoever started it")
        })
    });
    cuts.collect()
}

fn leadership(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    const LOOK: &str =
        "see whether a majority of the voters runs, and whether they reach each other's peer listeners";
    let Some(leader) = seen.leader else {
        return vec![match links::broken(seen).into_iter().find(|link| Some(link.far) == seen.leader_id()) {
            Some(Link { near, far }) => Subject::Leader
                .needs_human(format!("node {far} leads, but node {near} does not reach it"), LOOK)
                .about(&[far, near]),
            None => Subject::Leader
                .needs_human("no node leads: nothing can be published until one is elected", LOOK),
        }];
    };
    let id = leader.node_id;
    vec![if let Some(age) = seen.without_majority_for(leader) {
        let seen = format!(
            "node {id} calls itself the leader, but no majority has answered it for {} s: nothing can be published",
            age.as_secs()
        );
        Subject::Leader.needs_human(seen, LOOK).about(&[id])
    } else if let Some(stall) = progress_checks::stall(leader) {
        stall
    } else if seen.drained.contains(&id) {
        Subject::Leader
            .needs_human(
                format!(
                    "node {id} is drained and leads all the same: no voter that is in service can take over"
                ),
                "put a voter back into service, `meridian undrain NODE`, before this node is stopped",
            )
            .about(&[id])
    } else {
        Subject::Leader.ok(format!("node {id} leads in term {}", leader.term))
    }]
}

/// Compares each clock with the leader's.
fn clocks(seen: &ClusterFacts<'_>) -> Vec<Diagnosis> {
    let clock_of = |node_id| seen.report(node_id)?.clock_ahead_ms;
    let Some((leader, leads)) = seen.leader.and_then(|it| Some((it.node_id, clock_of(it.node_id)?))) else {
        return Vec::new();
    };
    let ahead = seen.reports.iter().filter_map(|report| {
        let ahead_ms = report.clock_ahead_ms?.saturating_sub(leads);
        Some((report.node_id, ahead_ms))
    });
    let ahead: Vec<(u64, i64)> = ahead.collect();
    let findings = ahead.iter().filter(|(_, ahead_ms)| ahead_ms.unsigned_abs() > MAX_CLOCK_SKEW_MS);
    let findings = findings.map(|(node_id, ahead_ms)| {
        let apart_ms = ahead_ms.unsigned_abs();
        let seen = format!(
            "the clock of node {node_id} is {} s {} the clock of node {leader}, which leads",
            apart_ms / 1_000,
            if *ahead_ms > 0 { "ahead of" } else { "behind" },
        );
        let advice =
            "see whether chrony, ntpd or systemd-timesyncd runs on both machines, and reaches its servers";
        match apart_ms {
            HARMFUL_CLOCK_SKEW_MS.. => Subject::Clocks.needs_human(seen, advice),
            _ => Subject::Clocks.warning(seen, advice),
        }
        .about(&[*node_id])
    });
    problems_or(findings.collect(), || {
        let most = ahead.iter().map(|(_, ahead_ms)| ahead_ms.unsigned_abs()).max()?;
        Some(Subject::Clocks.ok(format!("at most {most} ms from the leader's")))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::admin::diagnosis::Severity;
    use meridian_proto::admin::{RoundTrip, Vitals};
    use meridian_proto::raft::{Drill, Stall};
    use meridian_replication::Member;

    use super::super::tests::{answered, facts};
    use super::*;

    /// Three voters in three regions, of which the first leads, and all is well.
    fn healthy() -> Vec<NodeReport> {
        let node = |(node_id, region): (u64, &str)| {
            let mut report = answered(node_id, Some(1), 3, 90);
            report.member = Member { region: region.to_owned(), ..Member::default() };
            report.clock_ahead_ms = Some(5);
            report.status.as_mut().unwrap().vitals = Some(Vitals {
                round_trips: [1, 2, 3].map(|node| RoundTrip { node, micros: 1 }).into(),
                ..Vitals::default()
            });
            report
        };
        [(1, "a"), (2, "b"), (3, "c")].into_iter().map(node).collect()
    }

    fn silence(report: &mut NodeReport) {
        report.status = Err("no answer".to_owned());
    }

    /// `expected` lists the problems, with `!` for `NeedsHuman`.
    fn check(change: impl FnOnce(&mut Vec<NodeReport>), drained: &[u64], expected: &[&str]) {
        let mut reports = healthy();
        change(&mut reports);
        let drained = drained.iter().copied().collect();
        let mut found = diagnoses(&ClusterFacts { drained, ..facts(&reports, 1) });
        found.retain(|found| found.severity() != Severity::Ok);
        assert_eq!(found.len(), expected.len(), "{found:#?} instead of {expected:#?}");
        for (found, expected) in found.iter().zip(expected) {
            let severity = if expected.starts_with('!') { Severity::NeedsHuman } else { Severity::Warning };
            assert_eq!(found.severity(), severity, "{found:?}");
            assert!(found.seen.contains(expected.trim_start_matches('!')), "{found:?}: {expected:?}");
            assert!(!found.advice.is_empty() && !found.runbook.is_empty(), "{found:?}");
        }
    }

    #[test]
    fn cluster_checks_report_each_problem() {
        let status =
            |report: &mut NodeReport, change: fn(&mut NodeStatus)| change(report.status.as_mut().unwrap());
        check(|_| {}, &[], &[]);
        check(
            |nodes| silence(&mut nodes[2]),
            &[],
            &["!no further voter may be lost: node 3 does not answer"],
        );
        check(
            |nodes| nodes[1..].iter_mut().for_each(silence),
            &[],
            &["!quorum lost: 1 of 3 voters answer, 2 are needed to publish; node 2, 3 do not"],
        );
        check(
            |nodes| nodes.iter_mut().for_each(|node| status(node, |status| status.leader = 0)),
            &[],
            &["!no node leads"],
        );
        check(
            |nodes| status(&mut nodes[0], |status| status.quorum_age_ms = Some(9_000)),
            &[],
            &["!no majority has answered it for 9 s"],
        );
        check(
            |nodes| status(&mut nodes[2], |status| status.staleness_ms = None),
            &[],
            &[
                "!no further voter may be lost: node 3 is stale",
                "!node 3 is stale, so its clients may be missing changes",
            ],
        );
        check(
            |nodes| {
                nodes.extend([4, 5].map(|node_id| answered(node_id, Some(2), 4, 90)));
                status(&mut nodes[0], |status| status.leader = 2);
                status(&mut nodes[1], |status| status.leader = 2);
                nodes[2..].iter_mut().for_each(silence);
            },
            &[],
            &["!node 1 reaches only 2 of 5 voters, but node 2 leads a majority"],
        );
        check(
            |nodes| {
                status(&mut nodes[1], |status| (status.leader, status.reached) = (3, vec![1, 3]));
                status(&mut nodes[0], |status| status.leader = 3);
                status(&mut nodes[0], |status| (status.staleness_ms, status.vitals) = (None, None));
                silence(&mut nodes[2]);
            },
            &[],
            &[
                "!no further voter",
                "!node 3 leads, but node 1 does not reach it",
                "!link between node 1 and node 3",
            ],
        );
        check(
            |nodes| status(&mut nodes[0], |status| status.set_stall(Stall::NoCommit)),
            &[],
            &["!node 1 leads, but its entries are not committed in time"],
        );
        check(|_| {}, &[1], &["!node 1 is drained and leads all the same"]);
        check(
            |nodes| status(&mut nodes[1], |status| status.read_only = "full".into()),
            &[],
            &["!node 2 is read-only: full", "!only 2 of 3 voters can write"],
        );
        check(
            |nodes| status(&mut nodes[1], |status| status.snapshot_postponed = "full".into()),
            &[],
            &["!node 2 postpones its snapshot: full"],
        );
        check(|nodes| status(&mut nodes[1], |status| status.sync_ms = 2_000), &[], &["node 2 is slow"]);
        check(|_| {}, &[2], &[]);
        check(
            |nodes| status(&mut nodes[1], |status| status.state_digest = vec![1; 16].into()),
            &[],
            &["!corruption: at revision 90 the state of node 1, 3 and that of node 2 differs"],
        );
        check(
            |nodes| {
                status(&mut nodes[1], |status| {
                    status.state_digest = vec![1; 16].into();
                    status.state_index = 91;
                });
            },
            &[],
            &[],
        );
        check(
            |nodes| {
                status(&mut nodes[1], |status| {
                    let drill = Drill { operator: "ann".into(), cut_from: [1, 3].into(), ..Drill::default() };
                    status.drill = Some(Drill { ends_in_ms: 3_200, ..drill });
                });
            },
            &[],
            &["a drill of ann cuts node 2 off from node 1, 3: it ends in 4 s"],
        );
        check(|nodes| drop(nodes.pop()), &[], &["2 voters are an even number"]);
        check(|nodes| nodes[1].member.region = "a".to_owned(), &[], &["!region a holds 2 of 3 votes"]);
        check(
            |nodes| {
                nodes[1].member.region = "a".to_owned();
                nodes[2].member.region = "a".to_owned();
            },
            &[],
            &["region a holds 3 of 3 votes"],
        );
        for (ahead_ms, says) in [
            (3_600_000, "!the clock of node 2 is 3600 s ahead of the clock of node 1"),
            (-3_600_000, "!the clock of node 2 is 3600 s behind the clock of node 1"),
            (2_500, "the clock of node 2 is 2 s ahead of the clock of node 1"),
        ] {
            check(|nodes| nodes[1].clock_ahead_ms = Some(5 + ahead_ms), &[], &[says]);
        }
        check(|nodes| nodes[1].clock_ahead_ms = None, &[], &[]);
    }

    #[test]
    fn cluster_checks_list_healthy_subjects() {
        let reports = healthy();
        let found = diagnoses(&facts(&reports, 1));
        let found: Vec<_> = found.iter().map(|it| (it.subject.as_str(), it.seen.as_str())).collect();
        assert_eq!(
            found,
            [
                ("state", "no two nodes differ at the same revision"),
                ("quorum", "3 of 3 voters answer, 2 are needed to publish"),
                ("leader", "node 1 leads in term 3"),
                ("staleness", "3 of 3 members are current"),
                ("clocks", "at most 0 ms from the leader's"),
                ("votes", "a 1, b 1, c 1"),
            ]
        );
    }
}
