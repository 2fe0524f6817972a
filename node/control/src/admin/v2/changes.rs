//! Tells what a release has changed, for histories and for lists.
//!
//! The release's record answers first, and then the node's cache. Only the remaining releases are compared: those of small
//! documents, of older leaders, and those that changed more objects than a record holds.

use std::sync::Arc;

use meridian_flags::description::{Values, outline};
use meridian_flags::formats;
use meridian_flags::objects::{Id, Index};
use meridian_model::facts::{ChangedId, ChangedIds};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Release};
use meridian_serve::objects::changes::Explanation;
use tonic::Status;

use crate::admin::caller::Caller;
use crate::admin::objects::index_like;
use crate::status;

/// The changes of one release.
pub(super) struct Changes<'a> {
    caller: &'a Caller,
    pub(super) release: &'a Release,
    /// The release that it has replaced. `None` for a first release, or if that one is gone.
    pub(super) old: Option<&'a Release>,
    is_old_gone: bool,
    /// The newest release of the environment, whose index is usually at hand.
    head: Option<&'a Release>,
}

impl<'a> Changes<'a> {
    pub(super) fn of(
        caller: &'a Caller,
        directory: &'a Directory,
        at: &EnvironmentRef,
        release: &'a Release,
    ) -> Self {
        let old = directory.replaced_by(at, release).map(Arc::as_ref);
        let floor = || directory.environment(at).map_or(0, |environment| environment.version_floor);
        let is_old_gone = old.is_none() && release.version != 1 && release.version != floor();
        let head = directory.release(at, directory.head(at)).map(Arc::as_ref);
        Self { caller, release, old, is_old_gone, head }
    }

    /// All changed ids, if the node has them without reading a document.
    pub(super) fn known(&self) -> Option<Arc<ChangedIds>> {
        match &self.release.provenance.changed {
            Some(recorded) if recorded.is_complete() => Some(recorded.clone()),
            _ if self.is_old_gone => None,
            _ => self.caller.access().objects.cached_changes(self.old, self.release),
        }
    }

    /// All changed ids. `None` if the documents cannot be compared.
    pub(super) async fn all(&self) -> Result<Option<Arc<ChangedIds>>, Status> {
        if let Some(known) = self.known() {
            return Ok(Some(known));
        }
        let Some(indexes) = self.indexes().await? else { return Ok(None) };
        Ok(Some(self.caller.access().objects.changes(self.old, self.release, indexes).await?))
    }

    /// Like [`Self::explanation`], if the node has it without reading a document.
    pub(super) fn known_explanation(&self, id: &Id) -> Option<Arc<Explanation>> {
        if self.is_old_gone {
            return None;
        }
        self.caller.access().objects.cached_explanation(self.old, self.release, id)
    }

    /// What the release did to an object. `None` if the documents cannot be compared.
    pub(super) async fn explanation(&self, id: &Id) -> Result<Option<Arc<Explanation>>, Status> {
        let Some(indexes) = self.indexes().await? else { return Ok(None) };
        Ok(Some(self.caller.access().objects.explain(self.old, self.release, id, indexes).await?))
    }

    /// Like [`Self::description`], if the node has it without reading a document.
    pub(super) fn known_description(&self, id: &Id, values: Values) -> Option<String> {
        if self.is_old_gone {
            return None;
        }
        let cached = self.caller.access().objects.cached_description(self.old, self.release, id, values);
        cached.map(|text| text.to_string())
    }

    /// Only an outline if the documents cannot be compared, because a damaged release must not hide the history.
    pub(super) async fn description(&self, changed: &ChangedId, values: Values) -> String {
        let compared = async {
            let indexes = self.indexes().await.ok()??;
            self.caller
                .access()
                .objects
                .describe_change(self.old, self.release, &changed.id, values, indexes)
                .await
                .ok()
        };
        compared.await.map_or_else(|| self.outline(changed), |text| text.to_string())
    }

    pub(super) fn outline(&self, ChangedId { id, edit }: &ChangedId) -> String {
        outline(id, *edit, self.release.provenance.action(id))
    }

    /// The flag that the release has stopped or resumed inside an entry of plain JSON, or else the changed object itself.
    pub(super) fn narrowed(&self, changed: &ChangedId) -> ChangedId {
        let is_inside = |id: &&Id| {
            id.starts_with("entry/")
                && id.strip_prefix(&*changed.id).is_some_and(|rest| rest.starts_with('.'))
        };
        match self.release.provenance.actions.iter().map(|(id, _)| id).find(is_inside) {
            Some(id) => ChangedId { id: id.clone(), edit: changed.edit },
            None => changed.clone(),
        }
    }

    /// The replaced document, and the release's own. `None` if one of them is gone or has no index.
    async fn indexes(&self) -> Result<Option<[Arc<Index>; 2]>, Status> {
        if self.is_old_gone {
            return Ok(None);
        }
        let objects = &self.caller.access().objects;
        let head = self.head.and_then(|head| objects.cached_index((head.format, head.digest))?.ok());
        let Some(new) = index_if_any(self.caller, self.release, head).await? else { return Ok(None) };
        let old = match self.old {
            Some(old) => index_if_any(self.caller, old, Some(new.clone())).await?,
            None => Some(Arc::new(formats::empty_index(self.release.format))),
        };
        Ok(old.map(|old| [old, new]))
    }
}

/// `None` for a document with too many objects.
pub(super) async fn index_if_any(
    caller: &Caller,
    release: &Release,
    similar: Option<Arc<Index>>,
) -> Result<Option<Arc<Index>>, Status> {
    // Boxed, so that it does not enlarge the future of each request.
    match Box::pin(index_like(caller, release, similar)).await {
        Err(refused) if status::details(&refused).reason == meridian_proto::reason::TOO_MANY_OBJECTS => {
            Ok(None)
        }
        index => index.map(Some),
    }
}
