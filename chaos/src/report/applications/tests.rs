//! Two applications behind agents. The stop of 2 s is due within 3 s, and `quick` has it after 300 ms.

use crate::check::cases::{Case, acknowledged, fault, late, read};
use crate::recording::{
    Action, Application, ApplicationExit, End, Ending, Held, HeldRelease, Look, PipelineFlags, Recording,
    Sdk, Step, Stop, StopWait, Version, Way,
};
use crate::report::{Report, html, markdown, tables};
use crate::verdict::Verdict::{Fail, Inconclusive, Pass};

const ON: Option<bool> = Some(true);
const OFF: Option<bool> = Some(false);

/// Takes the last look of the application `shop`.
fn recording(at_ms: u64, value: Option<bool>) -> Recording {
    let (faults, reads) = (vec![fault(&[0], 1_000..8_000)], vec![read(1, 1, 20..30)]);
    let mut recording =
        Case { faults, reads, publishes: vec![acknowledged(1, 0..10)], ..Case::default() }.recording();
    let releases = vec![HeldRelease { version: 1, digest: recording.publishes[0].digest }];
    recording.held.push(Held { node: "a-1".to_owned(), environment: 0, releases });
    let family = || "flagd".to_owned();
    let release = Some(Version { version: 7, at_us: 2_000_000 });
    let (sent_us, ended_us) = (1_500_000, 2_500_000);
    recording.stops.push(Stop { flag: 0, family: family(), sent_us, ended_us, failure: None, release });
    for (application, name, last) in [(0, "quick", (2_300, OFF)), (1, "shop", (at_ms, value))] {
        recording.applications.push(Application {
            id: application,
            name: name.to_owned(),
            region: 0,
            command: String::new(),
            environment: 1,
            max_wait_ms: None,
        });
        let way = Way::Agent;
        recording.sdks.push(Sdk { application, family: family(), way, poll_ms: None, within_ms: 3_000 });
        recording.looks.extend([(0, ON), last].map(|(at_ms, value)| Look {
            application,
            at_us: at_ms * 1_000,
            flags: vec![value],
            failed_reads: 0,
            pipeline: None,
        }));
        recording.application_exits.push(ApplicationExit {
            application,
            at_us: 10_000_000,
            is_early: false,
            ending: Ending::Code(0),
            dropped: 0,
            output_tail: String::new(),
        });
    }
    recording
}

fn changed(mut recording: Recording, change: fn(&mut Recording)) -> Recording {
    change(&mut recording);
    recording
}

fn rows(report: &Report) -> Vec<String> {
    tables::applications(report).into_iter().flat_map(|table| table.rows).map(|row| row.join("|")).collect()
}

#[test]
fn each_application_has_its_own_slowest_stop_and_verdict() {
    let busy = |it: &mut Recording| it.reads.push(late(3_000..3_500));
    let on_time = || recording(5_000, OFF);
    for (recording, verdict, row) in [
        (on_time(), Pass, "1|3.0 s|3.0 s|PASS"),
        (recording(5_500, OFF), Fail, "1|3.5 s|3.0 s|FAIL|broken: a stop reaches"),
        (recording(9_000, ON), Fail, "1|not in 7.0 s|3.0 s|FAIL|broken: a stop reaches"),
        (changed(on_time(), busy), Pass, "1|3.0 s|3.0 s|PASS"),
        (changed(recording(5_500, OFF), busy), Inconclusive, "1|3.5 s|3.0 s|INCONCLUSIVE|undecided: a stop"),
        (changed(recording(5_501, OFF), busy), Fail, "1|3.5 s|3.0 s|FAIL|broken: a stop reaches"),
        (recording(4_000, ON), Inconclusive, "0|not tested|3.0 s|INCONCLUSIVE|no stop was tested"),
        // No flag of its family was stopped.
        (
            changed(on_time(), |it| it.sdks[1].family = "unleash".to_owned()),
            Inconclusive,
            "0|not tested|3.0 s|INCONCLUSIVE|no stop was tested",
        ),
        (
            changed(on_time(), |it| it.looks[2].flags.push(None)),
            Fail,
            "1|3.0 s|3.0 s|FAIL|broken: no SDK gives a default value",
        ),
        (
            changed(on_time(), |it| it.application_exits[1].ending = Ending::Code(3)),
            Fail,
            "1|3.0 s|3.0 s|FAIL|broken: the application shop runs to the end",
        ),
    ] {
        let report = Report::of(&recording);
        let rows = rows(&report);
        assert!(rows[0].starts_with("quick|agent|1|300 ms|3.0 s|PASS"), "{rows:?}");
        assert!(rows[1].starts_with(&format!("shop|agent|{row}")), "{rows:?}");
        assert_eq!(report.verdict, verdict, "{}", report.text());
    }
}

