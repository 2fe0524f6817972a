//! Makes the payloads of bound keys: once for all waiting clients, and off the async threads.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::objects::payload::Selection;
use meridian_model::bounds::MAX_RELEASES;
use meridian_model::{Digest, Document, EnvironmentRef, Release, Targets, Version};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::Served;
use meridian_replication::{ReadError, Replica};
use prometheus_client::registry::Registry;
use quick_cache::sync::Cache;
use tokio::sync::Semaphore;

use crate::derived::{Charge, Kind, Owner, ReleaseId, Table, fitted};
use crate::objects::{self, Objects, Query, Source};
use crate::observability::metrics::{CounterBy, show};
use crate::render::cache;

/// About 15 MB. A client whose payload is forgotten gets it once more.
const MAX_REMEMBERED: usize = 100_000;

/// Each holds an index and a few copies of a payload. Waiting requests are bounded by admission.
const MAX_WORKERS: usize = 2;

pub struct Payloads {
    replica: Arc<dyn Replica>,
    objects: Objects,
    /// The release is that of the whole document. `None` stands for a document with too many objects.
    cache: Table<Key, Option<Arc<Payload>>>,
    /// The version and digest of each payload that was made. `same_since` is not enough, because a region
    /// skips versions that a client may have from another region.
    remembered: Cache<(Audience, Held), Remembered>,
    workers: Arc<Semaphore>,
    /// Admits one older release at a time, so that a walk through the history leaves a worker to pushes.
    history: Semaphore,
    metrics: Metrics,
}

type Key = (Audience, Version, ReleaseId);

/// The keys that read the same payloads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Audience {
    pub environment: EnvironmentRef,
    pub targets: Targets,
}

pub struct Payload {
    /// Has its own size and digest. Author and message are empty, because they name other objects.
    pub served: Arc<Served>,
    pub(super) id_lists: BTreeSet<String>,
    /// This node knows no other payload since that version. An older client is not spared even if it has the
    /// same bytes, because it would then take the undone change from a lagging node.
    pub(super) same_since: Version,
}

#[derive(Clone, Copy)]
pub(super) struct Remembered {
    pub(super) version: Version,
    pub(super) digest: Digest,
    same_since: Version,
}

/// How a client names the release that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Held {
    Version(Version),
    TimeMs(u64),
}

impl Held {
    pub(super) fn is_before(self, release: &Release) -> bool {
        match self {
            Self::Version(version) => version < release.version,
            Self::TimeMs(time_ms) => time_ms < release.time_ms,
        }
    }

    pub(super) fn is_after(self, version: Version, time_ms: u64) -> bool {
        match self {
            Self::Version(held) => held > version,
            Self::TimeMs(held_ms) => held_ms > time_ms,
        }
    }
}

/// The reader gets nothing then, and keeps the values that it has.
#[derive(Debug, thiserror::Error)]
pub enum PayloadError {
    #[error(
        "the document is text, or has too many objects or references for keys with targets: publish a smaller \
         one, or use a key without targets"
    )]
    TooManyObjects,
    #[error(transparent)]
    Index(#[from] objects::Error),
    #[error(transparent)]
    Read(#[from] ReadError),
}

#[derive(Clone)]
pub struct Metrics {
    pushes: CounterBy<&'static str>,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let pushes = CounterBy::default();
        show(&pushes, ["sent", "spared"].map(|result| [("result", result)]));
        let help =
            "New versions on the streams of keys with targets. A stream that has the same payload is spared";
        registry.register("meridian_target_pushes", help, pushes.clone());
        Self { pushes }
    }
}

impl Payloads {
    pub fn new(replica: Arc<dyn Replica>, objects: Objects, metrics: Metrics) -> Self {
        Self {
            replica,
            cache: Table::new(objects.derived(), charge),
            objects,
            remembered: Cache::new(MAX_REMEMBERED),
            workers: Arc::new(Semaphore::new(MAX_WORKERS)),
            history: Semaphore::new(1),
            metrics,
        }
    }

