//! Where a snapshot file has each document.

use meridian_model::Digest;

use super::Form;

pub(super) struct DocumentExtent {
    pub(super) digest: Digest,
    pub(super) form: Form,
    pub(super) offset: u64,
    pub(super) length: u32,
    /// Computed during verification, so that later damage is neither served nor copied into the next snapshot.
    pub(super) crc: u32,
}

/// Takes 96 bytes for each document.
pub(super) struct Extents {
    sorted: Box<[DocumentExtent]>,
    /// Where each bucket begins in `sorted`, and where the last one ends. Digests are spread evenly, so a bucket has about
    /// one. A binary search through all of them would miss the processor's cache at each step.
    bounds: Box<[usize]>,
}

/// Rises with the digest, and is at most `last`.
fn bucket(digest: &Digest, last: usize) -> usize {
    let leading = u32::from_be_bytes(std::array::from_fn(|at| digest.0[at]));
    ((u64::from(leading) * last as u64) >> u32::BITS) as usize
}

impl Extents {
    pub(super) fn new(mut extents: Vec<DocumentExtent>) -> Self {
        extents.sort_unstable_by_key(|extent| extent.digest);
        let mut bounds = Vec::with_capacity(extents.len() + 2);
        for (position, extent) in extents.iter().enumerate() {
            bounds.resize(bucket(&extent.digest, extents.len()) + 1, position);
        }
        bounds.resize(extents.len() + 2, extents.len());
        Self { sorted: extents.into(), bounds: bounds.into() }
    }

    /// Ordered by digest.
    pub(super) fn all(&self) -> &[DocumentExtent] {
        &self.sorted
    }

    pub(super) fn find(&self, digest: &Digest) -> Option<&DocumentExtent> {
        let bucket = bucket(digest, self.sorted.len());
        let near = &self.sorted[self.bounds[bucket]..self.bounds[bucket + 1]];
        Some(&near[near.binary_search_by_key(digest, |extent| extent.digest).ok()?])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_digest_is_found_and_no_other(present in prop::collection::hash_set(any::<u8>(), 0..100)) {
            let extent = |byte: &u8| {
                DocumentExtent { digest: Digest([*byte; 32]), form: Form::Whole, offset: (*byte).into(), length: 0, crc: 0 }
            };
            let extents = Extents::new(present.iter().map(extent).collect());
            for byte in 0..=u8::MAX {
                let found = extents.find(&Digest([byte; 32])).map(|extent| extent.offset);
                prop_assert_eq!(found, present.contains(&byte).then_some(byte.into()));
            }
        }
    }
}
