//! A persistent map for numbers that mostly follow each other, such as versions.

use std::ops::Range;

use rpds::RedBlackTreeMapSync;

/// A larger chunk makes the tree shallower, and is copied whole by the first change after each clone.
const CHUNK_LEN: u64 = 16;

/// Neighbours share a node of the tree, so that most changes neither allocate nor rebalance it. A clone is cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sequence<T> {
    /// By `number / CHUNK_LEN`. Each is sorted, and none is empty.
    chunks: RedBlackTreeMapSync<u64, Vec<(u64, T)>>,
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self { chunks: RedBlackTreeMapSync::default() }
    }
}

fn search<T>(chunk: &[(u64, T)], number: u64) -> Result<usize, usize> {
    chunk.binary_search_by_key(&number, |(own, _)| *own)
}

impl<T: Clone> Sequence<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        let chunk = self.chunks.get(&(number / CHUNK_LEN))?;
        Some(&chunk[search(chunk, number).ok()?].1)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        self.chunks.values().flatten().map(|(number, value)| (*number, value))
    }

    pub(crate) fn range(&self, numbers: Range<u64>) -> impl DoubleEndedIterator<Item = (u64, &T)> {
        let chunks =
            self.chunks.range(numbers.start / CHUNK_LEN..=numbers.end.max(numbers.start) / CHUNK_LEN);
        let all = chunks.flat_map(|(_, chunk)| chunk).map(|(number, value)| (*number, value));
        all.filter(move |(number, _)| numbers.contains(number))
    }

    pub(crate) fn insert(&mut self, number: u64, value: T) {
        let Some(chunk) = self.chunks.get_mut(&(number / CHUNK_LEN)) else {
            return self.chunks.insert_mut(number / CHUNK_LEN, vec![(number, value)]);
        };
        match search(chunk, number) {
            Ok(index) => chunk[index].1 = value,
            Err(index) => chunk.insert(index, (number, value)),
        }
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<T> {
        let chunk = self.chunks.get_mut(&(number / CHUNK_LEN))?;
        let (_, value) = chunk.remove(search(chunk, number).ok()?);
        if chunk.is_empty() {
            self.chunks.remove_mut(&(number / CHUNK_LEN));
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sequence_behaves_as_an_ordered_map_and_clones_stay(
            steps in prop::collection::vec((0..70_u64, any::<Option<u8>>()), 0..200),
            (start, end) in (0..80_u64, 0..80_u64),
        ) {
            let (mut sequence, mut map) = (Sequence::default(), BTreeMap::new());
            let mut clones = Vec::new();
            for (number, value) in steps {
                if let Some(value) = value {
                    sequence.insert(number, value);
                    map.insert(number, value);
                } else {
                    prop_assert_eq!(sequence.remove(number), map.remove(&number));
                }
                clones.push((sequence.clone(), map.clone()));
            }
            for (sequence, map) in clones {
                let expected = map.iter().map(|(number, value)| (*number, value));
                prop_assert!(sequence.iter().eq(expected.clone()));
                let expected = expected.filter(|(number, _)| (start..end).contains(number));
                prop_assert!(sequence.range(start..end).rev().eq(expected.rev()));
                prop_assert_eq!((sequence.get(start), sequence.is_empty()), (map.get(&start), map.is_empty()));
            }
        }
    }
}
