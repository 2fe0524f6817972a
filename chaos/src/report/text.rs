//! The report for the terminal, with the verdict last.

use std::fmt::Write as _;

use super::html::{count, time};
use super::{Report, stops};
use crate::availability::{Plane, percent};
use crate::check::applications::Experience;
use crate::recording::Ending;

pub(super) const APPLICATION_COLUMNS: [&str; 10] = [
    "region",
    "ended with",
    "evaluations",
    "wrong values",
    "default values",
    "older values",
    "median wait",
    "longest wait",
    "stops",
    "longest wait for a stop",
];

const NOT_TESTED: &str = "not tested";

impl Report {
    pub(crate) fn text(&self) -> String {
        let mut text =
            format!("{}: {:.0} s, seed {}, {}\n", self.scenario, self.duration_s, self.seed, self.build);
        for (name, plane) in self.planes() {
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
            let _ = writeln!(text, "    faults that cost any: {}", harmful_faults(plane));
        }
        for class in &self.classes {
            let _ = writeln!(
                text,
                "  {} x {}: {} bad reads, {} bad publishes; at most {:.0} ms without an acknowledged publish",
                class.installed, class.name, class.reads.bad, class.publishes.bad, class.write_gap.max_ms,
            );
        }
        for application in self.applications.iter().filter(|application| application.observed.is_some()) {
            let [region, _, evaluations, wrong, default, older, median, longest, stops, for_stop] =
                application_cells(application);
            let _ = writeln!(
                text,
                "  {} in {region}: {evaluations} evaluations; {wrong} wrong, {default} default and {older} older \
                 values; wait for a change: median {median}, longest {longest}; {stops} stops, longest \
                 wait: {for_stop}",
                application.name,
            );
        }
        for table in stops::tables(self) {
            text += &table.text();
        }
        for finding in &self.findings {
            let _ = writeln!(text, "  {:<12}{}", finding.status().word(), finding.check.promise);
            for line in finding.details().iter().flat_map(|detail| detail.lines()) {
                let _ = writeln!(text, "{:16}{line}", "");
            }
        }
        for shortfall in &self.shortfalls {
            let _ = writeln!(text, "  {:<12}{shortfall}", "SHORT");
        }
        text + &self.verdict.to_string()
    }
}

/// Returns the cells below [`APPLICATION_COLUMNS`].
pub(super) fn application_cells(application: &Experience) -> [String; 10] {
    let ending = match application.ending {
        Some(Ending::Code(code)) => format!("exit code {code}"),
        Some(Ending::Signal(signal)) => format!("signal {signal}"),
        Some(Ending::Killed) => "a kill by the harness".to_owned(),
        None => "unknown".to_owned(),
    };
    let mut counts = [NOT_TESTED; 4].map(str::to_owned);
    let mut waits = [NOT_TESTED; 2].map(str::to_owned);
    let mut stops = 0;
    let mut for_stop = NOT_TESTED.to_owned();
    if let Some(seen) = &application.observed {
        stops = seen.stop_wait.count as u64;
        if stops > 0 {
            for_stop = time(seen.stop_wait.max_ms);
        }
        counts = [seen.evaluations, seen.wrong_values, seen.default_values, seen.older_values].map(count);
        if seen.wait.count > 0 {
            waits = [seen.wait.p50_ms, seen.wait.max_ms].map(time);
        }
        if seen.unseen_changes > 0 {
            let _ = write!(waits[1], " or more (changes never seen: {})", seen.unseen_changes);
        }
    }
    let ([evaluations, wrong, default, older], [median, longest]) = (counts, waits);
    [
        application.region.clone(),
        ending,
        evaluations,
        wrong,
        default,
        older,
        median,
        longest,
        count(stops),
        for_stop,
    ]
}

/// Gives the bound over whole faults, such as `0 of 324; at least 99.079 % cost none`.
pub(super) fn harmful_faults(plane: &Plane) -> String {
    let Some(harmless) = plane.proved_harmless_faults else { return NOT_TESTED.to_owned() };
    format!("{} of {}; at least {} cost none", plane.harmful_faults, plane.faults, percent(harmless))
}
