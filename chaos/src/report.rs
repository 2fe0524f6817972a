//! The verdict of a run, as `report.html` and `report.json`. It depends only on the recording, so
//! `meridian-chaos check DIR` can apply a corrected check to an old run.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Serialize;

use crate::availability::attempts::{self, Attempts};
use crate::availability::episodes::{self, Class};
use crate::availability::{self, Answer, Plane, Requests, percent};
use crate::check::{self, Finding, watch_gaps};
use crate::output::Output;
use crate::percentiles::Percentiles;
use crate::recording::{Fault, PlaneRequirements, Recording};
use crate::verdict::{self, Check, Verdict};

mod coverage;
mod html;
mod timeline;

/// Check a recorded run again and rewrite its report
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Directory of history.jsonl
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// Format of the result
    #[arg(long, value_enum, default_value_t)]
    output: Output,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) scenario: String,
    pub(crate) verdict: Verdict,
    pub(crate) seed: u64,
    pub(crate) build: String,
    /// Unix milliseconds.
    pub(crate) started_ms: u64,
    pub(crate) duration_s: f64,
    pub(crate) regions: Vec<String>,
    pub(crate) reads: Plane,
    /// `None` if the run had none.
    pub(crate) linearizable_reads: Option<Plane>,
    pub(crate) publishes: Plane,
    pub(crate) attempts: Option<Attempts>,
    pub(crate) watch_gaps: Percentiles,
    pub(crate) findings: Vec<Finding>,
    /// Reasons why the run is inconclusive.
    pub(crate) shortfalls: Vec<String>,
    pub(crate) classes: Vec<Class>,
    pub(crate) faults: Vec<Fault>,
}

pub fn run(args: &Args) -> anyhow::Result<Verdict> {
    let report = write(&args.dir)?;
    args.output.print(&report, &report.text())?;
    Ok(report.verdict)
}

/// Checks the recording in a directory and writes the report beside it.
pub(crate) fn write(dir: &Path) -> anyhow::Result<Report> {
    let recording = Recording::load(dir)?;
    let (report, page) = Report::of(&recording);
    for (name, content) in [("report.json", serde_json::to_string_pretty(&report)?), ("report.html", page)] {
        let file = dir.join(name);
        std::fs::write(&file, content).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(report)
}

impl Report {
    /// Returns the report and its HTML page.
    fn of(recording: &Recording) -> (Self, String) {
        let run = &recording.run;
        let end_us = recording.end.map_or(run.duration_us, |end| end.at_us);
        let duration_s = end_us as f64 / 1e6;
        let episodes = episodes::of(&recording.faults);
        let (reads, publishes) = (availability::reads(recording), availability::publishes(recording));
        let linearizable = availability::linearizable_reads(recording);
        let classes = episodes::classes(recording, &episodes, &reads.valid, &publishes.valid);

        let mut findings = check::recording(recording);
        let mut shortfalls = coverage::shortfalls(recording);
        let bounds = &run.requires.write_gap;
        if !bounds.is_empty() {
            let bounded = classes.iter().filter_map(|class| Some((class, bounds.get(&class.name)?)));
            let excesses = bounded.clone().flat_map(|(class, bounds)| class.excesses(bounds));
            let check = Check::new("publishers wait no longer than required", excesses);
            let judged = bounded.map(|(class, _)| class.write_gap.count).sum();
            findings.push(Finding { check, judged, undecided: Vec::new() });
        }
        let attempts = attempts::of(recording);
        if let Some(attempts) = &attempts {
            let check = Check::new("clients send few requests twice", attempts.excesses());
            findings.push(Finding { check, judged: reads.valid.len(), undecided: Vec::new() });
        }
        let mut judge = |requests: &Requests, required, promise, name| {
            let plane = Plane::of(requests, &episodes, required, run.seed);
            let missed = match plane.answer(name, required) {
                Answer::NotAsked => return plane,
                Answer::Reached => None,
                Answer::Missed(why) => Some(why),
                Answer::Open(why) => {
                    shortfalls.push(why);
                    return plane;
                }
            };
            let check = Check::new(promise, missed);
            findings.push(Finding { check, judged: requests.valid.len(), undecided: Vec::new() });
            plane
        };
        let requires = &run.requires;
        let data = judge(&reads, &requires.data, "reads are as available as required", "reads");
        let asks_for_proof =
            !linearizable.valid.is_empty() || requires.linearizable != PlaneRequirements::default();
        let linearizable = asks_for_proof.then(|| {
            let promise = "linearizable reads are as available as required";
            judge(&linearizable, &requires.linearizable, promise, "linearizable reads")
        });
        let control =
            judge(&publishes, &requires.control, "publishes are as available as required", "publishes");
        shortfalls.extend(findings.iter().flat_map(|finding| finding.undecided.iter().cloned()));
        let checks: Vec<Check> = findings.iter().map(|finding| finding.check.clone()).collect();

        let report = Self {
            scenario: run.scenario.clone(),
            verdict: Verdict::of(&checks, &shortfalls),
            seed: run.seed,
            build: run.build.clone(),
            started_ms: run.started_ms,
            duration_s,
            regions: run.regions.clone(),
            reads: data,
            linearizable_reads: linearizable,
            publishes: control,
            attempts,
            watch_gaps: watch_gaps::figures(recording),
            findings,
            shortfalls,
            classes,
            faults: recording.faults.clone(),
        };
        let page =
            html::page(&report, &timeline::svg(&recording.faults, &reads.valid, &publishes.valid, end_us));
        (report, page)
    }

    pub(crate) fn text(&self) -> String {
        let mut text =
            format!("{}: {:.0} s, seed {}, {}\n", self.scenario, self.duration_s, self.seed, self.build);
        let linearizable = self.linearizable_reads.iter().map(|plane| ("linearizable reads", plane));
        let planes = [("reads", &self.reads)].into_iter().chain(linearizable);
        for (name, plane) in planes.chain([("publishes", &self.publishes)]) {
            let Some(availability) = plane.availability else { continue };
            let _ = writeln!(
                text,
                "  {name}: {} of {} good, {} bad; at least {} with 95 % confidence; ms: p50 {:.1}, p99 {:.1}, max {:.1}",
                percent(availability),
                plane.valid,
                plane.bad,
                percent(plane.proved),
                plane.latency.p50_ms,
                plane.latency.p99_ms,
                plane.latency.max_ms,
            );
        }
        for class in &self.classes {
            let _ = writeln!(
                text,
                "  {} x {}: {} bad reads, {} bad publishes; at most {:.0} ms without an acknowledged publish",
                class.installed, class.name, class.reads.bad, class.publishes.bad, class.write_gap.max_ms,
            );
        }
        let checks: Vec<Check> = self.findings.iter().map(|finding| finding.check.clone()).collect();
        text + &verdict::text(self.verdict, &checks, &self.shortfalls)
    }
}

#[cfg(test)]
mod tests;
