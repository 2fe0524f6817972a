//! Reads a recording back, and turns away what cannot have been written by a run.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use super::{Attempts, Breakdown, Delivery, End, Event, FILE, Fault, Held, Publish, Read, Run, WatchLink};

/// A whole run, sorted by kind. Within a kind the events are in the order in which they were recorded, which is about
/// the order in which they ended.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recording {
    /// What was run.
    pub run: Run,
    /// All reads.
    pub reads: Vec<Read>,
    /// All publishes.
    pub publishes: Vec<Publish>,
    /// All that watches were given.
    pub deliveries: Vec<Delivery>,
    /// When they were connected.
    pub watch_links: Vec<WatchLink>,
    /// What readers had sent, from time to time.
    pub attempts: Vec<Attempts>,
    /// All faults.
    pub faults: Vec<Fault>,
    /// What the nodes held at the end.
    pub held: Vec<Held>,
    /// What ended the run before its time, if anything did.
    pub breakdowns: Vec<Breakdown>,
    /// `None` of a run that broke off.
    pub end: Option<End>,
}

impl Recording {
    /// Reads the recording in a directory.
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

    /// Whether every event is there.
    pub fn is_whole(&self) -> bool {
        self.end.is_some_and(|end| end.dropped == 0)
    }

    /// Puts an event among those of its kind, after the ones that are there.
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
            Event::End(end) => self.end = Some(end),
        }
    }
}
