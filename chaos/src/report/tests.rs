//! Synthetic runs: a passing one, and variants with one defect each.

#![allow(clippy::unwrap_used)]
use std::io::Write as _;

use super::*;
use crate::document::Digest;
use crate::random::Random;
use crate::recording::{
    self, Bounds, Change, Delivery, Demand, End, Event, FaultOutcome, Held, HeldRelease, PlaneRequirements,
    Publish, PublishOutcome, Read, ReadOutcome, Requirements, Run, WatchLink,
};

const MS: u64 = 1_000;
const END_MS: u64 = 120_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    Nothing,
    /// A linearizable read sees the past.
    Stale,
    /// A node forgets its newest release.
    Forgotten,
    /// Reads fail for two seconds after one fault.
    Outage,
    /// A required fault is not proved.
    NoFault,
    /// The load is too small to show anything.
    Idle,
}

/// Two publishes and 100 reads a second. Faults delay publishes, but not reads.
fn events(defect: Defect) -> Vec<Event> {
    let mut random = Random::new(7, 9);
    let mut events = vec![Event::Run(Box::new(Run {
        scenario: "made-up".to_owned(),
        seed: 7,
        build: "meridian 0.1.0 <test>".to_owned(),
        started_ms: 1_797_000_000_000,
        duration_us: END_MS * MS,
        regions: ["us-east", "eu-west", "ap-south"].map(str::to_owned).to_vec(),
        requires: Requirements {
            faults: [("kill".to_owned(), 3), ("region-loss".to_owned(), 2)].into(),
            data: PlaneRequirements { min_requests: 9_000, availability: Some(0.999) },
            linearizable: PlaneRequirements { min_requests: 1_000, availability: Some(0.99) },
            control: PlaneRequirements { min_requests: 100, availability: None },
            max_staleness_ms: Some(5_000),
            visible_within_ms: Some(2_000),
            watch_gap_ms: None,
            min_deliveries: 0,
            write_gap: [("kill".to_owned(), Bounds { p50_ms: Some(5_000.0), p99_ms: None })].into(),
            elections: [].into(),
            min_pipeline_stops: None,
            change_within_ms: None,
        },
    }))];
    let kinds = ["kill", "region-loss", "kill", "slow-link", "region-loss", "kill"];
    let starts_ms: Vec<u64> = (0..6).map(|number| 10_000 + number * 18_000).collect();
    for (number, (class, at_ms)) in kinds.into_iter().zip(&starts_ms).enumerate() {
        let change = |at_ms| Some(Change { dispatched_us: at_ms * MS, acknowledged_us: (at_ms + 40) * MS });
        let outcome = if defect == Defect::NoFault && number == 2 {
            FaultOutcome::Indeterminate { why: "the process was still there".to_owned() }
        } else {
            FaultOutcome::Installed { proof: format!("{} packets dropped", 100 + number) }
        };
        events.push(Event::Fault(Fault {
            class: class.to_owned(),
            target: "node-1 (leader)".to_owned(),
            amid: None,
            regions: vec![0],
            is_outage: false,
            required: true,
            install: change(*at_ms),
            heal: change(at_ms + 6_000),
            outcome,
        }));
    }

    // Version n is acknowledged at acknowledged_ms[n - 1].
    let mut acknowledged_ms = Vec::new();
    let document = |version: u64| -> Digest { crate::document::digest(&version.to_be_bytes()) };
    events.push(Event::WatchLink(WatchLink {
        client: 1,
        region: 1,
        environment: 0,
        connected: true,
        at_us: 0,
    }));
    for (version, sent_ms) in (1..).zip((0..END_MS - 2_000).step_by(500)) {
        let held_up = starts_ms.iter().find(|start_ms| (**start_ms..**start_ms + 1_500).contains(&sent_ms));
        let free_ms = held_up.map_or(sent_ms, |start_ms| start_ms + 1_500);
        // One after the other, as from one publisher.
        let sent_ms = sent_ms.max(acknowledged_ms.last().copied().unwrap_or(0));
        let ended_ms = free_ms.max(sent_ms) + random.within(80..110);
        acknowledged_ms.push(ended_ms);
        let digest = document(version);
        events.push(Event::Publish(Publish {
            client: 0,
            environment: 0,
            expect_version: None,
            digest,
            intended_us: sent_ms * MS,
            sent_us: sent_ms * MS,
            ended_us: ended_ms * MS,
            outcome: PublishOutcome::Acknowledged { version, digest },
        }));
        let at_us = (ended_ms + 60) * MS;
        events.push(Event::Delivery(Delivery {
            client: 1,
            region: 1,
            environment: 0,
            version,
            digest,
            at_us,
        }));
    }

    let pause_ms = if defect == Defect::Idle { 200 } else { 10 };
    for (number, sent_ms) in (1_000..END_MS - 1_000).step_by(pause_ms).enumerate() {
        let mut version = acknowledged_ms.partition_point(|ms| *ms < sent_ms) as u64;
        let demand = if number % 5 == 0 { Demand::Linearizable } else { Demand::Any };
        if defect == Defect::Stale && number == 5_000 {
            version -= 1;
        }
        let took_us = if demand == Demand::Linearizable { 80_000 } else { 400 } + random.within(0..4) * MS;
        let out = defect == Defect::Outage && (28_000..30_000).contains(&sent_ms);
        let outcome = if out {
            ReadOutcome::Failed { reason: "no node could answer".to_owned() }
        } else {
            ReadOutcome::Good { version, digest: document(version), node: 2, staleness_ms: Some(400) }
        };
        events.push(Event::Read(Read {
            client: 100 + number as u32 % 50,
            region: 2,
            environment: 0,
            demand,
            intended_us: sent_ms * MS,
            sent_us: sent_ms * MS,
            ended_us: sent_ms * MS + took_us,
            outcome,
        }));
    }

    for node in ["node-1", "node-2", "node-3"] {
        let forgotten = usize::from(defect == Defect::Forgotten && node == "node-3");
        let versions = 1..=(acknowledged_ms.len() - forgotten) as u64;
        let releases = versions.map(|version| HeldRelease { version, digest: document(version) }).collect();
        events.push(Event::Held(Held { node: node.to_owned(), environment: 0, releases }));
    }
    events.push(Event::End(End { at_us: END_MS * MS, dropped: 0 }));
    events
}

