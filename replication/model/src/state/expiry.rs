//! The expiry of keys and tokens.
//!
//! From state version 2 on, a jump of the clock holds expiry for a while, and an expired credential is kept
//! so that an operator can reinstate it. An id is never both valid and expired.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_proto::formats::REPLACED_KEYS_STATE_VERSION;

use super::{Changes, Directory, State};
use crate::bounds;
use crate::credential::{Expired, ExpiredCredential, Operator, SdkKey};
use crate::deletion::Owner;
use crate::holdings::Holdings;
use crate::ids::{KeyHash, KeyId, Name};
use crate::outcome::{Outcome, Refusal};
use crate::quota::QuotaTarget;
use crate::row::RowKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Credential {
    Key(KeyHash),
    Operator(KeyHash),
}

/// Indexes of credentials and deletions by time, so that a tick visits only those that are due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Expiring {
    valid: BTreeSet<(u64, Credential)>,
    /// By [`Expired::kept_until_ms`].
    expired: Holdings<(u64, KeyId), Option<Name>>,
    /// By [`Deletion::kept_until_ms`](crate::deletion::Deletion::kept_until_ms).
    pub(super) deleted: BTreeSet<(u64, Owner)>,
}

impl Expiring {
    pub(crate) fn of(directory: &Directory) -> Self {
        let keys = directory.keys().map(|key| (key.expires_at_ms, Credential::Key(key.hash)));
        let operators = directory.operators().map(|o| (o.expires_at_ms, Credential::Operator(o.hash)));
        let valid = keys.chain(operators).filter_map(|(at_ms, credential)| Some((at_ms?, credential)));
        let deleted =
            directory.all_deleted(None).map(|(owner, it)| (it.deletion.kept_until_ms, owner.clone()));
        let mut expiring = Self { valid: valid.collect(), deleted: deleted.collect(), ..Self::default() };
        directory.expired.values().for_each(|expired| expiring.keep(expired));
        expiring
    }

    fn keep(&mut self, Expired { credential, kept_until_ms }: &Expired) {
        let project = match credential {
            ExpiredCredential::Key(key, _) => Some(&key.environment.project),
            ExpiredCredential::Operator(token) => token.projects.first(),
        };
        self.expired.insert((*kept_until_ms, credential.hash().id()), project.cloned());
    }

    /// Adds the credential of a row that `directory` has, if the row is of one.
    pub(super) fn add_row(&mut self, directory: &Directory, key: &RowKey) {
        self.valid.extend(valid_until(directory, key));
        if let Some(expired) = expired_in(directory, key) {
            self.keep(expired);
        }
    }

    /// The inverse of [`Self::add_row`].
    pub(super) fn remove_row(&mut self, directory: &Directory, key: &RowKey) {
        if let Some(entry) = valid_until(directory, key) {
            self.valid.remove(&entry);
        }
        if let Some(expired) = expired_in(directory, key) {
            self.expired.remove((expired.kept_until_ms, expired.credential.hash().id()));
        }
    }

    pub(super) fn add(&mut self, at_ms: Option<u64>, credential: Credential) {
        self.valid.extend(at_ms.map(|at_ms| (at_ms, credential)));
    }

    pub(super) fn remove(&mut self, at_ms: Option<u64>, credential: Credential) {
        if let Some(at_ms) = at_ms {
            self.valid.remove(&(at_ms, credential));
        }
    }

    fn next_due(&self, clock_ms: u64) -> Option<Credential> {
        self.valid.first().filter(|(at_ms, _)| *at_ms <= clock_ms).map(|(_, credential)| *credential)
    }

    fn next_to_forget(&self, clock_ms: u64, has_shares: bool) -> Option<KeyId> {
        let due = self.expired.oldest().filter(|(until_ms, _)| *until_ms <= clock_ms);
        due.or_else(|| self.expired.excess(bounds::MAX_EXPIRED, has_shares)).map(|(_, id)| id)
    }
}

fn valid_until(directory: &Directory, key: &RowKey) -> Option<(u64, Credential)> {
    match *key {
        RowKey::Key(hash) | RowKey::BoundKey(hash) | RowKey::PublicKey(hash) => {
            Some((directory.key(&hash)?.expires_at_ms?, Credential::Key(hash)))
        }
        RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
            Some((directory.operator(&hash)?.expires_at_ms?, Credential::Operator(hash)))
        }
        _ => None,
    }
}

fn expired_in<'a>(directory: &'a Directory, key: &RowKey) -> Option<&'a Expired> {
    let RowKey::Expired(hash) = key else { return None };
    directory.expired.get(hash)
}

impl Directory {
    /// Whether a tick with this time would be a jump of the clock.
    fn is_jump(&self, time_ms: u64) -> bool {
        self.clock_ms.is_some_and(|clock_ms| clock_ms.abs_diff(time_ms) > bounds::MAX_TICK_STEP_MS)
    }
}

impl State {
    /// The clock may go back, so that a new leader corrects a predecessor whose clock ran ahead.
    pub(super) fn tick(&mut self, time_ms: u64, changes: &mut Changes) {
        if let Some(clock_ms) = self.directory.clock_ms
            && self.directory.is_jump(time_ms)
        {
            self.follow_jump(clock_ms, time_ms, changes);
        }
        self.edit_row(RowKey::Clock, changes, |directory| {
            if directory.state_version() >= 2 && directory.is_jump(time_ms) {
                directory.expiry_held_until_ms = time_ms.saturating_add(bounds::EXPIRY_HOLD_MS);
            }
            directory.set_clock(time_ms);
            directory.ticks += u64::from(!directory.running.is_empty() || directory.has_ramps());
        });
        self.tend_queues(changes);
        self.record_by_clock(time_ms, changes);
        self.end_repeats(time_ms, changes);
        if time_ms < self.directory.expiry_held_until_ms {
            return;
        }
        self.expire(time_ms, changes);
        self.purge_due(time_ms, changes);
        for _ in 0..bounds::MAX_EXPIRED_PER_TICK {
            let Some(id) = self.expiring.next_to_forget(time_ms, self.directory.has_shares()) else { break };
            let renewed = self.still_needed(id, time_ms);
            self.forget_expired(id, changes);
            if let Some(credential) = renewed {
                self.keep_expired(credential, time_ms, changes);
            }
        }
    }

