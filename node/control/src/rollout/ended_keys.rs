//! Decides which clients of a revoked or expired key can still be missing.

use std::collections::BTreeMap;

use meridian_model::KeyId;
use meridian_model::state::Directory;
use meridian_proto::relay::{Absence, VersionUptake};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyState {
    Valid,
    /// Its clients may run on by accident, and get no change.
    Expired,
    /// An operator has sent its clients away for good.
    Revoked,
}

impl KeyState {
    /// Needs a member's directory, because an edge keeps no expired keys.
    pub(super) fn of(directory: &Directory, key: u64) -> Self {
        let id = KeyId(key.to_be_bytes());
        match (directory.key_by_id(id), directory.known_key(id)) {
            (Some(_), _) => Self::Valid,
            (None, Some(_)) => Self::Expired,
            (None, None) => Self::Revoked,
        }
    }
}

/// Drops the clients of revoked keys from the rosters, and those that have come back with another key.
/// Each answer comes with its own age.
pub(super) fn forget_departed(answers: &mut [(u64, &mut VersionUptake)], state: impl Fn(u64) -> KeyState) {
    let last_keys = last_keys(answers);
    for roster in answers.iter_mut().filter_map(|(_, counts)| counts.roster.as_mut()) {
        roster.keys.retain(|listed| state(listed.key) != KeyState::Revoked);
        for listed in &mut roster.keys {
            let key = listed.key;
            let has_expired = state(key) == KeyState::Expired;
            // An application may use two valid keys under one name. An agent has one key.
            let has_changed_key = |absence: &Absence| {
                (has_expired || absence.agent_streams.is_some())
                    && last_keys.get(&absence.name).is_some_and(|last| last.key != key)
            };
            listed.absences.retain(|absence| !has_changed_key(absence));
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeyUse {
    ago_ms: u64,
    key: u64,
}

/// The key of each client's newest stream or poll, by the client's name.
fn last_keys(answers: &[(u64, &mut VersionUptake)]) -> BTreeMap<u64, KeyUse> {
    let mut last_keys = BTreeMap::new();
    for (age_ms, counts) in answers {
        for listed in counts.roster.iter().flat_map(|roster| &roster.keys) {
            let seen = listed.sightings.iter().map(|it| (it.name, it.ago_ms));
            let absent = listed.absences.iter().map(|it| (it.name, it.began_ago_ms));
            for (name, ago_ms) in seen.chain(absent).filter(|(name, _)| *name != 0) {
                let used = KeyUse { ago_ms: ago_ms.saturating_add(*age_ms), key: listed.key };
                let last = last_keys.entry(name).or_insert(used);
                *last = used.min(*last);
            }
        }
    }
    last_keys
}
