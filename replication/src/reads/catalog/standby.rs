//! The documents of running rollouts, in memory.
//!
//! Without them, all nodes would read the disk inside `apply` when the last stage begins or a rollout is
//! reverted, and so delay Raft at the same moment.

use meridian_model::{Document, EnvironmentRef, Release};
use rpds::RedBlackTreeMapSync;

/// Both documents of 17 rollouts of the largest size, or of 1,000 usual ones. Others are read from disk.
const MAX_BYTES: usize = 256 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Standby {
    documents: RedBlackTreeMapSync<EnvironmentRef, Vec<Document>>,
    bytes: usize,
}

impl Standby {
    pub(crate) fn find(&self, release: &Release) -> Option<Document> {
        let found = self.documents.values().flatten().find(|document| document.digest == release.digest)?;
        // Releases in different formats share a document if their bytes are equal.
        Some(Document { format: release.format, ..found.clone() })
    }

    /// Replaces the documents of an environment. Keeps none if they do not fit.
    pub(crate) fn set(&mut self, at: &EnvironmentRef, documents: Vec<Document>) {
        let size =
            |documents: &[Document]| documents.iter().map(|document| document.stored.len()).sum::<usize>();
        if let Some(before) = self.documents.get(at) {
            self.bytes -= size(before);
            self.documents.remove_mut(at);
        }
        if !documents.is_empty() && self.bytes + size(&documents) <= MAX_BYTES {
            self.bytes += size(&documents);
            self.documents.insert_mut(at.clone(), documents);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Format;

    use super::*;

    #[test]
    fn standby_at_its_bound_keeps_no_more_until_a_rollout_ends() {
        let document =
            Document { stored: vec![0; MAX_BYTES / 64].into(), ..Document::seal(Format::Json, "{}".into()) };
        let at = |number: u32| EnvironmentRef::parse("shop", &number.to_string()).unwrap();
        let mut standby = Standby::default();
        (0..40).for_each(|number| standby.set(&at(number), vec![document.clone(); 2]));
        assert_eq!((standby.documents.size(), standby.bytes), (32, MAX_BYTES));
        standby.set(&at(0), Vec::new());
        standby.set(&at(39), vec![document; 2]);
        assert_eq!([0, 39].map(|number| standby.documents.contains_key(&at(number))), [false, true]);
    }
}
