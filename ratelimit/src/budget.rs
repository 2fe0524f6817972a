//! Bounds the document bytes in flight.
//!
//! After a mass reconnect every client needs a full document, and bytes in flight cannot be taken back. Each
//! delivery therefore reserves its size first. If the budget is used up, it waits in a FIFO queue. If the
//! queue is full, it is rejected with the queue's estimated drain time as retry delay.
//!
//! A tenant's deliveries use at most half of the budget together, unless a single one is larger.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use governor::nanos::Nanos;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::rejection::{Limit, LimitError};
use crate::retry_after::{RetryAfter, RetryQueue};

/// The bytes of one semaphore permit, because a semaphore hands out at most `u32::MAX` at once.
const UNIT_BYTES: u64 = 1_024;

/// The sampling window of the drain rate.
const DRAIN_WINDOW: Duration = Duration::from_millis(250);

/// Caps the estimated drain time, because [`min_throughput`](crate::min_throughput) disconnects clients that
/// hold their bytes for longer.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct Options {
    /// Clamped to between 1 KiB and 1 TiB. A larger delivery reserves the whole budget.
    pub bytes: u64,
    /// The maximum queue length.
    pub waiting: usize,
    /// The drain rate until one is measured.
    pub assumed_bytes_per_s: u64,
}

/// A budget shared by tenants `K`. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ByteBudget<K>(Arc<Shared<K>>);

#[derive(Debug)]
struct Shared<K> {
    start: Instant,
    /// The free units and the number of deliveries of each tenant that has a delivery.
    shares: Mutex<HashMap<K, (Arc<Semaphore>, usize)>>,
    retry_after: RetryAfter,
    free: Arc<Semaphore>,
    units: u32,
    max_waiting: usize,
    waiting: AtomicUsize,
    waiting_units: AtomicU64,
    admitted: AtomicU64,
    refused: AtomicU64,
    queue: RetryQueue,
    drain: Mutex<Drain>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Rounded up to whole units.
    pub held_bytes: u64,
    pub budget_bytes: u64,
    pub waiting: usize,
    pub waiting_bytes: u64,
    pub admitted: u64,
    pub refused: u64,
    /// Measured while the queue was last non-empty.
    pub drain_bytes_per_s: u64,
}

impl<K: Hash + Eq + Clone> ByteBudget<K> {
    pub fn new(options: Options, retry_after: RetryAfter) -> Self {
        let units = options.bytes.div_ceil(UNIT_BYTES).clamp(1, 1 << 30) as u32;
        Self(Arc::new(Shared {
            start: Instant::now(),
            shares: Mutex::default(),
            retry_after,
            free: Arc::new(Semaphore::new(units as usize)),
            units,
            max_waiting: options.waiting,
            waiting: AtomicUsize::new(0),
            waiting_units: AtomicU64::new(0),
            admitted: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            queue: RetryQueue::default(),
            drain: Mutex::new(Drain::assumed(options.assumed_bytes_per_s)),
        }))
    }

    /// Reserves `bytes`, waiting until both the budget and the tenant's share have them. Fails at once if the
    /// queue is full. Dropping the future leaves the queue.
    pub async fn hold(&self, tenant: &K, bytes: u64) -> Result<Held<K>, LimitError> {
        let shared = &self.0;
        let units = bytes.div_ceil(UNIT_BYTES).clamp(1, u64::from(shared.units)) as u32;
        let share_units = (shared.units / 2).max(1);
        let (share, own) = Share::join(shared, tenant, share_units);
        let own_units = units.min(share_units);
        // This cannot overtake the queue, because the semaphore gives free permits to its waiters first.
        let at_once = own.clone().try_acquire_many_owned(own_units).ok().and_then(|own| {
            let all = shared.free.clone().try_acquire_many_owned(units).ok()?;
            Some((own, all))
        });
        let (own, all) = match at_once {
            Some(permits) => permits,
            None => {
                const OPEN: &str = "the semaphore is never closed";
                let _slot = QueueSlot::take(shared, units)?;
                // The share comes first, so that a tenant past its share does not block other tenants.
                let own = own.acquire_many_owned(own_units).await.expect(OPEN);
                (own, shared.free.clone().acquire_many_owned(units).await.expect(OPEN))
            }
        };
        shared.admitted.fetch_add(1, Relaxed);
        Ok(Held { all, _own: own, share })
    }

    pub fn usage(&self) -> Usage {
        let shared = &self.0;
        let held = u64::from(shared.units).saturating_sub(shared.free.available_permits() as u64);
        Usage {
            held_bytes: held * UNIT_BYTES,
            budget_bytes: u64::from(shared.units) * UNIT_BYTES,
            waiting: shared.waiting.load(Relaxed),
            waiting_bytes: shared.waiting_units.load(Relaxed) * UNIT_BYTES,
            admitted: shared.admitted.load(Relaxed),
            refused: shared.refused.load(Relaxed),
            drain_bytes_per_s: shared.drain.lock().bytes_per_s as u64,
        }
    }
}

