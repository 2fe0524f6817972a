#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use meridian_model::rollout::{self, Guards, Policy, RolloutState, Stage};
use meridian_proto::admin::BurnRate;
use meridian_proto::relay::name_use::Miss;
use meridian_proto::relay::{
    Baseline, KeyCounts, LaggingClient, NameUse, NodeUptake, TrialCounts, VersionUptake,
};

use super::*;
use crate::rollout::survey::Node;

const SHOP: &str = "shop/live";

/// Version 42 in its first stage, which is the region `canary`.
pub(in crate::rollout) fn rollout(bake_s: u64) -> Rollout {
    Rollout {
        version: 42,
        newest: 42,
        from: 41,
        policy_name: "default".parse().unwrap(),
        policy: Arc::new(Policy {
            stages: vec![vec!["canary".parse().unwrap()]],
            bake_s,
            ..Policy::default()
        }),
        stages: vec![Stage { began_at_ms: 0, result: String::new() }],
        since_tick: 0,
        baked_ticks: 0,
        state: RolloutState::Baking,
        operator: String::new(),
        reason: String::new(),
        changed_at_ms: 0,
        signal: None,
        verdicts: Vec::new(),
        digests: Vec::new(),
        passed_checks: Vec::new(),
        losses: Vec::new(),
    }
}

/// As the log does.
pub(in crate::rollout) fn record_loss(rollout: &mut Rollout, loss: rollout::Loss) {
    rollout.losses.retain(|known| (&known.region, known.key) != (&loss.region, loss.key));
    rollout.losses.push(loss);
}

/// Version 42 has baked in `canary`, which has nodes 0 and 1. Node 2 is in `rest`.
struct Case {
    rollout: Rollout,
    survey: Survey,
    levels: Vec<ServiceLevel>,
    seen: Seen,
    now_ms: u64,
}

impl Case {
    fn new() -> Self {
        let (survey, levels, seen, now_ms) = Default::default();
        let mut case = Self { rollout: rollout(10), survey, levels, seen, now_ms };
        for (id, region, serves) in [(0, "canary", 42), (1, "canary", 42), (2, "rest", 41)] {
            let answer = NodeUptake { boot: 1, uptime_ms: 1_000_000, ..NodeUptake::default() };
            case.survey.nodes.push(Node::new(id, region.parse().unwrap(), answer));
            let counts = case.counts(id as usize);
            counts.serves = serves;
            counts.trial = Some(TrialCounts { rollout: 42, is_exposed: serves == 42, ..Default::default() });
        }
        case
    }

    fn counts(&mut self, node: usize) -> &mut VersionUptake {
        self.survey.nodes[node].versions.entry((SHOP.to_owned(), self.rollout.newest)).or_default()
    }

    fn analysis(&mut self, node: usize) -> &mut TrialCounts {
        self.counts(node).trial.as_mut().unwrap()
    }

    /// Gives a node one key, which had `before` clients. The others have ended at once.
    fn clients(&mut self, node: usize, before: u32, settled: u32) -> &mut KeyCounts {
        let failed = before.saturating_sub(settled);
        let baseline =
            Some(Baseline { before, established: before, steady: before, failed, ..Default::default() });
        let keys = &mut self.analysis(node).keys;
        *keys = vec![KeyCounts {
            key: 7 << 32,
            is_exposed: true,
            baseline,
            present: settled,
            settled,
            ..Default::default()
        }];
        &mut keys[0]
    }

    fn loops(&mut self) {
        let counts = self.clients(0, 5, 0);
        (counts.short, counts.rounds) = (15, 3);
    }

    fn restart(&mut self, node: usize) {
        (self.survey.nodes[node].boot, self.survey.nodes[node].uptime_ms) = (2, 1_000);
        self.analysis(node).keys.clear();
    }

    fn policy(&mut self) -> &mut Policy {
        Arc::make_mut(&mut self.rollout.policy)
    }

