//! Says what a run cannot show, because a reader takes a figure with many nines for a promise about production.

use super::Report;
use super::html::{count, time};
use crate::availability::without_majority_us;

pub(super) const TITLE: &str = "What this run cannot show";

pub(super) fn of(report: &Report) -> Vec<String> {
    let mut limits = vec![
        "All nodes share one machine, and the links between regions are simulated.".to_owned(),
        "The bounds hold for these faults at this rate. Other faults, longer ones and mistakes of operators \
         are not in them."
            .to_owned(),
        "Requests go through the Rust client, which changes nodes when one fails. A client that knows only \
         one node fares worse."
            .to_owned(),
    ];
    if let Some(harmless) = report.reads.proved_harmless_faults {
        limits.push(format!(
            "Failures come with faults, so the run has {} trials, not one for each request. Up to {:.1} % of \
             such faults may cost a read.",
            count(report.reads.faults),
            // Rounds up, because this is an upper bound.
            ((1.0 - harmless) * 1e3).ceil() / 10.0
        ));
    }
    let outages = report.faults.iter().filter_map(|fault| fault.outage_us());
    let down_us: u64 = outages.map(|(from_us, until_us)| until_us - from_us).sum();
    if down_us > 0 {
        limits.push(format!(
            "All nodes were down or starting for {:.0} s in all. The {} reads of that time are not counted. \
             The evaluations and waits of applications are.",
            down_us as f64 / 1e6,
            count(report.reads.in_outages)
        ));
    }
    let losses = report.faults.iter().filter_map(without_majority_us);
    let lost_us: u64 = losses.map(|(from_us, until_us)| until_us - from_us).sum();
    if lost_us > 0 {
        limits.push(format!(
            "There was no majority for {:.0} s in all. No flag could be stopped then. An SDK with the last change \
             counts as current in that time.",
            lost_us as f64 / 1e6
        ));
    }
    if report.delay_ms > 0 {
        limits.push(format!(
            "The machine was busy, and held the run up for {} in all. The measured times include that delay.",
            time(report.delay_ms as f64)
        ));
    }
    limits
}