impl<K> Shared<K> {
    fn refuse(&self, units: u32) -> LimitError {
        self.refused.fetch_add(1, Relaxed);
        let now = Nanos::from(self.start.elapsed());
        let bytes_per_s = self.drain.lock().observe(0, true, now);
        let takes = |units: u64| {
            let drain_s = (units as f64 * UNIT_BYTES as f64 / bytes_per_s).min(MAX_DRAIN_TIME.as_secs_f64());
            Nanos::new((drain_s * 1e9) as u64)
        };
        let earliest = now + takes(self.waiting_units.load(Relaxed));
        let delay = self.retry_after.next(&self.queue, earliest, takes(u64::from(units)), now);
        LimitError::new(Limit::Deliveries, delay, None)
    }
}

/// The bytes reserved by one delivery. Released on drop.
#[derive(Debug)]
pub struct Held<K: Hash + Eq> {
    all: OwnedSemaphorePermit,
    /// The permits of the tenant's share. Dropped before `share`.
    _own: OwnedSemaphorePermit,
    share: Share<K>,
}

impl<K: Hash + Eq> Held<K> {
    /// Rounded up to whole units.
    pub fn bytes(&self) -> u64 {
        self.all.num_permits() as u64 * UNIT_BYTES
    }
}

impl<K: Hash + Eq> Drop for Held<K> {
    fn drop(&mut self) {
        let shared = &self.share.shared;
        let has_waiters = shared.waiting.load(Relaxed) > 0;
        shared.drain.lock().observe(self.bytes(), has_waiters, shared.start.elapsed().into());
    }
}

/// Keeps a tenant's entry in [`Shared::shares`] for the time of one delivery.
#[derive(Debug)]
struct Share<K: Hash + Eq> {
    tenant: K,
    shared: Arc<Shared<K>>,
}

impl<K: Hash + Eq + Clone> Share<K> {
    fn join(shared: &Arc<Shared<K>>, tenant: &K, units: u32) -> (Self, Arc<Semaphore>) {
        let mut shares = shared.shares.lock();
        let new = || (Arc::new(Semaphore::new(units as usize)), 0);
        let (free, deliveries) = shares.entry(tenant.clone()).or_insert_with(new);
        *deliveries += 1;
        (Self { tenant: tenant.clone(), shared: shared.clone() }, free.clone())
    }
}

impl<K: Hash + Eq> Drop for Share<K> {
    fn drop(&mut self) {
        let mut shares = self.shared.shares.lock();
        if let Some((_, deliveries)) = shares.get_mut(&self.tenant) {
            *deliveries -= 1;
            if *deliveries == 0 {
                shares.remove(&self.tenant);
            }
        }
    }
}

struct QueueSlot<'a, K> {
    shared: &'a Shared<K>,
    units: u32,
}

impl<'a, K> QueueSlot<'a, K> {
    fn take(shared: &'a Shared<K>, units: u32) -> Result<Self, LimitError> {
        let join_queue = |waiting| (waiting < shared.max_waiting).then_some(waiting + 1);
        if shared.waiting.fetch_update(Relaxed, Relaxed, join_queue).is_err() {
            return Err(shared.refuse(units));
        }
        shared.waiting_units.fetch_add(u64::from(units), Relaxed);
        Ok(Self { shared, units })
    }
}

impl<K> Drop for QueueSlot<'_, K> {
    fn drop(&mut self) {
        self.shared.waiting.fetch_sub(1, Relaxed);
        self.shared.waiting_units.fetch_sub(u64::from(self.units), Relaxed);
    }
}

/// The rate at which bytes are released. Measured only while deliveries wait, because otherwise it reflects
/// demand and not capacity.
#[derive(Debug)]
struct Drain {
    bytes_per_s: f64,
    since: Nanos,
    bytes: u64,
}

impl Drain {
    fn assumed(bytes_per_s: u64) -> Self {
        Self { bytes_per_s: bytes_per_s.max(UNIT_BYTES) as f64, since: Nanos::default(), bytes: 0 }
    }

