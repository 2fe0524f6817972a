//! Each application lasts as long as the run and exits with 0. One that observes gets only published values,
//! never its default, and each change and stop in time.
//!
//! A wait runs from the acknowledgement of a publish to the first observation of its counter or a higher one.
//! Faults excuse nothing, because the figure is what the application experiences.

use std::time::Duration;

use serde::Serialize;

use super::{Finding, seconds};
use crate::delays::Delays;
use crate::percentiles::Percentiles;
use crate::recording::{
    Application, ApplicationExit, Ending, Observation, Publish, PublishOutcome, Recording, Seen, StopWait,
};
use crate::scenario::COUNTER;

#[cfg(test)]
mod tests;

/// The exit codes of sh and nsenter for a program that they cannot execute or find.
const NOT_STARTED: [i32; 2] = [126, 127];

const SIGTERM: i32 = 15;

const HOW_TO_END: &str = "make it exit with 0 when the file $CHAOS_END_FILE exists, or on SIGTERM";

/// What one application experienced.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Experience {
    pub(crate) name: String,
    pub(crate) region: String,
    pub(crate) command: String,
    /// The file in the report directory that has its output.
    pub(crate) log: String,
    /// `None` if the run broke off.
    pub(crate) ending: Option<Ending>,
    /// `None` if it reported no observation, or the history has gaps.
    pub(crate) observed: Option<Observed>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Observed {
    pub(crate) evaluations: u64,
    pub(crate) wrong_values: u64,
    pub(crate) default_values: u64,
    /// Evaluations with a lower counter than an earlier one. They break no promise, because flagd's providers
    /// remember no version.
    pub(crate) older_values: u64,
    /// One wait for each acknowledged change. That for an unseen change lasts until the application ended.
    pub(crate) wait: Percentiles,
    pub(crate) unseen_changes: usize,
    /// One wait for each stop that the application has reported.
    pub(crate) stop_wait: Percentiles,
}

/// The events of one application.
struct Life<'a> {
    application: &'a Application,
    exit: Option<&'a ApplicationExit>,
    observations: Vec<&'a Observation>,
    stop_waits: Vec<&'a StopWait>,
    /// The publish at index *n* has the counter *n* + 1.
    publishes: Vec<&'a Publish>,
    is_whole: bool,
}

struct Wait {
    counter: u64,
    acknowledged_us: u64,
    took_us: u64,
    is_seen: bool,
}

pub(super) fn check(recording: &Recording) -> Vec<Finding> {
    recording.applications.iter().flat_map(|application| check_one(recording, application)).collect()
}

pub(super) fn check_one(recording: &Recording, application: &Application) -> Vec<Finding> {
    let life = Life::of(recording, application);
    [life.exit_finding()].into_iter().chain(life.observation_findings(&Delays::of(recording))).collect()
}

pub(crate) fn experience(recording: &Recording, application: &Application) -> Experience {
    let life = Life::of(recording, application);
    Experience {
        name: application.name.clone(),
        region: recording.run.regions.get(usize::from(application.region)).cloned().unwrap_or_default(),
        command: application.command.clone(),
        log: Application::log_file(&application.name),
        ending: life.exit.map(|exit| exit.ending),
        observed: (!life.observations.is_empty()).then(|| life.observed()),
    }
}

impl<'a> Life<'a> {
    fn of(recording: &'a Recording, application: &'a Application) -> Self {
        // A missing publish would shift all later counters.
        let is_usable = |it: &&Observation| it.application == application.id && recording.is_whole();
        Self {
            application,
            is_whole: recording.is_whole(),
            exit: recording.application_exits.iter().find(|exit| exit.application == application.id),
            observations: recording.observations.iter().filter(is_usable).collect(),
            stop_waits: recording.stop_waits.iter().filter(|it| it.application == application.id).collect(),
            publishes: recording
                .publishes
                .iter()
                .filter(|it| it.environment == application.environment)
                .collect(),
        }
    }

