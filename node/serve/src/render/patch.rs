//! Delta encoding: a patch turns the document that a client has into the served one.
//!
//! A patch is computed once per pair, off the async threads, and cached. The whole document is sent instead if the patch
//! saves little, the older document is gone or too many patches are being computed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{Digest, Document, Release, patch};
use meridian_replication::platform::offload;
use meridian_replication::reads::catalog::Served;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cache::{Error, Renderings, open};
use crate::derived::{Charge, Derived, Kind, Owner, Table};

/// A document up to this compressed size is sent whole, because a patch would save one packet at most.
const MIN_DOCUMENT_BYTES: usize = 2 << 10;

/// Each holds both documents, and space for a third.
const MAX_WORKERS: usize = 2;

/// After this wait for a worker, the client gets the whole document.
const WORKER_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Patches {
    /// Keyed by the old and new digest. `None` means that the whole document is sent.
    cache: Table<Pair, Option<Bytes>>,
    workers: Semaphore,
    made: AtomicU64,
    declined: AtomicU64,
}

type Pair = (Digest, Digest);

/// Patch statistics since the process started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PatchStats {
    pub made: u64,
    /// Pairs of documents that get no patch.
    pub declined: u64,
    pub evicted: u64,
    /// The cache size, including overhead.
    pub bytes: u64,
}

fn charge((_, new): &Pair, patch: &Option<Bytes>) -> Charge {
    Charge { owner: Owner::Document(*new), kind: Kind::Patch, bytes: patch.as_ref().map_or(0, Bytes::len) }
}

impl Patches {
    pub(super) fn new(derived: &Derived) -> Self {
        Self {
            cache: Table::new(derived, charge),
            workers: Semaphore::new(MAX_WORKERS),
            made: AtomicU64::default(),
            declined: AtomicU64::default(),
        }
    }

    pub(super) fn counts(&self) -> PatchStats {
        let usage = self.cache.derived().usage();
        PatchStats {
            made: self.made.load(Relaxed),
            declined: self.declined.load(Relaxed),
            evicted: usage.evicted_patches,
            bytes: usage.bytes(Kind::Patch),
        }
    }
}

impl Renderings {
    /// The patch from `old` to `new`, or `None` if the whole document is to be sent. `load` reads the old
    /// document from disk on a cache miss.
    pub async fn patch(
        &self,
        old: &Release,
        new: &Served,
        load: impl Future<Output = Option<Document>>,
    ) -> Option<Bytes> {
        let whole_bytes = new.document.stored.len();
        if whole_bytes <= MIN_DOCUMENT_BYTES {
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
            let patch = patch.filter(|frame| patch::is_worthwhile(frame.len(), whole_bytes));
            let count = if patch.is_some() { &patches.made } else { &patches.declined };
            count.fetch_add(1, Relaxed);
            Ok::<_, std::convert::Infallible>(patch)
        };
        patches.cache.get_or_make(&pair, make).await.unwrap_or_default()
    }

    /// Like [`Self::patch`], for a base in memory.
    pub(crate) async fn patch_from(&self, old: &Served, new: &Served) -> Option<Bytes> {
        self.patch(&old.release, new, async { Some(old.document.clone()) }).await
    }

    async fn make_patch(
        &self,
        old: &Release,
        new: &Served,
        load: impl Future<Output = Option<Document>>,
    ) -> Result<Option<Bytes>, Error> {
        let Ok(Ok(_making)) = timeout(WORKER_TIMEOUT, self.patches().workers.acquire()).await else {
            return Ok(None);
        };
        let old = match self.cached_plain(old.digest) {
            Some(old) => old,
            None => match load.await {
                Some(stored) => open(stored).await?,
                None => return Ok(None),
            },
        };
        // Caches the document, because it is the base of the next patch.
        let new = self.plain(new).await?;
        // Both can be one buffer after a rollback, and zstd ignores a prefix that overlaps its input.
        let old = if old.as_ptr() == new.as_ptr() { Bytes::copy_from_slice(&old) } else { old };
        let patch = offload(move || patch::make(&old, &new)).await.map_err(|_| Error::Interrupted)?;
        Ok(patch.inspect_err(|error| tracing::warn!(%error, "zstd makes no patch")).ok())
    }
}
