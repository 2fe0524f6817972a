//! Diagnoses each member from its own report.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::admin::Diagnosis;
use meridian_replication::{NodeReport, NodeStatus, ServiceState};
use meridian_serve::config::Freshness;
use meridian_serve::observability::diagnosis::{Subject, list, problems_or};
use meridian_serve::observability::host_checks::{NodeFacts, diagnose};

use super::authority_checks;
use super::backup_checks::is_trial;
use super::facts::is_current;
use super::fork_checks::{KEEP_IT, may_be_recovered};

/// Returns the problems of each subject, or one line that it is fine.
pub(super) fn diagnoses(reports: &[NodeReport], freshness: Freshness, now_ms: u64) -> Vec<Diagnosis> {
    let answers: Vec<&NodeStatus> = reports.iter().filter_map(|report| report.status.as_ref().ok()).collect();
    let told = reports.iter().filter_map(|report| {
        let NodeStatus { vitals, certificate_lives_ms, .. } = report.status.as_ref().ok()?;
        Some(NodeFacts {
            who: format!("node {}", report.node_id),
            votes: report.voter,
            vitals: vitals.as_ref()?,
            certificate_lives_ms,
        })
    });
    [
        members(reports, freshness),
        versions(&answers),
        authority_checks::diagnoses(reports),
        diagnose(&told.collect::<Vec<_>>(), now_ms),
        Vec::from_iter(slow_start(reports)),
    ]
    .concat()
}

/// Only voters count, because only a leader sends entries. Within one region, further round trips cost little.
fn slow_start(reports: &[NodeReport]) -> Option<Diagnosis> {
    let voters = || reports.iter().filter(|report| report.voter);
    let regions: BTreeSet<_> = voters().map(|report| &report.member.region).collect();
    let restarting = voters().filter(|report| report.status.as_ref().is_ok_and(|it| it.restarts_slow_start));
    let ids: Vec<_> = restarting.map(|report| report.node_id).collect();
    (regions.len() > 1 && !ids.is_empty() && !is_trial(reports)).then(|| {
        Subject::Kernel.warning(
            format!(
                "node {}: TCP starts slowly after each pause, so a change of a large document takes several round trips \
                 between regions",
                list(&ids)
            ),
            "run `sysctl -w net.ipv4.tcp_slow_start_after_idle=0` there, and keep that setting in /etc/sysctl.d",
        )
    })
}

fn members(reports: &[NodeReport], freshness: Freshness) -> Vec<Diagnosis> {
    let voters = || reports.iter().filter(|report| report.voter);
    // A removal is a change, which needs a majority.
    let has_majority = 2 * voters().filter(|report| report.status.is_ok()).count() > voters().count();
    let findings = reports.iter().filter_map(|report| {
        let id = report.node_id;
        let removal = if has_majority {
            // A recovered node that is still cut off looks like any other silent node.
            format!(
                ". While its whole region is down, `meridian drain --region REGION` lets rollouts continue without \
                 it. If someone has run `meridian recover` on it, keep it, and follow `meridian help \
                 MeridianTwoHistories`. If it is gone permanently, begin with `meridian member remove {id}`, and \
                 follow `meridian help replace-a-lost-node`"
            )
        } else {
            String::new()
        };
        let found = match &report.status {
            Err(problem) if may_be_recovered(reports, id) => {
                Subject::Members.needs_human(format!("node {id}: {problem}"), KEEP_IT)
            }
            Err(problem) => Subject::Members.needs_human(
                format!("node {id}: {problem}"),
                format!(
                    "see whether it runs. If it does, it is cut off and may serve old flags: repair the routes \
                     to its peer port. Otherwise read its log; `meridian doctor --config FILE` on its machine \
                     says why it would not start{removal}"
                ),
            ),
            Ok(status) if status.service != ServiceState::Serving as u32 => Subject::Members.warning(
                format!("node {id} was taken out of service"),
                format!("`meridian undrain {id}` when it is to serve again"),
            ),
            Ok(NodeStatus { ready: false, problem: why, .. }) => Subject::Members.warning(
                format!("node {id} is not ready: {why}"),
                "wait; if this does not change for minutes, look at its log",
            ),
            Ok(_) => return None,
        };
        Some(found.about(&[id]))
    });
    problems_or(findings.collect(), || {
        let is_well = |report: &NodeReport| report.status.as_ref().is_ok_and(|it| is_current(it, freshness));
        let seen = format!("all {} answer, and are ready", reports.len());
        reports.iter().all(is_well).then(|| Subject::Members.ok(seen))
    })
}

