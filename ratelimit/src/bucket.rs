//! Token buckets, and a bounded table of them.
//!
//! governor does the arithmetic (the generic cell rate algorithm). A bucket stores only governor's one
//! number and the quota that it is for, so that many buckets fit into a table, each under its own quota.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use foldhash::fast::FixedState;
use foldhash::quality::RandomState;
use governor::RateLimiter;
use governor::clock::Clock;
use governor::middleware::NoOpMiddleware;
use governor::nanos::Nanos;
use governor::state::{NotKeyed, StateStore};
use parking_lot::{Mutex, MutexGuard};

use crate::quota::Quota;

type Governor<'a> = RateLimiter<NotKeyed, Store<'a>, Reading, NoOpMiddleware<Nanos>>;

/// A new bucket is full.
#[derive(Debug, Default)]
pub(crate) struct Bucket {
    /// The time at which the bucket is full again.
    refilled_at: AtomicU64,
    /// [`Quota::fill`] of the last quota, which shows that an operator has changed it.
    fill: AtomicU64,
}

/// On which terms a request takes a token.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience {
    /// It takes a token that arrives within this time.
    Waits(Duration),
    /// It leaves the tokens of this time to others, and at most half of the burst.
    Leaves(Duration),
}

impl Bucket {
    /// Takes a token if half of the burst remains.
    pub(crate) fn take_spare(&self, quota: &Quota, now: Nanos) -> bool {
        self.follow(quota, now);
        let owed = self.refilled_at.load(Relaxed).saturating_sub(now.as_u64());
        owed + nanos(quota.interval()) <= nanos(quota.fill()) / 2 && self.check(quota, now).is_ok()
    }

    /// Takes a token, and returns the wait for it. The error is the time from which the terms can be met.
    pub(crate) fn take(&self, quota: &Quota, now: Nanos, patience: Patience) -> Result<Duration, Nanos> {
        self.follow(quota, now);
        match patience {
            Patience::Waits(most) => match self.check(quota, now) {
                Ok(()) => Ok(Duration::ZERO),
                Err(next) if next > now + most => Err(next),
                Err(next) => self.check(quota, next).map(|()| next.saturating_sub(now).into()),
            },
            Patience::Leaves(time) => {
                let usable = (quota.fill() - time.min(quota.fill() / 2)).saturating_sub(quota.interval());
                match Nanos::new(self.refilled_at.load(Relaxed).saturating_sub(nanos(usable))) {
                    next if next > now => Err(next),
                    _ => self.check(quota, now).map(|()| Duration::ZERO),
                }
            }
        }
    }

    /// Takes a token at `time`, or returns when the next one arrives.
    fn check(&self, quota: &Quota, time: Nanos) -> Result<(), Nanos> {
        // governor measures time from the creation of a limiter. This one lives for one decision, so its
        // clock reads zero at creation and `time` afterwards.
        let limiter = Governor::new(quota.governor(), Store(self), Reading::default());
        limiter.clock().0.set(time);
        limiter.check().map_err(|refused| refused.earliest_possible())
    }

    /// Caps debt from a slower quota at one empty bucket, so that a raised quota takes effect at once.
    fn follow(&self, quota: &Quota, now: Nanos) {
        let fill = nanos(quota.fill());
        if self.fill.load(Relaxed) != fill {
            self.fill.store(fill, Relaxed);
            self.refilled_at.fetch_min(now.as_u64() + fill, Relaxed);
        }
    }

    /// Undoes one [`take`](Self::take) under the same quota.
    pub(crate) fn refund(&self, quota: &Quota) {
        let interval = nanos(quota.interval());
        // Relaxed here and below: the number guards no other memory.
        let undo = |until: u64| Some(until.saturating_sub(interval));
        let _ = self.refilled_at.fetch_update(Relaxed, Relaxed, undo);
    }

    /// Whether the bucket is not full. Evicting it would then give its key free tokens.
    pub(crate) fn owes(&self, now: Nanos) -> bool {
        self.refilled_at.load(Relaxed) > now.as_u64()
    }
}

