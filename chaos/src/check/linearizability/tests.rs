use super::super::cases::{Case, acknowledged, delivery, linearizable, read, unknown};
use super::*;

fn check(publishes: Vec<Publish>, reads: Vec<Read>, broken: usize) {
    Case { publishes, reads, ..Case::default() }.check(super::check, broken);
}

#[test]
fn linearizable_histories_pass() {
    check(vec![], vec![], 0);
    check(
        vec![acknowledged(1, 0..10), acknowledged(2, 20..30)],
        vec![linearizable(1, 12..15), linearizable(2, 31..40)],
        0,
    );
    // Concurrent publishes may apply in either order, and be read before their acknowledgement.
    check(
        vec![acknowledged(2, 0..90), acknowledged(1, 10..80)],
        vec![linearizable(1, 20..30), linearizable(2, 40..50)],
        0,
    );
    check(
        vec![acknowledged(1, 0..10), acknowledged(2, 20..50)],
        vec![linearizable(1, 30..60), linearizable(2, 25..40)],
        0,
    );
    // A plain read may be stale.
    check(vec![acknowledged(1, 0..10), acknowledged(2, 20..30)], vec![read(1, 1, 40..50)], 0);
}

#[test]
fn unknown_publish_may_apply_later_or_never() {
    // Never.
    check(
        vec![acknowledged(1, 0..10), unknown(9, 20..30), acknowledged(2, 40..50)],
        vec![linearizable(2, 60..70)],
        0,
    );
    // Long after its client gave up.
    check(
        vec![acknowledged(1, 0..10), unknown(2, 20..30)],
        vec![linearizable(1, 40..50), linearizable(2, 60..70)],
        0,
    );
    // No client saw version 2, which one of two publishes made.
    check(
        vec![acknowledged(1, 0..10), unknown(8, 20..30), unknown(9, 20..30), acknowledged(3, 40..50)],
        vec![],
        0,
    );
    // Not before it was sent, and not undone.
    check(vec![acknowledged(1, 0..10), acknowledged(3, 40..50), unknown(9, 60..70)], vec![], 1);
    check(
        vec![acknowledged(1, 0..10), unknown(2, 20..30)],
        vec![linearizable(2, 40..50), linearizable(1, 60..70)],
        1,
    );
    // One of them cannot have made two releases.
    check(vec![unknown(9, 0..10), acknowledged(3, 40..50)], vec![], 1);
}

#[test]
fn observed_publish_counts_as_applied() {
    let publishes = || vec![acknowledged(1, 0..10), unknown(2, 20..30)];
    let reads = || vec![linearizable(1, 60..70)];
    let seen = |at_ms| Case {
        publishes: publishes(),
        reads: reads(),
        deliveries: vec![delivery(5, 2, at_ms)],
        ..Case::default()
    };
    seen(50).check(super::check, 1);
    seen(65).check(super::check, 0);
    check(publishes(), vec![linearizable(1, 60..70), read(1, 2, 40..50)], 1);
}

#[test]
fn stale_linearizable_read_is_violation() {
    // As from a leader that was paused past its lease.
    check(vec![acknowledged(1, 0..10), acknowledged(2, 20..30)], vec![linearizable(1, 31..40)], 1);
    // Two readers disagree on the order.
    check(
        vec![acknowledged(1, 0..10), acknowledged(2, 20..90)],
        vec![linearizable(2, 30..40), linearizable(1, 50..60)],
        1,
    );
    check(vec![], vec![linearizable(1, 0..10)], 1);
}

#[test]
fn contradicting_publishes_are_violation() {
    let after = |expected, publish| Publish { expect_version: Some(expected), ..publish };
    // Acknowledged before a majority had it, lost with its leader, and its version given anew.
    let reused = PublishOutcome::Acknowledged { version: 2, digest: [9; 32] };
    let reused = Publish { outcome: reused, ..unknown(9, 40..50) };
    check(vec![acknowledged(1, 0..10), acknowledged(2, 20..30), reused], vec![], 1);
    // A gap, a later one below an earlier one, and a compare-and-set that won wrongly.
    check(vec![acknowledged(1, 0..10), acknowledged(3, 20..30)], vec![], 1);
    check(vec![acknowledged(2, 0..10), acknowledged(1, 20..30)], vec![], 1);
    check(vec![acknowledged(1, 0..10), after(0, acknowledged(2, 20..30))], vec![], 1);
    check(vec![acknowledged(1, 0..10), after(1, acknowledged(2, 20..30))], vec![], 0);
}

#[test]
fn environments_are_checked_separately() {
    let elsewhere = |publish| Publish { environment: 1, ..publish };
    check(vec![acknowledged(1, 0..10), elsewhere(acknowledged(1, 0..10))], vec![linearizable(1, 20..30)], 0);
    let broken = vec![acknowledged(2, 0..10), elsewhere(acknowledged(2, 0..10))];
    check(broken, vec![], 2);
}

#[test]
fn search_with_many_unknowns_is_undecided() {
    // 40 of unknown outcome could have filled 20 unseen versions, and the end shows that no choice is right.
    let doubtful = (100..140).map(|number| unknown(number, 0..10));
    let publishes = doubtful.chain([acknowledged(21, 20..30), acknowledged(21, 40..50)]).collect();
    let finding = super::check(&Case { publishes, ..Case::default() }.recording());
    assert!(finding.check.kept && finding.undecided.len() == 1, "{finding:?}");
}

#[test]
fn search_decides_long_history() {
    let value = |version: u64| {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&version.to_be_bytes());
        Value { version, digest }
    };
    // Publishes start every 10 us and take 20 us. Each is read 20 times.
    let mut operations = Vec::new();
    for version in 1..=2_000 {
        let Value { digest, .. } = value(version);
        let called_us = version * 10;
        let effect = Effect::Publish { version: Some(version), digest, expect_version: None };
        operations.push(Operation { called_us, returned_us: Some(called_us + 20), effect });
        operations.extend((0..20).map(|late| Operation {
            called_us: called_us + late % 7,
            returned_us: Some(called_us + 15),
            effect: Effect::Read(value(version)),
        }));
    }
    assert_eq!(search::search(&operations), Answer::Linearizable);
    operations.push(Operation {
        called_us: 15_000,
        returned_us: Some(15_001),
        effect: Effect::Read(value(900)),
    });
    assert!(matches!(search::search(&operations), Answer::Stuck { at, .. } if at.called_us == 15_000));
}