fn versions(answers: &[&NodeStatus]) -> Vec<Diagnosis> {
    let mut versions: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for status in answers {
        versions.entry(&status.software_version).or_default().push(status.node_id);
    }
    if let [(version, _)] = versions.iter().collect::<Vec<_>>()[..] {
        return vec![Subject::Versions.ok(format!("{version} everywhere"))];
    }
    let groups = versions.iter().map(|(version, nodes)| format!("{version} on node {}", list(nodes)));
    let seen = format!("the nodes run different versions: {}", groups.collect::<Vec<_>>().join("; "));
    vec![Subject::Versions.warning(seen, "bring the upgrade to its end, one node after the other")]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::admin::Vitals;
    use meridian_proto::admin::diagnosis::Severity::{self, NeedsHuman, Ok, Warning};

    use super::super::tests::answered;
    use super::*;

    #[test]
    fn removal_is_advised_only_with_a_majority() {
        for (silent, is_advised) in [(1, true), (2, false)] {
            let mut reports = [1, 2, 3].map(|id| answered(id, Some(1), 3, 90));
            reports[..silent].iter_mut().for_each(|report| report.status = Err("no answer".to_owned()));
            assert_eq!(
                members(&reports, Freshness::default())[0].advice.contains("member remove"),
                is_advised,
                "{silent} silent"
            );
        }
    }

    #[test]
    fn slow_start_is_a_warning_only_on_voters_that_are_regions_apart() {
        for (regions, host, restarts, expected) in [
            (["a", "b", "c"], "10.0.0.1", [true, false, true], Some("node 1")),
            (["a", "b", "c"], "10.0.0.1", [false, false, true], None),
            (["a", "a", "c"], "10.0.0.1", [true, true, true], None),
            (["a", "b", "c"], "127.0.0.1", [true, true, true], None),
        ] {
            let mut reports = [1, 2, 3].map(|id| answered(id, Some(1), 3, 90));
            for ((report, region), restarts) in reports.iter_mut().zip(regions).zip(restarts) {
                (report.member.region, report.member.peer_address) =
                    (region.to_owned(), format!("{host}:7401"));
                report.status.as_mut().unwrap().restarts_slow_start = restarts;
            }
            reports[2].voter = false;
            let warning = slow_start(&reports);
            let named = warning.as_ref().and_then(|it| it.seen.split(':').next());
            assert_eq!(named, expected, "{regions:?} at {host}, {restarts:?}");
        }
    }

    #[test]
    fn member_checks_report_each_problem() {
        let check = |change: fn(&mut NodeReport), expected: &[(&str, Severity, &str)]| {
            let mut reports = [answered(1, Some(1), 3, 90), answered(2, Some(1), 3, 90)];
            change(&mut reports[1]);
            let found = diagnoses(&reports, Freshness::default(), 0);
            let told: Vec<_> =
                found.iter().map(|it| (it.subject.as_str(), it.severity(), it.seen.as_str())).collect();
            assert_eq!(told, expected);
            let is_of_member = |it: &&Diagnosis| it.subject == "members" && it.severity() != Ok;
            assert!(found.iter().filter(is_of_member).all(|it| it.nodes == [2]), "{found:?}");
        };
        let everywhere = ("versions", Ok, "1 everywhere");
        let ready = ("members", Ok, "all 2 answer, and are ready");
        check(|_| {}, &[ready, everywhere]);
        check(|report| report.status.as_mut().unwrap().staleness_ms = None, &[everywhere]);
        check(
            |report| report.status = Err("no answer within 500ms".to_owned()),
            &[("members", NeedsHuman, "node 2: no answer within 500ms"), everywhere],
        );
        check(
            |report| report.status.as_mut().unwrap().service = ServiceState::Drained as u32,
            &[("members", Warning, "node 2 was taken out of service"), everywhere],
        );
        check(
            |report| {
                let status = report.status.as_mut().unwrap();
                (status.ready, status.problem) = (false, "catching up: applied 4 of 9".to_owned());
            },
            &[("members", Warning, "node 2 is not ready: catching up: applied 4 of 9"), everywhere],
        );
        check(
            |report| report.status.as_mut().unwrap().software_version = "2".to_owned(),
            &[ready, ("versions", Warning, "the nodes run different versions: 1 on node 1; 2 on node 2")],
        );
        check(
            |report| {
                let vitals = Vitals { disk_total_bytes: 30 << 30, ..Vitals::default() };
                report.status.as_mut().unwrap().vitals = Some(vitals);
            },
            &[
                ready,
                everywhere,
                (
                    "disk",
                    NeedsHuman,
                    "node 2: 0 MB of 32.2 GB are free on the disk with data_dir, which takes 0 MB",
                ),
            ],
        );
    }
}
