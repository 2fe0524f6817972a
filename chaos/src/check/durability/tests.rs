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
fn check(publishes: &[Publish], nodes: &[(String, Releases)], expected: &[Violation]) {
    assert_eq!(environment(&publishes.iter().collect::<Vec<_>>(), nodes), expected);
}

fn n1() -> String {
    "n1".to_owned()
}

#[test]
fn valid_history_passes() {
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
fn lost_release_is_reported_for_its_node() {
    let publishes = [acked(A, 0, 1), acked(B, 2, 2)];
    let nodes = [node("n1", &[(1, A)]), node("n2", &[(1, A), (2, B)])];
    check(&publishes, &nodes, &[Violation::Lost { node: n1(), version: 2, digest: B }]);
}

#[test]
fn empty_node_is_violation() {
    check(&[acked(A, 0, 1)], &[node("n1", &[])], &[Violation::Lost { node: n1(), version: 1, digest: A }]);
}

#[test]
fn version_acknowledged_twice_is_violation() {
    let publishes = [acked(A, 0, 1), publish(B, 0, PublishOutcome::Acknowledged { version: 1, digest: B })];
    let twice = |source_name: &str| Violation::Reused {
        version: 1,
        one: A,
        other: B,
        source_name: source_name.to_owned(),
    };
    let gone = Violation::Reused { version: 1, one: B, other: A, source_name: n1() };
    check(&publishes, &[node("n1", &[(1, A)])], &[twice("another client"), gone]);
}

#[test]
fn version_with_changed_document_is_violation() {
    // A power loss drops a release, and the next publish gets its version.
    let publishes = [acked(A, 0, 1), publish(B, 2, unknown())];
    let reused = Violation::Reused { version: 1, one: A, other: B, source_name: n1() };
    check(&publishes, &[node("n1", &[(1, B)])], &[reused]);
}

#[test]
fn version_gap_is_violation() {
    let publishes = [publish(A, 0, unknown()), publish(C, 2, unknown())];
    let gap = |version| Violation::Gap { node: n1(), version };
    check(&publishes, &[node("n1", &[(1, A), (3, C)])], &[gap(2)]);
    check(&publishes, &[node("n1", &[(2, A), (3, C)])], &[gap(1)]);
}

#[test]
fn publish_applied_twice_is_violation() {
    let publishes = [publish(A, 0, unknown())];
    let twice = Violation::Twice { node: n1(), digest: A, first: 1, second: 2 };
    check(&publishes, &[node("n1", &[(1, A), (2, A)])], &[twice]);
}

#[test]
fn refused_publish_applied_is_violation() {
    let publishes = [publish(A, 0, refused())];
    let done = Violation::RefusedButDone { node: n1(), digest: A, version: 1 };
    check(&publishes, &[node("n1", &[(1, A)])], &[done]);
}

#[test]
fn release_without_publish_is_violation() {
    check(&[], &[node("n1", &[(1, A)])], &[Violation::Foreign { node: n1(), digest: A, version: 1 }]);
}

#[test]
fn disagreement_on_unknown_outcome_is_violation() {
    let publishes = [publish(A, 0, unknown()), publish(B, 0, unknown())];
    let differ = Violation::Reused { version: 1, one: A, other: B, source_name: "n2".to_owned() };
    check(&publishes, &[node("n1", &[(1, A)]), node("n2", &[(1, B)])], &[differ]);
}

#[test]
fn acknowledgement_with_wrong_digest_is_violation() {
    let publishes = [publish(A, 0, PublishOutcome::Acknowledged { version: 1, digest: B })];
    check(
        &publishes,
        &[node("n1", &[(1, A)])],
        &[Violation::WrongDocument { version: 1, sent: A, reported: B }],
    );
}

#[test]
fn ignored_compare_and_set_is_violation() {
    let publishes = [acked(A, 0, 1), Publish { expect_version: Some(0), ..acked(B, 2, 2) }];
    let ignored = Violation::CompareAndSet { version: 2, expected: 0 };
    check(&publishes, &[node("n1", &[(1, A), (2, B)])], &[ignored]);
}

#[test]
fn later_publish_with_lower_version_is_violation() {
    let publishes = [acked(A, 0, 2), acked(B, 5, 1)];
    let order = Violation::Order { version: 1, above: 2 };
    check(&publishes, &[node("n1", &[(1, B), (2, A)])], &[order]);
}

#[test]
fn recording_is_compared_with_each_node() {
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
        assert_eq!((finding.check.violations, finding.undecided.len()), (lost, undecided), "{finding:?}");
    }
}

#[test]
fn releases_dropped_from_a_full_history_leave_the_promise_undecided() {
    use super::super::cases::Case;
    use crate::check::Status::{Broken, Kept, Undecided};
    use crate::recording::HeldRelease;

    let digest = |version: u64| Digest::try_from(version.to_be_bytes().repeat(4)).unwrap();
    let status = |published: u64, kept: Vec<u64>| {
        let publishes = (1..=published).map(|version| acked(digest(version), 2 * version, version)).collect();
        let releases = kept.into_iter().map(|version| HeldRelease { version, digest: digest(version) });
        let held = vec![Held { node: n1(), environment: 0, releases: releases.collect() }];
        let recording = Recording { held, ..Case { publishes, ..Case::default() }.recording() };
        let [nothing_lost, dense, ..] = super::check(&recording);
        [nothing_lost.status(), dense.status()]
    };
    assert_eq!(status(1_000, (1..=1_000).collect()), [Kept, Kept]);
    assert_eq!(status(1_200, (201..=1_200).collect()), [Undecided, Kept]);
    // The node lacks one release more than it may drop: the oldest, the newest, or one between them.
    assert_eq!(status(1_200, (202..=1_200).collect()), [Broken, Broken]);
    assert_eq!(status(1_200, (200..=1_199).collect()), [Broken, Kept]);
    assert_eq!(status(1_200, (200..700).chain(701..=1_200).collect()), [Broken, Broken]);
}
