//! What makes a newer document out of an older one, for readers who hold that.
//!
//! A patch is a zstd frame whose window begins with the older document (`zstd --patch-from`). It is made once for each two
//! documents, however many ask at once, away from the threads that serve, and kept within a bound. It is never owed: where
//! it saves little, where the older document is gone, and where too many are being made, the whole document goes.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{Digest, Document, Release};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::Served;
use quick_cache::sync::Cache;
use quick_cache::{DefaultHashBuilder, Lifecycle, OptionsBuilder, Weighter};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use zstd::bulk::Compressor;
use zstd::zstd_safe::CParameter;

use super::cache::{Error, Renderings, open};

/// Patches that are kept: a hundred thousand of the usual few hundred bytes.
const CAPACITY_BYTES: u64 = 32 << 20;

/// Documents that are no longer than this when compressed go whole: with what is said of their release, that is two packets
/// instead of one.
const WHOLE_BYTES: usize = 2 << 10;

/// A patch goes if the whole document is at least so many times longer, both compressed.
const WORTH: usize = 2;

/// How many are made at once. For documents of the largest size each takes some 30 MB of memory meanwhile.
const MAKERS: usize = 2;

/// Whoever finds others at work waits so long at most: readers would rather have the whole document soon.
const PATIENCE: Duration = Duration::from_millis(100);

/// The window has room for two documents of the largest size, 2 to the power of this. Decompressors take up to 27 unasked.
const WINDOW_LOG: u32 = 23;

/// The patches of one node.
#[derive(Debug)]
pub(super) struct Patches {
    /// By the digests of the older and the newer document. `None`: the whole document goes.
    cache: Cache<Pair, Option<Bytes>, ByBytes, DefaultHashBuilder, Evictions>,
    making: Semaphore,
    made: AtomicU64,
    declined: AtomicU64,
    evicted: Arc<AtomicU64>,
}

type Pair = (Digest, Digest);

/// What became of patches since the process started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// They were made.
    pub made: u64,
    /// Two documents between which none is sent.
    pub declined: u64,
    /// They had to make room for others.
    pub evicted: u64,
    /// What the kept ones take, bookkeeping included.
    pub bytes: u64,
}

#[derive(Clone, Debug)]
struct ByBytes;

impl Weighter<Pair, Option<Bytes>> for ByBytes {
    fn weight(&self, _: &Pair, patch: &Option<Bytes>) -> u64 {
        /// Key and bookkeeping.
        const ENTRY_BYTES: u64 = 160;
        ENTRY_BYTES + patch.as_ref().map_or(0, Bytes::len) as u64
    }
}

#[derive(Clone, Debug)]
struct Evictions(Arc<AtomicU64>);

impl Lifecycle<Pair, Option<Bytes>> for Evictions {
    type RequestState = ();

    fn on_evict(&self, (): &mut (), _: Pair, _: Option<Bytes>) {
        self.0.fetch_add(1, Relaxed);
    }
}

impl Default for Patches {
    fn default() -> Self {
        Self::new(CAPACITY_BYTES)
    }
}

impl Patches {
    fn new(capacity_bytes: u64) -> Self {
        /// Only sizes the first allocation.
        const EXPECTED_ITEMS: usize = 256;
        /// The longest patch must fit into one.
        const SHARDS: usize = 4;
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity(EXPECTED_ITEMS)
            .weight_capacity(capacity_bytes)
            .build()
            .expect("capacity, expected items and shards are all given");
        let evicted = Arc::new(AtomicU64::default());
        Self {
            cache: Cache::with_options(options, ByBytes, Default::default(), Evictions(evicted.clone())),
            making: Semaphore::new(MAKERS),
            made: AtomicU64::default(),
            declined: AtomicU64::default(),
            evicted,
        }
    }

    /// What became of them.
    pub(super) fn counts(&self) -> Counts {
        Counts {
            made: self.made.load(Relaxed),
            declined: self.declined.load(Relaxed),
            evicted: self.evicted.load(Relaxed),
            bytes: self.cache.weight(),
        }
    }
}

impl Renderings {
    /// What makes the served document out of that of an older release; `None` where the whole one goes. `load` reads the
    /// older one from the disk, and is only asked if it is no longer in memory.
    pub async fn patch(
        &self,
        old: &Release,
        new: &Served,
        load: impl Future<Output = Option<Document>>,
    ) -> Option<Bytes> {
        let whole_bytes = new.document.stored.len();
        if whole_bytes <= WHOLE_BYTES {
            return None;
        }
        let patches = self.patches();
        let pair = (old.digest, new.release.digest);
        if let Some(known) = patches.cache.get(&pair) {
            return known;
        }
        let make = async {
            let patch = self.make_patch(old, new, load).await.unwrap_or_else(|error| {
                tracing::debug!(%error, old = old.version, new = new.release.version, "no patch");
                None
            });
            let patch = patch.filter(|patch| patch.len() * WORTH <= whole_bytes);
            let count = if patch.is_some() { &patches.made } else { &patches.declined };
            count.fetch_add(1, Relaxed);
            Ok::<_, std::convert::Infallible>(patch)
        };
        patches.cache.get_or_insert_async(&pair, make).await.unwrap_or_default()
    }

    async fn make_patch(
        &self,
        old: &Release,
        new: &Served,
        load: impl Future<Output = Option<Document>>,
    ) -> Result<Option<Bytes>, Error> {
        let Ok(Ok(_making)) = timeout(PATIENCE, self.patches().making.acquire()).await else {
            return Ok(None);
        };
        let old = match self.kept(old.digest) {
            Some(old) => old,
            None => match load.await {
                Some(stored) => open(stored).await?,
                None => return Ok(None),
            },
        };
        // It stays in memory: the next release will be patched from it.
        let new = self.plain(new).await?;
        // The same document again, as after a rollback: zstd finds nothing in a prefix that is the very memory it compresses.
        let old = if old.as_ptr() == new.as_ptr() { Bytes::copy_from_slice(&old) } else { old };
        let patch = offload(move || make(&old, &new)).await.map_err(|_| Error::Interrupted)?;
        Ok(patch.inspect_err(|error| tracing::warn!(%error, "zstd makes no patch")).ok().map(Bytes::from))
    }
}

/// What makes `new` out of `old`.
fn make(old: &[u8], new: &[u8]) -> io::Result<Vec<u8>> {
    let mut compressor = Compressor::default();
    compressor.set_parameter(CParameter::CompressionLevel(3))?;
    compressor.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
    // Finds what has moved by megabytes.
    compressor.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
    compressor.set_parameter(CParameter::ChecksumFlag(true))?;
    compressor.context_mut().ref_prefix(old).map_err(|_| io::Error::other("zstd takes no prefix"))?;
    let mut patch = compressor.compress(new)?;
    patch.shrink_to_fit();
    Ok(patch)
}
