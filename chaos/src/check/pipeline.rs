//! Each SDK gives only what the pipeline has written, and gets the pipeline's stops in time. This check also measures for how
//! long an SDK is current, because a read of an old config succeeds too.
//!
//! Times count from a step's acknowledgement. Faults excuse nothing.

use std::collections::HashMap;
use std::slice;

use serde::Serialize;

use super::stops::{looks_of, name_of};
use super::{Finding, seconds};
use crate::delays::{Delays, Miss};
use crate::recording::{Action, PipelineFlags, Recording, Sdk, Step, Way};

#[cfg(test)]
mod tests;

/// An SDK is current while it lacks no step that is older than this, plus its interval of polls. Nodes have the same bound.
const CURRENT_WITHIN_MS: u64 = 5_000;

/// What one SDK got of the pipeline.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Progress {
    pub(crate) application: String,
    pub(crate) way: Way,
    /// From its first look to its last.
    pub(crate) observed_us: u64,
    pub(crate) current_us: u64,
    pub(crate) stops: usize,
    /// A stop has arrived when the SDK has it or a later step.
    pub(crate) longest_wait_ms: Option<u64>,
    looks: usize,
    #[serde(skip)]
    wrong: Vec<String>,
    #[serde(skip)]
    late: Vec<Miss>,
}

struct Sighting {
    at_us: u64,
    /// The number of steps that the SDK has.
    steps: usize,
}

pub(crate) fn progress(recording: &Recording) -> Vec<Progress> {
    progress_of(recording, &recording.sdks)
}

pub(super) fn check(recording: &Recording) -> Vec<Finding> {
    judge(recording, &progress(recording))
}

pub(super) fn check_sdk(recording: &Recording, sdk: &Sdk) -> Vec<Finding> {
    judge(recording, &progress_of(recording, slice::from_ref(sdk)))
}

fn progress_of(recording: &Recording, sdks: &[Sdk]) -> Vec<Progress> {
    // A step that is missing in the history would look like a wrong value.
    if !recording.is_whole() {
        return Vec::new();
    }
    let delays = Delays::of(recording);
    sdks.iter().map(|sdk| Progress::of(recording, sdk, &delays)).collect()
}

fn judge(recording: &Recording, all: &[Progress]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let looks = all.iter().map(|it| it.looks).sum();
    if looks > 0 {
        let wrong = all.iter().flat_map(|it| it.wrong.clone()).collect();
        findings.push(Finding::new("no SDK gives a wrong value", looks, wrong));
    }
    if let Some(least) = recording.run.requires.min_pipeline_stops {
        let late = all.iter().flat_map(|it| it.late.clone()).collect();
        let stops = all.iter().map(|it| it.stops).sum();
        let mut finding = Finding::timed("each stop of the pipeline reaches each SDK in time", stops, late);
        for Progress { application, stops, .. } in all.iter().filter(|it| it.stops < least) {
            finding
                .undecided
                .push(format!("{application} met {stops} of at least {least} stops of the pipeline"));
        }
        if all.is_empty() {
            finding.undecided.push("the history has no SDK that follows the pipeline".to_owned());
        }
        findings.push(finding);
    }
    findings
}

impl Progress {
    fn of(recording: &Recording, sdk: &Sdk, delays: &Delays) -> Self {
        let mut acknowledged = Vec::new();
        let mut written = HashMap::from([(PipelineFlags::FIRST, 0)]);
        for step in recording.steps.iter().filter(|step| step.family == sdk.family) {
            // A step that has failed may have been made.
            written.insert(step.flags, acknowledged.len() + 1);
            if step.failure.is_none() {
                acknowledged.push(step);
            }
        }
        let application = name_of(recording, sdk.application);
        let mut sightings = Vec::new();
        let mut wrong = Vec::new();
        for look in looks_of(recording, sdk.application) {
            let Some(flags @ PipelineFlags { build, banner }) = look.pipeline else { continue };
            match written.get(&flags) {
                Some(&steps) => sightings.push(Sighting { at_us: look.at_us, steps }),
                None => wrong.push(format!(
                    "{application} at {}: no release has build {build} with banner {banner}",
                    seconds(look.at_us)
                )),
            }
        }
        let mut progress = Self {
            application,
            way: sdk.way,
            observed_us: 0,
            current_us: 0,
            stops: 0,
            longest_wait_ms: None,
            looks: sightings.len() + wrong.len(),
            wrong,
            late: Vec::new(),
        };
        progress.add_times(sdk, &acknowledged, &sightings);
        progress.add_stops(sdk, &acknowledged, &sightings, delays);
        progress
    }

    fn add_times(&mut self, sdk: &Sdk, acknowledged: &[&Step], sightings: &[Sighting]) {
        let within_us = CURRENT_WITHIN_MS.saturating_add(sdk.poll_ms.unwrap_or(0)).saturating_mul(1_000);
        for (sighting, next) in sightings.iter().zip(sightings.iter().skip(1)) {
            let lacking = acknowledged.get(sighting.steps);
            let stale_us = lacking.map_or(u64::MAX, |step| step.ended_us.saturating_add(within_us));
            self.observed_us += next.at_us - sighting.at_us;
            self.current_us += stale_us.min(next.at_us).saturating_sub(sighting.at_us);
        }
    }

    fn add_stops(&mut self, sdk: &Sdk, acknowledged: &[&Step], sightings: &[Sighting], delays: &Delays) {
        let (Some(first), Some(last)) = (sightings.first(), sightings.last()) else { return };
        let Sdk { within_ms, .. } = *sdk;
        for (before, step) in acknowledged.iter().enumerate() {
            if step.action != Action::Stop || step.ended_us < first.at_us {
                continue;
            }
            let arrival = sightings.iter().find(|sighting| sighting.steps > before);
            let until_us = arrival.unwrap_or(last).at_us;
            let wait_ms = until_us.saturating_sub(step.ended_us) / 1_000;
            if wait_ms > within_ms {
                let text = format!(
                    "{} lacked the stop of {} for {wait_ms} ms, where {within_ms} ms are allowed",
                    self.application,
                    seconds(step.ended_us)
                );
                self.late.push(delays.miss(step.ended_us..until_us, within_ms * 1_000, text));
            } else if arrival.is_none() {
                // The run has ended before the stop was due.
                continue;
            }
            self.stops += 1;
            self.longest_wait_ms = self.longest_wait_ms.max(Some(wait_ms));
        }
    }
}
