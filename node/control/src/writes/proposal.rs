//! What one attempt of a write may see, and what it proposes. Neither can commit.

use std::sync::Arc;

use meridian_flags::findings::Finding;
use meridian_flags::formats::change::Content;
use meridian_flags::pins::Forms;
use meridian_model::facts::Facts;
use meridian_model::queue::QueuedChange;
use meridian_model::rollout::{Overrides, Pace};
use meridian_model::state::{Directory, PublishPlan};
use meridian_model::{Digest, Document, EnvironmentRef, Mutation, Refusal, Release, Version};
use meridian_serve::adoption::AdoptionTracker;

use super::documents::Documents;
use super::draft::Derived;
use super::pins::{MetPins, Pins};
use super::syncs::Syncs;
use super::{Effect, Objection, Receipt, Sender, Write, WriteError};

/// A write on one view of the state.
pub(super) struct Attempt<'a> {
    pub(super) write: &'a Write,
    pub(super) sender: &'a Sender,
    /// The queued changes that the write releases, with their numbers.
    pub(super) queued: &'a [(u64, Arc<QueuedChange>)],
    pub(super) documents: &'a Documents<'a>,
    pub(super) directory: &'a Directory,
    pub(super) syncs: &'a Syncs,
    pub(super) adoption: &'a AdoptionTracker,
    pub(super) revision: u64,
    pub(super) now_ms: u64,
}

/// What a write would do. No rule has judged it yet.
pub(super) struct Proposal {
    /// `None` if all regions have what the write asks for.
    pub(super) mutation: Option<Mutation>,
    /// `None` if the write has nothing to record.
    pub(super) facts: Option<Facts>,
    /// Complete for a dry run.
    pub(super) receipt: Receipt,
    pub(super) pins: MetPins,
    /// The documents that have yet to pass the checks. A stop has none.
    pub(super) unchecked: Vec<Candidate>,
    /// For a change of objects.
    pub(super) derived: Option<Box<Derived>>,
    /// For a `flag rollback` without a version, the time of the oldest change that it undoes.
    pub(super) undone_ms: Option<u64>,
    /// It only switches off what a mirror's source has off, in flags whose safe value is false.
    pub(super) follows_switch_off: bool,
    /// Set if it deletes what a queued change needs.
    pub(super) needed_by_queue: Option<Objection>,
}

/// A document that is to replace another.
pub(super) struct Candidate {
    /// `None` for a first version, and for a version conflict.
    pub(super) old: Option<Arc<Release>>,
    pub(super) document: Document,
    pub(super) content: Content,
    pub(super) kind: CandidateKind,
}

pub(super) enum CandidateKind {
    Authored {
        /// The warnings of its format, if it can have a new fault.
        faults: Option<Vec<Finding>>,
        /// That of the file as it was sent. `None` for a change of objects.
        file_digest: Option<Digest>,
    },
    /// Undoing the last publish is the way out of a wrong format.
    Rollback { may_change_format: bool },
}

impl Proposal {
    pub(super) fn new(mutation: Option<Mutation>, facts: Option<Facts>, receipt: Receipt) -> Self {
        let pins = MetPins::default();
        Self {
            mutation,
            facts,
            receipt,
            pins,
            unchecked: Vec::new(),
            derived: None,
            undone_ms: None,
            follows_switch_off: false,
            needed_by_queue: None,
        }
    }

    pub(super) fn nothing(directory: &Directory, at: &EnvironmentRef) -> Self {
        Self::new(None, None, Receipt::new(Effect::Unchanged, directory.head(at)))
    }
}

impl Attempt<'_> {
    /// What the log would make of a document if neither a running rollout nor a revert stood in its way.
    pub(super) fn plan(
        &self,
        document: &Document,
        pace: &Pace,
        overrides: &Overrides,
    ) -> Result<PublishPlan, Refusal> {
        let plan = |replace| {
            let overrides = Overrides { replace, again: true, ..Overrides::default() };
            self.directory.plan_publish(
                &self.write.at,
                document.digest,
                document.format,
                None,
                pace,
                &overrides,
            )
        };
        match plan(overrides.replace) {
            Err(Refusal::RolloutRunning { .. }) => plan(true),
            plan => plan,
        }
    }

    /// The release that a whole document is compared with. `None` for a version conflict, which takes precedence.
    pub(super) fn base(&self) -> Option<Arc<Release>> {
        let Write { at, options, .. } = self.write;
        let is_expected = options.expect_version.is_none_or(|expected| expected == self.directory.head(at));
        if is_expected { self.directory.settled(at).cloned() } else { None }
    }

    pub(super) fn pins(&self) -> Pins<'_> {
        let Self { write, sender, documents, directory, now_ms, .. } = *self;
        Pins { write, sender, documents, directory, now_ms }
    }

    /// The newest document after a proposal. `None` if that makes no release, or if its document has no index.
    pub(super) async fn forms_after(&self, proposal: &Proposal) -> Result<Option<Forms>, WriteError> {
        let at = &self.write.at;
        let restored = match &proposal.mutation {
            Some(Mutation::Publish { document, .. } | Mutation::Rollback { kept: Some(document), .. }) => {
                return self.forms_of(document).await;
            }
            Some(Mutation::StepRollout { .. } | Mutation::Rollback { to_version: 0, .. }) => {
                self.directory.settled(at)
            }
            Some(Mutation::Rollback { to_version, .. }) => self.directory.release(at, *to_version),
            _ => None,
        };
        let Some(restored) = restored else { return Ok(None) };
        self.forms_of(&self.documents.stored(restored).await?).await
    }

    /// For a document that the write has made or met. `None` if it has no index.
    pub(super) async fn forms_of(&self, document: &Document) -> Result<Option<Forms>, WriteError> {
        let (directory, at) = (self.directory, &self.write.at);
        let Ok(served) = self.documents.index(document).await? else { return Ok(None) };
        if let Some(authored) = self.documents.authored(document) {
            return Ok(Some(Forms { authored, served }));
        }
        // A reconciliation serves a stored document again, with its stops.
        let mut current = directory.release(at, directory.head(at)).into_iter().chain(directory.settled(at));
        match current.find(|release| release.digest == document.digest) {
            Some(release) => self.pins().forms(release).await.map(Some),
            None => Ok(Some(Forms::plain(served))),
        }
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
