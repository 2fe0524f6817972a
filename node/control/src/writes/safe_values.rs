//! Warns of a whole document that removes a safe value.

use std::collections::HashSet;

use meridian_flags::findings::Finding;
use meridian_flags::objects::SAFE_VALUE;
use meridian_flags::stops::removed_safe_values;
use meridian_model::{Digest, Document};
use meridian_replication::platform::offload;
use parking_lot::Mutex;

use super::attempt::Attempt;

/// More than a cluster has environments. A full set starts anew, which costs each environment one read.
const MAX_DIGESTS: usize = 16_384;

/// The documents in which validation has found no safe value. A publish over one of them reads no old document.
#[derive(Default)]
pub(super) struct WithoutSafeValues(Mutex<HashSet<Digest>>);

impl WithoutSafeValues {
    pub(super) fn add(&self, digest: Digest) {
        let mut digests = self.0.lock();
        if digests.len() == MAX_DIGESTS {
            digests.clear();
        }
        digests.insert(digest);
    }
}

/// A write does not fail for this warning.
pub(super) async fn removal(attempt: &Attempt<'_>, new: &Document) -> Option<Finding> {
    let Attempt { directory, documents, write, .. } = attempt;
    let old = directory.release(&write.at, directory.head(&write.at))?;
    if documents.without_safe_values().0.lock().contains(&old.digest) {
        return None;
    }
    documents.check_leader_for_commit().ok()?;
    let plain = documents.plain_of(old).await.ok()?;
    if !offload(move || str::from_utf8(&plain).is_ok_and(|text| text.contains(SAFE_VALUE))).await.ok()? {
        return None;
    }
    let old = documents.index_of(old).await.ok()?.ok()?;
    let new = documents.index(new).await.ok()?.ok()?;
    documents.run(move || Ok(removed_safe_values(&old, &new))).await.ok()?
}