    pub async fn of_served(&self, audience: &Audience, whole: &Served) -> Result<Arc<Payload>, PayloadError> {
        // An empty payload would empty the application's file, and the whole text is more than the key may read.
        if whole.release.format.is_opaque() {
            return Err(PayloadError::TooManyObjects);
        }
        let mut is_made = false;
        let make = async {
            is_made = true;
            let payload = match Box::pin(self.make(audience, whole)).await {
                Err(objects::Error::TooMany(_)) => None,
                made => Some(Arc::new(made?)),
            };
            // The release owns a refusal too.
            let digest = payload.as_ref().map_or(whole.release.digest, |it| it.served.release.digest);
            self.cache.derived().adopt_payload(&audience.environment, ReleaseId::of(&whole.release), digest);
            Ok::<_, PayloadError>(payload)
        };
        let payload = self.cache.get_or_make(&key(audience, &whole.release), make).await?;
        if !is_made {
            self.objects.count(Query::Payload, Source::Hit);
        }
        payload.ok_or(PayloadError::TooManyObjects)
    }

    /// The payload of a release of the history. `None` if this node does not keep its document.
    pub async fn of_kept(
        &self,
        audience: &Audience,
        release: &Arc<Release>,
    ) -> Result<Option<Arc<Payload>>, PayloadError> {
        let _turn = self.history.acquire().await;
        if let Some(payload) = self.cached(audience, release) {
            return Ok(Some(payload));
        }
        let Some(document) = self.replica.document(release).await? else { return Ok(None) };
        self.of_served(audience, &Served::new(release.clone(), document)).await.map(Some)
    }

    pub(super) fn cached(&self, audience: &Audience, release: &Release) -> Option<Arc<Payload>> {
        self.cache.get(&key(audience, release)).flatten()
    }

    /// The version and digest of the payload that a client has, if this node made it too.
    pub(super) fn recall(&self, audience: &Audience, held: Held) -> Option<Remembered> {
        self.remembered.get(&(audience.clone(), held))
    }

    pub(super) fn count_push(&self, is_sent: bool) {
        self.metrics.pushes.get_or_create(&[("result", if is_sent { "sent" } else { "spared" })]).inc();
    }

    async fn make(&self, audience: &Audience, whole: &Served) -> Result<Payload, objects::Error> {
        let worker = self.workers.clone().acquire_owned().await;
        let format = whole.release.format;
        let (objects, source) = (self.objects.clone(), whole.document.clone());
        let targets = audience.targets.clone();
        let made = offload(move || {
            // The work outlasts a cancelled request.
            let _worker = worker;
            let index = objects.index_now(&source)?;
            let selection = Selection::new(&index, &targets);
            let mut document = Document::seal(format, selection.payload().into());
            document.stored = fitted(document.stored);
            Ok::<_, objects::Error>((document, selection.id_lists()))
        });
        let (document, id_lists) =
            made.await.map_err(|_| objects::Error::Render(cache::Error::Interrupted))??;
        self.objects.count(Query::Payload, Source::Made);
        let (Document { digest, size_bytes, .. }, author, message) =
            (&document, String::new(), String::new());
        let release = Release {
            digest: *digest,
            size_bytes: *size_bytes,
            author,
            message,
            provenance: Default::default(),
            ..*whole.release
        };
        let same_since = self.remember(audience, &release);
        Ok(Payload { served: Arc::new(Served::new(Arc::new(release), document)), id_lists, same_since })
    }

    /// Records the release of a payload, and returns its [`Payload::same_since`].
    fn remember(&self, audience: &Audience, release: &Release) -> Version {
        let Release { version, time_ms, digest, .. } = *release;
        // The version before a revert or a switch in a rollout is served elsewhere, and may differ.
        let reach = if release.rollback_of.or(release.follows).is_some() { 1 } else { MAX_RELEASES };
        let before = (1..version).rev().take(reach).find_map(|old| self.recall(audience, Held::Version(old)));
        let same_since =
            before.filter(|before| before.digest == digest).map_or(version, |before| before.same_since);
        for held in [Held::Version(version), Held::TimeMs(time_ms)] {
            self.remembered.insert((audience.clone(), held), Remembered { version, digest, same_since });
        }
        same_since
    }
}

fn key(audience: &Audience, whole: &Release) -> Key {
    (audience.clone(), whole.version, ReleaseId::of(whole))
}

fn charge((_, _, whole): &Key, payload: &Option<Arc<Payload>>) -> Charge {
    let bytes = payload.as_ref().map_or(0, |payload| {
        let names = payload.id_lists.iter().map(|name| size_of::<String>() + name.len());
        size_of::<(Served, Release)>() + payload.served.document.stored.len() + names.sum::<usize>()
    });
    Charge { owner: Owner::Base(*whole), kind: Kind::Payload, bytes }
}
