//! Renderings of served releases: made once per release, shared by all who read it, over gRPC and HTTP.
//!
//! A rendering is found by the digest of its document, and by whatever else of its release the protocol shows, so an
//! entry is never wrong and never has to be invalidated. However many ask at once, one of them renders. The
//! cache is bounded by bytes; what falls out is made again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use meridian_model::document::{Encoding, OpenError};
use meridian_model::{Digest, Document, EnvironmentRef, Format};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::Served;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use super::coding::Coding;
use super::patch::Patches;
use super::{event, flagd, patch, statsig};

/// How many bytes of renderings are kept unless told otherwise: the plain and the Statsig form of 30 projects of the
/// largest size, or of 300 of the usual one.
pub const DEFAULT_CAPACITY_BYTES: u64 = 256 << 20;

/// Documents up to this size are opened where they are asked for: that takes less than handing them to another
/// thread and back. Larger ones would hold up everybody else on this one.
const INLINE_BYTES: u64 = 16 << 10;

/// Shards let readers of different projects pass each other, but an entry larger than its shard is not kept at all:
/// with four of them a shard of the default size holds a dozen of the largest documents.
const SHARDS: usize = 4;

/// A served document that cannot be shown. The bytes were good when they were published: this node's copy is
/// damaged, or the rules have changed since.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stored bytes are damaged.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The document has no such rendering.
    #[error("document {digest} cannot be rendered for statsig sdks")]
    Statsig {
        /// Which one.
        digest: Digest,
        /// Why.
        #[source]
        source: statsig::Error,
    },
    /// See [`Error::Statsig`].
    #[error("document {digest} cannot be rendered for flagd's providers")]
    Flagd {
        /// Which one.
        digest: Digest,
        /// Why.
        #[source]
        source: serde_json::Error,
    },
    /// It cannot be packed.
    #[error("packing a document")]
    Pack(#[source] std::io::Error),
    /// The thread that worked on it panicked, or the process is stopping.
    #[error("rendering was interrupted")]
    Interrupted,
}

/// The shared renderings of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Renderings(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    cache: Cache<Key, Bytes, ByBytes>,
    patches: Patches,
    asked: AtomicU64,
    made: AtomicU64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Plain(Digest),
    Packed(Digest, Coding),
    Event(Digest),
    Statsig(Digest, u64, Coding),
    Flagd(Digest, EnvironmentRef),
}

#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<Key, Bytes> for ByBytes {
    fn weight(&self, _: &Key, rendering: &Bytes) -> u64 {
        /// Key and bookkeeping: small documents must not be free.
        const ENTRY_BYTES: u64 = 128;
        ENTRY_BYTES + rendering.len() as u64
    }
}

impl Renderings {
    /// An empty cache of at most this many bytes.
    pub fn new(capacity_bytes: u64) -> Self {
        /// Only sizes the first allocation.
        const EXPECTED_ITEMS: usize = 256;
        let options = quick_cache::OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(EXPECTED_ITEMS)
            .weight_capacity(capacity_bytes)
            .build()
            .expect("capacity, expected items and shards are all given");
        let cache = Cache::with_options(options, ByBytes, Default::default(), Default::default());
        let (asked, made) = (AtomicU64::default(), AtomicU64::default());
        Self(Arc::new(Inner { cache, patches: Patches::default(), asked, made }))
    }

    /// How much it holds, bookkeeping included.
    pub fn bytes(&self) -> u64 {
        self.0.cache.weight()
    }

    /// How many renderings were asked for, and how many of them had to be made.
    pub fn counts(&self) -> (u64, u64) {
        (self.0.asked.load(Relaxed), self.0.made.load(Relaxed))
    }

    /// What became of patches.
    pub fn patch_counts(&self) -> patch::Counts {
        self.0.patches.counts()
    }

    pub(super) fn patches(&self) -> &Patches {
        &self.0.patches
    }

