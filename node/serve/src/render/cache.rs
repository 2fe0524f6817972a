//! The cache of rendered documents, shared by gRPC and HTTP.
//!
//! A key contains every input of its rendering, so entries never need invalidation. Concurrent requests for
//! one key render it once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use meridian_model::document::{Hashed, OpenError};
use meridian_model::{Digest, Document, EnvironmentRef, Format, Release};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::Served;
use tower::BoxError;

use super::coding::Coding;
use super::patch::Patches;
use super::{event, patch};
use crate::derived::{Charge, Derived, Kind, Owner, ReleaseId, Table, fitted};

/// For [`Renderings::new`]. A node takes `limits.cache_bytes` instead.
pub const DEFAULT_CAPACITY_BYTES: u64 = 256 << 20;

/// A document up to this size is rendered inline, because a hand-off to another thread would take longer.
const MAX_INLINE_BYTES: u64 = 16 << 10;

/// The document was valid at publish, so this node's copy is damaged or the rules have changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("document {digest} cannot be rendered for {format} sdks")]
    Format { digest: Digest, format: Format, source: BoxError },
    #[error("packing a document")]
    Pack(#[source] std::io::Error),
    /// The worker thread panicked, or the process is stopping.
    #[error("rendering was interrupted")]
    Interrupted,
}

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct Renderings(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    cache: Table<Key, Bytes>,
    patches: Patches,
    requests: AtomicU64,
    made: AtomicU64,
    late_compressions: AtomicU64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Plain(Digest),
    Packed(Digest, Coding),
    Event(Digest, Format),
    Foreign { digest: Digest, format: Format, time_ms: u64, variant: Variant, coding: Coding },
}

/// Tells apart the renderings that a foreign protocol makes of one release.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Variant {
    ProtocolVersion(u8),
    Environment(EnvironmentRef),
    /// The digests of the `flagSetId`s in a flagd document.
    FlagSetIds,
    /// One byte that says whether a flagd document reads the clock.
    ReadsClock,
    /// The flags whose `flagSetId` has this digest.
    FlagSet(EnvironmentRef, Digest),
    /// The digest of all that the client asks for, such as its filters.
    Request(Digest),
}

fn charge(key: &Key, rendering: &Bytes) -> Charge {
    let owner = match *key {
        Key::Plain(digest) | Key::Packed(digest, _) | Key::Event(digest, _) => Owner::Document(digest),
        Key::Foreign { digest, time_ms, .. } => Owner::Release(ReleaseId { digest, time_ms }),
    };
    let is_chosen = matches!(key, Key::Foreign { variant: Variant::Request(_), .. });
    Charge { owner, kind: if is_chosen { Kind::Variant } else { Kind::Rendering }, bytes: rendering.len() }
}

impl Renderings {
    /// Has a budget of its own, in which each document counts as history.
    pub fn new(capacity_bytes: u64) -> Self {
        Self::within(&Derived::new(capacity_bytes))
    }

    pub fn within(derived: &Derived) -> Self {
        Self(Arc::new(Inner {
            cache: Table::new(derived, charge),
            patches: Patches::new(derived),
            requests: AtomicU64::default(),
            made: AtomicU64::default(),
            late_compressions: AtomicU64::default(),
        }))
    }

    pub(crate) fn derived(&self) -> &Derived {
        self.0.cache.derived()
    }

    /// The cache size, including overhead.
    pub fn bytes(&self) -> u64 {
        let usage = self.derived().usage();
        usage.bytes(Kind::Rendering) + usage.bytes(Kind::Variant)
    }

    /// The numbers of requests and misses.
    pub fn counts(&self) -> (u64, u64) {
        (self.0.requests.load(Relaxed), self.0.made.load(Relaxed))
    }

    /// The documents that streams have sent uncompressed, because their compression was late.
    pub fn late_compressions(&self) -> u64 {
        self.0.late_compressions.load(Relaxed)
    }

    pub(super) fn count_late_compression(&self) {
        self.0.late_compressions.fetch_add(1, Relaxed);
    }

    pub fn patch_counts(&self) -> patch::PatchStats {
        self.0.patches.counts()
    }

    pub(super) fn patches(&self) -> &Patches {
        &self.0.patches
    }

    /// The published document, if it is cached.
    pub(super) fn cached_plain(&self, digest: Digest) -> Option<Bytes> {
        self.0.cache.get(&Key::Plain(digest))
    }