    fn exit_finding(&self) -> Finding {
        let name = &self.application.name;
        let promise = format!("the application {name} runs to the end and exits with 0");
        let Some(exit) = self.exit else {
            let undecided = vec![format!("the history does not say how the application {name} ended")];
            return Finding { undecided, ..Finding::new(promise, 0, Vec::new()) };
        };
        let violation = exit_problem(exit).map(|problem| match &*exit.output_tail {
            "" => problem,
            tail => format!("{problem}\n{} ends with:\n{tail}", Application::log_file(name)),
        });
        Finding::new(promise, 1, violation.into_iter().collect())
    }

    fn observation_findings(&self, delays: &Delays) -> Vec<Finding> {
        let Application { name, max_wait_ms: Some(max_wait_ms), .. } = self.application else {
            return Vec::new();
        };
        let evaluations = usize::try_from(total(self.observations.iter().copied())).unwrap_or(usize::MAX);
        let describe = |observation: &Observation, what: &str| {
            format!("{} evaluations from {}: {what}", observation.evaluations, seconds(observation.at_us))
        };
        let wrong = self.observations.iter().filter_map(|it| Some(describe(it, &self.wrong(it)?)));
        let mut right =
            Finding::new(format!("the application {name} gets no wrong value"), evaluations, wrong.collect());
        let defaults = self.defaults().map(|observation| describe(observation, "the SDK had no value"));
        let present = Finding::new(
            format!("the application {name} gets no default value"),
            evaluations,
            defaults.collect(),
        );

        let waits = self.waits();
        let allowed_us = max_wait_ms.saturating_mul(1_000);
        let is_late = |wait: &&Wait| wait.took_us > allowed_us;
        let late = waits.iter().filter(is_late).map(|wait| {
            let text = format!(
                "change {} was acknowledged at {}, and {} after {}, where {max_wait_ms} ms are allowed",
                wait.counter,
                seconds(wait.acknowledged_us),
                if wait.is_seen { "came" } else { "had not come" },
                seconds(wait.took_us),
            );
            delays.miss(wait.acknowledged_us..wait.acknowledged_us + wait.took_us, allowed_us, text)
        });
        let judged = waits.iter().filter(|wait| wait.is_seen || is_late(wait)).count();
        let mut timely = Finding::timed(
            format!("the application {name} sees each change in time"),
            judged,
            late.collect(),
        );

        if !self.is_whole {
            right.undecided.push(format!("a history with gaps cannot judge the application {name}"));
        } else if self.observations.is_empty() {
            right.undecided.push(format!(
                "the application {name} reported no observation: make it print and flush lines such as \
                 {{\"{COUNTER}\": 1}}, or remove `observes`"
            ));
        } else if judged == 0 {
            timely.undecided.push(format!("the application {name} saw no change: let it run longer"));
        }
        if let Some(exit) = self.exit.filter(|exit| exit.dropped > 0) {
            right.undecided.push(format!(
                "{} evaluations of the application {name} are not recorded, because its result changed too \
                 often: report the results of one SDK only",
                exit.dropped
            ));
        }
        [right, present, timely].into_iter().chain(self.stop_finding(*max_wait_ms, delays)).collect()
    }

    /// Returns `None` for an application that reports no stop.
    fn stop_finding(&self, max_wait_ms: u64, delays: &Delays) -> Option<Finding> {
        let late = self.stop_waits.iter().filter(|wait| wait.took_ms > max_wait_ms).map(|wait| {
            let (at, took_ms) = (seconds(wait.at_us), wait.took_ms);
            let text = format!("a stop came at {at}, after {took_ms} ms, where {max_wait_ms} ms are allowed");
            let from_us = wait.at_us.saturating_sub(took_ms.saturating_mul(1_000));
            delays.miss(from_us..wait.at_us, max_wait_ms.saturating_mul(1_000), text)
        });
        let promise = format!("the application {} sees each stop in time", self.application.name);
        (!self.stop_waits.is_empty()).then(|| Finding::timed(promise, self.stop_waits.len(), late.collect()))
    }

    fn observed(&self) -> Observed {
        let mut highest = 0;
        let older = self.counters().filter(|(counter, _)| {
            highest = highest.max(*counter);
            *counter < highest
        });
        let older_values = total(older.map(|(_, observation)| observation));
        let waits = self.waits();
        Observed {
            evaluations: total(self.observations.iter().copied()),
            wrong_values: total(self.observations.iter().copied().filter(|it| self.wrong(it).is_some())),
            default_values: total(self.defaults()),
            older_values,
            wait: Percentiles::of(waits.iter().map(|wait| Duration::from_micros(wait.took_us))),
            unseen_changes: waits.iter().filter(|wait| !wait.is_seen).count(),
            stop_wait: Percentiles::of(
                self.stop_waits.iter().map(|wait| Duration::from_millis(wait.took_ms)),
            ),
        }
    }

