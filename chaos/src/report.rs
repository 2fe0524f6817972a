//! The verdict of a run, as HTML, JSON, JUnit and Markdown. It depends only on the recording, so
//! `meridian-chaos check DIR` can apply a corrected check to an old run.

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};

use crate::availability::attempts::{self, Attempts};
use crate::availability::episodes::{self, Class};
use crate::availability::{self, Answer, Plane, Requests};
use crate::check::pipeline::{self, Progress};
use crate::check::stops::Stops;
use crate::check::{self, Finding, Status, watch_gaps};
use crate::delays::{Delays, Miss};
use crate::output::Output;
use crate::percentiles::Percentiles;
use crate::recording::{Elections, Fault, PlaneRequirements, Recording, Tally};
use crate::verdict::{Check, Verdict};

mod applications;
mod coverage;
mod directory;
mod html;
mod junit;
mod limits;
mod markdown;
mod tables;
mod text;
mod timeline;
mod unjudged;

use applications::Summary;
use coverage::Requirement;
pub(crate) use directory::Directory;
use directory::Files;
pub(crate) use unjudged::{Cause, Unjudged};

/// Check a recorded run again and rewrite its reports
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
    /// For how long a busy machine held the run up, in all.
    pub(crate) delay_ms: u64,
    pub(crate) regions: Vec<String>,
    pub(crate) reads: Plane,
    /// `None` if the run had none.
    pub(crate) linearizable_reads: Option<Plane>,
    pub(crate) publishes: Plane,
    pub(crate) attempts: Option<Attempts>,
    pub(crate) watch_gaps: Percentiles,
    pub(crate) applications: Vec<Summary>,
    pub(crate) tallies: Vec<Tally>,
    /// `None` if the scenario stops no flags.
    pub(crate) stops: Option<Stops>,
    pub(crate) pipeline: Vec<Progress>,
    pub(crate) elections: Vec<Elections>,
    #[serde(serialize_with = "with_status")]
    pub(crate) findings: Vec<Finding>,
    pub(crate) requirements: Vec<Requirement>,
    /// Reasons why the run is inconclusive.
    pub(crate) shortfalls: Vec<String>,
    pub(crate) classes: Vec<Class>,
    pub(crate) faults: Vec<Fault>,
    /// The chart, as SVG.
    #[serde(skip)]
    timeline: String,
}

pub fn run(args: &Args) -> anyhow::Result<Verdict> {
    let report = write(&args.dir)?;
    args.output.print(&report, &report.text())?;
    Ok(report.verdict)
}

/// Checks the recording in a directory and writes the reports beside it.
pub(crate) fn write(dir: &Path) -> anyhow::Result<Report> {
    let recording = Recording::load(dir)?;
    let report = Report::of(&recording);
    let files = Files {
        json: serde_json::to_string_pretty(&report)?,
        html: html::page(&report),
        junit: junit::of(&report),
        markdown: markdown::of(&report),
        timeline: Some(&report.timeline),
    };
    files.write(dir)?;
    Ok(report)
}

fn with_status<S: Serializer>(findings: &[Finding], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Row<'a> {
        #[serde(flatten)]
        finding: &'a Finding,
        status: Status,
    }
    serializer.collect_seq(findings.iter().map(|finding| Row { finding, status: finding.status() }))
}