    async fn get<E>(&self, key: Key, make: impl Future<Output = Result<Bytes, E>>) -> Result<Bytes, E> {
        self.0.requests.fetch_add(1, Relaxed);
        let make = async {
            self.0.made.fetch_add(1, Relaxed);
            make.await.map(fitted)
        };
        self.0.cache.get_or_make(&key, make).await
    }

    /// Like [`Self::get`], but the work goes on without its caller. Otherwise each client that stops waiting would
    /// make the next one start over.
    async fn get_detached<F>(&self, key: Key, make: impl FnOnce() -> F) -> Result<Bytes, Error>
    where
        F: Future<Output = Result<Bytes, Error>> + Send + 'static,
    {
        if let Some(rendering) = self.0.cache.get(&key) {
            self.0.requests.fetch_add(1, Relaxed);
            return Ok(rendering);
        }
        let renderings = self.clone();
        let make = make();
        let task = tokio::spawn(async move { renderings.get(key, make).await });
        task.await.unwrap_or(Err(Error::Interrupted))
    }

    /// The document as published.
    pub async fn plain(&self, served: &Served) -> Result<Bytes, Error> {
        if let Some(plain) = served.plain() {
            return Ok(plain.clone());
        }
        let make = async {
            let served = served.clone();
            run_sized(served.document.size_bytes, move || Ok(Bytes::from_owner(Shared(served.open()?)))).await
        };
        self.get(Key::Plain(served.release.digest), make).await
    }

    /// The document in an HTTP content coding. `load` runs only on a cache miss.
    pub async fn coded<E: From<Error>>(
        &self,
        digest: Digest,
        coding: Coding,
        load: impl Future<Output = Result<Document, E>>,
    ) -> Result<Bytes, E> {
        let key = match coding {
            Coding::Identity => Key::Plain(digest),
            Coding::Gzip | Coding::Zstd => Key::Packed(digest, coding),
        };
        let make = async {
            let document = load.await?;
            Ok(run_sized(document.size_bytes, move || coding.apply(&document)).await?)
        };
        self.get(key, make).await
    }

    /// The document as the data of a server-sent event.
    pub async fn event(&self, served: &Served) -> Result<Bytes, Error> {
        let render = if served.document.format.is_opaque() { event::render_quoted } else { event::render };
        let make = async {
            let served = served.clone();
            run_sized(served.document.size_bytes, move || Ok(render(&served.open()?.plain))).await
        };
        self.get(Key::Event(served.release.digest, served.release.format), make).await
    }

    /// Like [`Self::coded`], for a document in memory.
    pub async fn coded_from_memory(&self, served: &Served, coding: Coding) -> Result<Bytes, Error> {
        if coding == Coding::Identity {
            return self.plain(served).await;
        }
        let make = || {
            let document = served.document.clone();
            run_sized(document.size_bytes, move || coding.apply(&document))
        };
        self.get_detached(Key::Packed(served.release.digest, coding), make).await
    }

    /// The release as a foreign protocol serves it. The output of `render` may depend only on the document,
    /// the format and time of the release, and `variant`. An empty output stays empty in every coding, so
    /// that a protocol can cache a refusal.
    pub(crate) async fn foreign(
        &self,
        served: &Served,
        variant: Variant,
        coding: Coding,
        render: impl FnOnce(&Hashed) -> Result<Bytes, BoxError> + Send + 'static,
    ) -> Result<Bytes, Error> {
        let Release { digest, format, time_ms, .. } = *served.release;
        let key = |coding| Key::Foreign { digest, format, time_ms, variant: variant.clone(), coding };
        let make = || {
            let (served, cached) = (served.clone(), self.0.cache.get(&key(Coding::Identity)));
            // Intermediate forms are not cached, because the clients of a release rarely need several.
            let work = move || {
                let failed = |source| Error::Format { digest, format, source };
                let text = match cached {
                    Some(text) => text,
                    None => render(&*served.open()?).map_err(failed)?,
                };
                if text.is_empty() { Ok(text) } else { coding.pack(text) }
            };
            // Never inline, because a small document may have a large rendering.
            async { offload(work).await.unwrap_or(Err(Error::Interrupted)) }
        };
        self.get_detached(key(coding), make).await
    }
}

/// Keeps an opened document available to [`Served::open`] while it is cached.
struct Shared(Arc<Hashed>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0.plain
    }
}

/// Decompresses a document without caching it.
pub async fn open(document: Document) -> Result<Bytes, Error> {
    run_sized(document.size_bytes, move || Ok(document.open()?)).await
}

