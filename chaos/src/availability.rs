//! Availability of plain reads, linearizable reads and publishes, each computed separately.
//!
//! A request counts from its scheduled time, and is good if it is answered within its deadline. Expected
//! refusals and requests during a total outage are excluded. Changes, and reads that demand freshness, are reported
//! apart while there is no majority. Every other request is bad.

use std::time::Duration;

use serde::Serialize;

use crate::delays::Delays;
use crate::fault::Class;
use crate::percentiles::Percentiles;
use crate::recording::{
    Demand, Fault, MAX_RECOVERY_US, PlaneRequirements, PublishOutcome, ReadOutcome, Recording,
};
use episodes::Episode;

pub(crate) mod attempts;
pub(crate) mod confidence;
pub(crate) mod episodes;

pub(crate) const READ_DEADLINE_US: u64 = 1_000_000;

/// Leaves time for an election and a retry.
const LEADER_DEADLINE_US: u64 = 5_000_000;

pub(crate) const CONFIDENCE: f64 = 0.95;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) intended_us: u64,
    pub(crate) ended_us: u64,
    pub(crate) good: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    /// Sorted by scheduled time.
    pub(crate) valid: Vec<Request>,
    /// Expected refusals.
    pub(crate) refused: u64,
    /// Requests in flight while all nodes were down.
    pub(crate) in_outages: u64,
    pub(crate) without_majority: Apart,
    deadline_us: u64,
}

/// Requests that need a majority, and were in flight while there was none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Apart {
    pub(crate) sent: u64,
    pub(crate) bad: u64,
}

struct Outcome {
    intended_us: u64,
    ended_us: u64,
    /// `None` for an expected refusal.
    answered: Option<bool>,
    needs_majority: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Plane {
    pub(crate) valid: u64,
    pub(crate) bad: u64,
    pub(crate) refused: u64,
    pub(crate) in_outages: u64,
    pub(crate) without_majority: Apart,
    /// The observed share of good requests.
    pub(crate) availability: Option<f64>,
    /// The lower confidence bound if requests fail independently.
    pub(crate) proved_by_requests: f64,
    /// The lower confidence bound from resampling whole faults. `None` with fewer than two faults.
    pub(crate) proved_by_episodes: Option<f64>,
    /// The lower of the two bounds.
    pub(crate) proved: f64,
    /// The proved faults of the run.
    pub(crate) faults: u64,
    /// Those with a bad request between their start and the next fault.
    pub(crate) harmful_faults: u64,
    /// The lower confidence bound of the share of faults that cost no request. Unlike resampling, it stays
    /// below 1 in a run without failures. `None` without faults.
    pub(crate) proved_harmless_faults: Option<f64>,
    pub(crate) required: Option<f64>,
    /// Covers good requests, from their scheduled time.
    pub(crate) latency: Percentiles,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    NotAsked,
    Reached,
    Missed(String),
    /// The run has too few requests to decide.
    Open(String),
}

/// Reads that any node can answer.
pub(crate) fn reads(recording: &Recording) -> Requests {
    reads_of(recording, |demand| demand != Demand::Linearizable, READ_DEADLINE_US)
}

/// Reads that need the leader.
pub(crate) fn linearizable_reads(recording: &Recording) -> Requests {
    reads_of(recording, |demand| demand == Demand::Linearizable, LEADER_DEADLINE_US)
}

fn reads_of(recording: &Recording, is_meant: impl Fn(Demand) -> bool, deadline_us: u64) -> Requests {
    let outcomes = recording.reads.iter().filter(|read| is_meant(read.demand)).map(|read| {
        let answered = match read.outcome {
            ReadOutcome::Good { .. } => Some(true),
            ReadOutcome::Failed { .. } => Some(false),
            ReadOutcome::Refused { .. } => None,
        };
        let needs_majority = read.demand != Demand::Any;
        Outcome { intended_us: read.intended_us, ended_us: read.ended_us, answered, needs_majority }
    });
    Requests::of(outcomes, &recording.faults, deadline_us)
}

/// The load's publishes, and the steps of the pipeline.
pub(crate) fn publishes(recording: &Recording) -> Requests {
    let outcomes = recording.publishes.iter().map(|publish| {
        let answered = match publish.outcome {
            PublishOutcome::Acknowledged { .. } => Some(true),
            PublishOutcome::Failed { .. } | PublishOutcome::Unknown { .. } => Some(false),
            PublishOutcome::Refused { .. } => None,
        };
        Outcome {
            intended_us: publish.intended_us,
            ended_us: publish.ended_us,
            answered,
            needs_majority: true,
        }
    });
    let steps = recording.steps.iter().map(|step| Outcome {
        intended_us: step.sent_us,
        ended_us: step.ended_us,
        answered: Some(step.failure.is_none()),
        needs_majority: true,
    });
    Requests::of(outcomes.chain(steps), &recording.faults, LEADER_DEADLINE_US)
}

/// Returns the time from the cut of all links between nodes until they have a leader again. A slow recovery does not
/// extend it.
pub(crate) fn without_majority_us(fault: &Fault) -> Option<(u64, u64)> {
    let install = fault.install?;
    let class = Class::ALL.into_iter().find(|class| class.to_string() == fault.class)?;
    let recovery = match class {
        Class::MajorityLoss => fault.heal?,
        // These begin with a short cut.
        Class::SlowDns | Class::FailedDns => install,
        _ => return None,
    };
    Some((install.dispatched_us, recovery.acknowledged_us.min(recovery.dispatched_us + MAX_RECOVERY_US)))
}

impl Requests {
    fn of(outcomes: impl Iterator<Item = Outcome>, faults: &[Fault], deadline_us: u64) -> Self {
        let outages: Vec<_> = faults.iter().filter_map(Fault::outage_us).collect();
        let without_majority: Vec<_> = faults.iter().filter_map(without_majority_us).collect();
        let mut requests = Self { deadline_us, ..Self::default() };
        for Outcome { intended_us, ended_us, answered, needs_majority } in outcomes {
            let meets = |&(from_us, until_us): &(u64, u64)| intended_us <= until_us && ended_us >= from_us;
            let good = answered == Some(true) && ended_us - intended_us <= deadline_us;
            // Successes are excluded too, because excluding only failures would bias the result.
            if outages.iter().any(meets) {
                requests.in_outages += 1;
            } else if answered.is_none() {
                requests.refused += 1;
            } else if needs_majority && without_majority.iter().any(meets) {
                requests.without_majority.sent += 1;
                requests.without_majority.bad += u64::from(!good);
            } else {
                requests.valid.push(Request { intended_us, ended_us, good });
            }
        }
        requests.valid.sort_unstable_by_key(|request| request.intended_us);
        requests
    }

