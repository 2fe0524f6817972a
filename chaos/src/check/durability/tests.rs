//! Bad histories that the checker must reject.

#![allow(clippy::unwrap_used)]
use super::*;

const A: Digest = [0xa; 32];
const B: Digest = [0xb; 32];
const C: Digest = [0xc; 32];

/// A publish that takes one second.
fn publish(digest: Digest, sent: u64, outcome: PublishOutcome) -> Publish {
    let (sent_us, ended_us) = (sent * 1_000_000, (sent + 1) * 1_000_000);
    let (client, environment, expect_version) = (0, 0, None);
    Publish { client, environment, expect_version, digest, intended_us: sent_us, sent_us, ended_us, outcome }
}

fn acked(digest: Digest, sent: u64, version: u64) -> Publish {
    publish(digest, sent, PublishOutcome::Acknowledged { version, digest })
}

fn unknown() -> PublishOutcome {
    PublishOutcome::Unknown { reason: "timeout".to_owned() }
}

fn refused() -> PublishOutcome {
    PublishOutcome::Refused { reason: "version-conflict".to_owned() }
}

fn node(name: &str, releases: &[(u64, Digest)]) -> (String, Releases) {
    (name.to_owned(), releases.iter().copied().collect())
}

#[track_caller]
fn check(publishes: &[Publish], nodes: &[(String, Releases)], expected: &[Breach]) {
    assert_eq!(environment(&publishes.iter().collect::<Vec<_>>(), nodes), expected);
}

fn n1() -> String {
    "n1".to_owned()
}

#[test]
fn a_good_history_is_not_accused() {
    let publishes = [
        acked(A, 0, 1),
        publish(B, 1, unknown()),
        publish([0xd; 32], 1, unknown()),
        publish([0xe; 32], 2, refused()),
        Publish { expect_version: Some(2), ..acked(C, 4, 3) },
    ];
    let releases = [(1, A), (2, B), (3, C)];
    check(&publishes, &[node("n1", &releases), node("n2", &releases)], &[]);
    check(&[], &[node("n1", &[])], &[]);
}

#[test]
fn concurrent_publishes_may_come_in_any_order() {
    let long = Publish { ended_us: 9_000_000, ..acked(A, 0, 2) };
    check(&[long, acked(B, 3, 1)], &[node("n1", &[(1, B), (2, A)])], &[]);
}

#[test]
fn a_lost_acknowledgement_is_seen_on_the_node_that_lost_it() {
    let publishes = [acked(A, 0, 1), acked(B, 2, 2)];
    let nodes = [node("n1", &[(1, A)]), node("n2", &[(1, A), (2, B)])];
    check(&publishes, &nodes, &[Breach::Lost { node: n1(), version: 2, digest: B }]);
}

#[test]
fn everything_lost_is_seen() {
    check(&[acked(A, 0, 1)], &[node("n1", &[])], &[Breach::Lost { node: n1(), version: 1, digest: A }]);
}

#[test]
fn a_version_acknowledged_twice_is_seen() {
    let publishes = [acked(A, 0, 1), publish(B, 0, PublishOutcome::Acknowledged { version: 1, digest: B })];
    let twice = |told_by: &str| Breach::Reused { version: 1, one: A, other: B, told_by: told_by.to_owned() };
    let gone = Breach::Reused { version: 1, one: B, other: A, told_by: n1() };
    check(&publishes, &[node("n1", &[(1, A)])], &[twice("another client"), gone]);
}

#[test]
fn a_version_that_changed_its_document_is_seen() {
    // A power loss drops a release, and the next publish gets its version.
    let publishes = [acked(A, 0, 1), publish(B, 2, unknown())];
    let reused = Breach::Reused { version: 1, one: A, other: B, told_by: n1() };
    check(&publishes, &[node("n1", &[(1, B)])], &[reused]);
}

#[test]
fn a_gap_is_seen() {
    let publishes = [publish(A, 0, unknown()), publish(C, 2, unknown())];
    let gap = |version| Breach::Gap { node: n1(), version };
    check(&publishes, &[node("n1", &[(1, A), (3, C)])], &[gap(2)]);
    check(&publishes, &[node("n1", &[(2, A), (3, C)])], &[gap(1)]);
}

#[test]
fn a_publish_that_was_done_twice_is_seen() {
    let publishes = [publish(A, 0, unknown())];
    let twice = Breach::Twice { node: n1(), digest: A, first: 1, second: 2 };
    check(&publishes, &[node("n1", &[(1, A), (2, A)])], &[twice]);
}

#[test]
fn a_refused_publish_that_was_done_is_seen() {
    let publishes = [publish(A, 0, refused())];
    let done = Breach::RefusedButDone { node: n1(), digest: A, version: 1 };
    check(&publishes, &[node("n1", &[(1, A)])], &[done]);
}

#[test]
fn a_release_that_nobody_sent_is_seen() {
    check(&[], &[node("n1", &[(1, A)])], &[Breach::Foreign { node: n1(), digest: A, version: 1 }]);
}

#[test]
fn nodes_that_disagree_about_an_unknown_outcome_are_seen() {
    let publishes = [publish(A, 0, unknown()), publish(B, 0, unknown())];
    let differ = Breach::Reused { version: 1, one: A, other: B, told_by: "n2".to_owned() };
    check(&publishes, &[node("n1", &[(1, A)]), node("n2", &[(1, B)])], &[differ]);
}

#[test]
fn an_acknowledgement_of_another_document_is_seen() {
    let publishes = [publish(A, 0, PublishOutcome::Acknowledged { version: 1, digest: B })];
    check(&publishes, &[node("n1", &[(1, A)])], &[Breach::WrongDocument { version: 1, sent: A, told: B }]);
}

#[test]
fn a_compare_and_set_that_ignored_its_condition_is_seen() {
    let publishes = [acked(A, 0, 1), Publish { expect_version: Some(0), ..acked(B, 2, 2) }];
    let ignored = Breach::CompareAndSet { version: 2, expected: 0 };
    check(&publishes, &[node("n1", &[(1, A), (2, B)])], &[ignored]);
}

#[test]
fn a_later_publish_below_an_acknowledged_one_is_seen() {
    let publishes = [acked(A, 0, 2), acked(B, 5, 1)];
    let order = Breach::Order { version: 1, above: 2 };
    check(&publishes, &[node("n1", &[(1, B), (2, A)])], &[order]);
}

#[test]
fn a_recording_is_held_against_what_the_nodes_hold() {
    use super::super::cases::{Case, acknowledged};
    use crate::recording::HeldRelease;

    let holds = |node: &str, versions: std::ops::RangeInclusive<u64>| Held {
        node: node.to_owned(),
        environment: 0,
        releases: versions.map(|version| HeldRelease { version, digest: [version as u8; 32] }).collect(),
    };
    for (held, lost, undecided) in [
        (vec![holds("n1", 1..=2), holds("n2", 1..=2)], 0, 0),
        (vec![holds("n1", 1..=2), holds("n2", 1..=1)], 1, 0),
        (vec![], 0, 1),
        (vec![Held { environment: 7, ..holds("n2", 1..=1) }, holds("n1", 1..=2)], 0, 1),
    ] {
        let publishes = vec![acknowledged(1, 0..10), acknowledged(2, 20..30)];
        let recording = Recording { held, ..Case { publishes, ..Case::default() }.recording() };
        let [finding, ..] = super::check(&recording);
        assert_eq!((finding.check.breaches, finding.undecided.len()), (lost, undecided), "{finding:?}");
    }
}
