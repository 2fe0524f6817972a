//! The rosters in the form that outlasts a restart. An open stream is saved as one that has just fallen silent.
//!
//! All times are relative to the moment of the save. The tags and the numbers of [`Ending`] are stored.

use std::cmp::Reverse;

use meridian_model::EnvironmentRef;

use super::denied::SavedDenial;
use super::ledger::Ledger;
use super::record::Origin;
use super::roster::{Ended, Ending, MISSING_MS, Roster, Visit};

#[derive(prost::Message)]
pub struct SavedRosters {
    #[prost(message, repeated, tag = "1")]
    pub(super) keys: Vec<SavedKey>,
    /// For this long, any key may have clients that no roster lists.
    #[prost(uint64, tag = "2")]
    pub(super) forgotten_for_ms: u64,
    #[prost(message, repeated, tag = "3")]
    pub(super) denials: Vec<SavedDenial>,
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
    #[prost(message, repeated, tag = "5")]
    streams: Vec<SavedStream>,
    #[prost(uint64, tag = "6")]
    overflowed_for_ms: u64,
    /// It stands for the pollers and the refused clients, because they come again by themselves.
    #[prost(uint64, tag = "7")]
    forgotten_for_ms: u64,
}

#[derive(prost::Message)]
struct SavedStream {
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

impl SavedRosters {
    /// Stands in for rosters that an earlier run has not left behind.
    pub fn lost() -> Self {
        Self { forgotten_for_ms: MISSING_MS, ..Self::default() }
    }
}

impl SavedKey {
    pub(super) fn new(at: &EnvironmentRef, id: u64, ledger: &Ledger, now: u64) -> Self {
        let roster = &ledger.roster;
        let silent = |visit| Ended::new(visit, now, Ending::Silent);
        let mut streams = Vec::from_iter(roster.ended().map(|ended| SavedStream::new(ended, now)));
        for (_, stream) in ledger.streams.values() {
            let stream = stream.lock();
            // An agent keeps the roster of its own streams.
            if let Origin::Direct { .. } = stream.origin {
                streams.push(SavedStream::new(&silent(stream.visit()), now));
            }
        }
        for agent in ledger.agents.values() {
            let ended = Ended { agent_streams: Some(agent.streams), ..silent(agent.visit) };
            streams.push(SavedStream::new(&ended, now));
        }
        let has_others =
            !ledger.pollers.is_empty() || roster.refusals(now).next().is_some() || roster.is_crowded(now);
        Self {
            project: at.project.to_string(),
            environment: at.environment.to_string(),
            id,
            is_canary: ledger.is_canary,
            streams,
            overflowed_for_ms: roster.overflowed_until.saturating_sub(now),
            forgotten_for_ms: if has_others {
                MISSING_MS
            } else {
                roster.forgotten_until.saturating_sub(now)
            },
        }
    }

    /// `down_ms` is the time from the save to the node's start.
    pub(super) fn restore(mut self, roster: &mut Roster, down_ms: u64, next_serial: impl Fn() -> u64) {
        roster.overflowed_until = roster.overflowed_until.max(self.overflowed_for_ms.saturating_sub(down_ms));
        roster.forgotten_until = roster.forgotten_until.max(self.forgotten_for_ms.saturating_sub(down_ms));
        // The newest stream of a name comes last, so that it replaces the others.
        self.streams.sort_by_key(|stream| Reverse(stream.began_ago_ms));
        for stream in &self.streams {
            roster.closed(next_serial(), stream.ended(down_ms));
        }
    }
}

impl SavedStream {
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

    fn ended(&self, down_ms: u64) -> Ended {
        Ended {
            visit: Visit { name: self.name, address: self.address.parse().ok(), began: 0 },
            at: self.lasted_ms,
            ahead_ms: self.began_ago_ms + down_ms,
            ending: self.ending(),
            has: self.has,
            agent_streams: self.agent_streams,
        }
    }
}
