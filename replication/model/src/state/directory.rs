//! The part of the state that readers see. Its maps are persistent, so a view costs a few reference counts
//! and can be held for any time.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use rpds::RedBlackTreeMapSync;

use super::Deleted;
use super::issuers::Issuers;
use super::keys::Keys;
use super::releases::Releases;
use super::usage::Usage;
use crate::audit::{self, Chain, Link};
use crate::credential::{Expired, ExpiredCredential, Operator, SdkKey, Targets};
use crate::deletion::{Owner, Purged};
use crate::document::Format;
use crate::fleet::Fleet;
use crate::id_list::{IdList, IdListRef};
use crate::ids::{EnvironmentRef, KeyHash, KeyId, Name, Version};
use crate::outcome::Refusal;
use crate::pin::{Pin, Pinning};
use crate::project::{Environment, Project, Release};
use crate::queue::QueuedChange;
use crate::quota::{QuotaOverride, QuotaTarget};
use crate::rollout::{Policy, Rollout, Rollouts};

/// The maps are ordered, so that all nodes iterate alike. Each kind of row has its own map, because one
/// shared tree would be deeper and slow down every read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    /// `None` in version 1, which has no such row.
    pub(crate) state_version: Option<u32>,
    pub(crate) clock_ms: Option<u64>,
    /// No credential expires before this time. 0 unless the clock has jumped.
    pub(crate) expiry_held_until_ms: u64,
    pub(crate) expired: RedBlackTreeMapSync<KeyHash, Expired>,
    pub(crate) version_floor: Option<Version>,
    pub(crate) projects: RedBlackTreeMapSync<Name, Project>,
    pub(crate) environments: RedBlackTreeMapSync<EnvironmentRef, Arc<Environment>>,
    pub(crate) releases: Releases,
    pub(crate) keys: Keys,
    pub(crate) operators: RedBlackTreeMapSync<KeyHash, Arc<Operator>>,
    pub(crate) quotas: RedBlackTreeMapSync<QuotaTarget, QuotaOverride>,
    pub(crate) id_lists: RedBlackTreeMapSync<IdListRef, IdList>,
    pub(crate) id_list_chunks: RedBlackTreeMapSync<(IdListRef, u64), Bytes>,
    pub(crate) policies: RedBlackTreeMapSync<Name, Arc<Policy>>,
    pub(crate) rollouts: RedBlackTreeMapSync<EnvironmentRef, Rollouts>,
    /// Derived from `rollouts`, not stored.
    pub(crate) running: RedBlackTreeMapSync<EnvironmentRef, Arc<Rollout>>,
    pub(crate) ticks: u64,
    pub(crate) pins: RedBlackTreeMapSync<(EnvironmentRef, u64), Arc<Pin>>,
    pub(crate) pinnings: RedBlackTreeMapSync<EnvironmentRef, Pinning>,
    pub(crate) queue: RedBlackTreeMapSync<(EnvironmentRef, u64), Arc<QueuedChange>>,
    pub(crate) schemas: RedBlackTreeMapSync<(EnvironmentRef, String), super::Schema>,
    pub(crate) deleted: RedBlackTreeMapSync<Owner, Deleted>,
    /// Derived from `deleted`, not stored.
    pub(crate) deleted_credentials: RedBlackTreeMapSync<KeyId, Owner>,
    pub(crate) purged: RedBlackTreeMapSync<EnvironmentRef, Purged>,
    /// Stands for all names that did not fit into `purged`.
    pub(crate) purged_floor: Option<Purged>,
    pub(crate) issuers: Issuers,
    pub(crate) fleet: Fleet,
    pub(crate) audit: Chain,
    /// Derived, not stored. Empty on an edge.
    pub(crate) usage: Usage,
}

impl Directory {
    /// The newest state version whose commands and rules the cluster may use. Always 1 on an edge.
    pub fn state_version(&self) -> u32 {
        self.state_version.unwrap_or(1)
    }

    /// The time of the last tick. The directory holds everything committed until then.
    pub fn clock_ms(&self) -> Option<u64> {
        self.clock_ms
    }

    /// The version from which the last restore or recovery let all environments continue, or 0.
    pub fn version_floor(&self) -> Version {
        self.version_floor.unwrap_or(0)
    }

    pub fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    /// All projects, by name.
    pub fn projects(&self) -> impl Iterator<Item = (&Name, &Project)> {
        self.projects.iter()
    }

