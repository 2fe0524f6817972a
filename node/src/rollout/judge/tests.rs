#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use meridian_model::rollout::{Guards, Policy, RolloutState, Stage, Verdict};
use meridian_proto::relay::name_use::Miss;
use meridian_proto::relay::{LaggingClient, NameUse, NodeUptake, VersionUptake};

use super::*;
use crate::rollout::survey::Node;

const SHOP: &str = "shop/live";

/// Version 42 has baked in `canary`, which has nodes 0 and 1. Node 2 is in `rest`.
struct Case {
    rollout: Rollout,
    survey: Survey,
    levels: Vec<ServiceLevel>,
}

impl Case {
    fn new() -> Self {
        let policy =
            Policy { stages: vec![vec!["canary".parse().unwrap()]], bake_s: 10, ..Policy::default() };
        let rollout = Rollout {
            passed_checks: Vec::new(),
            version: 42,
            newest: 42,
            from: 41,
            policy_name: "default".parse().unwrap(),
            policy: Arc::new(policy),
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
        };
        let mut case = Self { rollout, survey: Survey::default(), levels: Vec::new() };
        for (id, region, serves) in [(0, "canary", 42), (1, "canary", 42), (2, "rest", 41)] {
            case.survey.nodes.push(Node::new(id, region.parse().unwrap(), NodeUptake::default()));
            case.counts(id as usize).serves = serves;
        }
        case
    }

    fn counts(&mut self, node: usize) -> &mut VersionUptake {
        self.survey.nodes[node].versions.entry((SHOP.to_owned(), self.rollout.newest)).or_default()
    }

    fn streams(&mut self, node: usize, version: Version, ended_early: u32, opened: u32) -> &mut StreamCounts {
        let streams = &mut self.counts(node).streams;
        streams.push(StreamCounts { key: 7 << 32, version, opened, ended_early, ..Default::default() });
        streams.last_mut().unwrap()
    }

    fn policy(&mut self) -> &mut Policy {
        Arc::make_mut(&mut self.rollout.policy)
    }

    #[track_caller]
    fn expect(&self, beginning: &str) {
        let Self { rollout, survey, levels } = self;
        let at = &crate::uptake::parse(SHOP).unwrap();
        let decision = match (Evidence { at, rollout, ticks: 11, survey, levels }).judge() {
            Decision::Propose(Step::Baked { stage: 1 }, result) => format!("advance {result}"),
            Decision::Propose(Step::Revert(_), reason) => format!("revert {reason}"),
            Decision::Propose(step, _) => format!("{step:?}"),
            Decision::Hold(reason) => format!("hold {reason}"),
            Decision::Wait => "wait".to_owned(),
        };
        assert!(decision.starts_with(beginning), "{decision:?} does not begin with {beginning:?}");
    }
}

#[test]
fn stage_waits_until_baked_resumed_or_confirmed_but_still_reverts() {
    Case::new().expect("advance tested nothing");
    let changes: [fn(&mut Case); 3] = [
        |case| case.rollout.since_tick = 1,
        |case| case.rollout.state = RolloutState::Paused,
        |case| case.policy().confirm = true,
    ];
    for change in changes {
        let mut case = Case::new();
        change(&mut case);
        case.expect("wait");
        case.streams(0, 42, 5, 5);
        case.expect("revert crash-loop: clients with key 00000007 in canary ended 5 of 5");
    }
}

#[test]
fn crash_loop_needs_five_and_half_of_region_without_habit() {
    for (streams, expected) in [
        (&[(0, 42, 4, 4)][..], "advance"),
        (&[(0, 42, 5, 10)], "advance"),
        (&[(0, 42, 3, 4), (1, 42, 2, 5)], "revert"),
        (&[(0, 41, 9, 9), (2, 42, 9, 9)], "advance"),
        (&[(0, 42, 9, 9), (1, 41, 5, 49)], "advance"),
        (&[(0, 42, 9, 9), (1, 41, 5, 50)], "revert"),
        (&[(0, 42, 9, 9), (1, 41, 4, 4)], "revert"),
        (&[(0, 42, 9, 9), (1, 40, 6, 6), (1, 41, 1, 1)], "advance"),
        (&[(0, 42, 9, 9), (1, 40, 6, 6), (1, 41, 0, 1)], "revert"),
    ] {
        let mut case = Case::new();
        for &(node, version, early, opened) in streams {
            case.streams(node, version, early, opened);
        }
        case.expect(expected);
    }
}

#[test]
fn crash_loop_is_followed_across_switch() {
    let mut case = Case::new();
    (case.rollout.from, case.rollout.newest) = (43, 44);
    for (version, early, opened) in [(42, 3, 3), (43, 0, 90), (44, 2, 2)] {
        case.streams(0, version, early, opened);
    }
    case.expect("revert crash-loop");
}

