//! The clients of one SDK key that this node no longer serves: their stream has ended, or a limit refuses them.
//!
//! A node cannot tell whether they have gone to another node, so it only lists them for the roll call.
//! All times are milliseconds since the node's start.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use meridian_model::Version;
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::{Absence, KeyRoster, Sighting};

use super::deadlines::RECONNECT_MS;
use super::history::WINDOW_MS;

/// A lost stream or agent is missing for this long. It outlasts the pauses of SDKs, and the default time of a wait.
pub const MISSING_MS: u64 = 15 * 60_000;

/// A refused client is missing for this long. It outlasts the longest retry delay, which is a minute.
pub const REFUSED_MS: u64 = 90_000;

/// A sighting must outlast the absence that it ends, and a node notices a silence late.
const KEPT_MS: u64 = MISSING_MS + 120_000;

/// The entries of a node. They take about 10 MB.
pub(super) const MAX_ENTRIES: usize = 65_536;

/// Pollers, refused clients and those that have left get no entry above this, so that they cannot crowd out lost streams.
const MAX_LESSER_ENTRIES: usize = MAX_ENTRIES / 2;

/// One key that is used from many addresses leaves capacity for the other keys of its project.
pub(super) const MAX_REFUSED_PER_KEY: usize = 1_000;

#[derive(Default)]
pub(super) struct ClientRegistry {
    ended: BTreeMap<EndedId, (Ended, Place)>,
    /// A refused client is an address, as it is for the limits.
    refused: BTreeMap<IpAddr, (Refusal, Place)>,
    quota: Arc<Quota>,
    pub(super) overflowed_until: u64,
    pub(super) crowded_until: u64,
}

/// A client may have a stream and poll under the same name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum EndedId {
    Named(u64),
    Serial(u64),
    Poller(u64),
}

/// How a stream has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum Ending {
    Silent = 0,
    SentAway = 1,
    /// The client has closed it.
    Left = 2,
    /// It was a poller of an earlier run, or of an edge that has stopped. It ends when its next poll is overdue.
    Polled = 3,
    /// The client has closed it at its own deadline, and is about to open another.
    Deadline = 4,
}

/// Who has opened a stream, and when.
#[derive(Clone, Copy)]
pub(super) struct Visit {
    /// 0: the client has none.
    pub(super) name: u64,
    pub(super) address: Option<IpAddr>,
    pub(super) began: u64,
}

pub(super) struct Ended {
    pub(super) visit: Visit,
    pub(super) at: u64,
    /// A restored stream has its own clock, which is ahead of the node's by this.
    pub(super) ahead_ms: u64,
    pub(super) ending: Ending,
    /// What it has reported. A version that was only sent may have been lost with the connection.
    pub(super) has: Version,
    pub(super) agent_streams: Option<u32>,
}

/// What a client has asked for in vain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Refused {
    Request,
    /// Its request was admitted just before, and has brought it nothing.
    Stream,
}

#[derive(Clone, Copy)]
pub(super) struct Refusal {
    /// [`REFUSED_MS`] after the refusal, which may be earlier than the node's start.
    pub(super) until: u64,
    /// The version that the node served when it last admitted the address. 0: unknown.
    pub(super) has: Version,
    /// The same at the last refusal.
    pub(super) had: Version,
    pub(super) since: SinceRefusal,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SinceRefusal {
    Nothing,
    Admitted,
    OpenedStream,
}

/// The entries of one project. It may have as many as it leaves free.
#[derive(Default)]
pub(super) struct Quota {
    of_project: AtomicUsize,
    of_node: Arc<AtomicUsize>,
}

/// Counts against the quota until dropped.
struct Place(Arc<Quota>);

impl Quota {
    pub(super) fn within(of_node: Arc<AtomicUsize>) -> Self {
        Self { of_project: AtomicUsize::new(0), of_node }
    }

    fn take(self: &Arc<Self>, capacity: usize) -> Option<Place> {
        let taken = self.of_project.fetch_add(1, Relaxed) + self.of_node.fetch_add(1, Relaxed);
        let place = Place(self.clone());
        (taken < capacity).then_some(place)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.0.of_project.fetch_sub(1, Relaxed);
        self.0.of_node.fetch_sub(1, Relaxed);
    }
}

impl ClientRegistry {
    pub(super) fn new(quota: Arc<Quota>) -> Self {
        Self { quota, ..Self::default() }
    }

    pub(super) fn opened(&mut self, visit: Visit) {
        if visit.name != 0 {
            self.ended.remove(&EndedId::Named(visit.name));
        }
        if let Some((refusal, _)) = visit.address.and_then(|address| self.refused.get_mut(&address)) {
            refusal.since = SinceRefusal::OpenedStream;
        }
    }

    pub(super) fn closed(&mut self, serial: u64, ended: Ended, now: u64) {
        let ending = ended.ending;
        let id = match ended.visit.name {
            0 => EndedId::Serial(serial),
            name if ending == Ending::Polled => EndedId::Poller(name),
            name => EndedId::Named(name),
        };
        if let Some((known, _)) = self.ended.get_mut(&id) {
            if known.visit.began + ended.ahead_ms <= ended.visit.began + known.ahead_ms {
                *known = ended;
            }
        } else if ended.is_needed(now) {
            match self.quota.take(if ending.is_loss() { MAX_ENTRIES } else { MAX_LESSER_ENTRIES }) {
                Some(place) => drop(self.ended.insert(id, (ended, place))),
                None if ending.is_loss() => self.overflowed_until = now + MISSING_MS,
                None if ending == Ending::Polled => self.crowded_until = now + REFUSED_MS,
                None => {}
            }
        }
    }