    fn round(&mut self, after_ms: u64) -> String {
        self.now_ms += after_ms;
        let Self { rollout, survey, levels, seen, now_ms } = self;
        let (at, ticks) = (&meridian_serve::adoption::parse(SHOP).unwrap(), rollout.bake_s() + 1);
        survey.keep(at, rollout, ticks);
        match (Evidence { at, rollout, ticks, survey, levels }).judge(seen, *now_ms) {
            Decision::Propose(Step::Baked { stage: 1 }, result) => format!("advance {result}"),
            Decision::Propose(Step::Revert(_), reason) => format!("revert {reason}"),
            Decision::Propose(Step::Verdict(signal), reason) => {
                rollout.verdicts.push(rollout::Verdict {
                    signal,
                    stage: 1,
                    time_ms: 0,
                    reason: reason.clone(),
                });
                format!("record {reason}")
            }
            Decision::Propose(Step::Lost(loss), _) => {
                record_loss(rollout, loss);
                self.round(0)
            }
            Decision::Propose(step, _) => panic!("{step:?}"),
            Decision::Hold(hold) => format!("hold {}", hold.text),
            Decision::Wait => "wait".to_owned(),
        }
    }

    /// Checks the first decision that is not to wait, within ten seconds.
    #[track_caller]
    fn expect(&mut self, beginning: &str) {
        let decision = (0..10).map(|_| self.round(1_000)).find(|it| it != "wait").unwrap_or("wait".into());
        assert!(decision.starts_with(beginning), "{decision:?} does not begin with {beginning:?}");
    }
}

#[test]
fn stage_waits_until_baked_resumed_or_confirmed_but_still_reverts() {
    Case::new().expect("advance tested nothing: no client stayed with version 42");
    let changes: [fn(&mut Case); 3] = [
        |case| case.rollout.since_tick = 1,
        |case| case.rollout.state = RolloutState::Paused,
        |case| case.policy().confirm = true,
    ];
    for change in changes {
        let mut case = Case::new();
        change(&mut case);
        case.clients(0, 5, 5);
        case.expect("wait");
        case.loops();
        case.expect(
            "revert crash-loop: key 00000007 in canary had 5 clients; 0 have version 42, 5 ended within 15 s of \
             getting it, 15 started on it and ended in the last 10 min, 3 in a row",
        );
    }
}

#[test]
fn verdicts_name_key_region_counts_and_way_out() {
    let mut case = Case::new();
    case.clients(0, 20, 0);
    case.expect(
        "hold key 00000007 in canary had 20 clients; 0 have version 42, 20 ended within 15 s of getting it. Take it \
         back with `meridian rollout abort shop/live --reason TEXT`, or go on with `meridian rollout advance",
    );
    let mut case = Case::new();
    case.clients(0, 50, 48).present = 50;
    case.clients(1, 0, 0).key = 8 << 32;
    case.expect(
        "advance good: 48 of 50 clients lived with version 42 for 10 s; 2 ended; untested: key 00000008",
    );
}

#[test]
fn key_passes_only_after_clear_minute() {
    let mut case = Case::new();
    case.policy().bake_s = 600;
    case.clients(0, 4, 0);
    case.expect("hold key");
    case.clients(0, 4, 4);
    assert!(case.round(59_000).starts_with("hold must stay clear for 1 s more, after this: key 00000007"));
    assert!(case.round(1_000).starts_with("advance good"));
}

#[test]
fn clients_that_have_not_settled_or_fetched_hold() {
    for (before, present, awaited, expected) in [
        (3, 3, 0, "hold key 00000007 in canary had 3 clients; 0 have lived with version 42 for 10 s"),
        (
            0,
            0,
            2,
            "hold key 00000007 in canary had 0 clients; 0 have lived with version 42 for 10 s, 2 have not",
        ),
        (0, 2, 0, "advance tested nothing"),
    ] {
        let mut case = Case::new();
        let counts = case.clients(0, before, before);
        (counts.present, counts.settled, counts.awaited) = (present, 0, awaited);
        case.expect(expected);
    }
}

