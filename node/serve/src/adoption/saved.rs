//! The client registries in the form that outlasts a run. An open stream is saved as one that has just fallen silent.
//!
//! All times are relative to the moment of the save. The tags and the numbers of [`Ending`] are stored.
//! An edge sends this form to its upstream, so a restore trusts no number.

use meridian_model::EnvironmentRef;
use meridian_proto::relay::NodeUptake;
use prost::Message as _;

use super::denied::SavedDenial;
use super::ledger::Ledger;
use super::record::Origin;
use super::registry::{ClientRegistry, Ended, Ending, MISSING_MS, REFUSED_MS, SinceRefusal, Visit};

/// About 35 years. No sum of such times overflows.
const MAX_AGE_MS: u64 = 1 << 40;

#[derive(prost::Message)]
pub struct SavedRegistries {
    #[prost(message, repeated, tag = "1")]
    pub(super) keys: Vec<SavedKey>,
    /// For this long, any key may have clients that no registry lists.
    #[prost(uint64, tag = "2")]
    pub(super) forgotten_for_ms: u64,
    #[prost(message, repeated, tag = "3")]
    pub(super) denials: Vec<SavedDenial>,
    /// Only the file has them.
    #[prost(message, repeated, tag = "4")]
    pub(super) edges: Vec<NodeUptake>,
}

#[derive(prost::Message)]
pub(super) struct SavedKey {
    #[prost(string, tag = "1")]
    pub(super) project: String,
    #[prost(string, tag = "2")]
    pub(super) environment: String,
    #[prost(fixed64, tag = "3")]
    pub(super) id: u64,
    #[prost(bool, tag = "4")]
    pub(super) is_canary: bool,
    /// Streams, agents and pollers.
    #[prost(message, repeated, tag = "5")]
    visits: Vec<SavedVisit>,
    #[prost(uint64, tag = "6")]
    overflowed_for_ms: u64,
    #[prost(uint64, tag = "7")]
    crowded_for_ms: u64,
    #[prost(message, repeated, tag = "8")]
    refusals: Vec<SavedRefusal>,
}

#[derive(prost::Message)]
struct SavedVisit {
    #[prost(fixed64, tag = "1")]
    name: u64,
    #[prost(string, tag = "2")]
    address: String,
    #[prost(uint64, tag = "3")]
    began_ago_ms: u64,
    #[prost(uint64, tag = "4")]
    lasted_ms: u64,
    #[prost(enumeration = "Ending", tag = "5")]
    ending: i32,
    #[prost(uint64, tag = "6")]
    has: u64,
    #[prost(uint32, optional, tag = "7")]
    agent_streams: Option<u32>,
}

#[derive(prost::Message)]
struct SavedRefusal {
    #[prost(string, tag = "1")]
    address: String,
    #[prost(uint64, tag = "2")]
    refused_for_ms: u64,
    #[prost(uint64, tag = "3")]
    has: u64,
}

impl SavedRegistries {
    /// Stands in for registries that an earlier run has not left behind.
    pub fn lost() -> Self {
        Self { forgotten_for_ms: MISSING_MS, ..Self::default() }
    }

    /// Cuts the lists to about `max_bytes`. The smallest come first, so that a large fleet cuts only its own list.
    pub(super) fn fit(&mut self, max_bytes: usize) {
        let mut bytes_left = max_bytes;
        self.keys.sort_by_cached_key(SavedKey::encoded_len);
        for key in &mut self.keys {
            if key.encoded_len() > bytes_left {
                key.cut(bytes_left);
            }
            bytes_left = bytes_left.saturating_sub(key.encoded_len());
        }
    }
}