    pub fn project_count(&self) -> usize {
        self.projects.size()
    }

    pub fn environment_count(&self) -> usize {
        self.environments.size()
    }

    pub fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub fn project(&self, name: &Name) -> Option<&Project> {
        self.projects.get(name)
    }

    /// Like [`Self::project`], with a refusal that says whether it is deleted.
    pub fn find_project(&self, name: &Name) -> Result<&Project, Refusal> {
        if let Some(project) = self.project(name) {
            return Ok(project);
        }
        self.must_not_be_deleted(name.into())?;
        Err(Refusal::UnknownProject(name.to_string()))
    }

    /// All environments, by project and name.
    pub fn environments(&self) -> impl Iterator<Item = (&EnvironmentRef, &Environment)> {
        self.environments.iter().map(|(at, environment)| (at, environment.as_ref()))
    }

    /// The environments of one project, by name.
    pub fn environments_of(&self, project: &Name) -> impl Iterator<Item = (&EnvironmentRef, &Environment)> {
        let first = EnvironmentRef::first_of(project);
        let from_there = self.environments.range(first..).map(|(at, environment)| (at, environment.as_ref()));
        from_there.take_while(move |(at, _)| at.project == *project)
    }

    pub fn environment(&self, at: &EnvironmentRef) -> Option<&Environment> {
        self.environments.get(at).map(Arc::as_ref)
    }

    /// The newest version. 0 if the environment has none, or does not exist.
    pub fn head(&self, at: &EnvironmentRef) -> Version {
        self.environment(at).map_or(0, |environment| environment.head)
    }

    /// Like [`Self::environment`], with a refusal that says what is missing.
    pub fn find_environment(&self, at: &EnvironmentRef) -> Result<&Environment, Refusal> {
        self.require_environment(at).or_else(|missing| self.find_project(&at.project).and(Err(missing)))
    }

    /// Like [`Self::find_environment`], but never names the project, because the log's refusals must not change.
    pub(super) fn require_environment(&self, at: &EnvironmentRef) -> Result<&Environment, Refusal> {
        if let Some(environment) = self.environment(at) {
            return Ok(environment);
        }
        self.must_not_be_deleted(at.into())?;
        Err(Refusal::UnknownEnvironment(at.to_string()))
    }

    pub fn find_release(&self, at: &EnvironmentRef, version: Version) -> Result<Arc<Release>, Refusal> {
        self.release(at, version)
            .cloned()
            .ok_or_else(|| Refusal::UnknownVersion { environment: at.to_string(), version })
    }

    pub fn release(&self, at: &EnvironmentRef, version: Version) -> Option<&Arc<Release>> {
        self.releases.of(at)?.get(version)
    }

    /// Kept releases of an environment with a version in this range, oldest first.
    pub fn releases(
        &self,
        at: &EnvironmentRef,
        versions: Range<Version>,
    ) -> impl DoubleEndedIterator<Item = &Arc<Release>> {
        self.releases
            .of(at)
            .map(|history| history.range(versions))
            .into_iter()
            .flatten()
            .map(|(_, release)| release)
    }

    /// The release that a region may serve.
    pub fn served(&self, at: &EnvironmentRef, region: &Name) -> Option<&Arc<Release>> {
        self.release(at, self.environment(at)?.served.in_region(region)?)
    }

    /// Whether the environment has any release.
    pub fn is_published(&self, at: &EnvironmentRef) -> bool {
        self.environment(at).is_some_and(|environment| environment.head > 0)
    }

    /// Refuses a format other than that of the newest release, because an environment's clients read one
    /// format.
    pub fn must_have_format(&self, at: &EnvironmentRef, asked: Format) -> Result<(), Refusal> {
        let newest = self.environment(at).and_then(|environment| self.release(at, environment.head));
        match newest.map(|release| release.format) {
            Some(current) if current != asked => {
                Err(Refusal::FormatChange { environment: at.to_string(), current, asked })
            }
            _ => Ok(()),
        }
    }

    /// All SDK keys, by hash.
    pub fn keys(&self) -> impl Iterator<Item = &SdkKey> {
        self.keys.iter().map(|(_, key)| key.as_ref())
    }

    /// The SDK keys of an environment, by hash.
    pub fn keys_of(&self, at: &EnvironmentRef) -> impl Iterator<Item = &SdkKey> {
        self.keys.of(at)
    }

