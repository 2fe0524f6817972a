//! Reads and indexes the documents that a write is compared with, and asks the members which of their objects are in use.
//!
//! All work waits in the lanes of writes, so the questions of readers never delay a kill switch.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use meridian_flags::formats::change::Content;
use meridian_flags::formats::index;
use meridian_flags::objects::{Index, TooManyObjects};
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, Format, Release};
use meridian_replication::platform::offload;
use meridian_serve::adoption::Gathered;
use meridian_serve::objects;
use meridian_serve::render::cache;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use super::{Author, Kind, Mode, Sender, Shared, What, Write, WriteError};

pub(super) type Indexed = Result<Arc<Index>, TooManyObjects>;

/// Per operator, so that another operator's plan waits for only a few.
const MAX_WAITING_DRY_RUNS: usize = 2;

/// Smaller documents without flags are compared in less time than the way to another thread takes.
const MAX_INLINE_BYTES: u64 = 8 << 10;

/// The documents of one write.
pub(super) struct Documents<'a> {
    shared: &'a Shared,
    sender: &'a Sender,
    write: &'a Write,
    /// The indexes that the write has used, so that it makes none twice.
    indexes: Mutex<Vec<((Format, Digest), Indexed)>>,
    /// The authored forms of the documents that the write has made.
    authored: Mutex<Vec<(Digest, Arc<Index>)>>,
    /// The plain bytes of the document that the write has brought, so that nothing decompresses and hashes it again.
    sent: OnceLock<(Digest, Bytes)>,
}

impl<'a> Documents<'a> {
    pub(super) fn new(shared: &'a Shared, sender: &'a Sender, write: &'a Write) -> Self {
        Self {
            shared,
            sender,
            write,
            indexes: Mutex::default(),
            authored: Mutex::default(),
            sent: OnceLock::new(),
        }
    }