    /// An expired key whose time is over, but which the agents of its successor still accept. One that has to go early,
    /// because too many are kept, is not spared.
    fn still_needed(&self, id: KeyId, clock_ms: u64) -> Option<ExpiredCredential> {
        let key = self.directory.expired_key(id)?;
        let expired = self.directory.expired.get(&key.hash)?;
        let is_needed = self.directory.state_version() >= REPLACED_KEYS_STATE_VERSION
            && expired.kept_until_ms <= clock_ms
            && self.directory.keys_of(&key.environment).any(|valid| valid.replaces == Some(id));
        is_needed.then(|| expired.credential.clone())
    }

    /// Ends up to [`bounds::MAX_EXPIRED_PER_TICK`] credentials.
    fn expire(&mut self, clock_ms: u64, changes: &mut Changes) {
        let mut operators = Vec::new();
        for _ in 0..bounds::MAX_EXPIRED_PER_TICK {
            let Some(credential) = self.expiring.next_due(clock_ms) else { break };
            let record = self.draft_expiry_record(credential, clock_ms);
            let operator = self.end_credential(credential, clock_ms, changes);
            // The record of a sign-in has told its end already.
            if operator.as_ref().is_none_or(|operator| operator.signed_in.is_none()) {
                self.record(record, &Outcome::Done, changes);
            }
            operators.extend(operator);
        }
        self.touch_readable(&operators, changes);
    }

    /// Ends the credentials of undeleted rows whose time is over, before any client can use them.
    pub(super) fn expire_rows(&mut self, keys: &[RowKey], time_ms: u64, changes: &mut Changes) {
        for key in keys {
            let due = valid_until(&self.directory, key).filter(|(at_ms, _)| *at_ms <= time_ms);
            if let Some((_, credential)) = due {
                changes.consequences.push(self.draft_expiry_record(credential, time_ms));
                self.end_credential(credential, time_ms, changes);
            }
        }
    }

    /// Returns the operator, if the credential is a token.
    fn end_credential(
        &mut self,
        credential: Credential,
        clock_ms: u64,
        changes: &mut Changes,
    ) -> Option<Arc<Operator>> {
        match credential {
            Credential::Key(hash) => {
                let key = self.directory.key(&hash)?.clone();
                let quota = self.directory.quota(&QuotaTarget::Key(hash.id()));
                self.drop_key(&hash, changes);
                self.keep_expired(ExpiredCredential::Key(key, quota), clock_ms, changes);
                None
            }
            Credential::Operator(hash) => {
                let operator = self.directory.operators.get(&hash)?.clone();
                self.drop_operator(&operator, changes);
                // A person signs in again, and thousands of these a day would displace the other expired ones.
                if operator.signed_in.is_none() {
                    self.keep_expired(ExpiredCredential::Operator((*operator).clone()), clock_ms, changes);
                }
                Some(operator)
            }
        }
    }

    fn keep_expired(&mut self, credential: ExpiredCredential, clock_ms: u64, changes: &mut Changes) {
        if self.directory.state_version() < 2 {
            return;
        }
        let (hash, kept_until_ms) = (credential.hash(), clock_ms.saturating_add(bounds::EXPIRED_KEPT_MS));
        let expired = Expired { credential, kept_until_ms };
        self.expiring.keep(&expired);
        self.edit_row(RowKey::Expired(hash), changes, |directory| {
            directory.expired.insert_mut(hash, expired)
        });
    }

    pub(super) fn forget_expired(&mut self, id: KeyId, changes: &mut Changes) {
        let Some((&hash, expired)) = self.directory.expired.range(id.hashes()).next() else { return };
        self.expiring.expired.remove((expired.kept_until_ms, id));
        self.remove_row(RowKey::Expired(hash), changes);
    }

    pub(super) fn reinstate(
        &mut self,
        id: KeyId,
        valid_for_ms: Option<u64>,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let lifetime = |created_at_ms, expires_at_ms| match valid_for_ms {
            // The start moves too, because the lifetime of a token bounds that of the tokens that it creates.
            Some(valid_for_ms) => Ok((time_ms, Some(time_ms.saturating_add(valid_for_ms)))),
            None if expires_at_ms > Some(time_ms) => Ok((created_at_ms, expires_at_ms)),
            None => Err(Refusal::LifetimeOver(id.to_string())),
        };
        match self.directory.expired_by_id(id).cloned() {
            Some(ExpiredCredential::Key(key, quota)) => {
                let (created_at_ms, expires_at_ms) = lifetime(key.created_at_ms, key.expires_at_ms)?;
                if quota.is_some() {
                    self.require_quota_capacity(&key)?;
                }
                self.create_key(SdkKey { created_at_ms, expires_at_ms, ..key }, changes)?;
                self.put_quota(QuotaTarget::Key(id), quota, changes);
                Ok(Outcome::Done)
            }
            Some(ExpiredCredential::Operator(token)) => {
                let (created_at_ms, expires_at_ms) = lifetime(token.created_at_ms, token.expires_at_ms)?;
                self.create_operator(Operator { created_at_ms, expires_at_ms, ..token }, changes)
            }
            None => Err(Refusal::NotExpired(id.to_string())),
        }
    }
}
