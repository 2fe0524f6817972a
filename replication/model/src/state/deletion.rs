//! Decides deletions, undeletions and purges. A deletion moves rows, so no reader has to check for it.

use std::sync::Arc;

use super::fleet::By;
use super::{Changes, Directory, State};
use crate::audit::{action, truncate};
use crate::bounds;
use crate::deletion::{Deletion, Owner, Purged};
use crate::ids::{EnvironmentRef, KeyId, Version};
use crate::outcome::{Outcome, Refusal};
use crate::quota::QuotaTarget;
use crate::row::RowKey;

impl State {
    pub(super) fn delete(
        &mut self,
        owner: &Owner,
        expect_version: Option<Version>,
        reason: String,
        By { actor, time_ms }: By,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        self.directory.may_delete(owner, expect_version)?;
        if let Some(at) = owner.at() {
            // After an undelete, days may have passed since these changes were wanted.
            self.hold_queue(&at, "its environment was deleted", changes);
            for (list, _) in self.directory.id_lists_of(&at) {
                self.listed_ids.remove(list);
            }
            changes.touched.push(at);
        }
        // From the last tick, because the command's time may be of a jump that the next tick adds once more.
        let kept_until_ms =
            self.directory.clock_ms.unwrap_or(time_ms).saturating_add(bounds::DELETED_KEPT_MS);
        let [by, reason] = [actor, reason].map(|text| truncate(text, bounds::MAX_AUDIT_TEXT_BYTES));
        self.put_deletion(owner, Deletion { time_ms, by, reason, kept_until_ms }, changes);
        for key in self.directory.rows_of(owner) {
            self.expiring.remove_row(&self.directory, &key);
            self.move_row(key.clone(), RowKey::deleted(owner, key), changes);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn undelete(
        &mut self,
        owner: &Owner,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        let keys = self.directory.find_deleted(owner)?.rows.rows_of(owner);
        let at = owner.at();
        if at.is_some() {
            self.directory.find_project(&owner.project)?;
        }
        for key in &keys {
            self.move_row(RowKey::deleted(owner, key.clone()), key.clone(), changes);
            self.expiring.add_row(&self.directory, key);
        }
        self.remove_deletion(owner, changes);
        if let Some(at) = at {
            self.reopen(at, time_ms, changes)?;
        }
        self.expire_rows(&keys, time_ms, changes);
        Ok(Outcome::Done)
    }

    /// Catches up with what happened while the environment was deleted: a restore, and keys that went elsewhere.
    fn reopen(&mut self, at: EnvironmentRef, time_ms: u64, changes: &mut Changes) -> Result<(), Refusal> {
        let floor = self.directory.version_floor();
        let mut environment = self.require_environment(&at)?;
        environment.version_floor = environment.version_floor.max(floor);
        environment.last_time_ms = environment.last_time_ms.max(floor);
        environment.key_count = self.directory.keys_of(&at).count() as u32;
        self.put_environment(at.clone(), environment, changes);
        let before = self.directory.clone();
        for (list, known) in before.id_lists_of(&at) {
            self.listed_ids.insert(list.clone(), Arc::new(before.ids_in(list)));
            self.renew_id_list_file(list, *known, time_ms.max(floor), changes);
        }
        changes.touched.push(at);
        Ok(())
    }

    pub(super) fn purge(
        &mut self,
        owner: &Owner,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        self.directory.find_deleted(owner)?;
        if owner.environment.is_none() {
            for inner in
                self.directory.deleted_in(&owner.project).map(|(it, _)| it.clone()).collect::<Vec<_>>()
            {
                changes.audit_of(action::PURGE_ENVIRONMENT, &inner, "with its project");
                self.drop_deleted(&inner, time_ms, changes);
            }
        }
        self.drop_deleted(owner, time_ms, changes);
        self.merge_oldest_purged(changes);
        Ok(Outcome::Done)
    }

    /// Purges what has been kept for its time.
    pub(super) fn purge_due(&mut self, clock_ms: u64, changes: &mut Changes) {
        for _ in 0..bounds::MAX_PURGED_PER_TICK {
            let Some((_, owner)) =
                self.expiring.deleted.first().filter(|(at_ms, _)| *at_ms <= clock_ms).cloned()
            else {
                break;
            };
            let record = self.draft_purge_record(&owner, clock_ms);
            let outcome = self.purge(&owner, clock_ms, changes).unwrap_or_else(Outcome::Refused);
            self.record_with_consequences(record, &outcome, changes);
        }
    }

    /// Keeps the time that each deleted owner has left, because a purge has no way back.
    pub(super) fn follow_jump(&mut self, from_ms: u64, to_ms: u64, changes: &mut Changes) {
        for (owner, deleted) in &self.directory.deleted.clone() {
            let kept_until_ms = to_ms.saturating_add(deleted.deletion.kept_until_ms.saturating_sub(from_ms));
            self.put_deletion(owner, Deletion { kept_until_ms, ..deleted.deletion.clone() }, changes);
        }
    }

    /// Takes a key or token away from a deleted owner, so that an undelete does not bring it back.
    pub(super) fn forget_deleted_credential(&mut self, id: KeyId, changes: &mut Changes) {
        let Some(owner) = self.directory.deleted_credentials.get(&id).cloned() else { return };
        let mut keys = self.directory.rows_with(id).rows_of(&owner);
        keys.retain(|key| key.credential() == Some(id) || *key == RowKey::Quota(QuotaTarget::Key(id)));
        for key in keys {
            self.remove_row(RowKey::deleted(&owner, key), changes);
        }
    }

    fn drop_deleted(&mut self, owner: &Owner, time_ms: u64, changes: &mut Changes) {
        let Some(rows) = self.directory.deleted(owner).map(|deleted| deleted.rows.clone()) else { return };
        for (_, release) in rows.releases.iter() {
            self.release_document(release.digest, changes);
        }
        for key in rows.rows_of(owner) {
            self.remove_row(RowKey::deleted(owner, key), changes);
        }
        self.remove_deletion(owner, changes);
        let Some((at, left)) = owner.at().zip(left_by(&rows, time_ms)) else { return };
        let left = left.merge(self.directory.purged.get(&at).copied().unwrap_or_default());
        self.edit_row(RowKey::Purged(at.clone()), changes, |directory| directory.purged.insert_mut(at, left));
    }

    fn merge_oldest_purged(&mut self, changes: &mut Changes) {
        let Some(excess @ 1..) = self.directory.purged.size().checked_sub(bounds::MAX_PURGED_NAMES) else {
            return;
        };
        let before = self.directory.purged.clone();
        let mut names = Vec::from_iter(&before);
        names.sort_by_key(|(_, purged)| purged.purged_at_ms);
        let mut floor = self.directory.purged_floor.unwrap_or_default();
        for (at, purged) in names.into_iter().take(excess) {
            floor = floor.merge(*purged);
            self.remove_row(RowKey::Purged(at.clone()), changes);
        }
        self.edit_row(RowKey::PurgedFloor, changes, |directory| directory.purged_floor = Some(floor));
    }

    fn put_deletion(&mut self, owner: &Owner, deletion: Deletion, changes: &mut Changes) {
        self.unschedule(owner);
        self.expiring.deleted.insert((deletion.kept_until_ms, owner.clone()));
        self.edit_row(RowKey::Deletion(owner.clone()), changes, |it| it.put_deletion(owner, deletion));
    }

    fn remove_deletion(&mut self, owner: &Owner, changes: &mut Changes) {
        self.unschedule(owner);
        self.remove_row(RowKey::Deletion(owner.clone()), changes);
    }

    fn unschedule(&mut self, owner: &Owner) {
        if let Some(known) = self.directory.deleted(owner) {
            self.expiring.deleted.remove(&(known.deletion.kept_until_ms, owner.clone()));
        }
    }

    fn move_row(&mut self, from: RowKey, to: RowKey, changes: &mut Changes) {
        let Some(row) = self.directory.row(&from) else { return };
        self.directory.remove_row(&from);
        self.directory.put_row(&to, &row).expect("the state reads each row that it writes, as in a snapshot");
        self.write_row(from, Some(row.clone()), None, changes);
        self.write_row(to, None, Some(row), changes);
    }
}

/// `None` if no client can hold a release or a list of these rows.
fn left_by(rows: &Directory, purged_at_ms: u64) -> Option<Purged> {
    let (_, environment) = rows.environments().next()?;
    let files = rows.id_lists.values().map(|list| list.file_created_at_ms);
    let last_time_ms = files.fold(environment.last_time_ms, u64::max);
    (environment.head > 0 || !rows.id_lists.is_empty()).then_some(Purged {
        version: environment.head,
        last_time_ms,
        purged_at_ms,
    })
}