#[test]
fn flapping_network_holds_and_never_reverts_afterwards() {
    for (flapping, expected) in [(true, "hold the network of canary"), (false, "advance")] {
        let mut case = Case::new();
        let streams = case.streams(0, 42, 1, 30);
        (streams.interrupted, streams.flapping) = (28, flapping);
        case.expect(expected);
    }
}

#[test]
fn rejections_need_two_and_one_percent_or_only_client() {
    for (ids, others, expected) in [
        ([1, 1], 0, r#"revert rejected: 1 of 1 clients; key 00000000 in canary says "no\n""#),
        ([1, 1], 1, "advance"),
        ([1, 2], 198, "revert rejected: 2 of 200"),
        ([1, 2], 199, "advance"),
    ] {
        let mut case = Case::new();
        for (node, id) in ids.into_iter().enumerate() {
            case.counts(node).rejected_by = vec![id];
            case.counts(node).laggards =
                vec![LaggingClient { rejected: Some("no\n".into()), ..Default::default() }];
        }
        case.counts(0).reporters = others;
        case.expect(expected);
    }
}

#[test]
fn missing_name_holds_from_second_session() {
    let mut case = Case::new();
    let held = r#"hold missing-name: at least 2 applications ask for "old_banner", which version 42 lacks"#;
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
        let level = ServiceLevel {
            slo: slo.into(),
            region: region.into(),
            alert: alert.into(),
            ..Default::default()
        };
        Case { levels: vec![level], ..Case::new() }.expect(expected);
    }
}

#[test]
fn dry_run_records_one_verdict_and_advances() {
    let mut case = Case::new();
    case.streams(0, 42, 5, 5);
    case.counts(0).delivered = true;
    case.policy().guards = Guards::all(GuardMode::Off);
    case.expect("advance not judged: 5 streams");
    case.policy().guards = Guards::all(GuardMode::Watch);
    case.expect("Verdict(CrashLoop)");
    case.rollout.verdicts.push(Verdict {
        signal: Signal::CrashLoop,
        stage: 1,
        time_ms: 0,
        reason: String::new(),
    });
    case.expect("advance bad: 5 streams opened, 5 ended early; 0 reports, 0 rejected");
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

#[test]
fn stage_that_had_streams_is_held_until_one_gets_version() {
    for (idle_ms, delivered, expected) in [
        (3_600_000, false, "hold no stream got version 42"),
        (3_700_000, false, "advance tested nothing"),
        (0, true, "advance good"),
    ] {
        let mut case = Case::new();
        (case.counts(0).idle_ms, case.counts(1).delivered) = (Some(idle_ms), delivered);
        case.expect(expected);
    }
}

#[test]
fn version_has_arrived_with_its_first_node_and_expected_stream() {
    let has_arrived = |change: fn(&mut Case)| {
        let mut case = Case::new();
        change(&mut case);
        let Case { rollout, survey, levels } = &case;
        Evidence { at: &crate::uptake::parse(SHOP).unwrap(), rollout, ticks: 1, survey, levels }.has_arrived()
    };
    assert_eq!(has_arrived(|case| case.counts(0).serves = 41), Some(true));
    assert_eq!(
        has_arrived(|case| case.survey.nodes[..2].iter_mut().for_each(|it| it.silent_ms = Some(0))),
        None
    );
    assert_eq!(has_arrived(|case| case.counts(0).idle_ms = Some(0)), Some(false));
}

/// The probability that the rule ever fires if each stream ends early with probability `p`, independently.
/// It sums all sequences of up to 400 streams. Longer ones add less than 10⁻⁸⁰ for `p` up to a tenth.
fn false_alarm(p: f64) -> f64 {
    // The probability of each number of early ends without an alarm so far.
    let (mut calm, mut alarm) = (vec![1.0], 0.0);
    for opened in 1..=400 {
        let mut next = vec![0.0; calm.len() + 1];
        for (early, probability) in calm.into_iter().enumerate() {
            next[early] += probability * (1.0 - p);
            match is_loop(early as u64 + 1, opened) {
                true => alarm += probability * p,
                false => next[early + 1] += probability * p,
            }
        }
        calm = next;
    }
    alarm
}

#[test]
fn false_alarms_match_manual_and_stay_below_one_in_a_million() {
    let one_in = [0.0001, 0.01, 0.05, 0.1].map(|p| format!("{:.1e}", 1.0 / false_alarm(p)));
    assert_eq!(one_in, ["7.9e17", "8.1e7", "2.9e4", "1.0e3"]);
    // A process that restarts once a day, at any moment. Each of 1,000 keys is judged in 64 regions.
    let daily = false_alarm(EARLY.as_secs_f64() / 86_400.0);
    assert!(daily * 1_000.0 * 64.0 < 1e-6, "{daily}");
}
