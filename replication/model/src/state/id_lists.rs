//! Decides changes of ID lists. A change takes time and rows in proportion to its own size, except when it
//! compacts the file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{Changes, Directory, State, within};
use crate::id_list::{
    ADD, CHUNK_ENTRIES, ENTRY_BYTES, IdHash, IdList, IdListChange, IdListName, IdListRef, REMOVE, entry,
    unpack,
};
use crate::ids::EnvironmentRef;
use crate::outcome::{Outcome, Refusal};
use crate::row::RowKey;
use crate::share::Shared;
use crate::{bounds, checksum};

/// The ids in each list. A snapshot's clone of the state shares the sets.
pub(crate) type ListedIds = BTreeMap<IdListRef, Arc<BTreeSet<IdHash>>>;

impl Directory {
    pub fn id_list(&self, at: &IdListRef) -> Option<&IdList> {
        self.id_lists.get(at)
    }

    /// The lists of one environment, by name.
    pub fn id_lists_of(&self, environment: &EnvironmentRef) -> impl Iterator<Item = (&IdListRef, &IdList)> {
        let first = IdListRef { environment: environment.clone(), name: IdListName::first() };
        self.id_lists.range(first..).take_while(move |(at, _)| at.environment == *environment)
    }

    /// The entries of a list's file without the first `skipped`, in pieces that share the stored bytes.
    pub fn id_list_file(&self, at: &IdListRef, skipped: u64) -> Vec<Bytes> {
        let first = skipped / CHUNK_ENTRIES as u64;
        let mut start = (skipped % CHUNK_ENTRIES as u64) as usize * ENTRY_BYTES;
        let chunks = self.id_list_chunks.range((at.clone(), first)..=(at.clone(), u64::MAX));
        chunks.map(|(_, chunk)| chunk.slice(std::mem::take(&mut start).min(chunk.len())..)).collect()
    }

    /// The stored size of the files of all lists.
    pub fn id_list_bytes(&self) -> u64 {
        self.id_lists.values().map(|list| list.file_entries * ENTRY_BYTES as u64).sum()
    }

    /// The keys of all rows of lists, in order.
    pub(crate) fn id_list_keys(&self) -> impl Iterator<Item = RowKey> {
        let chunks = self.id_list_chunks.keys().map(|(at, index)| RowKey::IdListChunk(at.clone(), *index));
        self.id_lists.keys().cloned().map(RowKey::IdList).chain(chunks)
    }

    pub(crate) fn listed_ids(&self) -> ListedIds {
        self.id_lists.keys().map(|at| (at.clone(), Arc::new(self.ids_in(at)))).collect()
    }

    /// Replays the file of a list.
    pub fn ids_in(&self, at: &IdListRef) -> BTreeSet<IdHash> {
        let mut ids = BTreeSet::new();
        for chunk in self.id_list_file(at, 0) {
            for &[sign, hash @ ..] in chunk.as_chunks::<ENTRY_BYTES>().0 {
                match sign {
                    ADD => ids.insert(unpack(hash)),
                    _ => ids.remove(&unpack(hash)),
                };
            }
        }
        ids
    }
}

impl State {
    pub(super) fn change_id_list(
        &mut self,
        at: IdListRef,
        change: &IdListChange,
        time_ms: u64,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        self.require_environment(&at.environment)?;
        let project = std::slice::from_ref(&at.environment.project);
        let known = self.directory.id_list(&at).copied();
        let (mut list, created) = (known.unwrap_or_default(), known.is_none());
        if change.expect_checksum.is_some_and(|expected| expected != list.checksum) {
            return Err(Refusal::IdListConflict(at.to_string()));
        }
        if created {
            if change.removed.iter().len() > 0 {
                return Err(Refusal::UnknownIdList(at.to_string()));
            }
            let siblings = self.directory.id_lists_of(&at.environment).count();
            within(siblings, bounds::MAX_ID_LISTS_PER_ENVIRONMENT, "lists in an environment")?;
            self.directory.must_have_capacity(Shared::Lists, project, 1)?;
        }
        let (mut added, removed) = effect(&self.listed_ids.get(&at).cloned().unwrap_or_default(), change);
        let (added_count, removed_count) = (added.len() as u64, removed.len() as u64);
        check_removal(&at, &list, removed_count, change.accept_removal)?;
        if let Some(growth @ 1..) = added.len().checked_sub(removed.len()) {
            within(list.ids as usize + growth - 1, bounds::MAX_IDS_PER_LIST, "ids in a list")?;
            self.directory.must_have_capacity(Shared::Ids, project, growth)?;
        }

        let ids = Arc::make_mut(self.listed_ids.entry(at.clone()).or_default());
        let mut entries = Vec::with_capacity(added.len() + removed.len());
        for hash in &added {
            list.checksum = list.checksum.wrapping_add(*hash);
            entries.push(entry(ADD, *hash));
        }
        for hash in &removed {
            list.checksum = list.checksum.wrapping_sub(*hash);
            entries.push(entry(REMOVE, *hash));
            ids.remove(hash);
        }
        // `append` rebuilds the tree, which is faster than inserts only for a large change.
        if added.len() > ids.len() {
            ids.append(&mut added)
        } else {
            ids.extend(added)
        }
        list.ids = ids.len() as u64;

        if created || !entries.is_empty() {
            if list.file_entries + entries.len() as u64 > bounds::max_id_list_entries(list.ids) {
                entries = ids.iter().map(|hash| entry(ADD, *hash)).collect();
                self.remove_chunks(&at, &mut list, changes);
                renew_file(&mut list, time_ms);
            } else if created {
                list.file_created_at_ms = self.directory.purged(&at.environment).last_time_ms;
                renew_file(&mut list, time_ms.max(self.directory.version_floor()));
            }
            self.append_entries(&at, &mut list, &entries, changes);
            self.put_id_list(at, IdList { changed_at_ms: time_ms, ..list }, changes);
        }
        Ok(Outcome::IdListChanged { added: added_count, removed: removed_count, ids: list.ids, created })
    }

