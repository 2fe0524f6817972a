//! The part of a directory that serving readers takes, row by row: for copies that are kept outside of the cluster.
//!
//! It is projects, environments, credentials and limits, and of the releases those that are served. The fleet, the audit and
//! what was served before are no part of it.

use std::ops::Bound;

use super::Directory;
use crate::ids::{EnvironmentRef, Name};
use crate::limit::LimitTarget;
use crate::row::{self, RowKey};
use crate::wire;

impl Directory {
    /// Keys of the excerpt after this one; from the first one on without it. Those of releases are left out, as
    /// [`Directory::served`] tells them by environment.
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
        let limits = left(after, row::LIMIT, |key| match key {
            RowKey::Limit(target) => Some(target.clone()),
            _ => None,
        });
        let projects = projects.into_iter().flat_map(|range| self.projects.range(range));
        let environments = environments.into_iter().flat_map(|range| self.environments.range(range));
        let keys = keys.into_iter().flat_map(|range| self.keys.range(range));
        let operators = operators.into_iter().flat_map(|range| self.operators.range(range));
        let limits = limits.into_iter().flat_map(|range| self.limits.range(range));
        projects
            .map(|(name, _)| RowKey::Project(name.clone()))
            .chain(environments.map(|(at, _)| RowKey::Environment(at.clone())))
            .chain(keys.map(|(hash, _)| RowKey::Key(*hash)))
            .chain(operators.map(|(hash, _)| RowKey::Operator(*hash)))
            .chain(limits.map(|(target, _)| RowKey::Limit(target.clone())))
    }

    /// A row of the excerpt as it is stored; `None` if there is none, or it is of another kind.
    pub fn excerpt_row(&self, key: &RowKey) -> Option<Vec<u8>> {
        match key {
            RowKey::Project(name) => self.projects.get(name).map(wire::project_row),
            RowKey::Environment(at) => self.environments.get(at).map(|it| wire::environment_row(it)),
            RowKey::Release(at, version) => self.release(at, *version).map(|it| wire::release_row(it)),
            RowKey::Key(hash) => self.keys.get(hash).map(|key| wire::key_row(key)),
            RowKey::Operator(hash) => self.operators.get(hash).map(|operator| wire::operator_row(operator)),
            RowKey::Limit(target) => self.limit(target).map(wire::limit_row),
            RowKey::Clock
            | RowKey::Request(_)
            | RowKey::Placement
            | RowKey::Drained(_)
            | RowKey::Retired(_)
            | RowKey::Event(_)
            | RowKey::Audit(_)
            | RowKey::AuditHead => None,
        }
    }

    /// Takes a row of the excerpt away, which need not be there.
    pub fn remove_excerpt_row(&mut self, key: &RowKey) {
        match key {
            RowKey::Project(name) => drop(self.projects.remove_mut(name)),
            RowKey::Environment(at) => drop(self.environments.remove_mut(at)),
            RowKey::Release(at, version) => drop(self.releases.remove_mut(&(at.clone(), *version))),
            RowKey::Key(hash) => self.keys.remove(hash),
            RowKey::Operator(hash) => drop(self.operators.remove_mut(hash)),
            RowKey::Limit(target) => drop(self.limits.remove_mut(target)),
            RowKey::Clock
            | RowKey::Request(_)
            | RowKey::Placement
            | RowKey::Drained(_)
            | RowKey::Retired(_)
            | RowKey::Event(_)
            | RowKey::Audit(_)
            | RowKey::AuditHead => {}
        }
    }

    /// From now on this is the committed time.
    pub fn turn_clock(&mut self, time_ms: u64) {
        self.clock_ms = Some(time_ms);
    }

    /// Whether a row, if it is there, is about one of these projects; or about any if there is none.
    pub fn is_about(&self, key: &RowKey, projects: &[Name]) -> bool {
        let has = |project: &Name| projects.contains(project);
        projects.is_empty()
            || match key {
                RowKey::Project(project) | RowKey::Limit(LimitTarget::Project(project)) => has(project),
                RowKey::Environment(at) | RowKey::Release(at, _) => has(&at.project),
                RowKey::Key(hash) => self.key(hash).is_none_or(|key| has(&key.environment.project)),
                RowKey::Limit(LimitTarget::Key(id)) => {
                    self.key_by_id(*id).is_none_or(|key| has(&key.environment.project))
                }
                RowKey::Operator(hash) => self
                    .operator(hash)
                    .is_none_or(|operator| operator.projects.is_empty() || operator.projects.iter().any(has)),
                _ => false,
            }
    }

    /// Environments whose readers should look again once this row has changed.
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
            _ => Vec::new(),
        }
    }
}

/// What is left of the rows of one kind after this key; `None` if they all stand before it.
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
