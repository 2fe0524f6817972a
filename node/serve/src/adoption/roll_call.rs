//! Joins the client registries of all nodes: a client that one node has lost is missing, unless any node has seen it since.
//!
//! A client with a name is found by that name. Any other is found by its key and address, and each new stream stands
//! for one lost stream. All times are ages, so the nodes' clocks need not agree.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use foldhash::{HashMap, HashSet};
use meridian_model::Version;
use meridian_proto::relay::absence::Cause;
use meridian_proto::relay::{Absence, Sighting, VersionUptake};

use super::registry::{MISSING_MS, address_hash};

/// The ages of two nodes differ by up to this, because a question does not reach them at the same moment.
pub const SKEW_MS: u64 = 500;

/// A client can give up a silent connection this long before the node does.
const LATE_NOTICE_MS: u64 = 60_000;

/// A client that may lack the version, and that no node serves.
#[derive(Clone, Debug)]
pub struct Missing {
    /// The index of the answer that lists it.
    pub answer: usize,
    pub key: u64,
    pub absence: Absence,
}

impl Missing {
    /// What it adds to the clients that a wait is for.
    pub fn client_count(&self) -> u32 {
        match self.absence.cause() {
            Cause::NoPoll | Cause::PartlyRefused => 0,
            Cause::SentAway
            | Cause::Silent
            | Cause::Refused
            | Cause::Denied
            | Cause::PollDue
            | Cause::Reconnecting
            | Cause::Unspecified => self.absence.agent_streams.unwrap_or(0).max(1),
        }
    }

    fn place(&self) -> (u64, u32) {
        (self.key, address_hash(self.absence.address.parse().ok()))
    }

    fn is_refusal(&self) -> bool {
        matches!(self.absence.cause(), Cause::Refused | Cause::PartlyRefused)
    }
}

/// Returns the missing clients, adds them to the counts, and takes out the laggards that have moved on. It empties the
/// lists of the registries. Each answer comes with its own age.
pub fn roll_call(answers: &mut [(u64, &mut VersionUptake)], version: Version) -> Vec<Missing> {
    let mut seen = Vec::new();
    let mut absent = Vec::new();
    for (answer, (age_ms, counts)) in answers.iter_mut().enumerate() {
        for listed in counts.roster.iter_mut().flat_map(|registry| std::mem::take(&mut registry.keys)) {
            let key = listed.key;
            for mut sighting in listed.sightings {
                sighting.ago_ms = sighting.ago_ms.saturating_add(*age_ms);
                seen.push(Seen { answer, key, sighting });
            }
            for mut absence in listed.absences {
                absence.began_ago_ms = absence.began_ago_ms.saturating_add(*age_ms);
                absence.ended_ago_ms = absence.ended_ago_ms.saturating_add(*age_ms);
                absent.push(Missing { answer, key, absence });
            }
        }
    }
    let names = Names::of(&seen);
    for Seen { answer, sighting, .. } in seen.iter().filter(|it| it.sighting.lags && names.has_moved(it)) {
        let counts = &mut *answers[*answer].1;
        counts.clients = counts.clients.saturating_sub(1);
        if let Some(index) = counts.laggards.iter().position(|laggard| laggard.name == sighting.name) {
            counts.laggards.remove(index);
        }
    }

    let (refused, lost): (Vec<_>, Vec<_>) = absent.into_iter().partition(Missing::is_refusal);
    let (nameless, named) = lost.into_iter().partition(|it| it.absence.name == 0);
    let mut missing = names.not_back(named);
    missing.extend(not_replaced(nameless, &seen));
    missing.retain(|it| it.absence.has < version && it.absence.ended_ago_ms < MISSING_MS);
    missing.extend(still_refused(refused, &seen, &missing));
    for client in &missing {
        let counts = &mut *answers[client.answer].1;
        counts.clients = counts.clients.saturating_add(client.client_count());
    }
    missing
}

struct Seen {
    answer: usize,
    key: u64,
    sighting: Sighting,
}

/// The ages of the newest stream and the newest poll, by key and name.
#[derive(Default)]
struct Names {
    streams: HashMap<(u64, u64), u64>,
    polls: HashMap<(u64, u64), u64>,
}

