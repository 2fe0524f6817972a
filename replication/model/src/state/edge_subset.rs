//! The subset of the state that edges receive.
//!
//! It has projects, environments, credentials, expired keys, quotas, ID lists and served releases. It excludes
//! the fleet, the audit log, rollouts, pins, queues, older releases and what is deleted.

use std::slice::from_ref;

use super::Directory;
use crate::credential::{ExpiredCredential, Operator, SdkKey};
use crate::ids::{EnvironmentRef, Name};
use crate::quota::QuotaTarget;
use crate::row::RowKey;

impl Directory {
    /// The keys of the subset, in order. Releases are omitted, because [`Directory::served`] finds them.
    pub fn edge_keys(&self) -> impl Iterator<Item = RowKey> {
        // Names every field, so that a new kind of row needs a decision here and in `RowKey::is_for_edges`.
        let Self {
            projects,
            environments,
            keys,
            operators: _,
            quotas,
            id_lists: _,
            id_list_chunks: _,
            releases: _,
            clock_ms: _,
            state_version: _,
            expiry_held_until_ms: _,
            expired,
            version_floor: _,
            policies: _,
            rollouts: _,
            running: _,
            ticks: _,
            pins: _,
            pinnings: _,
            queue: _,
            schemas: _,
            deleted: _,
            deleted_credentials: _,
            purged: _,
            purged_floor: _,
            issuers: _,
            fleet: _,
            audit: _,
            usage: _,
        } = self;
        let projects = projects.keys().cloned().map(RowKey::Project);
        let expired_keys = expired.keys().filter(|hash| self.expired_key(hash.id()).is_some());
        projects
            .chain(environments.keys().cloned().map(RowKey::Environment))
            .chain(keys.unbound().map(SdkKey::row_key))
            .chain(self.operators_of_kind(false).map(Operator::row_key))
            .chain(quotas.keys().cloned().map(RowKey::Quota))
            .chain(self.id_list_keys())
            .chain(expired_keys.copied().map(RowKey::Expired))
            .chain(keys.bound().map(SdkKey::row_key))
            .chain(self.operators_of_kind(true).map(Operator::row_key))
            .chain(keys.public().map(SdkKey::row_key))
    }

    /// Encodes a row. `None` if it does not exist or is not part of the subset.
    pub fn edge_row(&self, key: &RowKey) -> Option<Vec<u8>> {
        self.projects_of(key).and_then(|_| self.row(key))
    }

    pub fn set_clock(&mut self, time_ms: u64) {
        self.clock_ms = Some(time_ms);
    }

    /// Whether an edge that serves `projects` gets this row. An empty list means all projects.
    pub fn is_in_scope(&self, key: &RowKey, projects: &[Name]) -> bool {
        self.projects_of(key).is_some_and(|of| {
            projects.is_empty() || of.is_empty() || of.iter().any(|project| projects.contains(project))
        })
    }

    /// The projects that a row belongs to. `None` if edges never get it. Empty if every edge gets it, which
    /// includes removed credentials, because their project is no longer known.
    fn projects_of<'a>(&'a self, key: &'a RowKey) -> Option<&'a [Name]> {
        let of_key = |key: Option<&'a SdkKey>| key.map_or(&[][..], |key| from_ref(&key.environment.project));
        Some(match key {
            RowKey::Project(project) | RowKey::Quota(QuotaTarget::Project(project)) => from_ref(project),
            RowKey::Environment(at) | RowKey::Release(at, _) => from_ref(&at.project),
            RowKey::IdList(at) | RowKey::IdListChunk(at, _) => from_ref(&at.environment.project),
            RowKey::Key(hash) | RowKey::BoundKey(hash) | RowKey::PublicKey(hash) => {
                of_key(self.keys.in_row(key, hash))
            }
            RowKey::Quota(QuotaTarget::Key(id)) => of_key(self.key_by_id(*id)),
            RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
                self.operator_in_row(key, hash).map_or(&[][..], |operator| operator.readable_projects())
            }
            // An edge passes an expired key on to the agents of its successor.
            RowKey::Expired(hash) => match self.expired_by_id(hash.id()) {
                Some(ExpiredCredential::Operator(_)) => return None,
                Some(ExpiredCredential::Key(..)) | None => of_key(self.expired_key(hash.id())),
            },
            RowKey::Clock
            | RowKey::StateVersion
            | RowKey::Request(_)
            | RowKey::Repeats(_)
            | RowKey::VersionFloor
            | RowKey::Policy(_)
            | RowKey::Rollout(_)
            | RowKey::Pin(..)
            | RowKey::Pinning(_)
            | RowKey::Queued(..)
            | RowKey::Schema(..)
            | RowKey::Deletion(_)
            | RowKey::Deleted(..)
            | RowKey::Purged(_)
            | RowKey::PurgedFloor
            | RowKey::Issuer(_)
            | RowKey::IssuerRule(..)
            | RowKey::Placement
            | RowKey::FirstTokens
            | RowKey::Drained(_)
            | RowKey::Retired(_)
            | RowKey::Event(_)
            | RowKey::Audit(_)
            | RowKey::AuditHead => return None,
        })
    }

    /// The environments whose streams must wake up when this row changes.
    pub fn readers_of(&self, key: &RowKey) -> Vec<EnvironmentRef> {
        match key {
            RowKey::Environment(at) | RowKey::Release(at, _) => vec![at.clone()],
            RowKey::Key(hash) | RowKey::BoundKey(hash) | RowKey::PublicKey(hash) => {
                self.key(hash).map(|key| key.environment.clone()).into_iter().collect()
            }
            RowKey::Operator(hash) | RowKey::NarrowOperator(hash) => {
                let Some(operator) = self.operator(hash) else { return Vec::new() };
                let projects = operator.readable_projects();
                let readable = |at: &&EnvironmentRef| projects.is_empty() || projects.contains(&at.project);
                self.environments.keys().filter(readable).cloned().collect()
            }
            RowKey::Project(_)
            | RowKey::IdList(_)
            | RowKey::IdListChunk(..)
            | RowKey::Quota(_)
            | RowKey::Clock
            | RowKey::StateVersion
            | RowKey::Request(_)
            | RowKey::Repeats(_)
            | RowKey::Expired(_)
            | RowKey::VersionFloor
            | RowKey::Policy(_)
            | RowKey::Rollout(_)
            | RowKey::Pin(..)
            | RowKey::Pinning(_)
            | RowKey::Queued(..)
            | RowKey::Schema(..)
            | RowKey::Deletion(_)
            | RowKey::Deleted(..)
            | RowKey::Purged(_)
            | RowKey::PurgedFloor
            | RowKey::Issuer(_)
            | RowKey::IssuerRule(..)
            | RowKey::Placement
            | RowKey::FirstTokens
            | RowKey::Drained(_)
            | RowKey::Retired(_)
            | RowKey::Event(_)
            | RowKey::Audit(_)
            | RowKey::AuditHead => Vec::new(),
        }
    }
}
