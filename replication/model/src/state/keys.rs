//! The index of SDK keys.

use std::ops::RangeBounds;
use std::sync::Arc;

use foldhash::quality::RandomState;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};

use crate::credential::SdkKey;
use crate::ids::KeyHash;

/// Two maps of the same keys. Every request looks up a key, which takes fourteen cache misses in a tree of
/// ten thousand. Iteration needs the tree, because its order is the same on all nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    ordered: RedBlackTreeMapSync<KeyHash, Arc<SdkKey>>,
    hashed: HashTrieMapSync<KeyHash, Arc<SdkKey>, RandomState>,
}

impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        self.ordered == other.ordered
    }
}

impl Eq for Keys {}

impl Keys {
    pub(crate) fn get(&self, hash: &KeyHash) -> Option<&Arc<SdkKey>> {
        self.hashed.get(hash)
    }

    pub(crate) fn len(&self) -> usize {
        self.ordered.size()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&KeyHash, &Arc<SdkKey>)> {
        self.ordered.iter()
    }

    pub(crate) fn range(
        &self,
        hashes: impl RangeBounds<KeyHash>,
    ) -> impl Iterator<Item = (&KeyHash, &Arc<SdkKey>)> {
        self.ordered.range(hashes)
    }

    pub(crate) fn insert(&mut self, key: SdkKey) {
        let (hash, key) = (key.hash, Arc::new(key));
        self.ordered.insert_mut(hash, key.clone());
        self.hashed.insert_mut(hash, key);
    }

    pub(crate) fn remove(&mut self, hash: &KeyHash) {
        self.ordered.remove_mut(hash);
        self.hashed.remove_mut(hash);
    }
}
