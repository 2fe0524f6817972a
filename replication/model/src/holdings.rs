//! Decides which item goes when a history that projects share is full (ADR 0031).

use std::collections::{BTreeMap, BTreeSet};

/// A holder with more than this part of a full history gives up its own items.
const SHARE_DIVISOR: usize = 10;

/// Items by holder. A lower item is an older one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holdings<Item, Holder> {
    holders: BTreeMap<Item, Holder>,
    by_holder: BTreeMap<Holder, BTreeSet<Item>>,
    by_count: BTreeSet<(usize, Holder)>,
}

impl<Item, Holder> Default for Holdings<Item, Holder> {
    fn default() -> Self {
        Self { holders: BTreeMap::new(), by_holder: BTreeMap::new(), by_count: BTreeSet::new() }
    }
}

impl<Item: Ord + Copy, Holder: Ord + Clone> Holdings<Item, Holder> {
    pub(crate) fn insert(&mut self, item: Item, holder: Holder) {
        self.remove(item);
        self.holders.insert(item, holder.clone());
        self.edit(holder, |items| items.insert(item));
    }

    pub(crate) fn remove(&mut self, item: Item) {
        if let Some(holder) = self.holders.remove(&item) {
            self.edit(holder, |items| items.remove(&item));
        }
    }

    pub(crate) fn oldest(&self) -> Option<Item> {
        self.holders.keys().next().copied()
    }

    /// The item to drop if there are more than `limit`: the oldest of the largest holder, if that has more than its
    /// share. Otherwise it is the oldest of all, because a busy project needs its newest items among many idle ones.
    pub(crate) fn excess(&self, limit: usize, has_shares: bool) -> Option<Item> {
        if self.holders.len() <= limit {
            return None;
        }
        match self.by_count.last().filter(|(count, _)| has_shares && *count > limit / SHARE_DIVISOR) {
            Some((_, largest)) => self.by_holder.get(largest)?.first().copied(),
            None => self.oldest(),
        }
    }

    fn edit(&mut self, holder: Holder, edit: impl FnOnce(&mut BTreeSet<Item>) -> bool) {
        let items = self.by_holder.entry(holder.clone()).or_default();
        self.by_count.remove(&(items.len(), holder.clone()));
        edit(items);
        if items.is_empty() {
            self.by_holder.remove(&holder);
        } else {
            self.by_count.insert((items.len(), holder));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_displaces_others_only_until_it_has_its_share() {
        let mut holdings = Holdings::default();
        (0..100).for_each(|item| holdings.insert(item, item));
        for item in 100..1_000 {
            assert_eq!(holdings.excess(100, true), None);
            holdings.insert(item, 100);
            let dropped = if item < 110 { item - 100 } else { item - 10 };
            assert_eq!(holdings.excess(100, true), Some(dropped));
            assert_eq!(holdings.excess(100, false), holdings.oldest());
            holdings.remove(dropped);
        }
        assert_eq!(holdings.oldest(), Some(10));
    }
}
