//! Reads and indexes the documents that a write is compared with.
//!
//! All work waits in the lanes of writes, so the questions of readers never delay a kill switch.

use std::sync::Arc;

use meridian_flags::formats::change::Content;
use meridian_flags::objects::{Index, TooManyObjects};
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, Format, Release};
use meridian_serve::objects;
use meridian_serve::render::cache;
use parking_lot::Mutex;

use super::pipeline::Job;
use super::validation::run;
use super::{Mode, What, WriteError};

pub(super) type Indexed = Result<Arc<Index>, TooManyObjects>;

/// The indexes that one write has used, so that it makes none twice.
#[derive(Default)]
pub(super) struct Indexes(Mutex<Vec<((Format, Digest), Indexed)>>);

impl Indexes {
    pub(super) fn add(&self, document: &Document, index: Arc<Index>) {
        self.0.lock().push(((document.format, document.digest), Ok(index)));
    }
}

impl Job<'_> {
    pub(super) async fn index(&self, document: &Document) -> Result<Indexed, WriteError> {
        self.index_with((document.format, document.digest), async { Ok(document.clone()) }).await
    }

    pub(super) async fn index_of(&self, release: &Release) -> Result<Indexed, WriteError> {
        self.index_with((release.format, release.digest), self.stored(release)).await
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
        let plain = cache::open(self.stored(release).await?).await.map_err(objects::Error::from)?;
        run(turn, move || Ok(Content::of(format, &plain))).await
    }

    pub(super) async fn stored(&self, release: &Release) -> Result<Document, WriteError> {
        let kept = self.handle().document(release).await?.ok_or(WriteError::ReleaseGone)?;
        // Releases of two formats can share their bytes.
        Ok(Document { format: release.format, ..kept })
    }

    async fn index_with(
        &self,
        key: (Format, Digest),
        load: impl Future<Output = Result<Document, WriteError>>,
    ) -> Result<Indexed, WriteError> {
        let known =
            self.indexes.0.lock().iter().find(|(known, _)| *known == key).map(|(_, index)| index.clone());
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
                run(turn, move || {
                    if is_kept {
                        return Ok(objects.make_index(&document)?);
                    }
                    let plain = document.open().map_err(|error| objects::Error::Render(error.into()))?;
                    Ok(Index::new(document.format, plain).map(Arc::new))
                })
                .await?
            }
        };
        self.indexes.0.lock().push((key, index.clone()));
        Ok(index)
    }
}
