//! Decides the creation, rotation and revocation of SDK keys and operator tokens.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_proto::formats::{ROTATIONS_STATE_VERSION, STOPS_STATE_VERSION};

use super::expiry::Credential;
use super::{Changes, State, within};
use crate::bounds;
use crate::credential::{ExpiredCredential, Operator, SdkKey};
use crate::ids::{EnvironmentRef, KeyHash, KeyId, Name};
use crate::outcome::{Outcome, Refusal};
use crate::quota::QuotaTarget;
use crate::share::Shared;

/// With the replaced key, a key knows two years of monthly rotations.
const MAX_EARLIER_KEYS: usize = 23;

/// The new credential of a rotation.
pub(super) struct Successor {
    pub(super) hash: KeyHash,
    pub(super) prefix: String,
    pub(super) overlap_ms: u64,
    pub(super) valid_for_ms: Option<u64>,
    pub(super) time_ms: u64,
}

impl Successor {
    fn expires_at_ms(&self) -> Option<u64> {
        expires_at(self.time_ms, self.valid_for_ms)
    }

    /// The new expiry of the old credential. `None` means that it is revoked at once.
    fn overlap_ends_at_ms(&self, old_expires_at_ms: Option<u64>) -> Result<Option<u64>, Refusal> {
        if self.overlap_ms > bounds::MAX_OVERLAP_MS {
            let what = "milliseconds of overlap".to_owned();
            return Err(Refusal::LimitReached { what, limit: bounds::MAX_OVERLAP_MS });
        }
        let ends = self.time_ms.saturating_add(self.overlap_ms);
        let ends = old_expires_at_ms.map_or(ends, |sooner| ends.min(sooner));
        Ok((self.overlap_ms > 0).then_some(ends))
    }
}

pub(super) fn expires_at(time_ms: u64, valid_for_ms: Option<u64>) -> Option<u64> {
    Some(time_ms.saturating_add(valid_for_ms?))
}

