//! One SDK and one flag. The fault lasts from 1 s to 8 s, and the stop of 2 s is due within 3 s.

use super::*;
use crate::check::Finding;
use crate::check::Status::{self, Broken, Kept, NotTested, Undecided};
use crate::check::cases::{Case, fault, read};
use crate::recording::{Connections, Read, ReadOutcome, Stop, Version};

const ON: Option<bool> = Some(true);
const OFF: Option<bool> = Some(false);

fn recording(class: Class, way: Way, looks: &[(u64, Option<bool>)]) -> Recording {
    let look = |&(at_ms, value): &(u64, _)| Look {
        application: 0,
        at_us: at_ms * 1_000,
        flags: vec![value],
        failed_reads: 0,
        pipeline: None,
    };
    let family = || "flagd".to_owned();
    let release = Some(Version { version: 7, at_us: 2_000_000 });
    let faults = vec![Fault { class: class.to_string(), ..fault(&[0], 1_000..8_000) }];
    Recording {
        sdks: vec![Sdk { application: 0, family: family(), way, poll_ms: None, within_ms: 3_000 }],
        stops: vec![Stop {
            flag: 0,
            family: family(),
            sent_us: 1_500_000,
            ended_us: 2_500_000,
            failure: None,
            release,
        }],
        looks: looks.iter().map(look).collect(),
        ..Case { faults, ..Case::default() }.recording()
    }
}

fn finding(recording: &Recording, part: &str) -> Finding {
    let found = check(recording).into_iter().find(|finding| finding.check.promise.contains(part));
    found.unwrap_or_else(|| panic!("no promise has {part:?}"))
}

fn status(recording: &Recording, part: &str) -> Status {
    finding(recording, part).status()
}

#[test]
fn stop_is_due_whatever_the_fault_and_needs_evidence() {
    for (looks, expected, is_decided) in [
        (&[(0, ON), (5_000, OFF)][..], Kept, true),
        (&[(0, ON), (5_001, OFF)], Broken, true),
        // The healing does not restart the clock.
        (&[(0, ON), (8_100, OFF)], Broken, true),
        (&[(0, ON), (5_001, ON)], Broken, true),
        // A default value is not the stop.
        (&[(0, ON), (3_000, None), (6_000, OFF)], Broken, true),
        (&[(0, OFF), (2_100, ON), (6_000, OFF)], Broken, true),
        (&[(0, OFF), (9_000, OFF)], Broken, true),
        (&[(0, ON), (4_000, ON)], NotTested, false),
        (&[(3_000, OFF), (4_000, OFF)], NotTested, false),
        (&[], NotTested, false),
    ] {
        let recording = recording(Class::RegionIsolation, Way::Edge, looks);
        let finding = finding(&recording, "its edge");
        assert_eq!((finding.status(), finding.undecided.is_empty()), (expected, is_decided), "{looks:?}");
        assert_eq!(status(&recording, "its agent"), NotTested);
    }
}

#[test]
fn report_says_why_an_application_lacks_a_stop() {
    let said = |class, looks| format!("{:?}", finding(&recording(class, Way::Agent, looks), "its agent"));
    assert!(said(Class::Kill, &[(0, ON), (9_000, ON)]).contains("may keep a flag's first value"));
    assert!(!said(Class::Kill, &[(0, ON), (9_000, OFF)]).contains("first value"));
    let always_off = &[(0, OFF), (9_000, OFF)];
    assert!(said(Class::Kill, always_off).contains("the default of its code"));
    assert_eq!(status(&recording(Class::Backlog, Way::Agent, always_off), "its agent"), NotTested);
}

#[test]
fn failed_command_is_a_violation_and_an_unproved_fault_tests_nothing() {
    let mut recording = recording(Class::OperatorCut, Way::Agent, &[(0, ON), (2_100, OFF)]);
    assert_eq!(status(&recording, "new token"), Kept);
    recording.stops[0].failure = Some("no leader".to_owned());
    assert_eq!((status(&recording, "new token"), status(&recording, "its agent")), (Broken, Kept));
    recording.faults[0].outcome = FaultOutcome::Indeterminate { why: String::new() };
    assert_eq!((status(&recording, "new token"), status(&recording, "its agent")), (NotTested, NotTested));
}

#[test]
fn every_relapse_breaks_the_promise() {
    let during = &[(0, ON), (3_000, OFF), (4_000, ON), (4_500, OFF)][..];
    let replay = &[(0, OFF), (3_000, OFF), (8_500, ON), (9_000, OFF)][..];
    for (class, way, looks) in [
        (Class::RegionIsolation, Way::Balancer, during),
        (Class::RegionIsolation, Way::Agent, during),
        (Class::Backlog, Way::Balancer, replay),
    ] {
        let recording = recording(class, way, looks);
        assert_eq!(status(&recording, "goes back"), Broken, "{class} through {way}");
        let relapses = Stops::of(&recording).into_iter().flat_map(|stops| stops.relapses);
        assert_eq!(relapses.map(|relapse| relapse.for_ms).collect::<Vec<_>>(), [Some(500)]);
    }
}

#[test]
fn returning_node_may_show_only_the_old_state_and_the_present_one() {
    for (versions, expected) in
        [(&[3, 7][..], Kept), (&[9], Kept), (&[3, 4, 7], Broken), (&[6], Broken), (&[3], Undecided)]
    {
        let mut recording = recording(Class::Backlog, Way::Agent, &[]);
        assert_eq!(status(&recording, "returning node"), NotTested);
        let served =
            versions.iter().map(|&version| Version { version, at_us: 8_000_000 + version }).collect();
        recording.comebacks.push(recording::Comeback { node: "a-1".to_owned(), flag: 0, on: 4..7, served });
        assert_eq!(status(&recording, "returning node"), expected, "{versions:?}");
    }
}

#[test]
fn without_a_majority_reads_values_and_connections_are_judged() {
    let statuses = |change: fn(&mut Recording)| {
        let mut recording = recording(Class::MajorityLoss, Way::Balancer, &[(3_000, ON)]);
        recording.connections.push(Connections {
            application: 0,
            from_us: 1_000_000,
            until_us: 8_000_000,
            opened: 5,
        });
        change(&mut recording);
        ["no read fails", "default value", "reconnects"].map(|part| status(&recording, part))
    };
    assert_eq!(statuses(|_| {}), [Kept, Kept, Kept]);
    assert_eq!(statuses(|it| it.looks[0].failed_reads = 1), [Broken, Kept, Kept]);
    assert_eq!(statuses(|it| it.looks[0].flags[0] = None), [Kept, Broken, Kept]);
    assert_eq!(statuses(|it| it.connections[0].opened = 6), [Kept, Kept, Broken]);
    assert_eq!(statuses(|it| it.sdks[0].poll_ms = Some(1_000)), [Kept, Kept, NotTested]);
    assert_eq!(statuses(|it| it.looks.clear()), [NotTested, NotTested, Kept]);
    let failed_read = |it: &mut Recording| {
        it.reads.push(Read {
            outcome: ReadOutcome::Failed { reason: String::new() },
            ..read(1, 1, 2_000..2_001)
        });
    };
    assert_eq!(statuses(failed_read), [Broken, Kept, Kept]);
}