    /// A document as published, if it is still there.
    pub(super) fn kept(&self, digest: Digest) -> Option<Bytes> {
        self.0.cache.get(&Key::Plain(digest))
    }

    async fn get<E>(&self, key: Key, make: impl Future<Output = Result<Bytes, E>>) -> Result<Bytes, E> {
        self.0.asked.fetch_add(1, Relaxed);
        let make = async {
            self.0.made.fetch_add(1, Relaxed);
            make.await
        };
        self.0.cache.get_or_insert_async(&key, make).await
    }

    /// The document as published.
    pub async fn plain(&self, served: &Served) -> Result<Bytes, Error> {
        if let Some(plain) = served.plain() {
            return Ok(plain.clone());
        }
        self.get(Key::Plain(served.release.digest), open(served.document.clone())).await
    }

    /// The document with this digest, in a content coding of HTTP. `load` brings it, if nobody else has asked for that.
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
            Ok(away(document.size_bytes, move || coding.apply(&document)).await?)
        };
        self.get(key, make).await
    }

    /// The document as the data of a server-sent event.
    pub async fn event(&self, served: &Served) -> Result<Bytes, Error> {
        let document = served.document.clone();
        let make = away(document.size_bytes, move || Ok(event::render(&document.open()?)));
        self.get(Key::Event(served.release.digest), make).await
    }

    /// The document as published, as one zstd frame; `None` where that would not be shorter.
    pub async fn packed(&self, served: &Served) -> Result<Option<Bytes>, Error> {
        let document = &served.document;
        match document.encoding {
            Encoding::Identity => Ok(None),
            Encoding::Zstd => {
                let load = std::future::ready(Ok(document.clone()));
                self.coded(document.digest, Coding::Zstd, load).await.map(Some)
            }
        }
    }

    /// The project as Statsig's SDKs read it: JSON text, in a content coding of HTTP. `None` for a release in another format.
    pub async fn statsig(&self, served: &Served, coding: Coding) -> Result<Option<Bytes>, Error> {
        if served.release.format != Format::Statsig {
            return Ok(None);
        }
        let (digest, time_ms) = (served.release.digest, served.release.time_ms);
        let key = |coding| Key::Statsig(digest, time_ms, coding);
        let render = async {
            let (document, plain) = (served.document.clone(), self.0.cache.get(&key(Coding::Identity)));
            away(document.size_bytes, move || {
                // Nothing is kept on the way, also not by `plain`: who reads one form seldom reads the others.
                let text = match plain {
                    Some(text) => text,
                    None => statsig::render(&document.open()?, time_ms)
                        .map_err(|source| Error::Statsig { digest, source })?
                        .into(),
                };
                coding.pack(text)
            })
            .await
        };
        self.get(key(coding), render).await.map(Some)
    }

    /// The flag set of this environment as flagd's providers read it: JSON text. `None` for a release in another format.
    pub async fn flagd(&self, served: &Served, at: &EnvironmentRef) -> Result<Option<Bytes>, Error> {
        if served.release.format != Format::Flagd {
            return Ok(None);
        }
        let digest = served.release.digest;
        let render = async {
            let (document, at) = (served.document.clone(), at.clone());
            away(document.size_bytes, move || {
                flagd::render(&document.open()?, &at).map_err(|source| Error::Flagd { digest, source })
            })
            .await
        };
        self.get(Key::Flagd(digest, at.clone()), render).await.map(Some)
    }
}

/// Opens a document without keeping it.
pub async fn open(document: Document) -> Result<Bytes, Error> {
    away(document.size_bytes, move || Ok(document.open()?)).await
}

