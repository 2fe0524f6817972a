//! What commands did to the stored rows and documents, on its way to the disk.
//!
//! Collected in the order in which it came, and netted once, by the thread that writes it: the last word on each key counts, and
//! what came and went again meanwhile is never written.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use meridian_model::row::RowKey;
use meridian_model::state::Changes;
use meridian_model::wire;

use crate::storage::store::{self, Applied, WriteBatch};

/// Changes of a run of commands, oldest first. `None` removes.
#[derive(Debug, Default)]
pub(crate) struct Delta {
    rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    documents: Vec<(store::Digest, Option<Bytes>)>,
    bytes: usize,
}

impl Delta {
    pub(crate) fn add(&mut self, changes: Changes) {
        self.bytes +=
            changes.rows.iter().map(|(key, row)| key.len() + row.as_ref().map_or(0, Vec::len)).sum::<usize>();
        self.rows.extend(changes.rows);
        for document in changes.new_documents {
            let stored = wire::encode_document(&document);
            self.bytes += stored.len();
            self.documents.push((document.digest.0, Some(stored)));
        }
        self.documents.extend(changes.dropped_documents.into_iter().map(|digest| (digest.0, None)));
    }

    /// What comes after it.
    pub(super) fn merge(&mut self, later: Delta) {
        self.rows.extend(later.rows);
        self.documents.extend(later.documents);
        self.bytes += later.bytes;
    }

    /// How much was written, also of what is gone again.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Keys of the rows that were written or removed.
    pub(crate) fn changed_rows(&self) -> impl Iterator<Item = &[u8]> {
        self.rows.iter().map(|(key, _)| &**key)
    }

    /// Documents that were new when they were handed over.
    pub(super) fn new_documents(&self) -> impl Iterator<Item = (&store::Digest, &Bytes)> {
        self.documents.iter().filter_map(|(digest, stored)| Some((digest, stored.as_ref()?)))
    }

    pub(super) fn into_batch(self, applied: Applied) -> WriteBatch {
        let mut batch = WriteBatch::at(applied);
        for (key, row) in net(self.rows, |key| RowKey::is_written_once(key)) {
            match row {
                Some(row) => batch.puts.push((key, row)),
                None => batch.deletes.push(key),
            }
        }
        // A document is new when nobody uses it, and dropped when nobody does any more.
        for (digest, stored) in net(self.documents, |_| true) {
            match stored {
                Some(stored) => batch.new_documents.push((digest, stored)),
                None => batch.dropped_documents.push(digest),
            }
        }
        batch
    }
}

/// What is left of changes to the same keys. Those that are `written_once` are never written while they are there.
fn net<K: Ord, V>(
    changes: Vec<(K, Option<V>)>,
    written_once: impl Fn(&K) -> bool,
) -> impl Iterator<Item = (K, Option<V>)> {
    struct Last<V> {
        value: Option<V>,
        was_there: bool,
    }
    let mut left: BTreeMap<K, Last<V>> = BTreeMap::new();
    for (key, value) in changes {
        match left.entry(key) {
            Entry::Vacant(first) => {
                let was_there = value.is_none() || !written_once(first.key());
                first.insert(Last { value, was_there });
            }
            Entry::Occupied(last) if value.is_none() && !last.get().was_there => {
                last.remove();
            }
            Entry::Occupied(mut last) => last.get_mut().value = value,
        }
    }
    left.into_iter().map(|(key, last)| (key, last.value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_counts_and_what_came_and_went_is_forgotten() {
        let check = |written_once: bool, changes: &[Option<u8>], expected: Option<Option<u8>>| {
            let left: Vec<_> =
                net(changes.iter().map(|value| ("key", *value)).collect(), |_| written_once).collect();
            assert_eq!(
                left,
                expected.map(|value| ("key", value)).into_iter().collect::<Vec<_>>(),
                "{changes:?}"
            );
        };
        check(false, &[Some(1), Some(2)], Some(Some(2)));
        check(false, &[Some(1), None], Some(None));
        check(true, &[Some(1)], Some(Some(1)));
        check(true, &[Some(1), None], None);
        check(true, &[Some(1), None, Some(2)], Some(Some(2)));
        check(true, &[Some(1), None, Some(2), None], None);
        // It was there before.
        check(true, &[None], Some(None));
        check(true, &[None, Some(1)], Some(Some(1)));
        check(true, &[None, Some(1), None], Some(None));
    }
}
