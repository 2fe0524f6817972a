//! A stop succeeds while a majority works, reaches each SDK in time, and stays. Without a majority, the SDKs keep
//! their values and stay calm.
//!
//! A wait runs from the time of the stop's release to the first look that has the flag off. Faults excuse nothing.

use serde::Serialize;

use crate::fault::Class;
use crate::recording::{self, Background, Fault, FaultOutcome, Look, Recording, Sdk, Way};

mod course;
mod promises;
#[cfg(test)]
mod tests;

pub(crate) use course::Arrival;
use course::Course;
pub(super) use promises::{check, check_sdk};

/// What the operator and the SDKs experienced.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Stops {
    /// `None` if the run broke off.
    pub(crate) background: Option<Background>,
    pub(crate) commands: Vec<Command>,
    pub(crate) waits: Vec<Wait>,
    pub(crate) relapses: Vec<Relapse>,
    pub(crate) comebacks: Vec<Comeback>,
    pub(crate) without_majority: Vec<Endurance>,
}

/// A new token, and a stop with it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Command {
    pub(crate) flag: usize,
    pub(crate) fault: String,
    pub(crate) family: String,
    pub(crate) took_ms: u64,
    pub(crate) failure: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Wait {
    pub(crate) flag: usize,
    pub(crate) fault: String,
    pub(crate) application: String,
    pub(crate) family: String,
    pub(crate) way: Way,
    pub(crate) within_ms: u64,
    pub(crate) arrival: Arrival,
    /// The flag was switched on during the fault, so the SDK may never have had it on.
    #[serde(skip)]
    is_launched_late: bool,
    #[serde(skip)]
    stopped_us: u64,
}

/// An SDK gave a stopped flag as on, after it had it off.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Relapse {
    pub(crate) fault: String,
    pub(crate) application: String,
    pub(crate) at_us: u64,
    /// `None` if the flag stayed on.
    pub(crate) for_ms: Option<u64>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Comeback {
    pub(crate) fault: String,
    pub(crate) node: String,
    pub(crate) has_stop: bool,
    /// When it served the stopped flag as on.
    pub(crate) on_at_us: Option<u64>,
    /// `None` if it did not, or never served the stop.
    pub(crate) on_for_ms: Option<u64>,
}

/// One SDK during one loss of the majority.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Endurance {
    pub(crate) application: String,
    pub(crate) from_us: u64,
    pub(crate) until_us: u64,
    pub(crate) evaluations: usize,
    pub(crate) failed_reads: u64,
    pub(crate) default_values: usize,
    /// `None` for an SDK that polls, because each poll may have its own connection.
    pub(crate) reconnects: Option<u64>,
}

impl Wait {
    /// Whether the history tells if the stop came in time.
    pub(crate) fn is_judged(&self) -> bool {
        match self.arrival {
            Arrival::Came { .. } => true,
            Arrival::Lacking { after_ms } => after_ms > self.within_ms,
            Arrival::NeverOn => !self.is_launched_late,
            Arrival::Unknown => false,
        }
    }
}

impl Stops {
    pub(crate) fn of(recording: &Recording) -> Option<Self> {
        let has_stops = !recording.sdks.is_empty() || !recording.stops.is_empty();
        has_stops.then(|| Self::of_sdks(recording, &recording.sdks))
    }

    fn of_sdks(recording: &Recording, sdks: &[Sdk]) -> Self {
        let mut stops = Self {
            background: recording.backgrounds.first().copied(),
            commands: Vec::new(),
            waits: Vec::new(),
            relapses: Vec::new(),
            comebacks: recording.comebacks.iter().filter_map(|it| comeback(recording, it)).collect(),
            without_majority: recording
                .connections
                .iter()
                .filter_map(|it| endurance(recording, sdks, it))
                .collect(),
        };
        let mut in_order: Vec<_> = recording.stops.iter().collect();
        in_order.sort_by_key(|stop| (stop.flag, &stop.family));
        in_order.into_iter().for_each(|stop| stops.add(recording, sdks, stop));
        stops
    }