impl Names {
    fn of(seen: &[Seen]) -> Self {
        let mut names = Self::default();
        for Seen { key, sighting, .. } in seen.iter().filter(|it| it.sighting.name != 0) {
            let ages = if sighting.is_poll { &mut names.polls } else { &mut names.streams };
            let age = ages.entry((*key, sighting.name)).or_insert(u64::MAX);
            *age = sighting.ago_ms.min(*age);
        }
        names
    }

    /// A poll does not replace an open stream, because a client may do both.
    fn has_moved(&self, Seen { key, sighting, .. }: &Seen) -> bool {
        let is_later = |age: &u64| *age < sighting.ago_ms.saturating_sub(SKEW_MS);
        let name = (*key, sighting.name);
        self.streams.get(&name).is_some_and(is_later)
            || sighting.is_poll && self.polls.get(&name).is_some_and(is_later)
    }

    /// Keeps the last absence of each client, unless the client has come again.
    fn not_back(&self, mut absent: Vec<Missing>) -> Vec<Missing> {
        // A poller that has lost a stream too is missing as a stream.
        absent.sort_by_key(|it| (it.key, it.absence.name, it.client_count() == 0, it.absence.began_ago_ms));
        absent.retain(|Missing { key, absence, .. }| {
            let since_end = absence.ended_ago_ms.saturating_add(SKEW_MS);
            let since_start = absence.began_ago_ms.saturating_sub(SKEW_MS).max(since_end);
            let name = (*key, absence.name);
            self.streams.get(&name).is_none_or(|age| *age >= since_start)
                && self.polls.get(&name).is_none_or(|age| *age >= since_end)
        });
        absent.dedup_by_key(|it| (it.key, it.absence.name));
        absent
    }
}

/// Gives each lost stream the first later stream of its key and address, and keeps those that get none.
fn not_replaced(mut absent: Vec<Missing>, seen: &[Seen]) -> Vec<Missing> {
    let places: HashSet<_> = absent.iter().map(Missing::place).collect();
    let mut streams = BTreeSet::new();
    for (index, Seen { key, sighting, .. }) in seen.iter().enumerate() {
        let place = (*key, sighting.address_hash);
        if sighting.name == 0 && places.contains(&place) {
            streams.insert((place, sighting.ago_ms, index));
        }
    }
    // A stream that began together with the lost one is that of another client.
    let since = |Missing { absence, .. }: &Missing| {
        let early_ms = if absence.cause() == Cause::Silent { LATE_NOTICE_MS } else { SKEW_MS };
        let since_start = absence.began_ago_ms.saturating_sub(SKEW_MS).max(absence.ended_ago_ms);
        absence.ended_ago_ms.saturating_add(early_ms).min(since_start)
    };
    absent.sort_by_key(|it| Reverse(since(it)));
    absent.retain(|it| {
        let place = it.place();
        let first = streams.range((place, 0, 0)..(place, since(it), 0)).next_back().copied();
        !first.is_some_and(|stream| streams.remove(&stream))
    });
    absent
}

/// Keeps the last refusal of each key and address, unless a node has served it since, or it is missing anyway.
fn still_refused(mut refused: Vec<Missing>, seen: &[Seen], missing: &[Missing]) -> Vec<Missing> {
    refused.sort_by_key(|it| Reverse(it.absence.ended_ago_ms));
    let mut last: HashMap<_, _> = refused.into_iter().map(|it| (it.place(), it)).collect();
    for client in missing.iter().filter(|it| it.client_count() > 0) {
        last.remove(&client.place());
    }
    for Seen { answer, key, sighting } in seen {
        let place = (*key, sighting.address_hash);
        let is_over = |it: &Missing| {
            if it.answer == *answer {
                // The node has taken this refusal from an edge, after the client had come.
                it.client_count() > 0 && sighting.ago_ms < it.absence.ended_ago_ms
            } else {
                sighting.ago_ms < it.absence.ended_ago_ms.saturating_add(SKEW_MS)
            }
        };
        if last.get(&place).is_some_and(is_over) {
            last.remove(&place);
        }
    }
    let mut refused: Vec<_> = last.into_values().collect();
    refused.sort_by_cached_key(Missing::place);
    refused
}
