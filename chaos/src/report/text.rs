//! The report for the terminal, with the applications first and the verdict last.

use std::fmt::Write as _;

use super::{Report, tables};
use crate::availability::{Plane, percent};

const NOT_TESTED: &str = "not tested";

impl Report {
    pub(crate) fn text(&self) -> String {
        let mut text =
            format!("{}: {:.0} s, seed {}, {}\n", self.scenario, self.duration_s, self.seed, self.build);
        for table in tables::applications(self).into_iter().chain(tables::details(self)) {
            text += &table.text();
        }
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

/// Gives the bound over whole faults, such as `0 of 324; at least 99.079 % cost none`.
pub(super) fn harmful_faults(plane: &Plane) -> String {
    let Some(harmless) = plane.proved_harmless_faults else { return NOT_TESTED.to_owned() };
    format!("{} of {}; at least {} cost none", plane.harmful_faults, plane.faults, percent(harmless))
}