#[test]
fn rejections_need_two_and_one_percent_or_only_client() {
    for (ids, before, expected) in [
        ([1, 1], 1, r#"revert rejected: 1 of 1 clients; key 00000007 in canary says "no\n""#),
        ([1, 1], 2, "hold rejected: 1 of 2"),
        ([1, 2], 200, "revert rejected: 2 of 200"),
        ([1, 2], 201, "hold rejected: 2 of 201"),
    ] {
        let mut case = Case::new();
        for (node, clients) in [before, 0].into_iter().enumerate() {
            let counts = case.clients(node, clients, clients);
            (counts.rejected_by, counts.turned, counts.rejection) =
                (vec![ids[node]], vec![ids[node]], "no\n".into());
        }
        case.expect(expected);
    }
}

#[test]
fn baseline_outlives_node_and_lost_one_is_never_good() {
    let mut case = Case::new();
    case.clients(0, 20, 0);
    case.expect("hold");
    case.restart(0);
    case.seen = Seen::default();
    case.expect("hold key 00000007 in canary had 20 clients; 0 have");

    let mut case = Case::new();
    case.restart(0);
    case.clients(0, 0, 4).settled = 0;
    case.expect("hold key 00000007 in canary had 4 clients; 0 have lived");
    case.clients(0, 0, 0);
    case.expect("hold key 00000007 in canary had 4 clients; 0 have version");
    case.clients(0, 0, 4);
    case.expect("advance tested nothing: node 0 has restarted");
}

#[test]
fn truncated_answer_holds() {
    let mut case = Case::new();
    case.clients(0, 1, 1);
    case.analysis(0).is_truncated = true;
    case.expect("hold node 0 in canary has more keys");
    case.analysis(0).is_truncated = false;
    case.expect("advance good: 1 of 1 clients lived with version 42 for 10 s");
}

#[test]
fn canary_stage_judges_all_regions_and_needs_survivor() {
    let mut case = Case::new();
    case.policy().has_canary_stage = true;
    case.counts(0).serves = 41;
    case.expect("hold no client of a canary key has got");
    case.survey.nodes[1].edge = Some("::1".into());
    let on_edge = case.clients(1, 2, 2);
    (on_edge.is_canary, on_edge.is_exposed) = (true, false);
    case.expect("hold all 2 clients of canary keys are on edges");
    case.clients(2, 3, 3).is_canary = true;
    case.policy().required_checks = vec!["errors".parse().unwrap()];
    case.expect("hold waits for errors");
    case.rollout.passed_checks = vec!["errors".parse().unwrap()];
    case.expect("advance good: 3 of 3");
}

#[test]
fn laggards_of_reverted_rollout_are_those_of_its_stages() {
    let mut case = Case::new();
    case.rollout.state = RolloutState::Reverted;
    case.counts(1).laggards = vec![LaggingClient { address: "10.0.0.7".into(), ..Default::default() }];
    let progress =
        case.survey.progress(&meridian_serve::adoption::parse(SHOP).unwrap(), 42, Some(&case.rollout));
    assert_eq!(progress.laggards.iter().map(|it| &it.name).collect::<Vec<_>>(), ["10.0.0.7"]);
}

#[test]
fn silent_node_is_a_laggard_and_holds_only_the_wait_for_all_clients_for_a_time() {
    const HOUR_MS: u64 = 3_600_000;
    for (edge, is_drained, silent_ms, holds, expected) in [
        (None, false, 0, true, Some("node 1 does not answer")),
        (None, false, HOUR_MS / 4, false, Some("node 1 does not answer")),
        (None, true, 0, true, Some("node 1 does not answer")),
        (Some("::1"), false, 5_000, true, Some("edge ::1 has not reported for 5 s")),
        (Some("::1"), false, 23 * HOUR_MS, false, Some("edge ::1 has not reported for 23 h")),
        (Some("::1"), false, u64::MAX, false, None),
    ] {
        let mut case = Case::new();
        case.counts(2).serves = 42;
        let node = &mut case.survey.nodes[1];
        node.edge = edge.map(str::to_owned);
        node.is_drained = is_drained;
        node.silent_ms = Some(silent_ms);
        let progress = case.survey.progress(&meridian_serve::adoption::parse(SHOP).unwrap(), 42, None);
        let named: Vec<_> = progress.laggards.iter().map(|it| format!("{} {}", it.name, it.why)).collect();
        assert_eq!(named, Vec::from_iter(expected));
        assert!(progress.in_all_regions, "the other node of its region has the version");
        assert_eq!(case.survey.has_silent_node(&meridian_serve::adoption::parse(SHOP).unwrap()), holds);
    }
}

#[test]
fn missing_name_holds_from_second_session() {
    let mut case = Case::new();
    let held =
        r#"hold missing-name: at least 2 applications ask for "old_banner", which is not in version 42"#;
    for (environment, session, expected) in
        [(SHOP, 1, "advance"), (SHOP, 1, "advance"), ("a/b", 2, "advance"), (SHOP, 2, held)]
    {
        let misses = vec![Miss { session, release_ms: 1 }];
        case.survey.names.push(NameUse {
            environment: environment.into(),
            id: "gate/old_banner".into(),
            misses,
        });
        case.expect(expected);
    }
}

#[test]
fn service_level_holds_on_page_for_readers_of_stage() {
    for (slo, region, alert, expected) in [
        ("reads", "canary", "page", "hold service-level"),
        ("latency", "canary", "page", "hold service-level"),
        ("latency", "canary", "ticket", "advance"),
        ("reachability", "canary", "page", "advance"),
        ("reads", "rest", "page", "advance"),
    ] {
        Case { levels: vec![burning(slo, region, alert)], ..Case::new() }.expect(expected);
    }
}

fn burning(slo: &str, region: &str, alert: &str) -> ServiceLevel {
    let burn_rates = ["5m", "30m"].map(|window| BurnRate { window: window.into(), rate: 20.0 }).into();
    ServiceLevel {
        slo: slo.into(),
        region: region.into(),
        alert: alert.into(),
        burn_rates,
        ..Default::default()
    }
}

#[test]
fn service_level_hides_no_other_reason_and_ends_with_its_errors() {
    let mut case = Case { levels: vec![burning("reads", "canary", "page")], ..Case::new() };
    case.clients(0, 5, 0);
    case.expect(
        "hold service-level: `reads` of canary has the alert `page`; key 00000007 in canary had 5 clients",
    );
    case.clients(0, 5, 5);
    case.levels[0].burn_rates[0].rate = 0.0;
    case.expect("advance good");
}

#[test]
fn addresses_end_a_stage_without_making_it_good() {
    for has_canary_stage in [false, true] {
        let mut case = Case::new();
        case.policy().has_canary_stage = has_canary_stage;
        case.clients(0, 3, 3).settled_addresses = 3;
        case.expect(
            "advance tested nothing: no process proved that it lived with version 42; untested: key 00000007 in \
             canary, which has requests without meridian-client-id or a session id",
        );
    }
    let mut case = Case::new();
    case.clients(0, 5, 5).settled_addresses = 3;
    case.expect("advance good: 2 of 5 clients lived with version 42 for 10 s; untested: key 00000007");
}

#[test]
fn good_session_does_not_hide_pollers_without_one() {
    let mut case = Case::new();
    case.clients(0, 1, 1).has_single_fetches = true;
    case.expect(
        "advance good: 1 of 1 clients lived with version 42 for 10 s; untested: key 00000007 in canary, which has \
         requests without meridian-client-id or a session id",
    );
}

#[test]
fn watching_guard_records_one_verdict_and_advances() {
    let dies: fn(&mut Case) = |case| _ = case.clients(0, 5, 0);
    for (harm, recorded, result) in [
        (Case::loops as fn(&mut Case), "record crash-loop: key", "advance bad: crash-loop: key"),
        (dies, "record crash-loop would only hold: key", "advance unclear: key 00000007 in canary had 5"),
    ] {
        let mut case = Case::new();
        harm(&mut case);
        case.policy().guards = Guards::all(GuardMode::Off);
        case.expect("advance not judged: key");
        case.seen = Seen::default();
        case.policy().guards = Guards::all(GuardMode::Watch);
        case.expect(recorded);
        case.expect(result);
    }
}

#[test]
fn silence_holds_even_without_guards() {
    const LONG: Option<u64> = Some(86_400_000);
    let member: fn(&mut Node) = |_| ();
    let drained: fn(&mut Node) = |node| node.is_drained = true;
    let moved: fn(&mut Node) = |node| node.region = "rest".parse().unwrap();
    for (silent_ms, change, expected) in [
        ([None, None, Some(0)], member, "advance"),
        ([Some(9_999), None, None], member, "hold node 0 in canary"),
        ([Some(10_000), None, None], member, "advance"),
        ([LONG, LONG, None], member, "hold no node of canary answers"),
        ([LONG, LONG, None], |node| node.edge = Some(String::new()), "hold no node of canary answers"),
        ([LONG, LONG, None], drained, "advance"),
        ([LONG; 3], drained, "hold no node answers"),
        ([None; 3], moved, "advance tested nothing"),
        ([None, None, LONG], moved, "hold node 2 does not answer"),
        ([None; 3], |node| node.is_unsteady = true, "hold the nodes of canary"),
        ([None; 3], |node| node.versions.clear(), "hold no node of canary has confirmed"),
    ] {
        let mut case = Case::new();
        case.policy().guards = Guards::all(GuardMode::Off);
        case.survey.nodes.iter_mut().zip(silent_ms).for_each(|(node, ms)| node.silent_ms = ms);
        case.survey.nodes[..2].iter_mut().for_each(change);
        case.expect(expected);
    }
}