/// Does work that grows with `size_bytes` where it holds nobody up.
async fn away<T: Send + 'static>(
    size_bytes: u64,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if size_bytes <= INLINE_BYTES {
        return work();
    }
    offload(work).await.unwrap_or(Err(Error::Interrupted))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::Release;

    use super::*;

    const PROJECT: &str = r#"{"feature_gates":{},"dynamic_configs":{},"layer_configs":{},"condition_map":{},"experiment_to_layer":{}}"#;

    fn served(format: Format, document: &str, time_ms: u64) -> Served {
        let document = Document::seal(format, Bytes::copy_from_slice(document.as_bytes()));
        let release = Release {
            version: 1,
            digest: document.digest,
            format,
            size_bytes: document.size_bytes,
            author: String::new(),
            message: String::new(),
            time_ms,
            rollback_of: None,
        };
        Served::new(Arc::new(release), document)
    }

    #[tokio::test]
    async fn each_rendering_is_made_once_and_shared() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let large = format!("{PROJECT}{}", " ".repeat(100_000));
        for document in [PROJECT, &large] {
            let release = served(Format::Statsig, document, 5);
            let (one, other) = futures::join!(renderings.plain(&release), renderings.plain(&release));
            let (one, other) = (one.unwrap(), other.unwrap());
            assert_eq!(one, document);
            assert_eq!(one.as_ptr(), other.as_ptr());
            let text = renderings.statsig(&release, Coding::Identity).await.unwrap().unwrap();
            assert_eq!(text, statsig::render(document.as_bytes(), 5).unwrap());
            assert_eq!(
                text.as_ptr(),
                renderings.statsig(&release, Coding::Identity).await.unwrap().unwrap().as_ptr()
            );
        }
        // The small one lies in memory as it was published.
        assert_eq!(renderings.counts(), (6, 3));
    }

    #[tokio::test]
    async fn each_coding_is_made_once_and_a_document_loaded_only_for_that() {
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
    async fn the_same_document_at_another_time_is_another_rendering() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let first = renderings
            .statsig(&served(Format::Statsig, PROJECT, 5), Coding::Identity)
            .await
            .unwrap()
            .unwrap();
        let again = renderings
            .statsig(&served(Format::Statsig, PROJECT, 6), Coding::Identity)
            .await
            .unwrap()
            .unwrap();
        assert_ne!(first, again);
    }

    #[tokio::test]
    async fn only_statsig_releases_have_a_statsig_rendering() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        for format in [Format::Json, Format::Flagd] {
            assert_eq!(
                renderings.statsig(&served(format, PROJECT, 5), Coding::Identity).await.unwrap(),
                None
            );
        }
        let malformed = renderings.statsig(&served(Format::Statsig, "[]", 5), Coding::Identity).await;
        assert!(matches!(malformed, Err(Error::Statsig { .. })));
    }

    #[tokio::test]
    async fn a_flag_set_is_rendered_for_each_environment() {
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        let release = served(Format::Flagd, r#"{"flags":{}}"#, 5);
        for environment in ["live", "test", "live"] {
            let at = EnvironmentRef::parse("shop", environment).unwrap();
            let rendered = renderings.flagd(&release, &at).await.unwrap().unwrap();
            assert_eq!(rendered, flagd::empty(&at));
        }
        let at = EnvironmentRef::parse("shop", "live").unwrap();
        assert_eq!(renderings.flagd(&served(Format::Statsig, PROJECT, 5), &at).await.unwrap(), None);
        let malformed = renderings.flagd(&served(Format::Flagd, "[]", 5), &at).await;
        assert!(matches!(malformed, Err(Error::Flagd { .. })));
    }

    #[tokio::test]
    async fn the_cache_stays_within_its_bytes() {
        const CAPACITY_BYTES: u64 = 100_000;
        let renderings = Renderings::new(CAPACITY_BYTES);
        for n in 0..100 {
            let document = format!("\"{n}{}\"", "x".repeat(5_000));
            assert_eq!(renderings.plain(&served(Format::Json, &document, 5)).await.unwrap(), document);
        }
        assert!(renderings.bytes() <= CAPACITY_BYTES);
        assert!(!renderings.0.cache.is_empty());
    }
}
