//! Which rows changed lately, so that a relay is told what is new and not everything.

use std::collections::{BTreeSet, VecDeque};

use meridian_model::row::RowKey;

/// About a megabyte, and minutes of busy publishing. Whoever is further behind begins anew, which costs no documents that it
/// has.
const REMEMBERED: usize = 16_384;

/// Keys of the rows that changed, with the revision that changed them, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// What changed at this revision or before it is not known.
    forgotten: u64,
    rows: VecDeque<(u64, Vec<u8>)>,
}

impl Recent {
    /// Of a view that has just been made.
    pub(crate) fn after(revision: u64) -> Self {
        Self { forgotten: revision, rows: VecDeque::new() }
    }

    /// Takes note of what changed at this revision, as far as relays are concerned.
    pub(crate) fn note<'a>(&mut self, revision: u64, changed: impl IntoIterator<Item = &'a [u8]>) {
        let changed: BTreeSet<_> = changed.into_iter().filter(|key| RowKey::is_of_excerpt(key)).collect();
        for key in changed {
            if self.rows.len() == REMEMBERED
                && let Some((oldest, _)) = self.rows.pop_front()
            {
                self.forgotten = oldest;
            }
            self.rows.push_back((revision, key.to_vec()));
        }
    }

    /// What changed after this revision; `None` if that is more than is remembered.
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
    fn whoever_is_too_far_behind_is_told_so() {
        let mut recent = Recent::after(5);
        assert_eq!(recent.since(4), None, "nobody knows what was before");
        assert_eq!(recent.since(5), Some(BTreeSet::new()));
        let [one, other, audit] = [project(1), project(2), RowKey::AuditHead.encode()];
        recent.note(7, [&*one, &*other, &*one, &*audit]);
        recent.note(9, [&*one]);
        assert_eq!(recent.since(5), Some([project(1), project(2)].into()), "each once, and no audit");
        assert_eq!(recent.since(7), Some([project(1)].into()));
        assert_eq!(recent.since(9), Some(BTreeSet::new()));
        let many = REMEMBERED as u64;
        (0..many).for_each(|number| recent.note(10 + number, [&*project(number)]));
        assert_eq!(recent.since(8), None);
        assert_eq!(recent.since(9).unwrap().len(), REMEMBERED);
        assert_eq!(recent.rows.len(), REMEMBERED);
    }
}
