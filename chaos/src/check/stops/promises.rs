//! Judges what the operator and the SDKs experienced. A promise without evidence is not tested.

use std::slice;

use super::{
    Arrival, Comeback, Command, Endurance, Relapse, Stops, Wait, fault_at, is_proved, looks_of, name_of,
};
use crate::availability::READ_DEADLINE_US;
use crate::check::{Finding, seconds};
use crate::delays::{Delays, Miss};
use crate::drill::flag_name;
use crate::fault::Class;
use crate::recording::{Demand, Fault, Read, ReadOutcome, Recording, Sdk, Way};

/// For ten minutes without a majority, and so for any shorter time.
const MAX_RECONNECTS: u64 = 5;
const RECONNECTS_PERIOD_US: u64 = 600_000_000;

/// Returns no findings for a run without stops.
pub(crate) fn check(recording: &Recording) -> Vec<Finding> {
    let Some(stops) = Stops::of(recording) else { return Vec::new() };
    let (delays, sdks) = (Delays::of(recording), &recording.sdks);
    let mut findings = vec![stops.commands_succeed()];
    findings.extend(Way::ALL.map(|way| stops.arrive_through(way, &delays)));
    findings.extend([stops.stay(), stops.outlast_comebacks(), values_stay(recording, sdks)]);
    findings.push(stops.reads_go_on(&plain_reads_without_majority(recording), &delays));
    findings.push(stops.clients_stay_calm(recording, sdks));
    findings
}

/// Leaves out the operator, the nodes and the load.
pub(crate) fn check_sdk(recording: &Recording, sdk: &Sdk) -> [Finding; 5] {
    let (delays, sdks) = (Delays::of(recording), slice::from_ref(sdk));
    let stops = Stops::of_sdks(recording, sdks);
    [
        stops.arrive_through(sdk.way, &delays),
        stops.stay(),
        values_stay(recording, sdks),
        stops.reads_go_on(&[], &delays),
        stops.clients_stay_calm(recording, sdks),
    ]
}

impl Stops {
    fn commands_succeed(&self) -> Finding {
        let failures = self.commands.iter().filter_map(|Command { fault, family, failure, .. }| {
            Some(format!("{fault}, {family}: {}", failure.as_ref()?))
        });
        let promise = "a new token stops a flag while the operator reaches a node of the majority";
        Finding::new(promise, self.commands.len(), failures.collect())
    }

    fn arrive_through(&self, way: Way, delays: &Delays) -> Finding {
        let (mut judged, mut misses, mut undecided) = (0, Vec::new(), Vec::new());
        for wait in self.waits.iter().filter(|it| it.way == way) {
            let Wait { flag, fault, application, within_ms, stopped_us, .. } = wait;
            let late = |how: &str, ms: u64, hint: &str| {
                let text = format!(
                    "{fault}: {application} {how} after {ms} ms, where {within_ms} ms are allowed{hint}"
                );
                delays.miss(*stopped_us..stopped_us + ms * 1_000, within_ms * 1_000, text)
            };
            judged += usize::from(wait.is_judged());
            match wait.arrival {
                Arrival::Came { after_ms } => {
                    misses.extend((after_ms > *within_ms).then(|| late("got the stop", after_ms, "")));
                }
                Arrival::Lacking { after_ms } if wait.is_judged() => {
                    let hint = format!(
                        ". The application still had {} on when it ended, so it may keep a flag's first value: ask the SDK at each use",
                        flag_name(*flag)
                    );
                    misses.push(late("still lacked the stop", after_ms, &hint));
                }
                Arrival::NeverOn if wait.is_judged() => {
                    let text = format!(
                        "{fault}: {application} had the flag off before its stop, although it was on. It may give \
                         the default of its code: print null while the SDK has no value"
                    );
                    misses.push(Miss { text, is_excused: false });
                }
                Arrival::NeverOn => {}
                Arrival::Lacking { .. } | Arrival::Unknown => {
                    undecided
                        .push(format!("{fault}: the history does not say when {application} got the stop"));
                }
            }
        }
        let promise = format!("a stop reaches each SDK behind its {way} in time");
        let mut finding = Finding::timed(promise, judged, misses);
        finding.undecided.extend(undecided);
        finding
    }

    fn stay(&self) -> Finding {
        let violations = self.relapses.iter().map(|Relapse { fault, application, at_us, for_ms, .. }| {
            format!("{fault}: {application} had the flag on again {}", span(*at_us, *for_ms))
        });
        let has_stop = |wait: &&Wait| matches!(wait.arrival, Arrival::Came { .. } | Arrival::NeverOn);
        let promise = "no SDK goes back from a stop";
        Finding::new(promise, self.waits.iter().filter(has_stop).count(), violations.collect())
    }

