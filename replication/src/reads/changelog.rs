//! The keys of recently changed rows, so that edges receive only changes.

use std::collections::{BTreeSet, VecDeque};

use meridian_model::row::RowKey;

/// About a megabyte. An edge that lags further gets a full copy, without the documents that it has.
const MAX_ENTRIES: usize = 16_384;

/// Keys of the rows that changed, with the revision that changed them, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Changelog {
    /// Changes up to this revision are unknown.
    forgotten: u64,
    rows: VecDeque<(u64, Vec<u8>)>,
}

impl Changelog {
    pub(crate) fn after(revision: u64) -> Self {
        Self { forgotten: revision, rows: VecDeque::new() }
    }

    /// Records the changed rows that edges receive.
    pub(crate) fn note<'a>(&mut self, revision: u64, changed: impl IntoIterator<Item = &'a [u8]>) {
        let changed: BTreeSet<_> = changed.into_iter().filter(|key| RowKey::is_for_edges(key)).collect();
        for key in changed {
            if self.rows.len() == MAX_ENTRIES
                && let Some((oldest, _)) = self.rows.pop_front()
            {
                self.forgotten = oldest;
            }
            self.rows.push_back((revision, key.to_vec()));
        }
    }

    /// Returns the keys that changed after this revision, or `None` if the changelog does not reach back to
    /// it.
    pub(crate) fn since(&self, revision: u64) -> Option<BTreeSet<Vec<u8>>> {
        if revision < self.forgotten {
            return None;
        }
        let newest_first = self.rows.iter().rev();
        Some(newest_first.take_while(|(at, _)| *at > revision).map(|(_, key)| key.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn project(number: u64) -> Vec<u8> {
        RowKey::Project(format!("p{number}").parse().unwrap()).encode()
    }

    #[test]
    fn changelog_returns_none_beyond_its_window() {
        let mut changelog = Changelog::after(5);
        assert_eq!(changelog.since(4), None, "earlier changes are unknown");
        assert_eq!(changelog.since(5), Some(BTreeSet::new()));
        let [one, other, audit] = [project(1), project(2), RowKey::AuditHead.encode()];
        changelog.note(7, [&*one, &*other, &*one, &*audit]);
        changelog.note(9, [&*one]);
        assert_eq!(changelog.since(5), Some([project(1), project(2)].into()), "each once, and no audit");
        assert_eq!(changelog.since(7), Some([project(1)].into()));
        assert_eq!(changelog.since(9), Some(BTreeSet::new()));
        let many = MAX_ENTRIES as u64;
        (0..many).for_each(|number| changelog.note(10 + number, [&*project(number)]));
        assert_eq!(changelog.since(8), None);
        assert_eq!(changelog.since(9).unwrap().len(), MAX_ENTRIES);
        assert_eq!(changelog.rows.len(), MAX_ENTRIES);
    }
}