impl State {
    pub(super) fn create_key(&mut self, key: SdkKey, changes: &mut Changes) -> Result<Outcome, Refusal> {
        let owner = self.require_environment(&key.environment)?;
        self.refuse_taken(&key.hash)?;
        within(owner.key_count as usize, bounds::MAX_KEYS_PER_ENVIRONMENT, "keys in one environment")?;
        self.count_keys(&key.environment, |count| count + 1, changes);
        self.put_key(key, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn rotate_key(
        &mut self,
        id: KeyId,
        successor: Successor,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let old = self.require_key(id)?;
        let ends_at_ms = successor.overlap_ends_at_ms(old.expires_at_ms)?;
        self.refuse_taken(&successor.hash)?;
        let owner = self.require_environment(&old.environment)?;
        let quota = self.directory.quota(&QuotaTarget::Key(id));
        if ends_at_ms.is_some() {
            within(owner.key_count as usize, bounds::MAX_KEYS_PER_ENVIRONMENT, "keys in one environment")?;
            if quota.is_some() {
                self.require_quota_capacity(&old)?;
            }
        }
        let earlier = if self.directory.state_version() >= ROTATIONS_STATE_VERSION {
            old.predecessors().take(MAX_EARLIER_KEYS).collect()
        } else {
            Vec::new()
        };
        let new = SdkKey {
            hash: successor.hash,
            expires_at_ms: successor.expires_at_ms(),
            prefix: successor.prefix,
            created_at_ms: successor.time_ms,
            replaces: (self.directory.state_version() >= STOPS_STATE_VERSION).then_some(id),
            earlier,
            ..old.as_ref().clone()
        };
        match ends_at_ms {
            Some(_) => self.put_key(SdkKey { expires_at_ms: ends_at_ms, ..old.as_ref().clone() }, changes),
            None => self.drop_key(&old.hash, changes),
        }
        self.count_keys(&new.environment, |count| count + 1, changes);
        self.put_quota(QuotaTarget::Key(new.hash.id()), quota, changes);
        self.put_key(new, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn revoke_key(&mut self, id: KeyId, changes: &mut Changes) -> Result<Outcome, Refusal> {
        if let Some(ExpiredCredential::Key(..)) = self.directory.expired_by_id(id) {
            self.forget_expired(id, changes);
            return Ok(Outcome::Done);
        }
        if self.directory.key_by_id(id).is_none() && self.directory.rows_with(id).known_key(id).is_some() {
            self.forget_deleted_credential(id, changes);
            return Ok(Outcome::Done);
        }
        let hash = self.require_key(id)?.hash;
        self.drop_key(&hash, changes);
        Ok(Outcome::Done)
    }

    /// Removes a key and its quota.
    pub(super) fn drop_key(&mut self, hash: &KeyHash, changes: &mut Changes) {
        let Some(key) = self.directory.keys.get(hash).cloned() else { return };
        self.expiring.remove(key.expires_at_ms, Credential::Key(*hash));
        self.remove_row(key.row_key(), changes);
        self.put_quota(QuotaTarget::Key(hash.id()), None, changes);
        self.count_keys(&key.environment, |count| count.saturating_sub(1), changes);
        // Makes open streams check their key again.
        changes.touched.push(key.environment.clone());
    }

    pub(super) fn create_operator(
        &mut self,
        mut operator: Operator,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        operator.projects.sort_unstable();
        operator.projects.dedup();
        within(operator.projects.len(), bounds::MAX_PROJECTS_PER_OPERATOR + 1, "projects of one operator")?;
        for project in &operator.projects {
            self.directory.find_project(project)?;
        }
        // One deleted environment of a rule must not keep its people out of the others.
        if operator.signed_in.is_none() {
            for at in &operator.narrowing.environments {
                self.directory.find_environment(at)?;
            }
        }
        self.refuse_taken(&operator.hash)?;
        self.ensure_capacity_for(&operator, changes)?;
        self.put_operator(operator, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn rotate_operator(
        &mut self,
        id: KeyId,
        successor: Successor,
        moves_end: bool,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let old = self.require_operator(id)?;
        let ends_at_ms = successor.overlap_ends_at_ms(old.expires_at_ms)?;
        self.refuse_taken(&successor.hash)?;
        if ends_at_ms.is_some() {
            self.ensure_capacity_for(&old, changes)?;
        }
        let kept_end_ms =
            if old.keeps_end && !(moves_end && old.is_extendable) { old.expires_at_ms } else { None };
        let new = Operator {
            hash: successor.hash,
            expires_at_ms: successor.expires_at_ms().into_iter().chain(kept_end_ms).min(),
            prefix: successor.prefix,
            created_at_ms: successor.time_ms,
            first_token: (self.directory.state_version() >= 4).then(|| old.first_token.unwrap_or(id)),
            ..old.as_ref().clone()
        };
        match ends_at_ms {
            Some(_) => {
                self.put_operator(Operator { expires_at_ms: ends_at_ms, ..old.as_ref().clone() }, changes)
            }
            None => {
                self.drop_operator(&old, changes);
                self.touch_readable(&[old], changes);
            }
        }
        self.put_operator(new, changes);
        Ok(Outcome::Done)
    }

    pub(super) fn revoke_operator(&mut self, id: KeyId, changes: &mut Changes) -> Result<Outcome, Refusal> {
        if let Some(ExpiredCredential::Operator(_)) = self.directory.expired_by_id(id) {
            self.forget_expired(id, changes);
            return Ok(Outcome::Done);
        }
        let is_valid = self.directory.operator_by_id(id).is_some();
        if !is_valid && self.directory.rows_with(id).known_operator(id).is_some() {
            self.forget_deleted_credential(id, changes);
            return Ok(Outcome::Done);
        }
        let operator = self.require_operator(id)?;
        self.revoke_operators(&[operator], changes);
        Ok(Outcome::Done)
    }

    pub(super) fn revoke_operators(&mut self, operators: &[Arc<Operator>], changes: &mut Changes) {
        for operator in operators {
            self.drop_operator(operator, changes);
        }
        self.touch_readable(operators, changes);
        if self.directory.has_plans() {
            self.follow_revocation(operators, changes);
        } else {
            self.drop_queued_of(operators, changes);
        }
    }

    /// Tokens from sign-ins have bounds of their own, so that they cannot keep an administrator from making a token.
    fn ensure_capacity_for(&mut self, operator: &Operator, changes: &mut Changes) -> Result<(), Refusal> {
        if operator.signed_in.is_some() {
            return self.ensure_capacity_for_sign_in(operator, changes);
        }
        self.directory.must_have_capacity(Shared::Tokens, &operator.projects, 1)
    }

    /// Makes all streams that these tokens could have opened check their credential again. Takes a batch,
    /// because a thousand tokens may expire together and each may cover every environment.
    pub(super) fn touch_readable(&self, gone: &[Arc<Operator>], changes: &mut Changes) {
        if gone.iter().any(|operator| operator.readable_projects().is_empty()) {
            return changes.touched.extend(self.directory.environments().map(|(at, _)| at.clone()));
        }
        let projects: BTreeSet<&Name> =
            gone.iter().flat_map(|operator| operator.readable_projects()).collect();
        let readable = projects.into_iter().flat_map(|project| self.directory.environments_of(project));
        changes.touched.extend(readable.map(|(at, _)| at.clone()));
    }

    /// Keys and tokens share one id space, so that a secret identifies exactly one credential.
    fn refuse_taken(&self, hash: &KeyHash) -> Result<(), Refusal> {
        let id = hash.id();
        if self.directory.key_by_id(id).is_some() {
            return Err(Refusal::Exists(format!("key {id}")));
        }
        if self.directory.operator_by_id(id).is_some() {
            return Err(Refusal::Exists(format!("operator {id}")));
        }
        Ok(())
    }

    pub(super) fn require_key(&self, id: KeyId) -> Result<Arc<SdkKey>, Refusal> {
        let known = self.directory.keys.range(id.hashes()).next().map(|(_, key)| key.clone());
        known.ok_or_else(|| Refusal::UnknownKey(id.to_string()))
    }

    pub(super) fn require_operator(&self, id: KeyId) -> Result<Arc<Operator>, Refusal> {
        let known = self.directory.operators.range(id.hashes()).next().map(|(_, operator)| operator.clone());
        known.ok_or_else(|| Refusal::UnknownOperator(id.to_string()))
    }

    fn count_keys(&mut self, at: &EnvironmentRef, change: impl FnOnce(u32) -> u32, changes: &mut Changes) {
        let Some(mut owner) = self.directory.environment(at).cloned() else { return };
        owner.key_count = change(owner.key_count);
        self.put_environment(at.clone(), owner, changes);
    }

    fn put_key(&mut self, key: SdkKey, changes: &mut Changes) {
        let hash = key.hash;
        self.forget_expired(hash.id(), changes);
        self.forget_deleted_credential(hash.id(), changes);
        let old_expires_at_ms = self.directory.key(&hash).and_then(|old| old.expires_at_ms);
        self.expiring.remove(old_expires_at_ms, Credential::Key(hash));
        self.expiring.add(key.expires_at_ms, Credential::Key(hash));
        self.edit_row(key.row_key(), changes, |directory| directory.keys.insert(key));
    }

    fn put_operator(&mut self, operator: Operator, changes: &mut Changes) {
        let hash = operator.hash;
        self.forget_expired(hash.id(), changes);
        self.forget_deleted_credential(hash.id(), changes);
        let old_expires_at_ms = self.directory.operator(&hash).and_then(|old| old.expires_at_ms);
        self.expiring.remove(old_expires_at_ms, Credential::Operator(hash));
        self.expiring.add(operator.expires_at_ms, Credential::Operator(hash));
        self.edit_row(operator.row_key(), changes, |directory| directory.insert_operator(operator));
    }

    /// The caller must also call [`State::touch_readable`].
    pub(super) fn drop_operator(&mut self, operator: &Operator, changes: &mut Changes) {
        self.expiring.remove(operator.expires_at_ms, Credential::Operator(operator.hash));
        self.remove_row(operator.row_key(), changes);
    }
}