    fn outlast_comebacks(&self) -> Finding {
        let violations =
            self.comebacks.iter().filter_map(|Comeback { fault, node, on_at_us, on_for_ms, .. }| {
                Some(format!("{fault}: {node} served the flag as on {}", span((*on_at_us)?, *on_for_ms)))
            });
        let lacking = self.comebacks.iter().filter(|comeback| !comeback.has_stop);
        let undecided =
            lacking.map(|it| format!("{}: {} did not serve the stop", it.fault, it.node)).collect();
        let promise = "no starting or returning node switches a stopped flag on again";
        Finding { undecided, ..Finding::new(promise, self.comebacks.len(), violations.collect()) }
    }

    /// Judges the SDKs, and these reads of the load.
    fn reads_go_on(&self, reads: &[&Read], delays: &Delays) -> Finding {
        let (mut judged, mut misses, mut undecided) = (reads.len(), Vec::new(), Vec::new());
        for Endurance { application, from_us, evaluations, failed_reads, .. } in &self.without_majority {
            judged += evaluations;
            if *failed_reads > 0 {
                let text =
                    format!("{failed_reads} reads of {application} failed after {}", seconds(*from_us));
                misses.push(Miss { text, is_excused: false });
            }
            if *evaluations == 0 {
                undecided.push(format!("{application} printed nothing without a majority"));
            }
        }
        for read in reads {
            if let ReadOutcome::Failed { reason } = &read.outcome {
                let text = format!("client {} at {}: {reason}", read.client, seconds(read.sent_us));
                misses.push(delays.miss(read.intended_us..read.ended_us, READ_DEADLINE_US, text));
            }
        }
        let mut finding = Finding::timed("no read fails without a majority", judged, misses);
        finding.undecided.extend(undecided);
        finding
    }

    fn clients_stay_calm(&self, recording: &Recording, sdks: &[Sdk]) -> Finding {
        let counted = self.without_majority.iter().filter_map(|it| Some((it, it.reconnects?)));
        let violations =
            counted.clone().filter_map(|(Endurance { application, from_us, until_us, .. }, reconnects)| {
                // The fault lasts a moment longer than planned, so a period must be half over to count.
                let periods = ((until_us - from_us + RECONNECTS_PERIOD_US / 2) / RECONNECTS_PERIOD_US).max(1);
                let (from, until) = (seconds(*from_us), seconds(*until_us));
                let text = format!("{application} opened {reconnects} connections from {from} to {until}");
                (reconnects > MAX_RECONNECTS * periods).then_some(text)
            });
        let promise =
            format!("no SDK reconnects more than {MAX_RECONNECTS} times in ten minutes without a majority");
        let mut finding = Finding::new(promise, counted.clone().count(), violations.collect());
        let losses =
            recording.faults.iter().filter(|fault| is_proved(fault) && is_majority_loss(fault)).count();
        if self.without_majority.len() < losses * sdks.len() {
            finding.undecided.push("the connections of an application were not counted".to_owned());
        }
        finding
    }
}

fn values_stay(recording: &Recording, sdks: &[Sdk]) -> Finding {
    let looks =
        recording.looks.iter().filter(|look| sdks.iter().any(|sdk| sdk.application == look.application));
    let defaults = looks.clone().filter(|look| look.flags.contains(&None));
    let violations =
        defaults.map(|look| format!("{} at {}", name_of(recording, look.application), seconds(look.at_us)));
    let mut finding = Finding::new("no SDK gives a default value", looks.count(), violations.collect());
    for Sdk { application, .. } in sdks {
        let name = name_of(recording, *application);
        if looks_of(recording, *application).next().is_none() {
            finding.undecided.push(format!("{name} printed no line such as {{\"meridian_flags\": [true]}}"));
        }
        if recording.application_exits.iter().any(|exit| exit.application == *application && exit.dropped > 0)
        {
            finding
                .undecided
                .push(format!("{name} printed too many lines: print changes, and one line a second"));
        }
    }
    finding
}

fn plain_reads_without_majority(recording: &Recording) -> Vec<&Read> {
    let lacks_majority = |at_us| fault_at(recording, at_us).is_some_and(|(fault, _)| is_majority_loss(fault));
    recording.reads.iter().filter(|read| read.demand == Demand::Any && lacks_majority(read.sent_us)).collect()
}

fn is_majority_loss(fault: &Fault) -> bool {
    fault.class == Class::MajorityLoss.to_string()
}

fn span(from_us: u64, for_ms: Option<u64>) -> String {
    let how_long = for_ms.map_or_else(|| "to the end".to_owned(), |for_ms| format!("for {for_ms} ms"));
    format!("from {} {how_long}", seconds(from_us))
}