#[test]
fn no_application_passes_on_a_history_with_gaps() {
    let recording = Recording { end: Some(End { at_us: 10_000_000, dropped: 1 }), ..recording(2_100, OFF) };
    assert_eq!(
        rows(&Report::of(&recording))[1],
        "shop|agent|1|100 ms|3.0 s|INCONCLUSIVE|the history has gaps"
    );
}

#[test]
fn stops_of_the_pipeline_count_only_where_they_have_a_deadline() {
    let mut recording = recording(9_000, OFF);
    recording.looks[2].pipeline = Some(PipelineFlags::FIRST);
    let flags = PipelineFlags::FIRST.after(Action::Stop);
    recording.looks[3].pipeline = Some(flags);
    let family = "flagd".to_owned();
    recording.steps.push(Step {
        family,
        action: Action::Stop,
        flags,
        sent_us: 0,
        ended_us: 0,
        failure: None,
    });
    for (required, row) in [(None, "shop|agent|1|7.0 s|"), (Some(1), "shop|agent|2|9.0 s|")] {
        recording.run.requires.min_pipeline_stops = required;
        let rows = rows(&Report::of(&recording));
        assert!(rows[1].starts_with(row), "{rows:?}");
    }
}

#[test]
fn application_that_stops_its_own_flags_has_the_same_row() {
    let mut recording = Recording { sdks: vec![], stops: vec![], looks: vec![], ..recording(0, ON) };
    recording.applications[1].max_wait_ms = Some(2_000);
    recording.stop_waits =
        [80, 2_400].map(|took_ms| StopWait { application: 1, at_us: 5_000_000, took_ms }).into();
    assert_eq!(
        rows(&Report::of(&recording)),
        ["quick||||PASS|", "shop|2|2.4 s|2.0 s|FAIL|broken: the application shop sees each stop in time"]
    );
}

#[test]
fn every_form_begins_with_the_applications_and_keeps_their_names_text() {
    let mut recording = recording(5_500, OFF);
    recording.applications[1].name = "<i>|\"".to_owned();
    let report = Report::of(&recording);
    let (page, summary) = (html::page(&report), markdown::of(&report));
    for (form, lead, load) in [
        (&report.text(), "\n  Applications:\n", "reads: "),
        (&page, "<main>\n<section>\n<h2>Applications</h2>", "<h2>Reads "),
        (&summary, "\n**Applications:**\n", "| requests |"),
    ] {
        let places = [lead, "slowest stop", "How long a stop took", load].map(|part| form.find(part));
        assert!(places[0].is_some() && places.is_sorted(), "{form}");
        assert!(!form.contains("What applications evaluated"), "{form}");
    }
    assert!(!page.contains("<i>|") && page.contains("<th>&lt;i&gt;|&quot;</th>"), "{page}");
    assert!(summary.contains("| fault | token and stop | quick | \\<i\\>\\|\" |"), "{summary}");
    assert!(summary.contains("| 1.0 s | 300 ms | 3.5 s LATE |"), "{summary}");
}
