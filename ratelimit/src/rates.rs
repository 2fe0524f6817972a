//! The buckets of one rate limit, with their quotas and counters.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use arc_swap::ArcSwap;
use governor::nanos::Nanos;

use crate::bucket::{Bucket, Table};
use crate::quota::Quota;
use crate::rejection::LimitError;

/// A limit's decisions since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub admitted: u64,
    pub refused: u64,
    /// Admitted requests that were refunded because a narrower limit rejected them.
    pub given_back: u64,
    /// Decisions of the overflow bucket.
    pub overflowed: u64,
    /// Keys that have a bucket now.
    pub keys: usize,
}

#[derive(Debug, Default)]
struct Counters {
    admitted: AtomicU64,
    refused: AtomicU64,
    given_back: AtomicU64,
    overflowed: AtomicU64,
}

impl Counters {
    fn count(&self, decision: Result<(), LimitError>) -> Result<(), LimitError> {
        let counter = if decision.is_ok() { &self.admitted } else { &self.refused };
        counter.fetch_add(1, Relaxed);
        decision
    }

    fn read(&self, keys: usize) -> Counts {
        Counts {
            admitted: self.admitted.load(Relaxed),
            refused: self.refused.load(Relaxed),
            given_back: self.given_back.load(Relaxed),
            overflowed: self.overflowed.load(Relaxed),
            keys,
        }
    }
}

/// A limit that all requests share.
#[derive(Debug)]
pub(crate) struct SharedRate {
    quota: ArcSwap<Option<Quota>>,
    bucket: Bucket,
    counters: Counters,
}

impl SharedRate {
    pub(crate) fn new(quota: Option<Quota>) -> Self {
        Self { quota: ArcSwap::from_pointee(quota), bucket: Bucket::default(), counters: Counters::default() }
    }

    pub(crate) fn set(&self, quota: Option<Quota>) {
        self.quota.store(Arc::new(quota));
    }

    /// Counts what `decide` does with the bucket.
    pub(crate) fn take(
        &self,
        decide: impl FnOnce(&Bucket, &Quota) -> Result<(), LimitError>,
    ) -> Result<(), LimitError> {
        let Some(quota) = **self.quota.load() else { return Ok(()) };
        self.counters.count(decide(&self.bucket, &quota))
    }

    pub(crate) fn refund(&self) {
        if let Some(quota) = **self.quota.load() {
            self.bucket.refund(&quota);
            self.counters.given_back.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counters.read(0)
    }
}

/// A limit with one bucket per key.
#[derive(Debug)]
pub(crate) struct KeyedRate<K> {
    quotas: ArcSwap<Quotas<K>>,
    table: Table,
    /// Keys that do not fit into the table share this bucket, with the quota of one key.
    overflow: Bucket,
    counters: Counters,
}

#[derive(Debug)]
struct Quotas<K> {
    default: Option<Quota>,
    overrides: Arc<HashMap<K, Quota>>,
}

impl<K: Hash + Eq> KeyedRate<K> {
    pub(crate) fn new(quota: Option<Quota>, keys: usize) -> Self {
        Self {
            quotas: ArcSwap::from_pointee(Quotas { default: quota, overrides: Arc::default() }),
            table: Table::new(keys),
            overflow: Bucket::default(),
            counters: Counters::default(),
        }
    }

    pub(crate) fn set_default(&self, default: Option<Quota>) {
        self.quotas.rcu(|old| Quotas { default, overrides: old.overrides.clone() });
    }

    pub(crate) fn set_overrides(&self, overrides: Arc<HashMap<K, Quota>>) {
        self.quotas.rcu(|old| Quotas { default: old.default, overrides: overrides.clone() });
    }

    fn quota_of(&self, key: &K) -> Option<Quota> {
        let Quotas { default, overrides } = &**self.quotas.load();
        // Most clusters have no overrides. This saves them a hash.
        if overrides.is_empty() {
            return *default;
        }
        overrides.get(key).copied().or(*default)
    }

    /// Counts what `decide` does with the key's bucket.
    pub(crate) fn take(
        &self,
        key: &K,
        now: Nanos,
        mut decide: impl FnMut(&Bucket, &Quota) -> Result<(), LimitError>,
    ) -> Result<(), LimitError> {
        let Some(quota) = self.quota_of(key) else { return Ok(()) };
        let decision = self.table.with(key, now, |bucket| decide(bucket, &quota)).unwrap_or_else(|| {
            self.counters.overflowed.fetch_add(1, Relaxed);
            decide(&self.overflow, &self.quotas.load().default.unwrap_or(quota))
        });
        self.counters.count(decision)
    }

    /// The overflow bucket is never refunded.
    pub(crate) fn refund(&self, key: &K) {
        if let Some(quota) = self.quota_of(key) {
            self.table.with_known(key, |bucket| bucket.refund(&quota));
            self.counters.given_back.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counters.read(self.table.len())
    }
}