    fn add(&mut self, recording: &Recording, sdks: &[Sdk], stop: &recording::Stop) {
        let Some((fault, healed_us)) = fault_at(recording, stop.sent_us) else { return };
        let (flag, family) = (stop.flag, &stop.family);
        let took_ms = (stop.ended_us - stop.sent_us) / 1_000;
        let failure = stop.failure.clone();
        self.commands.push(Command { flag, fault: title(fault), family: family.clone(), took_ms, failure });
        let is_launched_late = fault.class == Class::Backlog.to_string();
        for sdk in sdks.iter().filter(|sdk| sdk.family == *family) {
            let application = name_of(recording, sdk.application);
            let looks = looks_of(recording, sdk.application);
            let course = match stop.release {
                Some(release) => Course::of(looks, flag, release.at_us, healed_us),
                None => Course::default(),
            };
            self.relapses.extend(course.relapses.iter().map(|relapse| Relapse {
                fault: title(fault),
                application: application.clone(),
                at_us: relapse.from_us,
                for_ms: relapse.until_us.map(|until_us| (until_us - relapse.from_us) / 1_000),
            }));
            self.waits.push(Wait {
                flag,
                fault: title(fault),
                application,
                family: family.clone(),
                way: sdk.way,
                within_ms: sdk.within_ms,
                arrival: course.arrival,
                is_launched_late,
                stopped_us: stop.release.map_or(stop.sent_us, |release| release.at_us),
            });
        }
    }
}

fn comeback(recording: &Recording, comeback: &recording::Comeback) -> Option<Comeback> {
    let recording::Comeback { node, flag, on, served } = comeback;
    let stop = recording.stops.iter().find(|stop| stop.flag == *flag)?;
    let on_at_us = served.iter().find(|served| on.contains(&served.version)).map(|served| served.at_us);
    let stopped_us = served.iter().find(|served| served.version >= on.end).map(|served| served.at_us);
    Some(Comeback {
        fault: title(fault_at(recording, stop.sent_us)?.0),
        node: node.clone(),
        has_stop: stopped_us.is_some(),
        on_at_us,
        on_for_ms: on_at_us
            .zip(stopped_us)
            .map(|(from_us, until_us)| until_us.saturating_sub(from_us) / 1_000),
    })
}

fn endurance(recording: &Recording, sdks: &[Sdk], connections: &recording::Connections) -> Option<Endurance> {
    let &recording::Connections { application, from_us, until_us, opened } = connections;
    let sdk = sdks.iter().find(|sdk| sdk.application == application)?;
    let looks = looks_of(recording, application).filter(|look| (from_us..until_us).contains(&look.at_us));
    let values = looks.clone().flat_map(|look| &look.flags);
    Some(Endurance {
        application: name_of(recording, application),
        from_us,
        until_us,
        evaluations: values.clone().count(),
        failed_reads: looks.fold(0, |sum: u64, look| sum.saturating_add(look.failed_reads)),
        default_values: values.filter(|value| value.is_none()).count(),
        reconnects: sdk.poll_ms.is_none().then_some(opened),
    })
}

/// Returns the proved fault at a moment, and when its healing began.
fn fault_at(recording: &Recording, at_us: u64) -> Option<(&Fault, u64)> {
    recording.faults.iter().filter(|fault| fault.amid.is_none() && is_proved(fault)).find_map(|fault| {
        let healed_us = fault.heal?.dispatched_us;
        (fault.install?.dispatched_us..=healed_us).contains(&at_us).then_some((fault, healed_us))
    })
}

fn is_proved(fault: &Fault) -> bool {
    matches!(fault.outcome, FaultOutcome::Installed { .. })
}

fn title(fault: &Fault) -> String {
    format!("{} at {} s", fault.class, fault.install.map_or(0, |install| install.dispatched_us / 1_000_000))
}

pub(super) fn looks_of(recording: &Recording, application: u16) -> impl Iterator<Item = &Look> + Clone {
    recording.looks.iter().filter(move |look| look.application == application)
}

pub(super) fn name_of(recording: &Recording, id: u16) -> String {
    let application = recording.applications.iter().find(|application| application.id == id);
    application.map_or_else(|| format!("application {id}"), |application| application.name.clone())
}
