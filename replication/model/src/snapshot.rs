//! Converts the state to rows and back.
//!
//! Equal states give equal rows in equal order. Rows refer to documents by digest.

use std::sync::Arc;

use crate::fleet::FirstTokens;
use crate::ids::Digest;
use crate::row::{RowKey, RowKeyError};
use crate::state::{Directory, Expiring, Retention, State, Tally};
use crate::wire::{self, DecodeError};

/// The rows are damaged, or come from a newer version.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Key(#[from] RowKeyError),
    #[error("row {key:?} is malformed")]
    Row {
        key: RowKey,
        #[source]
        source: DecodeError,
    },
    #[error("the rows' tally is {found:?}, not {expected:?}: rows were lost or changed")]
    WrongTally { expected: Tally, found: Tally },
}

impl State {
    /// All rows, in key order.
    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let directory = &self.directory;
        let clock = directory.row(&RowKey::Clock).map(|row| (RowKey::Clock, row));
        let projects =
            directory.projects.iter().map(|(name, p)| (RowKey::Project(name.clone()), wire::project_row(p)));
        let environments = directory
            .environments
            .iter()
            .map(|(at, e)| (RowKey::Environment(at.clone()), wire::environment_row(e)));
        let releases = directory
            .releases
            .iter()
            .map(|(at, r)| (RowKey::Release(at.clone(), r.version), wire::release_row(r)));
        let keys = directory.keys.unbound().map(|key| (key.row_key(), wire::key_row(key)));
        let bound_keys = directory.keys.bound().map(|key| (key.row_key(), wire::key_row(key)));
        let requests =
            self.requests.iter().map(|(sequence, r)| (RowKey::Request(sequence), wire::request_row(r)));
        let fleet = &directory.fleet;
        let placement =
            (fleet.placement.version > 0).then(|| (RowKey::Placement, wire::placement_row(&fleet.placement)));
        let drained =
            fleet.drained.iter().map(|(node, since)| (RowKey::Drained(*node), wire::drained_row(*since)));
        let retired = fleet.retired.iter().map(|(node, at)| (RowKey::Retired(*node), wire::retired_row(*at)));
        let events =
            fleet.events.iter().map(|(sequence, event)| (RowKey::Event(*sequence), wire::event_row(event)));
        let operators = |is_narrow| {
            directory.operators_of_kind(is_narrow).map(|token| (token.row_key(), wire::operator_row(token)))
        };
        let expired =
            directory.expired.iter().map(|(hash, e)| (RowKey::Expired(*hash), wire::expired_row(e)));
        let floor = directory.row(&RowKey::VersionFloor).map(|row| (RowKey::VersionFloor, row));
        let quotas = directory
            .quotas
            .iter()
            .map(|(target, quota)| (RowKey::Quota(target.clone()), wire::quota_row(*quota)));
        let audit = &directory.audit;
        let links =
            audit.links.iter().map(|(sequence, link)| (RowKey::Audit(sequence), wire::audit_row(link)));
        let head = (audit.head.sequence > 0).then(|| (RowKey::AuditHead, wire::audit_head_row(audit.head)));
        let version = directory.row(&RowKey::StateVersion).map(|row| (RowKey::StateVersion, row));
        let id_lists = directory.id_list_keys().filter_map(|key| directory.row(&key).map(|row| (key, row)));
        let policies =
            directory.policies().map(|(name, p)| (RowKey::Policy(name.clone()), wire::policy_row(p)));
        let rollouts =
            directory.rollouts().map(|(at, r)| (RowKey::Rollout(at.clone()), wire::rollout_row(r)));
        let pins = directory
            .pins
            .iter()
            .map(|((at, number), pin)| (RowKey::Pin(at.clone(), *number), wire::pin_row(pin)));
        let pinnings =
            directory.pinnings().map(|(at, p)| (RowKey::Pinning(at.clone()), wire::pinning_row(p)));
        let queue = directory
            .queue
            .iter()
            .map(|((at, number), change)| (RowKey::Queued(at.clone(), *number), wire::queued_row(change)));
        let deletions = directory.deletion_keys().filter_map(|key| directory.row(&key).map(|row| (key, row)));
        let issuers = directory.issuer_keys().filter_map(|key| directory.row(&key).map(|row| (key, row)));
        clock
            .into_iter()
            .chain(projects)
            .chain(environments)
            .chain(releases)
            .chain(keys)
            .chain(requests)
            .chain(placement)
            .chain(drained)
            .chain(retired)
            .chain(events)
            .chain(operators(false))
            .chain(quotas)
            .chain(links)
            .chain(head)
            .chain(version)
            .chain(id_lists)
            .chain(expired)
            .chain(floor)
            .chain(bound_keys)
            .chain(policies)
            .chain(rollouts)
            .chain(pins)
            .chain(pinnings)
            .chain(queue)
            .chain(deletions)
            .chain(operators(true))
            .chain(issuers)
            .chain(self.repeats.iter().map(|(key, it)| (RowKey::Repeats(*key), wire::repeats_row(it))))
            .chain(directory.keys.public().map(|key| (key.row_key(), wire::key_row(key))))
            .chain(directory.row(&RowKey::FirstTokens).map(|row| (RowKey::FirstTokens, row)))
            .chain(
                directory
                    .schemas
                    .iter()
                    .map(|((at, id), it)| (RowKey::Schema(at.clone(), id.clone()), wire::schema_row(it))),
            )
            .map(|(key, row)| (key.encode(), row))
    }

    /// The digests of all referenced documents, sorted.
    pub fn documents(&self) -> impl Iterator<Item = Digest> {
        let mut digests: Vec<_> = self.document_uses.keys().copied().collect();
        digests.sort_unstable();
        digests.into_iter()
    }

    pub fn document_count(&self) -> usize {
        self.document_uses.len()
    }

    /// Builds a state from rows. The caller verifies it with [`State::expect_tally`].
    pub fn from_rows<K, V>(rows: impl IntoIterator<Item = (K, V)>) -> Result<Self, Error>
    where
        K: AsRef<[u8]>,
        V: AsRef<[u8]>,
    {
        let mut state = Self::default();
        for (key, row) in rows {
            let (key, row) = (key.as_ref(), row.as_ref());
            let parsed = RowKey::decode(key)?;
            state.directory.usage.count(&parsed, None, Some(row));
            state.restore(&parsed, row).map_err(|source| Error::Row { key: parsed, source })?;
            state.tally.add(key, row);
        }
        for (_, release) in state.directory.with_deleted().flat_map(|rows| rows.releases.iter()) {
            *state.document_uses.entry(release.digest).or_default() += 1;
        }
        state.listed_ids = state.directory.listed_ids();
        state.retention = Retention::of(&state.directory.audit);
        state.expiring = Expiring::of(&state.directory);
        Ok(state)
    }

    /// Fails unless the rows have this tally.
    pub fn expect_tally(self, expected: Tally) -> Result<Self, Error> {
        match self.tally {
            found if found == expected => Ok(self),
            found => Err(Error::WrongTally { expected, found }),
        }
    }

    fn restore(&mut self, key: &RowKey, row: &[u8]) -> Result<(), DecodeError> {
        match key {
            RowKey::Request(sequence) => self.requests.restore(*sequence, wire::read_request_row(row)?),
            RowKey::Repeats(key) => drop(self.repeats.insert(*key, wire::read_repeats_row(row)?)),
            _ => self.directory.put_row(key, row)?,
        }
        Ok(())
    }
}

