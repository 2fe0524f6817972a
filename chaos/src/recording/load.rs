//! Reads a recording from its file.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use super::{
    Application, ApplicationExit, Attempts, Background, Breakdown, Comeback, Connections, Delivery,
    Elections, End, Event, FILE, Fault, Held, Look, NoMajority, Observation, Publish, Read, Run, Sdk,
    StatusCheck, Step, Stop, StopWait, Tally, WatchLink,
};

/// The events of a run by kind, each kind in recorded order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recording {
    pub run: Run,
    pub reads: Vec<Read>,
    pub publishes: Vec<Publish>,
    pub deliveries: Vec<Delivery>,
    pub watch_links: Vec<WatchLink>,
    pub attempts: Vec<Attempts>,
    pub faults: Vec<Fault>,
    pub held: Vec<Held>,
    pub breakdowns: Vec<Breakdown>,
    pub applications: Vec<Application>,
    pub observations: Vec<Observation>,
    pub stop_waits: Vec<StopWait>,
    pub tallies: Vec<Tally>,
    pub application_exits: Vec<ApplicationExit>,
    pub sdks: Vec<Sdk>,
    pub looks: Vec<Look>,
    pub steps: Vec<Step>,
    pub stops: Vec<Stop>,
    pub comebacks: Vec<Comeback>,
    pub connections: Vec<Connections>,
    pub backgrounds: Vec<Background>,
    pub elections: Vec<Elections>,
    pub without_majority: Vec<NoMajority>,
    pub status_checks: Vec<StatusCheck>,
    /// `None` if the run was aborted.
    pub end: Option<End>,
}

impl Recording {
    pub fn load(dir: &Path) -> anyhow::Result<Self> {
        let path = dir.join(FILE);
        let unreadable = || format!("cannot read {}", path.display());
        let mut lines =
            BufReader::new(File::open(&path).with_context(unreadable)?).lines().zip(1..).peekable();
        let mut recording = Self::default();
        while let Some((text, line)) = lines.next() {
            match serde_json::from_str(&text.with_context(unreadable)?) {
                Ok(event) => recording.add(event),
                // A killed run leaves half a line. The missing end makes its verdict inconclusive.
                Err(error) if error.is_eof() && lines.peek().is_none() => break,
                Err(error) => bail!("line {line} of {FILE} is not an event: {error}"),
            }
        }
        ensure!(!recording.run.scenario.is_empty(), "{FILE} does not name its scenario");
        Ok(recording)
    }

    pub fn is_whole(&self) -> bool {
        self.end.is_some_and(|end| end.dropped == 0)
    }

    pub fn add(&mut self, event: Event) {
        match event {
            Event::Run(run) => self.run = *run,
            Event::Read(read) => self.reads.push(read),
            Event::Publish(publish) => self.publishes.push(publish),
            Event::Delivery(delivery) => self.deliveries.push(delivery),
            Event::WatchLink(link) => self.watch_links.push(link),
            Event::Attempts(attempts) => self.attempts.push(attempts),
            Event::Fault(fault) => self.faults.push(fault),
            Event::Held(held) => self.held.push(held),
            Event::Breakdown(breakdown) => self.breakdowns.push(breakdown),
            Event::Application(application) => self.applications.push(application),
            Event::Observation(observation) => self.observations.push(observation),
            Event::StopWait(wait) => self.stop_waits.push(wait),
            Event::Tally(tally) => self.tallies.push(tally),
            Event::ApplicationExit(exit) => self.application_exits.push(exit),
            Event::Sdk(sdk) => self.sdks.push(sdk),
            Event::Look(look) => self.looks.push(look),
            Event::Step(step) => self.steps.push(step),
            Event::Stop(stop) => self.stops.push(stop),
            Event::Comeback(comeback) => self.comebacks.push(comeback),
            Event::Connections(connections) => self.connections.push(connections),
            Event::Background(background) => self.backgrounds.push(background),
            Event::Elections(elections) => self.elections.push(elections),
            Event::NoMajority(time) => self.without_majority.push(time),
            Event::StatusCheck(check) => self.status_checks.push(check),
            Event::End(end) => self.end = Some(end),
        }
    }
}
