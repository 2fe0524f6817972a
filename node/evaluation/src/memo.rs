//! Remembers results by the hash of their input, so that the next version of a document compiles only what has changed.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::LazyLock;

pub(crate) struct Memo<T>(HashMap<u64, T>);

impl<T: Clone> Memo<T> {
    /// The result for this input, from `earlier` if that has it.
    pub(crate) fn get(&mut self, earlier: &Self, input: impl Hash, make: impl FnOnce() -> T) -> T {
        let Ok(result) = self.try_get(earlier, input, || Ok::<_, Infallible>(make()));
        result
    }

    pub(crate) fn try_get<E>(
        &mut self,
        earlier: &Self,
        input: impl Hash,
        make: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let key = hash(input);
        Ok(match self.0.entry(key) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(place) => place.insert(earlier.0.get(&key).cloned().map_or_else(make, Ok)?).clone(),
        })
    }

    pub(crate) fn has(&self, input: impl Hash) -> bool {
        self.0.contains_key(&hash(input))
    }

    /// `inner_bytes` gives what a result holds outside of itself.
    pub(crate) fn memory_bytes(&self, inner_bytes: impl Fn(&T) -> usize) -> usize {
        self.0.capacity() * size_of::<(u64, T)>() + self.0.values().map(inner_bytes).sum::<usize>()
    }
}

impl<T> Default for Memo<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

/// Its key is secret, so that nobody can write two flags that pass for each other.
pub(crate) fn hash(input: impl Hash) -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(input)
}