/// Moves large work off the async threads.
async fn run_sized<T: Send + 'static>(
    size_bytes: u64,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if size_bytes <= MAX_INLINE_BYTES {
        return work();
    }
    offload(work).await.unwrap_or(Err(Error::Interrupted))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;
    use crate::protocols::flagd::render as flagd;
    use crate::protocols::statsig::render as statsig;
    use crate::render::testing::served;

    const PROJECT: &str = r#"{"feature_gates":{},"dynamic_configs":{},"layer_configs":{},"condition_map":{},"experiment_to_layer":{}}"#;

    #[tokio::test]
    async fn rendering_is_computed_once_and_shared() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let large = format!("{PROJECT}{}", " ".repeat(100_000));
        for document in [PROJECT, &large] {
            let release = served(Format::Statsig, document, 5);
            let (one, other) = futures::join!(renderings.plain(&release), renderings.plain(&release));
            let (one, other) = (one.unwrap(), other.unwrap());
            assert_eq!(one, document);
            assert_eq!(one.as_ptr(), other.as_ptr());
            let text = statsig::cached(&renderings, &release, Coding::Identity).await.unwrap();
            assert_eq!(text, statsig::render(document.as_bytes(), 5).unwrap());
            assert_eq!(
                text.as_ptr(),
                statsig::cached(&renderings, &release, Coding::Identity).await.unwrap().as_ptr()
            );
        }
        // The small document needs no plain rendering.
        assert_eq!(renderings.counts(), (6, 3));
    }

    #[tokio::test]
    async fn concurrent_requests_load_once_per_coding() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let loaded = AtomicU64::default();
        let document = served(Format::Json, &"a".repeat(100_000), 5).document;
        let ask = |coding| {
            let load = async {
                loaded.fetch_add(1, Relaxed);
                Ok::<_, Error>(document.clone())
            };
            renderings.coded(document.digest, coding, load)
        };
        for coding in [Coding::Identity, Coding::Gzip, Coding::Zstd] {
            let herd = futures::future::join_all((0..100).map(|_| ask(coding))).await;
            let first = herd[0].as_ref().unwrap();
            assert!(
                herd.iter().all(|coded| coded.as_ref().unwrap().as_ptr() == first.as_ptr()),
                "{coding:?}"
            );
        }
        assert_eq!((renderings.counts(), loaded.into_inner()), ((300, 3), 3));
    }

    #[tokio::test]
    async fn clients_that_stop_waiting_leave_one_rendering() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let release = served(Format::Statsig, PROJECT, 5);
        for _ in 0..100 {
            assert!(statsig::cached(&renderings, &release, Coding::Gzip).now_or_never().is_none());
        }
        statsig::cached(&renderings, &release, Coding::Gzip).await.unwrap();
        assert_eq!(renderings.counts(), (101, 1));
    }

    #[tokio::test]
    async fn statsig_rendering_depends_on_release_time() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let first = statsig::cached(&renderings, &served(Format::Statsig, PROJECT, 5), Coding::Identity)
            .await
            .unwrap();
        let again = statsig::cached(&renderings, &served(Format::Statsig, PROJECT, 6), Coding::Identity)
            .await
            .unwrap();
        assert_ne!(first, again);
    }

    #[tokio::test]
    async fn malformed_statsig_release_fails_to_render() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let malformed =
            statsig::cached(&renderings, &served(Format::Statsig, "[]", 5), Coding::Identity).await;
        assert!(matches!(malformed, Err(Error::Format { .. })));
    }

    #[tokio::test]
    async fn flagd_rendering_depends_on_environment() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let release = served(Format::Flagd, r#"{"flags":{}}"#, 5);
        for environment in ["live", "test", "live"] {
            let at = EnvironmentRef::parse("shop", environment).unwrap();
            let rendered = flagd::cached(&renderings, &release, &at, Coding::Identity).await.unwrap();
            assert_eq!(rendered, flagd::empty(&at));
        }
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        let malformed =
            flagd::cached(&renderings, &served(Format::Flagd, "[]", 5), &at, Coding::Identity).await;
        assert!(matches!(malformed, Err(Error::Format { .. })));
    }

    #[tokio::test]
    async fn cache_stays_within_capacity() {
        const CAPACITY_BYTES: u64 = 100_000;
        let renderings = Renderings::new(CAPACITY_BYTES);
        for n in 0..100 {
            let document = format!("\"{n}{}\"", "x".repeat(5_000));
            assert_eq!(renderings.plain(&served(Format::Json, &document, 5)).await.unwrap(), document);
        }
        assert!((1..=CAPACITY_BYTES).contains(&renderings.bytes()));
    }
}
