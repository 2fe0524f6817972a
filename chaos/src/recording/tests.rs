#![allow(clippy::unwrap_used)]
use std::io::Write as _;

use super::*;

fn run() -> Run {
    Run { scenario: "calm".to_owned(), seed: 7, regions: vec!["us".to_owned()], ..Run::default() }
}

fn read(version: u64) -> Read {
    Read {
        client: 1,
        region: 0,
        environment: 2,
        demand: Demand::MaxStalenessMs(500),
        intended_us: 10,
        sent_us: 11,
        ended_us: 12,
        outcome: ReadOutcome::Good { version, digest: [7; 32], node: 3, staleness_ms: None },
    }
}

#[tokio::test]
async fn recording_round_trips() {
    let dir = tempfile::tempdir().unwrap();
    let (recorder, writing) = start(dir.path(), run()).unwrap();
    let change = |at| Some(Change { dispatched_us: at, acknowledged_us: at + 1 });
    let outcome = PublishOutcome::Acknowledged { version: 1, digest: [7; 32] };
    let publish = Publish {
        client: 9,
        environment: 2,
        expect_version: Some(0),
        digest: [7; 32],
        intended_us: 1,
        sent_us: 1,
        ended_us: 2,
        outcome,
    };
    let fault = Fault {
        class: "process-kill".to_owned(),
        target: "node 1".to_owned(),
        amid: Some("pause".to_owned()),
        regions: vec![0],
        is_outage: true,
        required: true,
        install: change(5),
        heal: change(7),
        outcome: FaultOutcome::Installed { proof: "process 12 is gone".to_owned() },
    };
    let held = Held {
        node: "node 1".to_owned(),
        environment: 2,
        releases: vec![HeldRelease { version: 1, digest: [7; 32] }],
    };
    recorder.record(publish.clone());
    recorder.record(read(1));
    recorder.record(fault.clone());
    recorder.record(held.clone());
    assert_eq!(writing.end().await.unwrap(), 0);

    let recording = Recording::load(dir.path()).unwrap();
    assert_eq!(recording.run, run());
    assert_eq!((recording.reads, recording.publishes), (vec![read(1)], vec![publish]));
    assert_eq!((recording.faults, recording.held), (vec![fault], vec![held]));
    assert_eq!(recording.end.unwrap().dropped, 0);
}

#[tokio::test]
async fn full_queue_counts_dropped_events() {
    let dir = tempfile::tempdir().unwrap();
    let (recorder, writing) = start(dir.path(), run()).unwrap();
    // Far more than any disk writes in the time that it takes to record them.
    let recorded = 300_000;
    (0..recorded).for_each(|_| recorder.record(read(1)));
    let dropped = writing.end().await.unwrap();
    assert!(dropped > 0);
    let recording = Recording::load(dir.path()).unwrap();
    assert_eq!((recording.reads.len() as u64 + dropped, recording.end.unwrap().dropped), (recorded, dropped));
}

#[test]
fn load_tolerates_only_torn_last_line() {
    let line = |event: Event| serde_json::to_string(&event).unwrap();
    let first = line(Event::Run(Box::new(run())));
    let good = line(read(1).into());
    let end = line(Event::End(End { at_us: 99, dropped: 0 }));
    let half = &good[..30];
    for (lines, expected) in [
        (vec![&*first, &good, &end], Ok(true)),
        (vec![&first, &good], Ok(false)),
        (vec![&first, &good, half], Ok(false)),
        (vec![], Err("does not name its scenario")),
        (vec![&first, half, &good], Err("line 2 of history.jsonl is not an event")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let mut file = std::fs::File::create(dir.path().join(FILE)).unwrap();
        write!(file, "{}", lines.join("\n")).unwrap();
        match (Recording::load(dir.path()), expected) {
            (Ok(recording), Ok(ended)) => assert_eq!(recording.end.is_some(), ended),
            (Err(error), Err(expected)) => assert!(error.to_string().contains(expected), "{error}"),
            (loaded, _) => panic!("{lines:?}: {loaded:?}"),
        }
    }
}