fn record(dir: &Path, defect: Defect) {
    let mut file = std::io::BufWriter::new(std::fs::File::create(dir.join(recording::FILE)).unwrap());
    for event in events(defect) {
        writeln!(file, "{}", serde_json::to_string(&event).unwrap()).unwrap();
    }
    file.flush().unwrap();
}

#[test]
fn report_names_each_defect() {
    for (defect, verdict, reported) in [
        (Defect::Nothing, Verdict::Pass, "All 15 tested promises were kept"),
        (Defect::Stale, Verdict::Fail, "Broken: publishes and linearizable reads have one order"),
        (Defect::Forgotten, Verdict::Fail, "Broken: no acknowledged publish is lost, on any node"),
        (Defect::Outage, Verdict::Fail, "Broken: reads are as available as required"),
        (
            Defect::NoFault,
            Verdict::Inconclusive,
            "2 of 3 faults of the kind kill were proved to be there: the process",
        ),
        (Defect::Idle, Verdict::Inconclusive, "of at least 9000 reads were sent"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        record(dir.path(), defect);
        let report = write(dir.path()).unwrap();
        assert_eq!(report.verdict, verdict, "{defect:?}: {}", report.text());
        let page = std::fs::read_to_string(dir.path().join("report.html")).unwrap();
        assert!(page.contains(reported), "{defect:?}: {}", report.text());
        assert!(page.contains("meridian 0.1.0 &lt;test&gt;") && !page.contains("<test>"));
        let json = std::fs::read_to_string(dir.path().join("report.json")).unwrap();
        let json: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert_eq!(json["verdict"], verdict.to_string().to_lowercase());

        let junit = std::fs::read_to_string(dir.path().join("junit.xml")).unwrap();
        assert_eq!(junit.matches("<testcase ").count(), report.findings.len() + report.requirements.len());
        assert_eq!(junit.contains("<failure "), verdict == Verdict::Fail, "{junit}");
        assert_eq!(junit.contains("<error "), verdict == Verdict::Inconclusive, "{junit}");
        let summary = std::fs::read_to_string(dir.path().join("summary.md")).unwrap();
        assert!(summary.starts_with(&format!("## {verdict}: made-up")) && !summary.contains(" <test>"));
        assert!(page.contains(&std::fs::read_to_string(dir.path().join("timeline.svg")).unwrap()));
    }
}

#[test]
fn busy_machine_excuses_only_deadlines_that_it_made_the_run_miss() {
    // Each tenth read leaves this late. A read has one second.
    for (defect, late_ms, verdict) in [
        (Defect::Nothing, 100, Verdict::Pass),
        (Defect::Nothing, 1_000, Verdict::Inconclusive),
        (Defect::Idle, 100, Verdict::Inconclusive),
        // These reads fail at once, so no deadline is at issue.
        (Defect::Outage, 100, Verdict::Fail),
        (Defect::Stale, 100, Verdict::Fail),
        (Defect::Forgotten, 100, Verdict::Fail),
    ] {
        let mut recording = Recording::default();
        events(defect).into_iter().for_each(|event| recording.add(event));
        recording.reads.iter_mut().skip(1).step_by(10).for_each(|read| read.intended_us -= late_ms * MS);
        let report = Report::of(&recording);
        assert_eq!(report.verdict, verdict, "{defect:?}, {late_ms} ms: {}", report.text());
        assert_eq!(report.text().contains("the busy machine may have caused"), late_ms == 1_000);
        assert!(markdown::of(&report).contains("The machine was busy, and held the run up"));
    }
}

#[test]
fn run_without_requests_never_passes() {
    assert_eq!(Report::of(&check::cases::Case::default().recording()).verdict, Verdict::Inconclusive);
}

#[test]
fn run_without_a_failure_still_has_a_bound_over_faults() {
    let mut recording = Recording::default();
    events(Defect::Nothing).into_iter().for_each(|event| recording.add(event));
    recording.faults[0].is_outage = true;
    let report = Report::of(&recording);
    for text in [html::page(&report), markdown::of(&report)] {
        assert!(text.contains("0 of 6; at least 60.696 % cost none"), "{text}");
        assert!(text.contains("6 trials, not one for each request. Up to 39.4 % of"), "{text}");
        assert!(text.contains("down or starting for 6 s in all. The 484 reads of that time"), "{text}");
    }
}

#[test]
fn untested_promise_is_called_so_everywhere_and_passes() {
    const PROMISE: &str = "a watch that loses its node has another one in time";
    let mut recording = Recording::default();
    events(Defect::Nothing).into_iter().for_each(|event| recording.add(event));
    // Too few reads for a ratio.
    let counted =
        |at_us, reads| recording::Attempts { region: 0, at_us, reads, attempts: reads, answered: reads };
    recording.attempts = vec![counted(1, 0), counted(2, 10)];
    let report = Report::of(&recording);
    let page = html::page(&report);
    assert_eq!(report.verdict, Verdict::Pass);
    for promise in [PROMISE, "clients send few requests twice"] {
        assert!(report.text().contains(&format!("not tested  {promise}")));
        assert!(page.contains(&format!("<b>not tested</b> <span>{promise}")));
        assert!(markdown::of(&report).contains(&format!("| not tested | {promise} |")));
        assert!(junit::of(&report).contains(&format!("name=\"{promise}\"><skipped message=\"not tested\"")));
        let json = serde_json::to_value(&report).unwrap();
        let finding =
            json["findings"].as_array().unwrap().iter().find(|it| it["promise"] == promise).unwrap();
        assert_eq!((&finding["status"], &finding["kept"]), (&"not-tested".into(), &true.into()));
    }
    assert!(page.contains("Requests answered: 100 %") && !page.contains("for each read"));
}

#[test]
fn output_of_a_node_stays_text() {
    let mut recording = Recording::default();
    let why = "<b>&\"\u{1b}[31m\0\n```\n# title".to_owned();
    recording.breakdowns.push(recording::Breakdown { at_us: 0, why });
    let report = Report::of(&recording);
    let page = html::page(&report);
    for markup in [page, junit::of(&report)] {
        assert!(markup.contains("&lt;b&gt;&amp;&quot;\u{fffd}[31m\u{fffd}\n"), "{markup}");
    }
    assert!(markdown::of(&report).contains("\n    ```\n    # title\n"));
}