    pub(super) fn delete_id_list(
        &mut self,
        at: IdListRef,
        accept_removal: bool,
        changes: &mut Changes,
    ) -> Result<Outcome, Refusal> {
        self.require_environment(&at.environment)?;
        let mut list = *self.directory.id_list(&at).ok_or_else(|| Refusal::UnknownIdList(at.to_string()))?;
        check_removal(&at, &list, list.ids, accept_removal)?;
        self.listed_ids.remove(&at);
        self.remove_chunks(&at, &mut list, changes);
        self.remove_row(RowKey::IdList(at), changes);
        Ok(Outcome::IdListChanged { added: 0, removed: list.ids, ids: 0, created: false })
    }

    /// Makes clients read every list again, because they may hold entries that a restore or recovery has lost.
    pub(super) fn renew_id_list_files(&mut self, time_ms: u64, lost_ms: u64, changes: &mut Changes) {
        for (at, &(mut list)) in &self.directory.id_lists.clone() {
            // A time that a wrong clock has put into the future kept rising in the lost history too.
            list.file_created_at_ms = list.file_created_at_ms.saturating_add(lost_ms);
            self.renew_id_list_file(at, list, time_ms, changes);
        }
    }

    pub(super) fn renew_id_list_file(
        &mut self,
        at: &IdListRef,
        mut list: IdList,
        time_ms: u64,
        changes: &mut Changes,
    ) {
        renew_file(&mut list, time_ms);
        self.put_id_list(at.clone(), list, changes);
    }

    fn append_entries(
        &mut self,
        at: &IdListRef,
        list: &mut IdList,
        entries: &[[u8; ENTRY_BYTES]],
        changes: &mut Changes,
    ) {
        let first = list.file_entries / CHUNK_ENTRIES as u64;
        let begun = self.directory.id_list_chunks.get(&(at.clone(), first)).cloned().unwrap_or_default();
        let tail = [&begun, entries.as_flattened()].concat();
        for (index, chunk) in (first..).zip(tail.chunks(CHUNK_ENTRIES * ENTRY_BYTES)) {
            self.edit_row(RowKey::IdListChunk(at.clone(), index), changes, |directory| {
                directory.id_list_chunks.insert_mut((at.clone(), index), Bytes::copy_from_slice(chunk));
            });
        }
        list.file_entries += entries.len() as u64;
    }

    fn remove_chunks(&mut self, at: &IdListRef, list: &mut IdList, changes: &mut Changes) {
        for index in 0..list.chunk_count() {
            self.remove_row(RowKey::IdListChunk(at.clone(), index), changes);
        }
        list.file_entries = 0;
    }

    fn put_id_list(&mut self, at: IdListRef, list: IdList, changes: &mut Changes) {
        self.edit_row(RowKey::IdList(at.clone()), changes, |directory| {
            directory.id_lists.insert_mut(at, list)
        });
    }
}

/// The ids that a change really adds and removes.
fn effect(ids: &BTreeSet<IdHash>, change: &IdListChange) -> (BTreeSet<IdHash>, Vec<IdHash>) {
    let wanted: BTreeSet<IdHash> = change.added.iter().collect();
    let removed = if change.replace {
        ids.difference(&wanted).copied().collect()
    } else {
        change.removed.iter().filter(|hash| ids.contains(hash) && !wanted.contains(hash)).collect()
    };
    (&wanted - ids, removed)
}

fn check_removal(at: &IdListRef, list: &IdList, removed: u64, is_accepted: bool) -> Result<(), Refusal> {
    if removed > list.ids / 2 && !is_accepted {
        return Err(Refusal::MassRemoval { list: at.to_string(), removed, ids: list.ids });
    }
    Ok(())
}

/// The id is not a counter, because a restored cluster would repeat the numbers of its lost history.
fn renew_file(list: &mut IdList, time_ms: u64) {
    let [a, b, c] = [list.file_id, list.checksum, time_ms].map(u64::to_be_bytes);
    list.file_id = u128::from_be_bytes(checksum::of([&a, &b, &c])) as u64;
    list.file_created_at_ms = time_ms.max(list.file_created_at_ms.saturating_add(1));
}

#[cfg(test)]
mod tests;