    /// Runs blocking work in the lane of this write.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, WriteError> + Send + 'static,
    ) -> Result<T, WriteError> {
        run(self.turn().await?, work).await
    }

    /// Spares a follower the comparison of documents, because it cannot commit the result.
    pub(super) fn check_leader_for_commit(&self) -> Result<(), WriteError> {
        if self.write.options.mode != Mode::Commit {
            return Ok(());
        }
        self.shared.handle.check_leader().map_err(|error| WriteError::Propose { error, id: self.write.id })
    }

    /// The node's cache of indexes.
    pub(super) fn cache(&self) -> &objects::Objects {
        &self.shared.access.objects
    }

    pub(super) fn keep_sent(&self, digest: Digest, plain: Bytes) {
        self.sent.get_or_init(|| (digest, plain));
    }

    fn sent(&self, digest: Digest) -> Option<Bytes> {
        self.sent.get().filter(|(sent, _)| *sent == digest).map(|(_, plain)| plain.clone())
    }

    pub(super) fn add_index(&self, document: &Document, index: Arc<Index>) {
        self.indexes.lock().push(((document.format, document.digest), Ok(index)));
    }

    pub(super) fn add_authored(&self, document: &Document, authored: Arc<Index>) {
        self.authored.lock().push((document.digest, authored));
    }

    /// The authored form of a document that the write has made. `None` if it has met no pin, and so has only one form.
    pub(super) fn authored(&self, document: &Document) -> Option<Arc<Index>> {
        self.authored.lock().iter().rfind(|(digest, _)| *digest == document.digest).map(|(_, it)| it.clone())
    }

    pub(super) fn has_indexed(&self, document: &Document) -> bool {
        self.indexes.lock().iter().any(|(key, _)| *key == (document.format, document.digest))
    }

    /// `None` if this node cannot read the served documents.
    pub(super) async fn gather_usage(&self) -> Option<Gathered> {
        self.shared.access.usage_keeper(&self.shared.handle).gather(&self.write.at).await.ok()
    }

    pub(super) async fn index(&self, document: &Document) -> Result<Indexed, WriteError> {
        self.index_with((document.format, document.digest), async { Ok(document.clone()) }).await
    }

    pub(super) async fn index_of(&self, release: &Release) -> Result<Indexed, WriteError> {
        self.index_with((release.format, release.digest), self.stored(release)).await
    }

    /// Gives blocking work the indexes of a release and of a new document.
    pub(super) async fn compare<T: Send + 'static>(
        &self,
        old: &Release,
        new: &Document,
        work: impl FnOnce(&Index, &Index) -> T + Send + 'static,
    ) -> Result<Result<T, TooManyObjects>, WriteError> {
        let is_small = old.size_bytes.max(new.size_bytes) <= MAX_INLINE_BYTES;
        if is_small && !old.format.has_flags() && !new.format.has_flags() {
            let (before, after) = (self.plain_of(old).await?, self.plain(new).await?);
            return Ok(index(old.format, before).and_then(|old| Ok(work(&old, &index(new.format, after)?))));
        }
        let (old, new) = (self.index_of(old).await?, self.index(new).await?);
        self.run(move || Ok(old.and_then(|old| Ok(work(&old, &*new?))))).await
    }

    /// The index that a change of objects is made on. Fails for a document with too many objects.
    pub(super) async fn base_index(
        &self,
        base: Option<&Arc<Release>>,
    ) -> Result<Option<Arc<Index>>, WriteError> {
        let Some(base) = base else { return Ok(None) };
        Ok(Some(self.index_of(base).await?.map_err(objects::Error::from)?))
    }

    /// The documents that regions serve: the settled one if a rollout runs, and the newest. Empty if one has no index.
    pub(super) async fn served_indexes(&self, directory: &Directory) -> Result<Vec<Arc<Index>>, WriteError> {
        let at = &self.write.at;
        let Some(environment) = directory.environment(at) else { return Ok(Vec::new()) };
        let versions = environment.staged.map(|staged| staged.from).into_iter().chain([environment.head]);
        let mut indexes = Vec::new();
        for version in versions {
            let Some(release) = directory.release(at, version) else { return Ok(Vec::new()) };
            let Ok(index) = self.index_of(release).await? else { return Ok(Vec::new()) };
            indexes.push(index);
        }
        Ok(indexes)
    }

    /// Reads the document of a release to see how much it holds.
    pub(super) async fn content(&self, release: &Release) -> Result<Content, WriteError> {
        let turn = self.turn().await?;
        let format = release.format;
        let plain = self.plain_of(release).await?;
        run(turn, move || Ok(Content::of(format, &plain))).await
    }

    pub(super) async fn plain(&self, document: &Document) -> Result<Bytes, WriteError> {
        match self.sent(document.digest) {
            Some(plain) => Ok(plain),
            None => Ok(cache::open(document.clone()).await.map_err(objects::Error::from)?),
        }
    }

    /// Reads the disk only if this node neither serves the release nor has its index.
    pub(super) async fn plain_of(&self, release: &Release) -> Result<Bytes, WriteError> {
        let served = self.shared.handle.catalog().view().served(&self.write.at).cloned();
        let served = served.filter(|served| served.release.version == release.version);
        if let Some(plain) = served.as_ref().and_then(|served| served.plain()) {
            return Ok(plain.clone());
        }
        if let Some(Ok(index)) = self.cache().cached_index((release.format, release.digest)) {
            return Ok(index.document().clone());
        }
        match served {
            Some(served) => self.plain(&served.document).await,
            None => self.plain(&self.stored(release).await?).await,
        }
    }

    pub(super) async fn stored(&self, release: &Release) -> Result<Document, WriteError> {
        let kept = self.shared.handle.document(release).await?.ok_or(WriteError::ReleaseGone)?;
        // Releases of two formats can share their bytes.
        Ok(Document { format: release.format, ..kept })
    }

    async fn index_with(
        &self,
        key: (Format, Digest),
        load: impl Future<Output = Result<Document, WriteError>>,
    ) -> Result<Indexed, WriteError> {
        let known =
            self.indexes.lock().iter().find(|(known, _)| *known == key).map(|(_, index)| index.clone());
        if let Some(index) = known {
            return Ok(index);
        }
        let objects = self.shared.access.objects.clone();
        let index = match objects.cached_index(key) {
            Some(index) => index,
            None => {
                // A plan reads many environments, and must not evict the index that a kill switch needs.
                let is_kept = self.write.options.mode == Mode::Commit
                    || !matches!(self.write.what, What::Document { .. });
                let turn = self.turn().await?;
                let document = load.await?;
                let sent = self.sent(document.digest);
                let similar = self.last_index(document.format);
                run(turn, move || {
                    let plain = match sent {
                        Some(sent) => sent,
                        None => document.open().map_err(|error| objects::Error::Render(error.into()))?,
                    };
                    let index = objects.index_plain(document.format, plain, similar.as_deref());
                    if is_kept {
                        objects.keep_index(&document, index.clone());
                    }
                    Ok(index)
                })
                .await?
            }
        };
        self.indexes.lock().push((key, index.clone()));
        Ok(index)
    }

    /// The documents of one write usually differ in a few objects, so each index is made from the one before it.
    fn last_index(&self, format: Format) -> Option<Arc<Index>> {
        let indexes = self.indexes.lock();
        indexes
            .iter()
            .rev()
            .filter_map(|(_, index)| index.clone().ok())
            .find(|index| index.format() == format)
    }

    /// Waits for a core in the lane of this write.
    async fn turn(&self) -> Result<OwnedSemaphorePermit, WriteError> {
        let busy = |text: &str| WriteError::Busy(text.to_owned());
        let (lane, _place) = match &self.sender.author {
            Author::Operator(operator) if self.write.options.mode != Mode::Commit => {
                let place = self.shared.waiting_dry_runs.take(1, vec![(operator.id(), MAX_WAITING_DRY_RUNS)]);
                let place = place.map_err(|_| {
                    busy("too many dry runs of this token are waiting: send fewer concurrently")
                })?;
                (&self.shared.dry_runs, Some(place))
            }
            _ if self.write.kind() == Kind::Stop => (&self.shared.stops, None),
            Author::Operator(_) | Author::Cluster(_) => (&self.shared.validations, None),
        };
        let turn = lane.take(&self.write.at.project, self.sender.time_left()).await;
        turn.ok_or_else(|| busy("too many large documents are being checked: try again soon"))
    }
}

/// The work holds the turn, because it outlasts a cancelled request by a moment.
async fn run<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> Result<T, WriteError> + Send + 'static,
) -> Result<T, WriteError> {
    let done = offload(move || {
        let _turn = turn;
        work()
    });
    done.await.unwrap_or(Err(WriteError::Interrupted))
}
