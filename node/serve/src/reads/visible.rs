//! What one reader may see of a view. Handlers get their documents only from here, so that a bound key reads
//! its payload, a canary key the head of a rollout, and a client from another region the version of that region, in every
//! protocol.

use std::hash::Hash;
use std::sync::Arc;

use meridian_model::id_list::IdListName;
use meridian_model::rollout::Staged;
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, EnvironmentRef, Format, KeyKind, Name, Release, Targets, Version};
use meridian_replication::reads::catalog::{Catalog, Served, View};
use meridian_replication::{ReadError, Replica};

use super::access::Reader;
use super::payloads::{Audience, Held, Payload, PayloadError, Payloads};

pub struct Visible<'a> {
    view: Arc<View>,
    at: &'a EnvironmentRef,
    kind: KeyKind,
    home: Option<&'a Name>,
    reads_history: bool,
    /// The release that this node serves to the reader: a payload if the key is bound.
    served: Option<Arc<Served>>,
    /// `None` for a reader of whole documents.
    bound: Option<Box<Bound<'a>>>,
}

struct Bound<'a> {
    payloads: &'a Payloads,
    audience: Audience,
    /// `None` while the region serves no release.
    payload: Option<Arc<Payload>>,
    /// A client that demands a version gets it, even if it has the same payload.
    at_least_version: Version,
}

/// A release of the history, as the reader sees it.
pub(crate) enum PastRelease {
    Whole(Arc<Release>),
    InMemory(Arc<Served>),
}

impl<'a> Visible<'a> {
    pub(super) fn whole(view: Arc<View>, reader: &'a Reader, kind: KeyKind) -> Self {
        let (at, home) = (&reader.environment, reader.home.as_ref());
        let served = view.served_to(at, kind, home).cloned();
        Self { view, at, kind, home, reads_history: true, served, bound: None }
    }

    pub(super) async fn bound(
        view: Arc<View>,
        reader: &'a Reader,
        kind: KeyKind,
        targets: Targets,
        at_least_version: Version,
        payloads: &'a Payloads,
    ) -> Result<Self, PayloadError> {
        let (at, home) = (&reader.environment, reader.home.as_ref());
        let audience = Audience { environment: at.clone(), targets };
        let payload = match view.served_to(at, kind, home) {
            Some(served) => Some(payloads.of_served(&audience, served).await?),
            None => None,
        };
        Ok(Self {
            view,
            at,
            kind,
            home,
            reads_history: true,
            served: payload.as_ref().map(|payload| payload.served.clone()),
            bound: Some(Box::new(Bound { payloads, audience, payload, at_least_version })),
        })
    }

    pub(super) fn with_history(self, reads_history: bool) -> Self {
        Self { reads_history, ..self }
    }

    /// Whether the reader's key has no right to this version. The release that a running rollout replaces is not
    /// history yet, because regions and bundles still have it.
    pub(crate) fn hides(&self, version: Version) -> bool {
        let staged = || self.directory().environment(self.at)?.staged;
        !self.reads_history
            && self.served().is_none_or(|served| version < served.release.version)
            && staged().is_none_or(|staged| version != staged.from)
    }

    fn release(&self, version: Version) -> Option<&Arc<Release>> {
        if self.hides(version) { None } else { self.directory().release(self.at, version) }
    }