    pub(super) fn refused(&mut self, address: IpAddr, what: Refused, now: u64) {
        let has = match self.refused.get(&address) {
            Some((known, _)) if what == Refused::Request => known.has,
            _ => 0,
        };
        self.add_refusal(address, has, now + REFUSED_MS);
    }

    /// Keeps a later refusal of the address.
    pub(super) fn add_refusal(&mut self, address: IpAddr, has: Version, until: u64) {
        let refusal = Refusal { until, has, had: has, since: SinceRefusal::Nothing };
        if let Some((known, _)) = self.refused.get_mut(&address) {
            if known.until <= until {
                *known = refusal;
            }
        } else if self.refused.len() < MAX_REFUSED_PER_KEY
            && let Some(place) = self.quota.take(MAX_LESSER_ENTRIES)
        {
            self.refused.insert(address, (refusal, place));
        } else {
            self.crowded_until = self.crowded_until.max(until);
        }
    }

    pub(super) fn admitted(&mut self, address: IpAddr, version: Version) {
        if let Some((refusal, _)) = self.refused.get_mut(&address) {
            refusal.since = refusal.since.max(SinceRefusal::Admitted);
            refusal.has = version;
        }
    }

    pub(super) fn expire(&mut self, now: u64) {
        self.ended.retain(|_, (ended, _)| ended.is_needed(now));
        self.refused.retain(|_, (refusal, _)| now < refusal.until);
    }

    pub(super) fn is_empty(&self, now: u64) -> bool {
        self.ended.is_empty() && self.refused.is_empty() && !self.has_overflowed(now) && !self.is_crowded(now)
    }

    pub(super) fn has_overflowed(&self, now: u64) -> bool {
        now < self.overflowed_until
    }

    pub(super) fn is_crowded(&self, now: u64) -> bool {
        now < self.crowded_until
    }

    pub(super) fn refusals(&self, now: u64) -> impl Iterator<Item = (IpAddr, Refusal)> {
        let all = self.refused.iter().map(|(address, (refusal, _))| (*address, *refusal));
        all.filter(move |(_, refusal)| now < refusal.until)
    }

    pub(super) fn ended(&self) -> impl Iterator<Item = &Ended> {
        self.ended.values().map(|(ended, _)| ended)
    }

    /// Lists the ended streams.
    pub(super) fn list(&self, to: &mut KeyRoster, now: u64) {
        for ended in self.ended() {
            let Ended { visit, at, ahead_ms, ending, has, agent_streams } = *ended;
            let now = now + ahead_ms;
            // A lost stream without a name may itself have been the return of a client.
            if visit.is_recent(now) && (matches!(ending, Ending::Left | Ending::Deadline) || visit.name == 0)
            {
                to.sightings.push(visit.sighting(now));
            }
            let ended_ago_ms = now.saturating_sub(at);
            let lost = |cause| Absence { ended_ago_ms, agent_streams, ..visit.absence(cause, has, now) };
            to.absences.push(match ending {
                Ending::Deadline if ended_ago_ms < RECONNECT_MS => lost(Cause::Reconnecting),
                Ending::Left | Ending::Deadline => continue,
                Ending::SentAway => lost(Cause::SentAway),
                Ending::Silent => lost(Cause::Silent),
                Ending::Polled if now < at => visit.absence(Cause::PollDue, has, now),
                Ending::Polled => visit.absence(Cause::NoPoll, has, now),
            });
        }
    }
}

impl Ending {
    pub(super) fn is_loss(self) -> bool {
        matches!(self, Self::Silent | Self::SentAway)
    }
}

impl Ended {
    pub(super) fn new(visit: Visit, at: u64, ending: Ending) -> Self {
        Self { visit, at, ahead_ms: 0, ending, has: 0, agent_streams: None }
    }

    fn is_needed(&self, now: u64) -> bool {
        let now = now + self.ahead_ms;
        match self.ending {
            Ending::Left => self.visit.is_recent(now),
            Ending::Deadline => self.visit.is_recent(now) || now < self.at + RECONNECT_MS,
            Ending::Silent | Ending::SentAway => now < self.at + KEPT_MS,
            Ending::Polled => now < self.at.max(self.visit.began + WINDOW_MS),
        }
    }
}

impl Visit {
    pub(super) fn is_recent(self, now: u64) -> bool {
        now < self.began + KEPT_MS
    }

    pub(super) fn address_text(self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }

    pub(super) fn sighting(self, now: u64) -> Sighting {
        Sighting {
            name: self.name,
            address_hash: address_hash(self.address),
            ago_ms: now.saturating_sub(self.began),
            ..Sighting::default()
        }
    }

    pub(super) fn absence(self, cause: Cause, has: Version, now: u64) -> Absence {
        let ago_ms = now.saturating_sub(self.began);
        Absence {
            name: self.name,
            address: self.address_text(),
            cause: cause.into(),
            began_ago_ms: ago_ms,
            ended_ago_ms: ago_ms,
            has,
            agent_streams: None,
        }
    }
}

/// An IPv4 address is its own hash.
pub fn address_hash(address: Option<IpAddr>) -> u32 {
    match address {
        Some(IpAddr::V4(address)) => address.to_bits(),
        Some(IpAddr::V6(address)) => stable_hash(&address.octets()) as u32,
        None => 0,
    }
}

/// FNV-1a, because nodes of all versions and processors must agree on it.
pub(crate) fn stable_hash(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}
