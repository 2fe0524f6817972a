//! The keys of a fleet, in a real replicated state.

use std::collections::BTreeMap;

use fastrand::Rng;
use meridian_model::state::Directory;
use meridian_model::{Command, EnvironmentRef, KeyHash, KeyKind, Mutation, Outcome, State};
use meridian_proto::formats::ROTATIONS_STATE_VERSION;

use super::bugs::Bug;
use crate::rollout::ended_keys::KeyState;

/// It never ends.
pub(super) const SHARED_KEY: u64 = 7;
pub(super) const INVENTED_KEY: u64 = 8;

pub(super) struct Keys {
    at: EnvironmentRef,
    bug: Option<Bug>,
    replicated: State,
    /// What has really happened to each key.
    states: BTreeMap<u64, KeyState>,
    /// The cluster's clock, which each command moves by a millisecond.
    pub(super) now_ms: u64,
}

impl Keys {
    pub(super) fn new(at: &EnvironmentRef, bug: Option<Bug>) -> Self {
        let mut keys = Self {
            at: at.clone(),
            bug,
            replicated: State::default(),
            states: BTreeMap::new(),
            now_ms: 1_800_000_000_000,
        };
        let version = ROTATIONS_STATE_VERSION - u32::from(bug == Some(Bug::KeyKnowsOneRotation));
        keys.apply(Mutation::RaiseStateVersion { version });
        keys.apply(Mutation::CreateProject { project: at.project.clone() });
        keys.apply(Mutation::CreateEnvironment { environment: at.clone() });
        keys.create(SHARED_KEY);
        keys
    }

    pub(super) fn directory(&self) -> Directory {
        self.replicated.directory().clone()
    }

    pub(super) fn state(&self, key: u64) -> KeyState {
        self.states.get(&key).copied().unwrap_or(KeyState::Lost)
    }

    /// Creates a key or brings it back, and returns it.
    pub(super) fn create(&mut self, key: u64) -> u64 {
        self.states.insert(key, KeyState::Valid);
        if self.replicated.directory().key(&hash(key)).is_none() {
            self.import(key, None);
        }
        key
    }

    pub(super) fn revoke(&mut self, key: u64) {
        self.states.insert(key, KeyState::Revoked);
        self.apply(Mutation::RevokeKey { id: hash(key).id() });
    }

    /// The old key ends at once, within its overlap, or after that. Returns the new key.
    pub(super) fn rotate_and_revoke(&mut self, old: u64, random: &mut Rng) -> u64 {
        let new = random.u64(1..);
        let overlap_ms = random.choice([0, 1, 60_000]).unwrap();
        self.states.extend([(old, KeyState::Revoked), (new, KeyState::Valid)]);
        self.apply(Mutation::RotateKey {
            id: hash(old).id(),
            hash: hash(new),
            prefix: String::new(),
            overlap_ms,
            valid_for_ms: None,
        });
        self.apply(Mutation::Tick);
        if overlap_ms > 0 {
            self.revoke(old);
        }
        new
    }

    pub(super) fn expire(&mut self, key: u64) {
        self.revoke(key);
        self.states.insert(key, KeyState::Expired);
        match self.bug {
            Some(Bug::ExpiredIsRevoked) => {}
            Some(Bug::ExpiredIsValid) => self.import(key, None),
            _ => self.import(key, Some(1)),
        }
        self.apply(Mutation::Tick);
    }

    /// Continues from a backup that is older than the `lost` key.
    pub(super) fn restore(&mut self, lost: Option<u64>) {
        let before = std::mem::replace(self, Self::new(&self.at, self.bug));
        for (key, state) in before.states {
            if Some(key) == lost || state == KeyState::Revoked && self.bug == Some(Bug::RevokedIsLost) {
                continue;
            }
            self.create(key);
            match state {
                KeyState::Expired => self.expire(key),
                KeyState::Revoked => self.revoke(key),
                KeyState::Valid | KeyState::Lost => {}
            }
        }
        self.apply(Mutation::SkipVersions { floor: self.now_ms });
    }

    fn import(&mut self, key: u64, valid_for_ms: Option<u64>) {
        self.apply(Mutation::CreateKey {
            environment: self.at.clone(),
            hash: hash(key),
            prefix: String::new(),
            label: String::new(),
            valid_for_ms,
            targets: None,
            kind: KeyKind::Service,
            no_history: false,
            on_server: false,
        });
    }

    fn apply(&mut self, mutation: Mutation) {
        self.now_ms += 1;
        let outcome = self.replicated.apply(Command::by_cluster("test", mutation, self.now_ms)).outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
}

fn hash(key: u64) -> KeyHash {
    KeyHash(key.to_be_bytes().repeat(4).try_into().unwrap())
}