    /// The targets of each bound key of an environment.
    pub fn key_targets(&self, at: &EnvironmentRef) -> impl Iterator<Item = &Targets> {
        self.keys.of(at).filter_map(|key| key.targets.as_ref())
    }

    pub fn key(&self, hash: &KeyHash) -> Option<&SdkKey> {
        self.keys.get(hash).map(Arc::as_ref)
    }

    /// Whether this key or token is among the expired ones that are kept.
    pub fn has_expired(&self, hash: &KeyHash) -> bool {
        self.expired.contains_key(hash)
    }

    pub fn key_by_id(&self, id: KeyId) -> Option<&SdkKey> {
        self.keys.range(id.hashes()).next().map(|(_, key)| key.as_ref())
    }

    /// The tokens of one of the two kinds of row, by hash.
    pub(crate) fn operators_of_kind(&self, is_narrow: bool) -> impl Iterator<Item = &Operator> {
        self.operators().filter(move |token| token.narrowing.is_empty() != is_narrow)
    }

    /// A revoked token can come back as the other kind, and the removal of its old row must not remove it.
    pub(crate) fn operator_in_row(&self, key: &crate::row::RowKey, hash: &KeyHash) -> Option<&Operator> {
        self.operator(hash).filter(|token| token.row_key() == *key)
    }

    /// All operators stored in the cluster, by hash.
    pub fn operators(&self) -> impl Iterator<Item = &Operator> {
        self.operators.values().map(Arc::as_ref)
    }

    pub fn operator(&self, hash: &KeyHash) -> Option<&Operator> {
        self.operators.get(hash).map(Arc::as_ref)
    }

    pub fn operator_by_id(&self, id: KeyId) -> Option<&Operator> {
        self.operators.range(id.hashes()).next().map(|(_, operator)| operator.as_ref())
    }

    /// The expired credentials after this id, by id.
    pub fn expired(&self, after: Option<KeyId>) -> impl Iterator<Item = &ExpiredCredential> {
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(*id.hashes().end()));
        self.expired.range((from, Bound::Unbounded)).map(|(_, expired)| &expired.credential)
    }

    pub(crate) fn expired_by_id(&self, id: KeyId) -> Option<&ExpiredCredential> {
        self.expired.range(id.hashes()).next().map(|(_, expired)| &expired.credential)
    }

    pub(crate) fn expired_key(&self, id: KeyId) -> Option<&SdkKey> {
        let Some(ExpiredCredential::Key(key, _)) = self.expired_by_id(id) else { return None };
        Some(key)
    }

    /// A valid or expired key. Never authenticate with it.
    pub fn known_key(&self, id: KeyId) -> Option<&SdkKey> {
        self.expired_key(id).or_else(|| self.key_by_id(id))
    }

    /// The valid and expired keys that rotations have made, by each of their predecessors. It visits all keys.
    pub fn successors(&self) -> BTreeMap<KeyId, &SdkKey> {
        let expired = self.expired(None).filter_map(|credential| match credential {
            ExpiredCredential::Key(key, _) => Some(key),
            ExpiredCredential::Operator(_) => None,
        });
        expired.chain(self.keys()).flat_map(|key| key.predecessors().map(move |id| (id, key))).collect()
    }

    /// A valid or expired token. Never authenticate with it.
    pub fn known_operator(&self, id: KeyId) -> Option<&Operator> {
        let Some(ExpiredCredential::Operator(token)) = self.expired_by_id(id) else {
            return self.operator_by_id(id);
        };
        Some(token)
    }

    /// All quota overrides: projects by name, then keys by id.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaTarget, QuotaOverride)> {
        self.quotas.iter().map(|(target, quota)| (target, *quota))
    }

    pub fn quota(&self, target: &QuotaTarget) -> Option<QuotaOverride> {
        self.quotas.get(target).copied()
    }

    /// Kept audit records after this one, oldest first, each with its number.
    pub fn audit(&self, after_sequence: u64) -> impl DoubleEndedIterator<Item = (u64, &Link)> {
        self.audit.links.range(after_sequence.saturating_add(1)..u64::MAX)
    }

    pub fn audit_link(&self, sequence: u64) -> Option<&Link> {
        self.audit.links.get(sequence)
    }

    pub fn audit_head(&self) -> audit::Head {
        self.audit.head
    }
}
