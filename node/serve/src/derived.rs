//! Holds all that a process derives from documents, within one budget (ADR 0049).
//!
//! A value goes when no region serves the release that owns it. Any value may go earlier, because its maker can make it
//! again. So the budget refuses nothing, and no caller waits for capacity.

mod ledger;
mod owners;
mod table;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{Digest, EnvironmentRef};
use meridian_replication::platform::{drop_apart, offload};
use meridian_replication::reads::catalog::Catalog;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use ledger::Ledger;
pub(crate) use ledger::{Charge, Kind, Usage};
pub(crate) use owners::{Owner, ReleaseId};
pub(crate) use table::Table;

/// For a process that does not know its memory.
pub(crate) const DEFAULT_BUDGET_BYTES: u64 = 512 << 20;

/// A sweep visits all environments and all values.
const SWEEP_INTERVAL_S: u64 = 60;

/// Freeing more may take milliseconds, and the caller may be a stop.
const MAX_INLINE_FREE_BYTES: u64 = 4 << 20;

/// Cheap to clone.
#[derive(Clone)]
pub struct Derived(Arc<Inner>);

struct Inner {
    /// A reader that finds its value does not take this lock.
    ledger: Mutex<Ledger>,
    /// Counts the ticks of [`Derived::run`], so that a reader needs no clock.
    now_s: AtomicU64,
}

impl Derived {
    pub fn new(budget_bytes: u64) -> Self {
        Self(Arc::new(Inner { ledger: Mutex::new(Ledger::new(budget_bytes)), now_s: AtomicU64::default() }))
    }

    /// Takes the served releases from this catalog. Until then, each document counts as history.
    pub fn follow(&self, catalog: Arc<Catalog>) {
        self.change(|ledger| ledger.owners.follow(catalog));
    }

    /// Drops values also while no reader adds one, until cancelled.
    pub async fn run(self, stopping: CancellationToken) -> Result<(), Infallible> {
        let mut ticks = crate::ticks(Duration::from_secs(1));
        let mut was_short = false;
        while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
            let now_s = self.0.now_s.fetch_add(1, Relaxed) + 1;
            if now_s.is_multiple_of(SWEEP_INTERVAL_S) {
                let derived = self.clone();
                // The panic hook reports a failure, and the next sweep tries again.
                let _ = offload(move || derived.change(Ledger::sweep)).await;
            }
            let shortage = self.shortage();
            if !was_short && let Some(shortage) = &shortage {
                tracing::warn!("{shortage}");
            }
            was_short = shortage.is_some();
        }
        Ok(())
    }

    /// The warning for an operator, if the budget has lately dropped what readers use.
    pub(crate) fn shortage(&self) -> Option<String> {
        let budget_bytes = self.change(|ledger| ledger.is_short().then_some(ledger.budget_bytes))?;
        Some(format!(
            "limits.cache_bytes ({budget_bytes}) is too small for the environments in use, which makes requests \
             slower: raise it, or give the process more memory if it is unset"
        ))
    }

    /// Visits all values.
    pub(crate) fn usage(&self) -> Usage {
        self.change(|ledger| ledger.usage())
    }

    /// Lets a release own one of its payloads, and what is derived from that.
    pub(crate) fn adopt_payload(&self, at: &EnvironmentRef, whole: ReleaseId, payload: Digest) {
        self.change(|ledger| ledger.owners.adopt_payload(at, whole, payload));
    }

    fn now_s(&self) -> u64 {
        self.0.now_s.load(Relaxed)
    }

    /// Brings the ledger up to the present view first, and frees the dropped values after the lock.
    fn change<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut ledger = self.0.ledger.lock();
        ledger.catch_up(self.now_s());
        let result = change(&mut ledger);
        let dropped = std::mem::take(&mut ledger.dropped);
        drop(ledger);
        if dropped.iter().map(|entry| entry.bytes).sum::<u64>() > MAX_INLINE_FREE_BYTES {
            drop_apart(dropped);
        }
        result
    }
}

impl Default for Derived {
    fn default() -> Self {
        Self::new(DEFAULT_BUDGET_BYTES)
    }
}

impl fmt::Debug for Derived {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Derived").finish_non_exhaustive()
    }
}

/// The same bytes without much spare capacity, which the budget could not count. A shared buffer stays shared.
pub(crate) fn fitted(bytes: Bytes) -> Bytes {
    match bytes.try_into_mut() {
        // A copy, because an allocator may shrink a buffer without freeing anything.
        Ok(own) if own.capacity() - own.len() > own.len() / 32 => Bytes::copy_from_slice(&own),
        Ok(own) => own.freeze(),
        Err(shared) => shared,
    }
}