    /// Records released bytes and returns the rate, at least one unit per second.
    fn observe(&mut self, bytes: u64, has_waiters: bool, now: Nanos) -> f64 {
        if !has_waiters {
            (self.since, self.bytes) = (now, 0);
            return self.bytes_per_s;
        }
        self.bytes += bytes;
        let passed = Duration::from_nanos(now.as_u64().saturating_sub(self.since.as_u64()));
        if passed >= DRAIN_WINDOW {
            let seen = self.bytes as f64 / passed.as_secs_f64();
            self.bytes_per_s = f64::midpoint(self.bytes_per_s, seen).max(UNIT_BYTES as f64);
            (self.since, self.bytes) = (now, 0);
        }
        self.bytes_per_s
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;
    use tokio::time::advance;

    use super::*;

    fn budget(kib: u64, waiting: usize) -> ByteBudget<u8> {
        let options = Options { bytes: kib << 10, waiting, assumed_bytes_per_s: 100 << 10 };
        ByteBudget::new(options, RetryAfter::new(Duration::from_secs(600), || 0.0))
    }

    #[tokio::test(start_paused = true)]
    async fn budget_is_fifo_and_never_exceeded() {
        let budget = budget(10, 8);
        let first = budget.hold(&1, 8 << 10).now_or_never().unwrap().unwrap();
        let mut large = Box::pin(budget.hold(&2, 6 << 10));
        assert!(large.as_mut().now_or_never().is_none());
        // 2 KiB are free, but the large delivery came first.
        let mut small = Box::pin(budget.hold(&3, 1));
        assert!(small.as_mut().now_or_never().is_none());
        assert_eq!((budget.usage().waiting, budget.usage().waiting_bytes), (2, 7 << 10));

        drop(first);
        let large = large.now_or_never().unwrap().unwrap();
        let small = small.now_or_never().unwrap().unwrap();
        assert_eq!((large.bytes(), small.bytes(), budget.usage().held_bytes), (6 << 10, 1 << 10, 7 << 10));
        drop((large, small));
        assert_eq!((budget.usage().held_bytes, budget.usage().waiting), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn oversized_delivery_takes_whole_budget() {
        let budget = budget(10, 8);
        let huge = budget.hold(&1, 1 << 30).now_or_never().unwrap().unwrap();
        assert_eq!(huge.bytes(), 10 << 10);
        assert!(budget.hold(&2, 1).now_or_never().is_none());
        drop(huge);
        assert!(budget.hold(&2, 1).now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn tenant_past_its_share_blocks_only_itself() {
        let budget = budget(10, 8);
        let unread = [0; 5].map(|_| budget.hold(&1, 1 << 10).now_or_never().unwrap().unwrap());
        let mut more = Box::pin(budget.hold(&1, 1 << 10));
        assert!(more.as_mut().now_or_never().is_none());
        for _ in 0..10 {
            let other = budget.hold(&2, 5 << 10).now_or_never();
            assert!(other.is_some_and(|held| held.is_ok()), "the other half is for others");
        }
        assert_eq!(budget.usage().waiting, 1);
        drop(unread);
        assert!(more.as_mut().now_or_never().is_some());
        drop(more);
        assert!(budget.0.shares.lock().is_empty(), "idle tenants are removed");
    }

    #[tokio::test(start_paused = true)]
    async fn full_queue_staggers_retry_delays() {
        let budget = budget(100, 2);
        let _held = budget.hold(&1, 100 << 10).now_or_never().unwrap().unwrap();
        let mut waiting = [0; 2].map(|_| Box::pin(budget.hold(&2, 100 << 10)));
        assert!(waiting.iter_mut().all(|delivery| delivery.as_mut().now_or_never().is_none()));
        let told = [0; 3].map(|_| budget.hold(&3, 50 << 10).now_or_never().unwrap().unwrap_err());
        assert!(told.iter().all(|refused| refused.limit == Limit::Deliveries && refused.quota.is_none()));
        // 200 KiB wait and drain at 100 KiB/s. Each rejected delivery adds half a second.
        assert_eq!(told.map(|refused| refused.retry_after.as_millis()), [2_000, 2_500, 3_000]);
        assert_eq!(budget.usage().refused, 3);

        drop(waiting);
        assert_eq!((budget.usage().waiting, budget.usage().waiting_bytes), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn drain_rate_is_measured_only_with_waiters() {
        let budget = budget(100, 1);
        let retry_after = |budget: &ByteBudget<u8>| {
            budget.hold(&6, 100 << 10).now_or_never().unwrap().unwrap_err().retry_after.as_millis()
        };
        // Idle time does not lower the rate.
        drop(budget.hold(&1, 1 << 10).now_or_never().unwrap().unwrap());
        advance(Duration::from_secs(3_600)).await;
        drop(budget.hold(&1, 1 << 10).now_or_never().unwrap().unwrap());
        assert_eq!(budget.usage().drain_bytes_per_s, 100 << 10);

        let held: Vec<_> =
            (1..=4).map(|tenant| budget.hold(&tenant, 25 << 10).now_or_never().unwrap().unwrap()).collect();
        let mut waiting = Box::pin(budget.hold(&5, 100 << 10));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert_eq!(retry_after(&budget), 1_000);
        for part in held {
            advance(Duration::from_millis(250)).await;
            drop(part);
        }
        assert_eq!(budget.usage().drain_bytes_per_s, 100 << 10, "25 KiB in each quarter of a second");
        for _ in 0..5 {
            advance(Duration::from_secs(1)).await;
            retry_after(&budget);
        }
        assert!(budget.usage().drain_bytes_per_s < 4 << 10, "nothing leaves: {:?}", budget.usage());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_drain_keeps_retry_delay_bounded() {
        let budget = budget(1 << 20, 1);
        let _held = budget.hold(&1, 1 << 30).now_or_never().unwrap().unwrap();
        let mut waiting = Box::pin(budget.hold(&2, 1 << 30));
        assert!(waiting.as_mut().now_or_never().is_none());
        for _ in 0..60 {
            advance(Duration::from_secs(1)).await;
            let refused = budget.hold(&3, 1 << 20).now_or_never().unwrap().unwrap_err();
            // The maximum drain time plus the horizon.
            assert!(refused.retry_after <= Duration::from_secs(60 + 600), "{refused:?}");
        }
    }
}
