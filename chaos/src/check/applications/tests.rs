#![allow(clippy::unwrap_used)]
use super::*;
use crate::check::Status::{self, Broken, Kept, NotTested};
use crate::check::cases::{Case, acknowledged, unknown};

fn exit(ending: Ending, is_early: bool) -> ApplicationExit {
    ApplicationExit {
        application: 0,
        at_us: 9_000_000,
        is_early,
        ending,
        dropped: 0,
        output_tail: "bye".to_owned(),
    }
}

/// Counters 1, 2 and 5 are acknowledged at 10, 1,000 and 4,000 ms. 3 has an unknown outcome, and 4 failed.
fn recording(seen: &[(u64, Seen)]) -> Recording {
    let failed =
        Publish { outcome: PublishOutcome::Failed { reason: String::new() }, ..unknown(4, 3_000..3_100) };
    let publishes = vec![
        acknowledged(1, 0..10),
        acknowledged(2, 900..1_000),
        unknown(3, 2_000..2_900),
        failed,
        acknowledged(4, 3_900..4_000),
    ];
    let observation = |(at_ms, seen): &(u64, Seen)| Observation {
        application: 0,
        at_us: at_ms * 1_000,
        evaluations: 10,
        seen: seen.clone(),
    };
    let application = Application {
        id: 0,
        name: "shop".to_owned(),
        region: 0,
        command: "./shop".to_owned(),
        environment: 0,
        max_wait_ms: Some(3_500),
    };
    Recording {
        applications: vec![application],
        observations: seen.iter().map(observation).collect(),
        application_exits: vec![exit(Ending::Code(0), false)],
        ..Case { publishes, ..Case::default() }.recording()
    }
}

fn statuses(recording: &Recording) -> Vec<Status> {
    check(recording).iter().map(Finding::status).collect()
}

#[test]
fn observations_are_judged_against_the_publishes() {
    let counter = |at_ms, counter| (at_ms, Seen::Counter(counter));
    // The last figures are wrong, default and older values, and the longest wait.
    for (then, expected, figures) in [
        (vec![counter(950, 2), counter(2_500, 3), counter(4_200, 5)], [Kept, Kept, Kept], (0, 0, 0, 200.0)),
        // A newer counter ends the wait for the ones before it.
        (vec![counter(4_500, 5), counter(4_600, 2)], [Kept, Kept, Kept], (0, 0, 10, 3_500.0)),
        (vec![counter(4_501, 5)], [Kept, Kept, Broken], (0, 0, 0, 3_501.0)),
        (vec![counter(1_000, 2)], [Kept, Kept, Broken], (0, 0, 0, 5_000.0)),
        (vec![(500, Seen::Default), counter(4_000, 5)], [Kept, Broken, Kept], (0, 10, 0, 3_000.0)),
        // Too early, refused, never published, and wrong by the application's word.
        (vec![counter(800, 2), counter(4_000, 5)], [Broken, Kept, Kept], (10, 0, 0, 3_000.0)),
        (vec![counter(3_500, 4), counter(4_000, 5)], [Broken, Kept, Kept], (10, 0, 0, 3_000.0)),
        (
            vec![counter(200, 0), counter(300, 6), counter(4_000, 5)],
            [Broken, Kept, Kept],
            (20, 0, 0, 3_000.0),
        ),
        (
            vec![(200, Seen::Wrong("off".to_owned())), counter(4_000, 5)],
            [Broken, Kept, Kept],
            (10, 0, 0, 3_000.0),
        ),
    ] {
        let recording = recording(&[&[counter(100, 1)], &then[..]].concat());
        assert_eq!(statuses(&recording)[1..], expected, "{then:?}");
        let seen = experience(&recording, &recording.applications[0]).observed.unwrap();
        let found = (seen.wrong_values, seen.default_values, seen.older_values, seen.wait.max_ms.round());
        assert_eq!(found, figures, "{then:?}");
        assert_eq!(seen.evaluations, 10 * (1 + then.len() as u64));
    }
}

#[test]
fn stops_are_held_to_the_bound_on_a_wait() {
    for (longest_ms, expected) in [(3_500, Kept), (3_501, Broken)] {
        let wait = |application, took_ms| StopWait { application, at_us: 5_000_000, took_ms };
        let recording = Recording {
            stop_waits: vec![wait(0, longest_ms), wait(0, 80), wait(1, 9_000)],
            ..recording(&[(100, Seen::Counter(1)), (4_000, Seen::Counter(5))])
        };
        assert_eq!(statuses(&recording), [Kept, Kept, Kept, Kept, expected]);
        let stops = experience(&recording, &recording.applications[0]).observed.unwrap().stop_wait;
        assert_eq!((stops.count, stops.max_ms.round() as u64), (2, longest_ms));
    }
}

#[test]
fn missing_evidence_leaves_the_run_undecided() {
    let broken_off =
        Recording { end: None, application_exits: vec![], ..recording(&[(100, Seen::Counter(9))]) };
    for (recording, first) in [(recording(&[]), Kept), (broken_off, NotTested)] {
        assert_eq!(statuses(&recording), [first, NotTested, NotTested, NotTested]);
        assert!(check(&recording).iter().any(|finding| !finding.undecided.is_empty()));
        assert_eq!(experience(&recording, &recording.applications[0]).observed, None);
    }
}

#[test]
fn only_a_timely_exit_with_0_is_kept() {
    assert_eq!(exit_problem(&exit(Ending::Code(0), false)), None);
    for (ending, is_early, said) in [
        (Ending::Code(0), true, "exit code 0 at 9.000 s, before the run ended: "),
        (Ending::Code(3), false, "exit code 3"),
        (Ending::Code(127), true, "did not find a program"),
        (Ending::Signal(15), false, "make it exit with 0"),
        (Ending::Signal(11), false, "signal 11"),
        (Ending::Killed, false, "killed it: make it exit with 0"),
    ] {
        let recording = Recording { application_exits: vec![exit(ending, is_early)], ..recording(&[]) };
        let example = check(&recording).remove(0).check.examples.remove(0);
        assert!(
            example.contains(said) && example.ends_with("application.shop.log ends with:\nbye"),
            "{example}"
        );
    }
}
