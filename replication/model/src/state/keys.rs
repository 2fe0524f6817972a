//! The index of SDK keys.

use std::ops::RangeBounds;
use std::sync::Arc;

use foldhash::quality::RandomState;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};

use crate::credential::SdkKey;
use crate::ids::{EnvironmentRef, KeyHash};
use crate::row::RowKey;

/// Three maps of the same keys. Every request looks up a key, which takes fourteen cache misses in a tree of
/// ten thousand. Iteration needs the tree, because its order is the same on all nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    ordered: RedBlackTreeMapSync<KeyHash, Arc<SdkKey>>,
    hashed: HashTrieMapSync<KeyHash, Arc<SdkKey>, RandomState>,
    /// Every publish asks for the bound keys of its environment.
    by_environment: RedBlackTreeMapSync<(EnvironmentRef, KeyHash), Arc<SdkKey>>,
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

    /// Checks the kind of the row too. An operator can revoke a secret and import it as a key of another
    /// kind, and an edge may get both rows in one change.
    pub(crate) fn in_row(&self, row: &RowKey, hash: &KeyHash) -> Option<&SdkKey> {
        self.get(hash).map(Arc::as_ref).filter(|key| key.row_key() == *row)
    }

    pub(crate) fn unbound(&self) -> impl Iterator<Item = &SdkKey> {
        self.in_rows(RowKey::Key)
    }

    pub(crate) fn bound(&self) -> impl Iterator<Item = &SdkKey> {
        self.in_rows(RowKey::BoundKey)
    }

    pub(crate) fn public(&self) -> impl Iterator<Item = &SdkKey> {
        self.in_rows(RowKey::PublicKey)
    }

    fn in_rows(&self, kind: fn(KeyHash) -> RowKey) -> impl Iterator<Item = &SdkKey> {
        self.ordered.values().map(Arc::as_ref).filter(move |key| key.row_key() == kind(key.hash))
    }

    pub(crate) fn of(&self, at: &EnvironmentRef) -> impl Iterator<Item = &SdkKey> {
        let [first, last] = [0, u8::MAX].map(|byte| (at.clone(), KeyHash([byte; 32])));
        self.by_environment.range(first..=last).map(|(_, key)| key.as_ref())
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
        self.remove(&hash);
        self.by_environment.insert_mut((key.environment.clone(), hash), key.clone());
        self.ordered.insert_mut(hash, key.clone());
        self.hashed.insert_mut(hash, key);
    }

    pub(crate) fn remove(&mut self, hash: &KeyHash) {
        let Some(key) = self.hashed.get(hash) else { return };
        self.by_environment.remove_mut(&(key.environment.clone(), *hash));
        self.ordered.remove_mut(hash);
        self.hashed.remove_mut(hash);
    }
}