fn nanos(time: Duration) -> u64 {
    Nanos::from(time).as_u64()
}

/// A fixed clock reading, shared by all limits that a request passes.
#[derive(Default)]
struct Reading(Cell<Nanos>);

impl Clock for Reading {
    type Instant = Nanos;

    fn now(&self) -> Nanos {
        self.0.get()
    }
}

/// Adapts a bucket to governor.
struct Store<'a>(&'a Bucket);

impl StateStore for Store<'_> {
    type Key = NotKeyed;

    fn measure_and_replace<T, F, E>(&self, _: &NotKeyed, decide: F) -> Result<T, E>
    where
        F: Fn(Option<Nanos>) -> Result<(T, Nanos), E>,
    {
        let number = &self.0.refilled_at;
        let mut before = number.load(Relaxed);
        loop {
            let (decision, after) = decide(Some(before.into()))?;
            match number.compare_exchange_weak(before, after.into(), Relaxed, Relaxed) {
                Ok(_) => return Ok(decision),
                Err(now) => before = now,
            }
        }
    }
}

/// Enough shards that threads seldom contend for a lock.
const SHARDS: usize = 64;

/// Keeps the table below a gigabyte, whatever the configuration says.
const MAX_KEYS_PER_SHARD: usize = 1 << 18;

/// The minimum time between sweeps of a full shard, so that a flood of new keys causes few sweeps.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// A bounded map of buckets. Only full buckets are evicted, which their keys cannot notice.
///
/// Only a 64-bit hash of each key is stored: with 100,000 keys, one in three billion tables has a collision.
/// The hash is randomly seeded, so that a client cannot choose a victim to collide with. It need not resist
/// long analysis, because a collision only shares a quota.
#[derive(Debug)]
pub(crate) struct Table {
    shards: Box<[Mutex<Shard>]>,
    hasher: RandomState,
}

impl Table {
    /// Preallocates `keys` buckets, rounded up to a multiple of the shards.
    pub(crate) fn new(keys: usize) -> Self {
        let capacity = keys.div_ceil(SHARDS).clamp(1, MAX_KEYS_PER_SHARD);
        let shard = || Shard {
            buckets: HashMap::with_capacity_and_hasher(capacity, FixedState::default()),
            capacity,
            sweep_at: Nanos::new(0),
        };
        Self { shards: (0..SHARDS).map(|_| Mutex::new(shard())).collect(), hasher: RandomState::default() }
    }

    /// Runs `act` on the key's bucket, creating it if needed. `None` if the table is full.
    pub(crate) fn with<R>(&self, key: &impl Hash, now: Nanos, act: impl FnOnce(&Bucket) -> R) -> Option<R> {
        let (mut shard, hash) = self.shard(key);
        shard.has_slot(hash, now).then(|| act(shard.buckets.entry(hash).or_default()))
    }

    /// Runs `act` on the key's bucket, if it exists.
    pub(crate) fn with_known<R>(&self, key: &impl Hash, act: impl FnOnce(&Bucket) -> R) -> Option<R> {
        let (shard, hash) = self.shard(key);
        shard.buckets.get(&hash).map(act)
    }

    pub(crate) fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().buckets.len()).sum()
    }

    fn shard(&self, key: &impl Hash) -> (MutexGuard<'_, Shard>, u64) {
        let hash = self.hasher.hash_one(key);
        (self.shards[hash as usize % SHARDS].lock(), hash)
    }
}

#[derive(Debug)]
struct Shard {
    buckets: HashMap<u64, Bucket, FixedState>,
    capacity: usize,
    /// The earliest time of the next sweep.
    sweep_at: Nanos,
}

