//! Decides how a key has ended, and which of its clients can still be missing.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use meridian_model::audit::{DONE, Record, action};
use meridian_model::fleet::TokenPrefix;
use meridian_model::state::Directory;
use meridian_model::{KeyId, SdkKey};
use meridian_proto::relay::{Absence, KeyRoster, VersionUptake};

/// An unknown key passes for a lost one for this long after a restore or a recovery. That reaches the next working day,
/// and it ends because an invented key looks the same.
pub(super) const LOST_KEYS_MS: u64 = 86_400_000;

/// A client whose key is revoked stays missing for this long, because it may have a new key in its file already.
/// That outlasts several attempts to renew a key.
pub(super) const KEY_CHANGE_MS: u64 = 30_000;

/// The actions whose subject is a credential that they end.
const ENDINGS: [&str; 6] = [
    action::REVOKE_KEY,
    action::ROTATE_KEY,
    action::EXPIRE_KEY,
    action::REVOKE_OPERATOR,
    action::ROTATE_OPERATOR,
    action::EXPIRE_OPERATOR,
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyState {
    Valid,
    /// Its clients may run on by accident, and get no change.
    Expired,
    /// It may be newer than the data from which the cluster continues.
    Lost,
    /// An operator has sent its clients away for good, or it never had any.
    Revoked,
}

/// Judges SDK keys, and the tokens of edges and of `meridian follow`.
pub(super) struct KeyStates<'a> {
    /// A member's, because an edge keeps neither expired tokens nor the audit log.
    pub(super) directory: &'a Directory,
    /// Whether the last restore or recovery is less than [`LOST_KEYS_MS`] ago.
    pub(super) is_restored: bool,
    /// The ids that this history has ended itself. Only the audit log remembers a revoked key.
    ended: OnceCell<BTreeSet<String>>,
    successors: OnceCell<BTreeMap<KeyId, &'a SdkKey>>,
}

impl<'a> KeyStates<'a> {
    pub(super) fn new(directory: &'a Directory, now_ms: u64) -> Self {
        // The floor is the time of the restore, unless `--min-version` or a wrong clock has raised it.
        let floor = directory.version_floor();
        let is_recent = |time_ms: u64| time_ms > 0 && time_ms.abs_diff(now_ms) < LOST_KEYS_MS;
        let mut recent = newest_records(directory).take_while(|record| is_recent(record.time_ms));
        let is_restored =
            is_recent(floor) || floor > now_ms && recent.any(|it| it.action == action::SKIP_VERSIONS);
        Self { directory, is_restored, ended: OnceCell::new(), successors: OnceCell::new() }
    }

    pub(super) fn of(&self, key: u64) -> KeyState {
        let id = KeyId(key.to_be_bytes());
        let knows = |rows: &Directory| rows.known_key(id).is_some() || rows.known_operator(id).is_some();
        let is_first_token = self.directory.fleet().first_tokens().is_listed(TokenPrefix((key >> 32) as u32));
        if is_first_token
            || self.directory.key_by_id(id).is_some()
            || self.directory.operator_by_id(id).is_some()
        {
            KeyState::Valid
        } else if knows(self.directory) {
            KeyState::Expired
        } else if self.is_restored && !knows(self.directory.rows_with(id)) && !self.has_ended(id) {
            KeyState::Lost
        } else {
            KeyState::Revoked
        }
    }

    /// An agent's applications may have this key of a later rotation, so the revocation of its own key does not give it up.
    pub(super) fn successor(&self, key: u64) -> Option<&'a SdkKey> {
        let successors = self.successors.get_or_init(|| self.directory.successors());
        successors.get(&KeyId(key.to_be_bytes())).copied()
    }

    /// Whether an operator has imported the key into another environment.
    fn has_left(&self, key: u64, environment: &str) -> bool {
        let known = self.directory.known_key(KeyId(key.to_be_bytes()));
        known.is_some_and(|key| key.environment.to_string() != environment)
    }

    fn has_ended(&self, id: KeyId) -> bool {
        let is_ending = |record: &Record| ENDINGS.contains(&record.action.as_str()) && record.outcome == DONE;
        let subjects = || newest_records(self.directory).filter(is_ending).map(|it| it.subject).collect();
        self.ended.get_or_init(subjects).contains(&id.to_string())
    }
}

fn newest_records(directory: &Directory) -> impl Iterator<Item = Record> {
    directory.audit(0).rev().filter_map(|(_, link)| link.record().ok())
}

/// Drops the clients of moved keys from the registries, those that have come back with another key, and those of revoked
/// keys that have had the time for that. Each answer comes with its own age.
pub(super) fn forget_departed(
    answers: &mut [(u64, &mut VersionUptake)],
    environment: &str,
    keys: &KeyStates<'_>,
) {
    let last_keys = last_keys(answers);
    for (age_ms, counts) in answers {
        let Some(registry) = &mut counts.roster else { continue };
        registry.keys.retain(|listed| !keys.has_left(listed.key, environment));
        let mut moved = Vec::new();
        for listed in &mut registry.keys {
            let key = listed.key;
            let state = keys.of(key);
            let has_ended = state != KeyState::Valid;
            if state == KeyState::Revoked {
                // Only a name shows that a client is back with another key.
                let may_return =
                    |it: &Absence| it.name != 0 && it.ended_ago_ms.saturating_add(*age_ms) < KEY_CHANGE_MS;
                let serves_on = |it: &Absence| it.agent_streams.is_some() && keys.successor(key).is_some();
                listed.absences.retain(|it| may_return(it) || serves_on(it));
            }
            // An application may use two valid keys under one name. An agent has one key.
            let has_changed_key = |absence: &Absence| {
                (has_ended || absence.agent_streams.is_some())
                    && last_keys.get(&absence.name).is_some_and(|last| last.key != key)
            };
            listed.absences.retain(|absence| !has_changed_key(absence));
            // The pollers of an agent still lag under its old key. Under the new one, the roll call sees that they have moved.
            for sighting in listed.sightings.iter_mut().filter(|it| has_ended && it.lags) {
                if let Some(last) = last_keys.get(&sighting.name).filter(|last| last.key != key) {
                    moved.push(KeyRoster { key: last.key, sightings: vec![*sighting], absences: Vec::new() });
                    sighting.lags = false;
                }
            }
        }
        registry.keys.extend(moved);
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
        for listed in counts.roster.iter().flat_map(|registry| &registry.keys) {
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