impl Report {
    fn of(recording: &Recording) -> Self {
        let run = &recording.run;
        let end_us = recording.end.map_or(run.duration_us, |end| end.at_us);
        let duration_s = end_us as f64 / 1e6;
        let episodes = episodes::of(&recording.faults);
        let (reads, publishes) = (availability::reads(recording), availability::publishes(recording));
        let linearizable = availability::linearizable_reads(recording);
        let classes = episodes::classes(recording, &episodes, &reads.valid, &publishes.valid);

        let (delays, stops, pipeline) =
            (Delays::of(recording), Stops::of(recording), pipeline::progress(recording));
        let summary = |application| Summary::of(recording, application, stops.as_ref(), &pipeline);
        let applications: Vec<Summary> = recording.applications.iter().map(summary).collect();

        let mut findings = check::recording(recording);
        let mut requirements = coverage::requirements(recording);
        requirements.extend(applications.iter().filter_map(Summary::requirement));
        let bounds = &run.requires.write_gap;
        if !bounds.is_empty() {
            let bounded = classes.iter().filter_map(|class| Some((class, bounds.get(&class.name)?)));
            let excesses = bounded.clone().flat_map(|(class, bounds)| class.excesses(bounds));
            let judged = bounded.map(|(class, _)| class.write_gap.count).sum();
            findings.push(Finding::timed(
                "publishers wait no longer than required",
                judged,
                excesses.collect(),
            ));
        }
        let attempts = attempts::of(recording);
        if let Some(attempts) = &attempts {
            let judged = if attempts.has_ratio() { reads.valid.len() } else { 0 };
            findings.push(Finding::timed(
                "clients send few requests twice",
                judged,
                attempts.excesses().collect(),
            ));
        }
        let mut judge = |requests: &Requests, required: &PlaneRequirements, promise: &str, name: &str| {
            let plane = Plane::of(requests, &episodes, required, run.seed);
            let (judged, missed, shortfall) = match plane.answer(name, required) {
                Answer::NotAsked | Answer::Reached => (requests.valid.len(), None, None),
                Answer::Missed(text) => {
                    let excused = Plane::of(&requests.excused(&delays), &episodes, required, run.seed);
                    let is_excused = excused.answer(name, required) == Answer::Reached;
                    (requests.valid.len(), Some(Miss { text, is_excused }), None)
                }
                Answer::Open(why) => (0, None, Some(why)),
            };
            requirements.push(Requirement::new(format!("the run has enough {name}"), shortfall));
            if required.availability.is_some() {
                findings.push(Finding::timed(promise, judged, missed.into_iter().collect()));
            }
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
        for finding in findings.iter().filter(|finding| !finding.undecided.is_empty()) {
            let name = format!("the run decides whether {}", finding.check.promise);
            requirements.push(Requirement::new(name, Some(finding.undecided.join("; "))));
        }
        let shortfalls: Vec<String> = requirements.iter().filter_map(|it| it.shortfall.clone()).collect();
        let checks: Vec<Check> = findings.iter().map(|finding| finding.check.clone()).collect();

        Self {
            scenario: run.scenario.clone(),
            verdict: Verdict::of(&checks, &shortfalls),
            seed: run.seed,
            build: run.build.clone(),
            started_ms: run.started_ms,
            duration_s,
            delay_ms: delays.total_us() / 1_000,
            regions: run.regions.clone(),
            reads: data,
            linearizable_reads: linearizable,
            publishes: control,
            attempts,
            watch_gaps: watch_gaps::figures(recording),
            applications,
            tallies: recording.tallies.clone(),
            stops,
            pipeline,
            elections: recording.elections.clone(),
            findings,
            requirements,
            shortfalls,
            classes,
            faults: recording.faults.clone(),
            timeline: timeline::svg(&recording.faults, &reads.valid, &publishes.valid, end_us),
        }
    }

    /// Explains the verdict.
    fn sentence(&self) -> String {
        let count = |status| self.findings.iter().filter(|finding| finding.status() == status).count();
        let tested = self.findings.len() - count(Status::NotTested);
        let untested = match count(Status::NotTested) {
            0 => String::new(),
            1 => " 1 more was not tested.".to_owned(),
            untested => format!(" {untested} more were not tested."),
        };
        match self.verdict {
            Verdict::Pass => {
                format!(
                    "All {tested} tested promises were kept, and the run covered its requirements.{untested}"
                )
            }
            Verdict::Fail => {
                format!("{} of {tested} tested promises did not hold.{untested}", count(Status::Broken))
            }
            Verdict::Inconclusive => {
                "No promise was seen broken, but the run did not cover its requirements. This is not a pass."
                    .to_owned()
            }
        }
    }

    /// Returns the kinds of requests that the run has, by name.
    fn planes(&self) -> impl Iterator<Item = (&'static str, &Plane)> {
        let linearizable = self.linearizable_reads.iter().map(|plane| ("linearizable reads", plane));
        [("reads", &self.reads)].into_iter().chain(linearizable).chain([("publishes", &self.publishes)])
    }
}

#[cfg(test)]
mod tests;