    /// Says what is wrong with an observation.
    fn wrong(&self, observation: &Observation) -> Option<String> {
        let counter = match &observation.seen {
            Seen::Default => return None,
            Seen::Wrong(description) => return Some(description.clone()),
            Seen::Counter(counter) => *counter,
        };
        let index = usize::try_from(counter).ok().and_then(|counter| counter.checked_sub(1));
        let why = match index.and_then(|index| self.publishes.get(index)) {
            None => "was never published",
            Some(publish) if publish.sent_us > observation.at_us => "was published later",
            Some(publish) => match publish.outcome {
                PublishOutcome::Refused { .. } | PublishOutcome::Failed { .. } => "was refused",
                PublishOutcome::Acknowledged { .. } | PublishOutcome::Unknown { .. } => return None,
            },
        };
        Some(format!("the counter {counter} {why}"))
    }

    fn defaults(&self) -> impl Iterator<Item = &'a Observation> {
        self.observations.iter().copied().filter(|observation| observation.seen == Seen::Default)
    }

    /// Returns the observations that have a published counter.
    fn counters(&self) -> impl Iterator<Item = (u64, &'a Observation)> {
        self.observations.iter().filter_map(|observation| match observation.seen {
            Seen::Counter(counter) if self.wrong(observation).is_none() => Some((counter, *observation)),
            Seen::Counter(_) | Seen::Default | Seen::Wrong(_) => None,
        })
    }

    /// Omits the changes before the first observation, because the start of a program is not a wait.
    fn waits(&self) -> Vec<Wait> {
        let (Some(first), Some(exit)) =
            (self.observations.first(), self.exit.filter(|exit| exit.dropped == 0))
        else {
            return Vec::new();
        };
        let mut counters = self.counters().peekable();
        let mut waits = Vec::new();
        for (counter, publish) in (1..).zip(&self.publishes) {
            let acknowledged_us = publish.ended_us;
            let is_acknowledged = matches!(publish.outcome, PublishOutcome::Acknowledged { .. });
            if !is_acknowledged || !(first.at_us..exit.at_us).contains(&acknowledged_us) {
                continue;
            }
            while counters.next_if(|(seen, _)| *seen < counter).is_some() {}
            let seen_us = counters.peek().map(|(_, observation)| observation.at_us);
            let took_us = seen_us.unwrap_or(exit.at_us).saturating_sub(acknowledged_us);
            waits.push(Wait { counter, acknowledged_us, took_us, is_seen: seen_us.is_some() });
        }
        waits
    }
}

fn total<'a>(observations: impl Iterator<Item = &'a Observation>) -> u64 {
    observations.fold(0, |sum, observation| sum.saturating_add(observation.evaluations))
}

fn exit_problem(exit: &ApplicationExit) -> Option<String> {
    let how = match exit.ending {
        Ending::Code(0) if !exit.is_early => return None,
        Ending::Code(code) if NOT_STARTED.contains(&code) => {
            return Some(format!(
                "it did not find a program, or could not execute it (exit code {code}): write a path that is \
                 relative to the scenario's file, because sudo resets PATH"
            ));
        }
        Ending::Signal(SIGTERM) if !exit.is_early => {
            return Some(format!("it did not end by itself, and SIGTERM ended it: {HOW_TO_END}"));
        }
        Ending::Killed => return Some(format!("it did not end, and the harness killed it: {HOW_TO_END}")),
        Ending::Code(code) => format!("exit code {code}"),
        Ending::Signal(signal) => format!("signal {signal}"),
    };
    if !exit.is_early {
        return Some(format!("it ended with {how}"));
    }
    Some(format!(
        "it ended with {how} at {}, before the run ended: mend what its log shows, or make it run until the file $CHAOS_END_FILE exists",
        seconds(exit.at_us)
    ))
}
