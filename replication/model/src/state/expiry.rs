//! The expiry of keys and tokens.

use std::collections::BTreeSet;

use super::{Changes, Directory, State};
use crate::bounds;
use crate::ids::KeyHash;
use crate::outcome::Outcome;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Credential {
    Key(KeyHash),
    Operator(KeyHash),
}

/// An index of credentials by expiry time, so that a tick visits only those that are due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Expiring(BTreeSet<(u64, Credential)>);

impl Expiring {
    pub(crate) fn of(directory: &Directory) -> Self {
        let keys = directory.keys().map(|key| (key.expires_at_ms, Credential::Key(key.hash)));
        let operators = directory.operators().map(|o| (o.expires_at_ms, Credential::Operator(o.hash)));
        Self(keys.chain(operators).filter_map(|(at_ms, credential)| Some((at_ms?, credential))).collect())
    }

    pub(super) fn add(&mut self, at_ms: Option<u64>, credential: Credential) {
        self.0.extend(at_ms.map(|at_ms| (at_ms, credential)));
    }

    pub(super) fn remove(&mut self, at_ms: Option<u64>, credential: Credential) {
        if let Some(at_ms) = at_ms {
            self.0.remove(&(at_ms, credential));
        }
    }

    fn next_due(&self, clock_ms: u64) -> Option<Credential> {
        self.0.first().filter(|(at_ms, _)| *at_ms <= clock_ms).map(|(_, credential)| *credential)
    }
}

impl State {
    /// Removes up to [`bounds::MAX_EXPIRED_PER_TICK`] expired credentials.
    pub(super) fn expire(&mut self, clock_ms: u64, changes: &mut Changes) {
        let mut operators = Vec::new();
        for _ in 0..bounds::MAX_EXPIRED_PER_TICK {
            let Some(credential) = self.expiring.next_due(clock_ms) else { break };
            let record = self.draft_expiry_record(credential, clock_ms);
            match credential {
                Credential::Key(hash) => self.drop_key(&hash, changes),
                Credential::Operator(hash) => {
                    if let Some(operator) = self.directory.operators.get(&hash).cloned() {
                        self.drop_operator(&operator, changes);
                        operators.push(operator);
                    }
                }
            }
            self.record(record, &Outcome::Done, changes);
        }
        self.touch_readable(&operators, changes);
    }
}
