//! What the preparation of a write may see: one view, and the documents. It cannot propose.

use std::sync::Arc;

use meridian_model::facts::Facts;
use meridian_model::queue::QueuedChange;
use meridian_model::state::Directory;
use meridian_model::{Document, EnvironmentRef, Mutation, Release, Version};

use super::documents::Documents;
use super::mirror::Syncs;
use super::pins::Pins;
use super::{Effect, Receipt, Sender, Write};

/// A write on one view of the state.
pub(super) struct Attempt<'a> {
    pub(super) write: &'a Write,
    pub(super) sender: &'a Sender,
    /// The queued changes that the write releases, with their numbers.
    pub(super) queued: &'a [(u64, Arc<QueuedChange>)],
    pub(super) documents: &'a Documents<'a>,
    pub(super) directory: &'a Directory,
    pub(super) syncs: &'a Syncs,
    pub(super) revision: u64,
    pub(super) now_ms: u64,
}

/// A write as the leader has prepared it on one view.
pub(super) struct Prepared {
    /// `None` if all regions have what the write asks for.
    pub(super) mutation: Option<Mutation>,
    /// `None` if the write has nothing to record.
    pub(super) facts: Option<Facts>,
    /// Complete for a dry run.
    pub(super) receipt: Receipt,
}

impl Prepared {
    pub(super) fn nothing(directory: &Directory, at: &EnvironmentRef) -> Self {
        let head = directory.head(at);
        Self { mutation: None, facts: None, receipt: Receipt::new(Effect::Unchanged, head) }
    }
}

impl Attempt<'_> {
    pub(super) fn pins(&self) -> Pins<'_> {
        let Self { write, sender, documents, directory, now_ms, .. } = *self;
        Pins { write, sender, documents, directory, now_ms }
    }

    /// The release that a write would make.
    pub(super) fn draft_release(
        &self,
        document: &Document,
        version: Version,
        message: String,
    ) -> Arc<Release> {
        Arc::new(Release {
            version,
            digest: document.digest,
            format: document.format,
            size_bytes: document.size_bytes,
            author: self.sender.author.name(),
            message,
            time_ms: 0,
            rollback_of: None,
            follows: None,
            provenance: Default::default(),
        })
    }

    /// The release with which all regions serve this document already. A version conflict takes precedence.
    pub(super) fn served_already(&self, document: &Document) -> Option<&Arc<Release>> {
        let environment = self.directory.environment(&self.write.at)?;
        let is_settled = self.write.options.expect_version.is_none_or(|expected| expected == environment.head)
            && environment.served.is_everywhere(environment.head)
            && environment.staged.is_none()
            // After a restore, clients may hold lost versions, which only a new version replaces.
            && !environment.is_cut();
        let newest = self.directory.release(&self.write.at, environment.head)?;
        (is_settled && (newest.digest, newest.format) == (document.digest, document.format)).then_some(newest)
    }
}
