//! Sums up each application of a run. Its verdict covers all that is promised about it, and nothing else.

use serde::Serialize;

use super::coverage::Requirement;
use crate::check::applications::{self, Experience};
use crate::check::pipeline::Progress;
use crate::check::stops::{Arrival, Stops};
use crate::check::{self, Finding, Status};
use crate::recording::{Application, Recording, Way};
use crate::verdict::Verdict;

#[cfg(test)]
mod tests;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Summary {
    #[serde(flatten)]
    pub(crate) experience: Experience,
    /// `None` if the operator stops no flags for it.
    pub(crate) way: Option<Way>,
    /// The stops that were judged.
    pub(crate) stops: usize,
    pub(crate) slowest_stop: Option<Arrival>,
    /// Bounds its wait for a stop, and for a change if it observes.
    pub(crate) within_ms: Option<u64>,
    pub(crate) verdict: Verdict,
    /// `None` if it passed.
    pub(crate) reason: Option<String>,
}

impl Summary {
    pub(super) fn of(
        recording: &Recording,
        application: &Application,
        stops: Option<&Stops>,
        pipeline: &[Progress],
    ) -> Self {
        let sdk = recording.sdks.iter().find(|sdk| sdk.application == application.id);
        let came = |after_ms| Arrival::Came { after_ms };

        let by_operator = stops.into_iter().flat_map(|stops| &stops.waits);
        let by_operator = by_operator.filter(|wait| wait.application == application.name && wait.is_judged());
        let by_itself = recording.stop_waits.iter().filter(|wait| wait.application == application.id);
        let arrivals = by_operator.map(|wait| wait.arrival).chain(by_itself.map(|wait| came(wait.took_ms)));
        // The pipeline's stops have a deadline only if the scenario requires them.
        let by_pipeline = pipeline.iter().find(|progress| progress.application == application.name);
        let by_pipeline = by_pipeline.filter(|_| recording.run.requires.min_pipeline_stops.is_some());
        let stops = arrivals.clone().count() + by_pipeline.map_or(0, |progress| progress.stops);
        let arrivals = arrivals.chain(by_pipeline.and_then(|progress| progress.longest_wait_ms).map(came));

        let gap = match (recording.is_whole(), sdk.is_some() && stops == 0) {
            (false, _) => Some("the history has gaps"),
            (true, true) => Some("no stop was tested"),
            (true, false) => None,
        };
        let (verdict, reason) = judge(&check::application(recording, application), gap);
        Self {
            experience: applications::experience(recording, application),
            way: sdk.map(|sdk| sdk.way),
            stops,
            slowest_stop: arrivals.max_by_key(|arrival| arrival.after_ms()),
            within_ms: sdk.map(|sdk| sdk.within_ms).or(application.max_wait_ms),
            verdict,
            reason,
        }
    }

    /// An application that waits for stops must not pass without one.
    pub(super) fn requirement(&self) -> Option<Requirement> {
        let name = &self.experience.name;
        let shortfall = (self.stops == 0).then(|| format!("no stop was tested with the application {name}"));
        self.way.map(|_| Requirement::new(format!("a stop is tested with the application {name}"), shortfall))
    }
}

/// `gap` is evidence that is missing although no finding says so.
fn judge(findings: &[Finding], gap: Option<&str>) -> (Verdict, Option<String>) {
    if let Some(broken) = findings.iter().find(|finding| finding.status() == Status::Broken) {
        return (Verdict::Fail, Some(format!("broken: {}", broken.check.promise)));
    }
    let undecided = findings.iter().find(|finding| !finding.undecided.is_empty());
    let undecided = undecided.map(|finding| format!("undecided: {}", finding.check.promise));
    let reason = gap.map(str::to_owned).or(undecided);
    (if reason.is_some() { Verdict::Inconclusive } else { Verdict::Pass }, reason)
}