    /// Takes each request as good that ran out of time by no more than the machine's delays.
    pub(crate) fn excused(&self, delays: &Delays) -> Self {
        let mut requests = self.clone();
        for request in &mut requests.valid {
            request.good |= delays.excuses(&(request.intended_us..request.ended_us), self.deadline_us);
        }
        requests
    }
}

impl Plane {
    pub(crate) fn of(
        requests: &Requests,
        episodes: &[Episode],
        required: &PlaneRequirements,
        seed: u64,
    ) -> Self {
        let &Requests { valid: ref requests, refused, in_outages, without_majority, .. } = requests;
        let valid = requests.len() as u64;
        let good = requests.iter().filter(|request| request.good);
        let latency = Percentiles::of(
            good.clone().map(|request| Duration::from_micros(request.ended_us - request.intended_us)),
        );
        let bad = valid - good.count() as u64;
        let proved_by_requests = 1.0 - confidence::highest_rate(bad, valid, CONFIDENCE);
        let tallies = episodes::tally(requests, episodes);
        let proved_by_episodes = episodes::proved(&tallies, seed);
        let faults = episodes.len() as u64;
        let harmful_faults = tallies[1..].iter().filter(|tally| tally.bad > 0).count() as u64;
        Self {
            valid,
            bad,
            refused,
            in_outages,
            without_majority,
            availability: (valid > 0).then(|| share(valid - bad, valid)),
            proved_by_requests,
            proved_by_episodes,
            proved: proved_by_episodes.map_or(proved_by_requests, |proved| proved.min(proved_by_requests)),
            faults,
            harmful_faults,
            proved_harmless_faults: (faults > 0)
                .then(|| 1.0 - confidence::highest_rate(harmful_faults, faults, CONFIDENCE)),
            required: required.availability,
            latency,
        }
    }

    /// The result is open if the run has too few requests to prove the target even without a failure.
    pub(crate) fn answer(&self, name: &str, required: &PlaneRequirements) -> Answer {
        let &Self { valid, bad, proved, .. } = self;
        let least = required.min_requests.max(1);
        let few = format!("{valid} of at least {least} {name} were sent");
        let Some(target) = required.availability else {
            return if valid < least { Answer::Open(few) } else { Answer::NotAsked };
        };
        let provable = 1.0 - confidence::highest_rate(0, valid, CONFIDENCE) >= target;
        match (valid < least, proved >= target) {
            (true, _) => Answer::Open(few),
            (false, true) => Answer::Reached,
            (false, false) if provable => Answer::Missed(format!(
                "{} of the {name} are proved to be good, and must be {}; {bad} of {valid} failed",
                percent(proved),
                percent(target)
            )),
            (false, false) => Answer::Open(format!(
                "{valid} {name} are too few to prove {}, even if none fails",
                percent(target)
            )),
        }
    }
}

pub(crate) fn share(part: u64, whole: u64) -> f64 {
    part as f64 / whole as f64
}

/// Formats a share with three decimals, rounded down so that a miss never looks like the target.
pub(crate) fn percent(share: f64) -> String {
    // The epsilon absorbs the binary rounding error of values such as 0.9999.
    let thousandths = (share * 1e5 + 1e-6).floor() / 1e3;
    let text = format!("{thousandths:.3}");
    format!("{} %", text.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests;