    pub(crate) fn environment(&self) -> &'a EnvironmentRef {
        self.at
    }

    /// Not filtered.
    pub(crate) fn view(&self) -> &Arc<View> {
        &self.view
    }

    pub(crate) fn revision(&self) -> u64 {
        self.view.revision
    }

    /// Not filtered: its releases describe whole documents.
    pub(crate) fn directory(&self) -> &Directory {
        &self.view.directory
    }

    pub(crate) fn is_bound(&self) -> bool {
        self.bound.is_some()
    }

    /// Whether the reader may get a release before the other readers of this region.
    pub(crate) fn is_canary(&self) -> bool {
        self.kind == KeyKind::Canary
    }

    /// Equal for the readers that always get the same release.
    pub(crate) fn readers(&self) -> impl Hash {
        (self.at, self.is_canary(), self.home, self.bound.as_ref().map(|bound| &bound.audience.targets))
    }

    pub(crate) fn served(&self) -> Option<&Arc<Served>> {
        self.served.as_ref()
    }

    /// The running rollout, if it has not reached the reader.
    pub(crate) fn awaited(&self) -> Option<Staged> {
        let staged = self.directory().environment(self.at)?.staged?;
        (self.view.served_to(self.at, self.kind, self.home)?.release.version == staged.from).then_some(staged)
    }

    /// The digest of what the reader gets from that rollout. A bound key needs [`Self::make_awaited`] first.
    pub(crate) fn awaited_digest(&self) -> Option<Digest> {
        let staged = self.awaited()?;
        if self.is_bound() { Some(self.at_hand(self.head())?.release().digest) } else { Some(staged.digest) }
    }

    /// An edge cannot make that payload, because it lacks the document.
    pub(crate) async fn make_awaited(&self) {
        if self.awaited().is_some() {
            // The served release must not depend on the next one.
            let _ = self.kept(self.head()).await;
        }
    }

    pub(super) fn head(&self) -> Version {
        self.directory().head(self.at)
    }

    pub(crate) fn served_as(&self, format: Format) -> Option<&Arc<Served>> {
        self.served().filter(|served| served.release.format == format)
    }

    /// The served release, unless the client has it, a newer one, or the same payload.
    pub(crate) fn update_for(&self, held: Held) -> Option<&Arc<Served>> {
        self.served().filter(|served| held.is_before(&served.release) && !self.has_same_payload(held))
    }

    /// Whether a client has the bytes of the served payload.
    pub(crate) fn has_same_payload(&self, held: Held) -> bool {
        let Some(Bound { payloads, audience, payload: Some(payload), at_least_version }) =
            self.bound.as_deref()
        else {
            return false;
        };
        payloads.recall(audience, held).is_some_and(|held| {
            held.version >= payload.same_since.max(*at_least_version)
                && held.digest == payload.served.release.digest
        })
    }

    pub(crate) fn has_id_list(&self, name: &IdListName) -> bool {
        let Some(bound) = &self.bound else { return true };
        bound.payload.as_ref().is_some_and(|payload| payload.id_lists.contains(name.as_str()))
    }

    /// A release that this node has just replaced, as the reader sees it, if the client `holds` its digest. A bound key
    /// finds only its own payloads, so that no patch or delta tells of other objects.
    pub(crate) fn replaced(&self, catalog: &Catalog, holds: impl Fn(&Digest) -> bool) -> Option<Arc<Served>> {
        self.all_replaced(catalog).find(|served| holds(&served.release.digest))
    }

    pub(crate) fn all_replaced(&self, catalog: &Catalog) -> impl Iterator<Item = Arc<Served>> {
        catalog.replaced(self.at).into_iter().filter_map(|whole| match &self.bound {
            None => Some(whole),
            Some(bound) => Some(bound.payloads.cached(&bound.audience, &whole.release)?.served.clone()),
        })
    }

    /// A release of the history. `None` if this node does not keep it.
    pub(crate) async fn kept(&self, version: Version) -> Result<Option<PastRelease>, PayloadError> {
        let at_hand = self.at_hand(version);
        let (None, Some(bound), Some(release)) = (&at_hand, &self.bound, self.release(version)) else {
            return Ok(at_hand);
        };
        let payload = Box::pin(bound.payloads.of_kept(&bound.audience, release)).await?;
        Ok(payload.map(|payload| PastRelease::InMemory(payload.served.clone())))
    }

    /// Like [`Self::kept`], but `None` for a payload that would have to be made.
    pub(crate) fn at_hand(&self, version: Version) -> Option<PastRelease> {
        if self.hides(version) { None } else { self.patch_base(version) }
    }

    /// Like [`Self::at_hand`], also for a key without history. A patch has only content of the served release.
    pub(crate) fn patch_base(&self, version: Version) -> Option<PastRelease> {
        if let Some(served) = self.served().filter(|served| served.release.version == version) {
            return Some(PastRelease::InMemory(served.clone()));
        }
        let release = self.directory().release(self.at, version)?;
        Some(match &self.bound {
            None => PastRelease::Whole(release.clone()),
            Some(bound) => {
                PastRelease::InMemory(bound.payloads.cached(&bound.audience, release)?.served.clone())
            }
        })
    }
}

impl PastRelease {
    pub(crate) fn release(&self) -> &Arc<Release> {
        match self {
            Self::Whole(release) => release,
            Self::InMemory(served) => &served.release,
        }
    }

    /// `None` if the release has left the history meanwhile.
    pub(crate) async fn load(&self, replica: &dyn Replica) -> Result<Option<Document>, ReadError> {
        match self {
            Self::Whole(release) => replica.document(release).await,
            Self::InMemory(served) => Ok(Some(served.document.clone())),
        }
    }
}
