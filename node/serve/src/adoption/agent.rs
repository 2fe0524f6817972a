//! An agent that follows this node, and its clients, which count as if they were connected here.
//!
//! The guards of rollouts do not count the agent itself, because it would outlive an application that crashes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use meridian_model::Version;
use meridian_proto::relay::{LocalStream, ReportClientsRequest};

use super::client_id::ClientId;
use super::clients::{Clients, Counted, Key, TrackedStream};
use super::local::{MAX_LOCAL_CLIENTS, lags};
use super::poller::Poll;
use super::record::{AgentRecord, Delivery, Origin, Report, UNKNOWN_VERSION};
use super::registry::{Ended, Ending, Visit};

/// An agent may date a start or an end back by this much, so that it cannot make a client look established.
const MAX_DELAY_MS: u64 = 5_000;

/// An agent has missed two reports after this time. A proxy closes its stream in order even then.
const SILENCE_MS: u64 = 15_000;

/// If the agent stays for this long after the node has ended its stream, it has a second one.
const CUT_MS: u64 = 2_000;

/// Holds a place among the key's streams, and tells whether it has been displaced.
pub type Permit = Box<dyn Fn() -> bool + Send>;

/// Counts an agent and its clients until dropped.
pub struct TrackedAgent {
    clients: Arc<Clients>,
    key: Arc<Key>,
    serial: u64,
    record: AgentRecord,
    open: BTreeMap<u64, Mirrored>,
    /// Streams below it have been counted, so a repeated report adds no second life.
    next_serial: u64,
    cut_at: Option<u64>,
    pub is_lost: bool,
    /// The agent runs in another region, and so do its clients.
    pub(crate) is_cross_region: bool,
}

struct Mirrored {
    tracked: TrackedStream,
    version: Version,
    /// Each but one has it, so that agents cannot multiply what a node counts.
    permit: Option<Permit>,
}

impl TrackedAgent {
    pub fn new(clients: &Arc<Clients>, counted: Counted<'_>, name: u64, address: IpAddr) -> Self {
        clients.end_denials_of(name, counted.at);
        let mut agent = Self {
            clients: clients.clone(),
            key: clients.key(counted),
            serial: clients.next_serial(),
            record: AgentRecord::new(Visit { name, address: Some(address), began: 0 }),
            open: BTreeMap::new(),
            next_serial: 0,
            cut_at: None,
            is_lost: false,
            is_cross_region: false,
        };
        agent.opened_stream();
        agent
    }

    pub(crate) fn opened_stream(&mut self) {
        self.record.visit.began = self.clients.uptime_ms();
        self.cut_at = None;
        let mut ledger = self.key.ledger.lock();
        ledger.registry.opened(self.record.visit);
        ledger.agents.insert(self.serial, self.record);
        self.clients.note_change();
    }

    pub fn sent(&mut self, version: Version) {
        if std::mem::replace(&mut self.record.sent, version) != version {
            self.store();
        }
    }

    /// Records that this node ends the agent's stream, so its clients are not to blame.
    pub fn cut(&mut self) {
        self.cut_at = Some(self.clients.uptime_ms());
    }