impl Directory {
    /// Encodes one row. `None` if it does not exist.
    pub(crate) fn row(&self, key: &RowKey) -> Option<Vec<u8>> {
        let Self { fleet, audit, .. } = self;
        match key {
            RowKey::StateVersion => self.state_version.map(wire::state_version_row),
            RowKey::Clock => {
                self.clock_ms.map(|time_ms| wire::clock_row(time_ms, self.expiry_held_until_ms, self.ticks))
            }
            RowKey::Expired(hash) => self.expired.get(hash).map(wire::expired_row),
            RowKey::VersionFloor => self.version_floor.map(wire::version_floor_row),
            RowKey::Project(name) => self.project(name).map(wire::project_row),
            RowKey::Environment(at) => self.environment(at).map(wire::environment_row),
            RowKey::Release(at, version) => self.release(at, *version).map(|it| wire::release_row(it)),
            RowKey::Key(hash) | RowKey::BoundKey(hash) | RowKey::PublicKey(hash) => {
                self.keys.in_row(key, hash).map(wire::key_row)
            }
            RowKey::Policy(name) => self.policy(name).map(|policy| wire::policy_row(policy)),
            RowKey::Rollout(at) => self.rollouts.get(at).map(wire::rollout_row),
            RowKey::Pin(at, number) => self.pins.get(&(at.clone(), *number)).map(|pin| wire::pin_row(pin)),
            RowKey::Schema(at, id) => self.schemas.get(&(at.clone(), id.clone())).map(wire::schema_row),
            RowKey::Pinning(at) => self.pinning(at).map(wire::pinning_row),
            RowKey::Queued(at, number) => {
                self.queue.get(&(at.clone(), *number)).map(|it| wire::queued_row(it))
            }
            RowKey::Deletion(owner) => self.deleted(owner).map(|it| wire::deletion_row(&it.deletion)),
            RowKey::Deleted(owner, key) => self.deleted(owner)?.rows.row(key),
            RowKey::Purged(at) => self.purged.get(at).copied().map(wire::purged_row),
            RowKey::PurgedFloor => self.purged_floor.map(wire::purged_row),
            RowKey::Issuer(name) => self.issuer(name).map(|issuer| wire::issuer_row(issuer)),
            RowKey::IssuerRule(issuer, name) => self.issuer_rule(issuer, name).map(wire::rule_row),
            RowKey::Request(_) | RowKey::Repeats(_) => None,
            RowKey::Placement => (fleet.placement.version > 0).then(|| wire::placement_row(&fleet.placement)),
            RowKey::FirstTokens => (*fleet.first_tokens != FirstTokens::default())
                .then(|| wire::first_tokens_row(&fleet.first_tokens)),
            RowKey::Drained(node) => fleet.drained_since_ms(*node).map(wire::drained_row),
            RowKey::Retired(node) => fleet.retired_at_ms(*node).map(wire::retired_row),
            RowKey::Event(sequence) => fleet.events.get(sequence).map(|event| wire::event_row(event)),
            RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
                self.operator_in_row(key, hash).map(wire::operator_row)
            }
            RowKey::IdList(at) => self.id_list(at).map(wire::id_list_row),
            RowKey::IdListChunk(at, index) => {
                self.id_list_chunks.get(&(at.clone(), *index)).map(wire::id_list_chunk_row)
            }
            RowKey::Quota(target) => self.quota(target).map(wire::quota_row),
            RowKey::Audit(sequence) => self.audit_link(*sequence).map(wire::audit_row),
            RowKey::AuditHead => (audit.head.sequence > 0).then(|| wire::audit_head_row(audit.head)),
        }
    }

    /// Removes a row if it exists. The kinds that have a single row are never removed.
    pub fn remove_row(&mut self, key: &RowKey) {
        match key {
            RowKey::Project(name) => drop(self.projects.remove_mut(name)),
            RowKey::Environment(at) => drop(self.environments.remove_mut(at)),
            RowKey::Release(at, version) => drop(self.releases.remove(at, *version)),
            RowKey::Key(hash) | RowKey::BoundKey(hash) | RowKey::PublicKey(hash) => {
                if self.keys.in_row(key, hash).is_some() {
                    self.keys.remove(hash);
                }
            }
            RowKey::Expired(hash) => drop(self.expired.remove_mut(hash)),
            RowKey::Drained(node) => drop(self.fleet.drained.remove_mut(node)),
            RowKey::Retired(node) => drop(self.fleet.retired.remove_mut(node)),
            RowKey::Event(sequence) => drop(self.fleet.events.remove_mut(sequence)),
            RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
                if self.operator_in_row(key, hash).is_some() {
                    self.remove_operator(hash);
                }
            }
            RowKey::Issuer(name) => drop(self.issuers.by_name.remove_mut(name)),
            RowKey::IssuerRule(issuer, name) => {
                self.issuers.rules.remove_mut(&(issuer.clone(), name.clone()));
            }
            RowKey::IdList(at) => drop(self.id_lists.remove_mut(at)),
            RowKey::IdListChunk(at, index) => drop(self.id_list_chunks.remove_mut(&(at.clone(), *index))),
            RowKey::Quota(target) => drop(self.quotas.remove_mut(target)),
            RowKey::Audit(sequence) => drop(self.audit.links.remove(*sequence)),
            RowKey::Policy(name) => drop(self.policies.remove_mut(name)),
            RowKey::Pin(at, number) => drop(self.pins.remove_mut(&(at.clone(), *number))),
            RowKey::Schema(at, id) => drop(self.schemas.remove_mut(&(at.clone(), id.clone()))),
            RowKey::Pinning(at) => drop(self.pinnings.remove_mut(at)),
            RowKey::Queued(at, number) => drop(self.queue.remove_mut(&(at.clone(), *number))),
            RowKey::Rollout(at) => {
                self.rollouts.remove_mut(at);
                self.running.remove_mut(at);
            }
            RowKey::Deletion(owner) => drop(self.deleted.remove_mut(owner)),
            RowKey::Deleted(owner, key) => self.remove_deleted(owner, key),
            RowKey::Purged(at) => drop(self.purged.remove_mut(at)),
            RowKey::Clock
            | RowKey::PurgedFloor
            | RowKey::Request(_)
            | RowKey::Repeats(_)
            | RowKey::VersionFloor
            | RowKey::Placement
            | RowKey::FirstTokens
            | RowKey::AuditHead
            | RowKey::StateVersion => {}
        }
    }

    /// Inserts or replaces an encoded row. Fails for requests and repeats, which are not part of a directory.
    pub fn put_row(&mut self, key: &RowKey, row: &[u8]) -> Result<(), DecodeError> {
        match key {
            RowKey::StateVersion => self.state_version = Some(wire::read_state_version_row(row)?),
            RowKey::Clock => {
                let (time_ms, held_until_ms, ticks) = wire::read_clock_row(row)?;
                (self.clock_ms, self.expiry_held_until_ms, self.ticks) =
                    (Some(time_ms), held_until_ms, ticks);
            }
            RowKey::Expired(hash) => self.expired.insert_mut(*hash, wire::read_expired_row(*hash, row)?),
            RowKey::VersionFloor => self.version_floor = Some(wire::read_version_floor_row(row)?),
            RowKey::Project(name) => self.projects.insert_mut(name.clone(), wire::read_project_row(row)?),
            RowKey::Environment(at) => {
                self.environments.insert_mut(at.clone(), Arc::new(wire::read_environment_row(row)?));
            }
            RowKey::Release(at, version) => self.releases.insert(at, wire::read_release_row(*version, row)?),
            RowKey::Key(hash) | RowKey::BoundKey(hash) | RowKey::PublicKey(hash) => {
                let read = wire::read_key_row(*hash, row)?;
                if read.row_key() != *key {
                    return Err(DecodeError::Field("targets"));
                }
                self.keys.insert(read);
            }
            RowKey::Policy(name) => {
                self.policies.insert_mut(name.clone(), Arc::new(wire::read_policy_row(row)?))
            }
            RowKey::Rollout(at) => self.put_rollouts(at, wire::read_rollout_row(row)?),
            RowKey::Pin(at, number) => {
                self.pins.insert_mut((at.clone(), *number), Arc::new(wire::read_pin_row(row)?))
            }
            RowKey::Schema(at, id) => {
                self.schemas.insert_mut((at.clone(), id.clone()), wire::read_schema_row(row)?)
            }
            RowKey::Pinning(at) => self.pinnings.insert_mut(at.clone(), wire::read_pinning_row(row)?),
            RowKey::Queued(at, number) => {
                self.queue.insert_mut((at.clone(), *number), Arc::new(wire::read_queued_row(row)?));
            }
            RowKey::Deletion(owner) => self.put_deletion(owner, wire::read_deletion_row(row)?),
            RowKey::Deleted(owner, key) => self.put_deleted(owner, key, row)?,
            RowKey::Purged(at) => self.purged.insert_mut(at.clone(), wire::read_purged_row(row)?),
            RowKey::PurgedFloor => self.purged_floor = Some(wire::read_purged_row(row)?),
            RowKey::Request(_) | RowKey::Repeats(_) => return Err(DecodeError::Field("key")),
            RowKey::Placement => self.fleet.placement = Arc::new(wire::read_placement_row(row)?),
            RowKey::FirstTokens => self.fleet.first_tokens = Arc::new(wire::read_first_tokens_row(row)?),
            RowKey::Drained(node) => self.fleet.drained.insert_mut(*node, wire::read_drained_row(row)?),
            RowKey::Retired(node) => self.fleet.retired.insert_mut(*node, wire::read_retired_row(row)?),
            RowKey::Event(sequence) => {
                self.fleet.events.insert_mut(*sequence, Arc::new(wire::read_event_row(row)?));
            }
            RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
                let read = wire::read_operator_row(*hash, row)?;
                if read.row_key() != *key {
                    return Err(DecodeError::Field("narrowing"));
                }
                self.insert_operator(read);
            }
            RowKey::Issuer(name) => {
                self.issuers.by_name.insert_mut(name.clone(), Arc::new(wire::read_issuer_row(row)?));
            }
            RowKey::IssuerRule(issuer, name) => {
                self.issuers.rules.insert_mut((issuer.clone(), name.clone()), wire::read_rule_row(row)?);
            }
            RowKey::IdList(at) => self.id_lists.insert_mut(at.clone(), wire::read_id_list_row(row)?),
            RowKey::IdListChunk(at, index) => {
                self.id_list_chunks.insert_mut((at.clone(), *index), wire::read_id_list_chunk_row(row)?);
            }
            RowKey::Quota(target) => self.quotas.insert_mut(target.clone(), wire::read_quota_row(row)?),
            RowKey::Audit(sequence) => {
                self.audit.links.insert(*sequence, wire::read_audit_row(row)?);
            }
            RowKey::AuditHead => self.audit.head = wire::read_audit_head_row(row)?,
        }
        Ok(())
    }
}