impl Shard {
    /// Whether the key has a bucket or can get one.
    fn has_slot(&mut self, hash: u64, now: Nanos) -> bool {
        if self.buckets.len() < self.capacity || self.buckets.contains_key(&hash) {
            return true;
        }
        if now >= self.sweep_at {
            self.buckets.retain(|_, bucket| bucket.owes(now));
            self.sweep_at = now + Nanos::from(SWEEP_INTERVAL);
        }
        self.buckets.len() < self.capacity
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::HashSet;
    use std::ops::Range;

    use proptest::prelude::*;

    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const AT_ONCE: Patience = Patience::Waits(Duration::ZERO);

    fn quota(rate_per_s: f64, burst: i64) -> Quota {
        Quota::new(rate_per_s, burst).unwrap()
    }

    fn taken(bucket: &Bucket, quota: &Quota, at: u64) -> usize {
        (0..1_000).take_while(|_| bucket.take(quota, Nanos::new(at), AT_ONCE).is_ok()).count()
    }

    #[test]
    fn bucket_allows_burst_then_rate() {
        let (bucket, quota) = (Bucket::default(), quota(10.0, 5));
        assert_eq!(taken(&bucket, &quota, 0), 5);
        assert_eq!(taken(&bucket, &quota, SECOND / 10 - 1), 0);
        assert_eq!(taken(&bucket, &quota, SECOND / 10), 1);
        assert_eq!(taken(&bucket, &quota, SECOND * 3 / 10), 2);
        assert!(bucket.owes(Nanos::new(SECOND * 8 / 10 - 1)));
        assert!(!bucket.owes(Nanos::new(SECOND * 8 / 10)));
        assert_eq!(taken(&bucket, &quota, 1_000 * SECOND), 5);
    }

    #[test]
    fn bucket_refund_restores_only_refunded_tokens() {
        let (bucket, quota) = (Bucket::default(), quota(1.0, 3));
        assert_eq!(taken(&bucket, &quota, SECOND), 3);
        bucket.refund(&quota);
        bucket.refund(&quota);
        assert_eq!(taken(&bucket, &quota, SECOND), 2);
    }

    #[test]
    fn bucket_applies_new_quota_at_once() {
        let bucket = Bucket::default();
        let (slow, fast) = (quota(0.01, 10), quota(100.0, 10));
        assert_eq!(taken(&bucket, &slow, 0), 10);
        assert_eq!(taken(&bucket, &fast, 0), 0, "a raised limit starts with an empty bucket, not a full one");
        assert_eq!(taken(&bucket, &fast, SECOND), 10);
        assert_eq!(taken(&bucket, &slow, SECOND), 9, "a lowered one counts what was just spent");
    }

    /// Whether a token was available. `None` if the table is full.
    fn take(table: &Table, key: u32, at: u64) -> Option<bool> {
        let quota = Quota::new(1.0, 2).unwrap();
        let now = Nanos::new(at);
        table.with(&key, now, |bucket| bucket.take(&quota, now, AT_ONCE).is_ok())
    }

    fn known(table: &Table, keys: Range<u32>) -> usize {
        keys.filter(|key| table.with_known(key, |_| ()).is_some()).count()
    }

    #[test]
    fn table_evicts_only_full_buckets() {
        let table = Table::new(1_024);
        (0..10_000).for_each(|key| _ = take(&table, key, 0));
        assert_eq!(table.len(), 1_024);
        assert_eq!(take(&table, 99_999, SECOND - 1), None, "every place is taken by a key that owes");
        (20_000..20_200).for_each(|key| _ = take(&table, key, 3 * SECOND));
        assert_eq!(known(&table, 20_000..20_200), 200);
        assert!(known(&table, 0..10_000) < 512, "{}", known(&table, 0..10_000));
    }

    proptest! {
        /// Compares with a table that never fills.
        #[test]
        fn table_eviction_changes_no_decision(steps in prop::collection::vec((0u32..400, 0u64..SECOND / 20), 1..1_000)) {
            let (small, large) = (Table::new(SHARDS), Table::new(SHARDS * 400));
            let mut turned_away = HashSet::new();
            let mut now = 0;
            for (key, passed) in steps {
                now += passed;
                // A key that found no slot has a different history in the two tables.
                if turned_away.contains(&key) {
                    continue;
                }
                match take(&small, key, now) {
                    Some(taken) => prop_assert_eq!(Some(taken), take(&large, key, now)),
                    None => _ = turned_away.insert(key),
                }
                prop_assert!(small.len() <= SHARDS);
            }
        }
    }
}