impl SavedKey {
    pub(super) fn new(at: &EnvironmentRef, id: u64, ledger: &Ledger, now: u64) -> Self {
        let registry = &ledger.registry;
        let silent = |visit| Ended::new(visit, now, Ending::Silent);
        let mut visits: Vec<_> = registry.ended().map(|ended| SavedVisit::new(ended, now)).collect();
        for (_, stream) in ledger.streams.values() {
            let stream = stream.lock();
            // An agent keeps the registry of its own streams.
            if let Origin::Direct { .. } = stream.origin {
                visits.push(SavedVisit::new(&silent(stream.visit()), now));
            }
        }
        for agent in ledger.agents.values() {
            let ended = Ended { agent_streams: Some(agent.streams), ..silent(agent.visit) };
            visits.push(SavedVisit::new(&ended, now));
        }
        for (session, poller) in &ledger.pollers {
            let visit = Visit { name: *session, address: poller.record.address, began: poller.heard };
            let ended =
                Ended { has: poller.record.sent, ..Ended::new(visit, poller.ends_at(), Ending::Polled) };
            visits.push(SavedVisit::new(&ended, now));
        }
        let refused = registry.refusals(now).filter(|(_, refusal)| refusal.since == SinceRefusal::Nothing);
        let refusals = refused.map(|(address, refusal)| SavedRefusal {
            address: address.to_string(),
            refused_for_ms: refusal.until - now,
            has: refusal.has,
        });
        Self {
            project: at.project.to_string(),
            environment: at.environment.to_string(),
            id,
            is_canary: ledger.is_canary,
            visits,
            overflowed_for_ms: registry.overflowed_until.saturating_sub(now),
            crowded_for_ms: if ledger.is_crowded(now) {
                REFUSED_MS
            } else {
                registry.crowded_until.saturating_sub(now)
            },
            refusals: refusals.collect(),
        }
    }

    /// Lost streams stay longest.
    fn cut(&mut self, mut bytes_left: usize) {
        self.refusals.clear();
        self.crowded_for_ms = REFUSED_MS;
        self.visits.sort_by_key(|visit| !visit.ending().is_loss());
        self.visits.retain(|visit| {
            bytes_left = bytes_left.saturating_sub(prost::encoding::message::encoded_len(1, visit));
            if bytes_left == 0 && visit.ending().is_loss() {
                self.overflowed_for_ms = MISSING_MS;
            }
            bytes_left > 0
        });
    }

    /// `age_ms` is the time since the save.
    pub(super) fn restore(
        self,
        registry: &mut ClientRegistry,
        age_ms: u64,
        now: u64,
        next_serial: impl Fn() -> u64,
    ) {
        let until = |for_ms: u64| now + for_ms.min(MISSING_MS).saturating_sub(age_ms);
        registry.overflowed_until = registry.overflowed_until.max(until(self.overflowed_for_ms));
        registry.crowded_until = registry.crowded_until.max(until(self.crowded_for_ms));
        for visit in &self.visits {
            registry.closed(next_serial(), visit.ended(age_ms, now), now);
        }
        for SavedRefusal { address, refused_for_ms, has } in self.refusals {
            if let Ok(address) = address.parse() {
                registry.add_refusal(address, has, until(refused_for_ms.min(REFUSED_MS)));
            }
        }
    }
}

impl SavedVisit {
    fn new(ended: &Ended, now: u64) -> Self {
        Self {
            name: ended.visit.name,
            address: ended.visit.address_text(),
            began_ago_ms: (now + ended.ahead_ms).saturating_sub(ended.visit.began),
            lasted_ms: ended.at.saturating_sub(ended.visit.began),
            ending: ended.ending.into(),
            has: ended.has,
            agent_streams: ended.agent_streams,
        }
    }

    fn ended(&self, age_ms: u64, now: u64) -> Ended {
        let began_ago_ms = self.began_ago_ms.min(MAX_AGE_MS);
        Ended {
            visit: Visit { name: self.name, address: self.address.parse().ok(), began: now },
            at: now + self.lasted_ms.min(began_ago_ms + MISSING_MS),
            ahead_ms: began_ago_ms + age_ms,
            ending: self.ending(),
            has: self.has,
            agent_streams: self.agent_streams,
        }
    }
}
