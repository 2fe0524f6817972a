//! Hashes that tell whether two documents agree in some objects and their references.

use foldhash::HashMap;
use sha2::{Digest as _, Sha256};

use super::{Id, Object, Reference, Type};

/// For each id and each type, the sum of the hashes of its objects and references.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Stamps {
    by_id: HashMap<Id, u128>,
    by_type: [u128; Type::NAMED.len()],
}

impl Stamps {
    /// `TYPE/*` stands for all ids of a type.
    pub(super) fn get(&self, id: &str) -> Option<u128> {
        match Type::split(id) {
            Some((of_type, "*")) => Some(self.by_type[of_type as usize]),
            _ => self.by_id.get(id).copied(),
        }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &Id> {
        self.by_id.keys()
    }

    pub(super) fn replace_objects(&mut self, [gone, added]: [Vec<&Object>; 2]) {
        let hash = |object: &Object| hash(&[object.id.as_bytes(), &object.digest.0]);
        gone.iter().for_each(|object| self.add(&object.id, hash(object).wrapping_neg()));
        added.iter().for_each(|object| self.add(&object.id, hash(object)));
    }

    pub(super) fn replace_references(&mut self, [gone, added]: [Vec<&Reference>; 2]) {
        let hash = |Reference { from, connection, to, path }: &Reference| {
            hash(&[from.as_bytes(), &[*connection as u8], to.as_bytes(), path.as_bytes()])
        };
        let gone = gone.into_iter().map(|reference| (reference, hash(reference).wrapping_neg()));
        for (reference, hash) in gone.chain(added.into_iter().map(|reference| (reference, hash(reference)))) {
            self.add(&reference.from, hash);
            self.add(&reference.to, hash);
        }
    }

    fn add(&mut self, id: &Id, hash: u128) {
        if let Some((of_type, _)) = Type::split(id) {
            let sum = &mut self.by_type[of_type as usize];
            *sum = sum.wrapping_add(hash);
        }
        let sum = self.by_id.entry(id.clone()).or_default();
        *sum = sum.wrapping_add(hash);
        if *sum == 0 {
            self.by_id.remove(id);
        }
    }
}

fn hash(parts: &[&[u8]]) -> u128 {
    // UTF-8 never has this byte.
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(part).chain_update([0xff]));
    u128::from_le_bytes(*hash.finalize().first_chunk().expect("SHA-256 has 32 bytes"))
}
