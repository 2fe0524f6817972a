//! The subset of the state that edges receive.
//!
//! It has projects, environments, credentials, quotas and served releases. It excludes the fleet, the audit
//! log and older releases.

use std::ops::Bound;
use std::slice::from_ref;

use super::Directory;
use crate::credential::SdkKey;
use crate::ids::{EnvironmentRef, Name};
use crate::quota::QuotaTarget;
use crate::row::{self, RowKey};

impl Directory {
    /// The keys of the subset after `after`. Releases are omitted, because [`Directory::served`] finds them.
    pub fn excerpt(&self, after: Option<&RowKey>) -> impl Iterator<Item = RowKey> {
        let projects = left(after, row::PROJECT, |key| match key {
            RowKey::Project(name) => Some(name.clone()),
            _ => None,
        });
        let environments = left(after, row::ENVIRONMENT, |key| match key {
            RowKey::Environment(at) => Some(at.clone()),
            _ => None,
        });
        let keys = left(after, row::KEY, |key| match key {
            RowKey::Key(hash) => Some(*hash),
            _ => None,
        });
        let operators = left(after, row::OPERATOR, |key| match key {
            RowKey::Operator(hash) => Some(*hash),
            _ => None,
        });
        let quotas = left(after, row::QUOTA, |key| match key {
            RowKey::Quota(target) => Some(target.clone()),
            _ => None,
        });
        let projects = projects.into_iter().flat_map(|range| self.projects.range(range));
        let environments = environments.into_iter().flat_map(|range| self.environments.range(range));
        let keys = keys.into_iter().flat_map(|range| self.keys.range(range));
        let operators = operators.into_iter().flat_map(|range| self.operators.range(range));
        let quotas = quotas.into_iter().flat_map(|range| self.quotas.range(range));
        projects
            .map(|(name, _)| RowKey::Project(name.clone()))
            .chain(environments.map(|(at, _)| RowKey::Environment(at.clone())))
            .chain(keys.map(|(hash, _)| RowKey::Key(*hash)))
            .chain(operators.map(|(hash, _)| RowKey::Operator(*hash)))
            .chain(quotas.map(|(target, _)| RowKey::Quota(target.clone())))
    }

    /// Encodes a row. `None` if it does not exist or is not part of the subset.
    pub fn excerpt_row(&self, key: &RowKey) -> Option<Vec<u8>> {
        self.projects_of(key).and_then(|_| self.row(key))
    }

    pub fn set_clock(&mut self, time_ms: u64) {
        self.clock_ms = Some(time_ms);
    }

    /// Whether an edge that serves `projects` gets this row. An empty list means all projects.
    pub fn is_about(&self, key: &RowKey, projects: &[Name]) -> bool {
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
            RowKey::Key(hash) => of_key(self.key(hash)),
            RowKey::Quota(QuotaTarget::Key(id)) => of_key(self.key_by_id(*id)),
            RowKey::Operator(hash) => self.operator(hash).map_or(&[][..], |operator| &operator.projects),
            RowKey::Clock
            | RowKey::Request(_)
            | RowKey::Placement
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
            RowKey::Key(hash) => self.key(hash).map(|key| key.environment.clone()).into_iter().collect(),
            RowKey::Operator(hash) => {
                let Some(operator) = self.operator(hash) else { return Vec::new() };
                let readable = |at: &&EnvironmentRef| {
                    operator.projects.is_empty() || operator.projects.contains(&at.project)
                };
                self.environments.keys().filter(readable).cloned().collect()
            }
            RowKey::Project(_)
            | RowKey::Quota(_)
            | RowKey::Clock
            | RowKey::Request(_)
            | RowKey::Placement
            | RowKey::Drained(_)
            | RowKey::Retired(_)
            | RowKey::Event(_)
            | RowKey::Audit(_)
            | RowKey::AuditHead => Vec::new(),
        }
    }
}

/// The range of one kind's keys after `after`. `None` if they all sort before it.
fn left<K>(
    after: Option<&RowKey>,
    kind: u8,
    own: impl FnOnce(&RowKey) -> Option<K>,
) -> Option<(Bound<K>, Bound<K>)> {
    let from = match after {
        None => Bound::Unbounded,
        Some(after) => match own(after) {
            Some(key) => Bound::Excluded(key),
            None if after.encode().first() < Some(&kind) => Bound::Unbounded,
            None => return None,
        },
    };
    Some((from, Bound::Unbounded))
}