    /// `head` is the newest version that this node knows.
    pub fn take_report(
        &mut self,
        report: &ReportClientsRequest,
        counted: Counted<'_>,
        head: Version,
        delivery: &dyn Fn(Version) -> Delivery,
        take_permit: &dyn Fn() -> Option<Permit>,
    ) {
        let all = &self.clients;
        let (address, is_cross_region) = (self.record.visit.address, self.is_cross_region);
        let origin = Origin::Agent(self.serial);
        let ago = |then_ms: u64| report.now_ms.saturating_sub(then_ms).min(MAX_DELAY_MS);
        let track = |local: &LocalStream, permit| {
            let client = ClientId {
                id: local.client_id,
                is_reconnect: local.is_reconnect,
                is_cross_region,
                age_ms: ago(local.began_ms),
                ..ClientId::default()
            };
            Mirrored { tracked: all.open_from(origin, counted, address, client), version: 0, permit }
        };
        let open = &report.open[..report.open.len().min(MAX_LOCAL_CLIENTS)];
        let ended = &report.ended[..report.ended.len().min(MAX_LOCAL_CLIENTS)];

        // The agent lags before a stream that it has lost leaves the count.
        if report.has_unlisted_laggard {
            self.record.has_unlisted_laggard = true;
            self.store();
        }
        for local in ended {
            let is_new = local.serial >= self.next_serial;
            let mirrored = self.open.remove(&local.serial).or_else(|| is_new.then(|| track(local, None)));
            if let Some(mut mirrored) = mirrored {
                mirrored.update(local, head, delivery);
                mirrored.tracked.is_ended_by_node = local.is_cut;
                mirrored.tracked.deadline = local.has_reached_deadline.then_some(0);
                mirrored.tracked.ended_ms_ago = ago(local.ended_ms);
            }
        }
        self.open.retain(|serial, mirrored| {
            let is_displaced = mirrored.permit.as_ref().is_some_and(|is_displaced| is_displaced());
            mirrored.tracked.is_ended_by_node |= is_displaced;
            !is_displaced && open.iter().any(|local| local.serial == *serial)
        });
        self.record.has_unlisted = report.has_unlisted;
        self.record.has_unlisted_laggard = report.has_unlisted_laggard;
        for local in open.iter().filter(|local| ended.iter().all(|it| it.serial != local.serial)) {
            if !self.open.contains_key(&local.serial) {
                let needs_permit = self.open.values().any(|mirrored| mirrored.permit.is_none());
                let permit = needs_permit.then(take_permit).flatten();
                if needs_permit && permit.is_none() {
                    self.record.has_unlisted = true;
                    self.record.has_unlisted_laggard |=
                        lags(local, report.serves.unwrap_or(self.record.sent));
                    continue;
                }
                self.open.insert(local.serial, track(local, permit));
            }
            self.open.entry(local.serial).and_modify(|mirrored| mirrored.update(local, head, delivery));
        }
        let serials = open.iter().chain(ended).map(|local| local.serial.saturating_add(1));
        self.next_serial = serials.fold(self.next_serial, u64::max);

        let now = all.uptime_ms();
        for local in report.polls.iter().take(MAX_LOCAL_CLIENTS) {
            let version = if local.version > head { UNKNOWN_VERSION } else { local.version };
            let poll = Poll { version, is_cross_region, ..Poll::of_agent(local, address) };
            all.poll(counted.at, counted.id, || Some(counted), poll, || delivery(version));
            self.record.polled_at = Some(now);
        }
        self.record.heard_at = Some(now);
        self.record.serves = report.serves;
        self.record.is_ahead = report.serves.is_some_and(|serves| serves > head);
        self.record.streams = self.open.len() as u32;
        self.store();
    }

    fn store(&self) {
        self.key.ledger.lock().agents.insert(self.serial, self.record);
    }

    fn ending(&self, now: u64) -> Ending {
        if self.cut_at.is_some_and(|at| now < at + CUT_MS) {
            Ending::SentAway
        } else if self.is_lost || self.record.heard_at.is_some_and(|at| now >= at + SILENCE_MS) {
            Ending::Silent
        } else {
            Ending::Left
        }
    }
}

impl Drop for TrackedAgent {
    fn drop(&mut self) {
        let at = self.clients.uptime_ms();
        let ending = self.ending(at);
        for mirrored in self.open.values_mut() {
            mirrored.tracked.is_ended_by_node = ending == Ending::SentAway;
            mirrored.tracked.is_lost = ending == Ending::Silent;
        }
        let AgentRecord { visit, streams, .. } = self.record;
        let mut ledger = self.key.ledger.lock();
        ledger.agents.remove(&self.serial);
        ledger.registry.closed(
            self.serial,
            Ended { agent_streams: Some(streams), ..Ended::new(visit, at, ending) },
            at,
        );
        self.clients.note_change();
    }
}

impl Mirrored {
    /// Repeats here what has happened between the agent and its client.
    fn update(&mut self, local: &LocalStream, head: Version, delivery: &dyn Fn(Version) -> Delivery) {
        let version = local.version;
        // The stream is ahead, so it lacks every version. A later report repeats its state.
        if version > head {
            return;
        }
        let delivery = (version > self.version).then(|| delivery(version));
        self.version = self.version.max(version);
        let report = match (&local.rejected, &local.obstacle) {
            (Some(reason), _) => Some(Report::Rejected { version, reason, old_too: local.rejects_old_too }),
            (None, Some(reason)) => Some(Report::Obstacle(reason)),
            (None, None) if local.owes_report => None,
            (None, None) => Some(Report::Recovered(version)),
        };
        self.tracked.mirror(local, delivery, report);
    }
}
