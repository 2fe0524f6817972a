//! Finds the rows of an environment or a project, and holds those of deleted ones where no reader looks.

use std::ops::Bound;

use super::Directory;
use crate::credential::ExpiredCredential;
use crate::deletion::{Deletion, Owner, Purged};
use crate::ids::{EnvironmentRef, KeyId, Name, Version};
use crate::outcome::Refusal;
use crate::quota::QuotaTarget;
use crate::row::RowKey;
use crate::wire::DecodeError;

/// A deleted environment or project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    pub deletion: Deletion,
    /// Has only the rows of this owner. Never authenticate with them.
    pub rows: Directory,
}

impl Directory {
    pub fn deleted(&self, owner: &Owner) -> Option<&Deleted> {
        self.deleted.get(owner)
    }

    /// The deleted projects and environments after this one, by name.
    pub fn all_deleted(&self, after: Option<Owner>) -> impl Iterator<Item = (&Owner, &Deleted)> + use<'_> {
        self.deleted.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }

    /// The deleted environments of a project, by name.
    pub fn deleted_in(&self, project: &Name) -> impl Iterator<Item = (&Owner, &Deleted)> {
        self.all_deleted(Some(project.into())).take_while(move |(owner, _)| owner.project == *project)
    }

    /// Like [`Self::deleted`], with a refusal that says what there is instead.
    pub fn find_deleted(&self, owner: &Owner) -> Result<&Deleted, Refusal> {
        if let Some(deleted) = self.deleted(owner) {
            return Ok(deleted);
        }
        self.must_exist(owner)?;
        Err(Refusal::NotDeleted(owner.clone()))
    }

    /// The rows that have this key or token: those of a deleted owner, or else these. Never authenticate with them.
    pub fn rows_with(&self, id: KeyId) -> &Self {
        let deleted = self.deleted_credentials.get(&id).and_then(|owner| self.deleted(owner));
        deleted.map_or(self, |deleted| &deleted.rows)
    }

    /// What a new environment of this name continues from.
    pub fn purged(&self, at: &EnvironmentRef) -> Purged {
        self.purged.get(at).copied().unwrap_or_default().merge(self.purged_floor.unwrap_or_default())
    }

    /// The highest version that any environment has had, also a deleted or purged one.
    pub fn highest_version(&self) -> Version {
        let heads = self.with_deleted().flat_map(Self::environments).map(|(_, environment)| environment.head);
        let purged = self.purged.values().chain(&self.purged_floor).map(|purged| purged.version);
        heads.chain(purged).max().unwrap_or(0)
    }

    /// Decides a deletion without making it.
    pub fn may_delete(&self, owner: &Owner, expect_version: Option<Version>) -> Result<(), Refusal> {
        let Some(at) = owner.at() else { return self.may_delete_project(&owner.project) };
        let current = self.find_environment(&at)?.head;
        if self.running_rollout(&at).is_some() {
            return Err(Refusal::DeletesRollout(at.to_string()));
        }
        match expect_version {
            Some(expected) if expected != current => {
                Err(Refusal::VersionConflict { environment: at.to_string(), current, expected })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// A token never loses a project from its list, because an empty list means all projects. An expired token counts
    /// too, because an operator could reinstate it for the next project of this name.
    fn may_delete_project(&self, project: &Name) -> Result<(), Refusal> {
        self.find_project(project)?;
        let mut environments = self.environments_of(project);
        if let Some((first, _)) = environments.next() {
            let count = 1 + environments.count() as u64;
            return Err(Refusal::ProjectInUse { environment: first.to_string(), count });
        }
        // The rule would give its role in the next project of this name.
        if let Some(((issuer, rule), _)) =
            self.issuer_rules().find(|(_, rule)| rule.grant.projects.contains(project))
        {
            return Err(Refusal::ProjectInRule { issuer: issuer.to_string(), rule: rule.to_string() });
        }
        let expired = self.expired(None).filter_map(|credential| match credential {
            ExpiredCredential::Operator(token) => Some(token),
            ExpiredCredential::Key(..) => None,
        });
        let mut tokens = self.operators().chain(expired);
        match tokens.find(|token| token.projects.len() > 1 && token.projects.contains(project)) {
            Some(token) => {
                Err(Refusal::SharedToken { project: project.to_string(), id: token.hash.id().to_string() })
            }
            None => Ok(()),
        }
    }

    /// The keys of all rows that belong to an environment or a project. A project does not own its environments.
    pub fn rows_of(&self, owner: &Owner) -> Vec<RowKey> {
        // Names every field, so that a new kind of row needs a decision here.
        let Self {
            projects,
            environments,
            releases: _,
            keys,
            operators,
            expired,
            quotas,
            id_lists: _,
            id_list_chunks,
            rollouts,
            pins: _,
            pinnings,
            queue: _,
            schemas: _,
            // The rest belongs to the cluster.
            state_version: _,
            clock_ms: _,
            expiry_held_until_ms: _,
            version_floor: _,
            policies: _,
            running: _,
            ticks: _,
            deleted: _,
            deleted_credentials: _,
            purged: _,
            purged_floor: _,
            issuers: _,
            fleet: _,
            audit: _,
            usage: _,
        } = self;
        let at = owner.at();
        let is_only_project = |names: &[Name]| at.is_none() && names == std::slice::from_ref(&owner.project);
        let quota = |target| quotas.contains_key(&target).then_some(RowKey::Quota(target));
        let expired = expired.iter().filter(|(_, expired)| match &expired.credential {
            ExpiredCredential::Key(key, _) => Some(&key.environment) == at.as_ref(),
            ExpiredCredential::Operator(token) => is_only_project(&token.projects),
        });
        let mut rows: Vec<_> = expired.map(|(hash, _)| RowKey::Expired(*hash)).collect();
        let Some(at) = &at else {
            let project = &owner.project;
            let tokens = operators.values().filter(|token| is_only_project(&token.projects));
            rows.extend(projects.get(project).map(|_| RowKey::Project(project.clone())));
            rows.extend(quota(QuotaTarget::Project(project.clone())));
            rows.extend(tokens.map(|token| token.row_key()));
            return rows;
        };
        rows.extend(environments.get(at).map(|_| RowKey::Environment(at.clone())));
        rows.extend(self.releases(at, 0..Version::MAX).map(|it| RowKey::Release(at.clone(), it.version)));
        for key in keys.of(at) {
            rows.push(key.row_key());
            rows.extend(quota(QuotaTarget::Key(key.hash.id())));
        }
        for (list, _) in self.id_lists_of(at) {
            let chunks = id_list_chunks.range((list.clone(), 0)..=(list.clone(), u64::MAX));
            rows.push(RowKey::IdList(list.clone()));
            rows.extend(chunks.map(|((_, index), _)| RowKey::IdListChunk(list.clone(), *index)));
        }
        rows.extend(rollouts.get(at).map(|_| RowKey::Rollout(at.clone())));
        rows.extend(self.pins(at).map(|(number, _)| RowKey::Pin(at.clone(), number)));
        rows.extend(pinnings.get(at).map(|_| RowKey::Pinning(at.clone())));
        rows.extend(self.queue_rows(at).map(|(number, _)| RowKey::Queued(at.clone(), number)));
        rows.extend(self.schemas(at).map(|(id, _)| RowKey::Schema(at.clone(), id.to_owned())));
        rows
    }

    /// These rows, and then those of each deleted owner.
    pub(crate) fn with_deleted(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.deleted.values().map(|deleted| &deleted.rows))
    }

    /// The keys of the rows of deleted owners and purged names, in order.
    pub(crate) fn deletion_keys(&self) -> impl Iterator<Item = RowKey> {
        let deleted = self.deleted.iter().flat_map(|(owner, deleted)| {
            let mut rows = deleted.rows.rows_of(owner);
            rows.sort_by_cached_key(RowKey::encode);
            let rows = rows.into_iter().map(move |key| RowKey::deleted(owner, key));
            std::iter::once(RowKey::Deletion(owner.clone())).chain(rows)
        });
        let floor = self.purged_floor.map(|_| RowKey::PurgedFloor);
        deleted.chain(self.purged.keys().cloned().map(RowKey::Purged)).chain(floor)
    }

    pub(crate) fn put_deletion(&mut self, owner: &Owner, deletion: Deletion) {
        let rows = self.deleted(owner).map(|known| known.rows.clone()).unwrap_or_default();
        self.deleted.insert_mut(owner.clone(), Deleted { deletion, rows });
    }

    pub(crate) fn put_deleted(&mut self, owner: &Owner, key: &RowKey, row: &[u8]) -> Result<(), DecodeError> {
        self.deleted.get_mut(owner).ok_or(DecodeError::Field("key"))?.rows.put_row(key, row)?;
        if let Some(id) = key.credential() {
            self.deleted_credentials.insert_mut(id, owner.clone());
        }
        Ok(())
    }

    pub(crate) fn remove_deleted(&mut self, owner: &Owner, key: &RowKey) {
        if let Some(deleted) = self.deleted.get_mut(owner) {
            deleted.rows.remove_row(key);
        }
        if let Some(id) = key.credential() {
            self.deleted_credentials.remove_mut(&id);
        }
    }

    pub(super) fn must_not_be_deleted(&self, owner: Owner) -> Result<(), Refusal> {
        if self.deleted.contains_key(&owner) { Err(Refusal::Deleted(owner)) } else { Ok(()) }
    }

    pub(super) fn must_not_be_reserved(&self, owner: Owner) -> Result<(), Refusal> {
        if self.deleted.contains_key(&owner) { Err(Refusal::Reserved(owner)) } else { Ok(()) }
    }

    fn must_exist(&self, owner: &Owner) -> Result<(), Refusal> {
        match owner.at() {
            Some(at) => self.find_environment(&at).map(drop),
            None => self.find_project(&owner.project).map(drop),
        }
    }
}
