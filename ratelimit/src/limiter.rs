//! The chain of rate limits, from the widest to the narrowest.
//!
//! [`Limiter::enter`] checks the node's total and the peer address before authentication. [`Limiter::admit`]
//! checks the project and the SDK key after it. A rejection refunds the wider limits, so that a tenant past
//! its quota does not use up the capacity of others. The peer is never refunded, because its limit bounds the
//! work of authentication.

use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use governor::nanos::Nanos;
use tokio::time::Instant;

use crate::bucket::{Bucket, Table};
use crate::quota::Quota;
use crate::rejection::{Limit, LimitError};
use crate::retry_after::RetryAfter;

/// The default quotas. `None` disables a limit.
#[derive(Clone, Debug)]
pub struct Options {
    /// All requests of this node.
    pub total: Option<Quota>,
    /// Each peer address.
    pub peer: Option<Quota>,
    /// Each project that has no override.
    pub project: Option<Quota>,
    /// Each SDK key that has no override.
    pub key: Option<Quota>,
    /// The keys tracked per limit, preallocated at 30 to 60 bytes each. Further keys share one quota.
    pub keys: usize,
}

/// No limits. Each of the three tables takes 4 MiB.
impl Default for Options {
    fn default() -> Self {
        Self { total: None, peer: None, project: None, key: None, keys: 114_688 }
    }
}

/// `P` identifies a project. `K` identifies an SDK key by its hash.
#[derive(Debug)]
pub struct Limiter<P, K> {
    start: Instant,
    retry_after: RetryAfter,
    total: SharedLimit,
    peers: KeyedLimit<Peer>,
    projects: KeyedLimit<P>,
    keys: KeyedLimit<K>,
}

impl<P: Hash + Eq, K: Hash + Eq> Limiter<P, K> {
    pub fn new(options: Options, retry_after: RetryAfter) -> Self {
        Self {
            start: Instant::now(),
            retry_after,
            total: SharedLimit::new(Limit::Total, options.total),
            peers: KeyedLimit::new(Limit::Peer, options.peer, options.keys),
            projects: KeyedLimit::new(Limit::Project, options.project, options.keys),
            keys: KeyedLimit::new(Limit::Key, options.key, options.keys),
        }
    }

    /// Charges a request before authentication.
    pub fn enter(&self, peer: Peer) -> Result<(), LimitError> {
        let now = Nanos::from(self.start.elapsed());
        self.total.take(now, &self.retry_after)?;
        self.peers.take(&peer, now, &self.retry_after).inspect_err(|_| self.total.refund())
    }

    /// Like [`enter`](Self::enter), but exempt from the total, for requests that an overloaded node must
    /// serve.
    pub fn enter_reserved(&self, peer: Peer) -> Result<(), LimitError> {
        self.peers.take(&peer, Nanos::from(self.start.elapsed()), &self.retry_after)
    }

    /// Charges an authenticated request that passed [`enter`](Self::enter).
    pub fn admit(&self, project: &P, key: &K) -> Result<(), LimitError> {
        let now = Nanos::from(self.start.elapsed());
        let admitted = self.projects.take(project, now, &self.retry_after).and_then(|()| {
            self.keys.take(key, now, &self.retry_after).inspect_err(|_| self.projects.refund(project))
        });
        admitted.inspect_err(|_| self.total.refund())
    }

    /// Like [`admit`](Self::admit), for a request that yields to the others. It leaves them half of the burst of the
    /// total and of the project, so it gets only the rate that they do not use.
    pub fn admit_yielding(&self, project: &P, key: &K) -> Result<(), LimitError> {
        let now = Nanos::from(self.start.elapsed());
        let is_low = |quota: &Quota| {
            self.projects.table.with_known(project, |bucket| bucket.is_low(quota, now)).unwrap_or(false)
        };
        let (limit, counters, quota) =
            if self.total.quota.load().is_some_and(|quota| self.total.bucket.is_low(&quota, now)) {
                (Limit::Total, &self.total.counters, None)
            } else if let Some(quota) = self.projects.quota_of(project).filter(is_low) {
                (Limit::Project, &self.projects.counters, Some(quota))
            } else {
                return self.admit(project, key);
            };
        self.total.refund();
        let delay = self.retry_after.between(Duration::from_millis(500), Duration::from_secs(2));
        counters.count(Err(LimitError::new(limit, delay, quota)))
    }

    /// Replaces the default quotas. The tables keep their size.
    pub fn set_defaults(&self, options: &Options) {
        self.total.quota.store(Arc::new(options.total));
        self.peers.set_default(options.peer);
        self.projects.set_default(options.project);
        self.keys.set_default(options.key);
    }

    /// Replaces all project overrides. Spent tokens stay spent, up to an empty bucket of the new quota plus
    /// one second, so that a raised quota takes effect at once.
    pub fn set_project_overrides(&self, overrides: HashMap<P, Quota>) {
        self.projects.set_overrides(Arc::new(overrides));
    }

    pub fn set_key_overrides(&self, overrides: HashMap<K, Quota>) {
        self.keys.set_overrides(Arc::new(overrides));
    }

    /// The counters of all limits, in the order of the chain.
    pub fn counts(&self) -> [(Limit, Counts); 4] {
        [
            (Limit::Total, self.total.counts()),
            (Limit::Peer, self.peers.counts()),
            (Limit::Project, self.projects.counts()),
            (Limit::Key, self.keys.counts()),
        ]
    }
}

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
struct SharedLimit {
    limit: Limit,
    quota: ArcSwap<Option<Quota>>,
    bucket: Bucket,
    counters: Counters,
}

impl SharedLimit {
    fn new(limit: Limit, quota: Option<Quota>) -> Self {
        Self {
            limit,
            quota: ArcSwap::from_pointee(quota),
            bucket: Bucket::default(),
            counters: Counters::default(),
        }
    }

    fn take(&self, now: Nanos, retry_after: &RetryAfter) -> Result<(), LimitError> {
        let Some(quota) = **self.quota.load() else { return Ok(()) };
        let decision = self.bucket.take(&quota, now, retry_after);
        self.counters.count(decision.map_err(|delay| LimitError::new(self.limit, delay, None)))
    }

    fn refund(&self) {
        if let Some(quota) = **self.quota.load() {
            self.bucket.refund(&quota);
            self.counters.given_back.fetch_add(1, Relaxed);
        }
    }

    fn counts(&self) -> Counts {
        self.counters.read(0)
    }
}

/// A limit with one bucket per key.
#[derive(Debug)]
struct KeyedLimit<K> {
    limit: Limit,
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

impl<K: Hash + Eq> KeyedLimit<K> {
    fn new(limit: Limit, quota: Option<Quota>, keys: usize) -> Self {
        Self {
            limit,
            quotas: ArcSwap::from_pointee(Quotas { default: quota, overrides: Arc::default() }),
            table: Table::new(keys),
            overflow: Bucket::default(),
            counters: Counters::default(),
        }
    }

    fn set_default(&self, default: Option<Quota>) {
        self.quotas.rcu(|old| Quotas { default, overrides: old.overrides.clone() });
    }

    fn set_overrides(&self, overrides: Arc<HashMap<K, Quota>>) {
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

    fn take(&self, key: &K, now: Nanos, retry_after: &RetryAfter) -> Result<(), LimitError> {
        let Some(quota) = self.quota_of(key) else { return Ok(()) };
        let decision =
            self.table.with(key, now, |bucket| bucket.take(&quota, now, retry_after)).unwrap_or_else(|| {
                self.counters.overflowed.fetch_add(1, Relaxed);
                self.overflow.take(&self.quotas.load().default.unwrap_or(quota), now, retry_after)
            });
        self.counters.count(
            decision
                .map_err(|delay| LimitError::new(self.limit, delay, Some(quota)).of(crate::Demand::Heavy)),
        )
    }

    /// The overflow bucket is never refunded.
    fn refund(&self, key: &K) {
        if let Some(quota) = self.quota_of(key) {
            self.table.with_known(key, |bucket| bucket.refund(&quota));
            self.counters.given_back.fetch_add(1, Relaxed);
        }
    }

    fn counts(&self) -> Counts {
        self.counters.read(self.table.len())
    }
}

/// The unit of the peer limit: an IPv4 address, or an IPv6 /64, because one customer controls a whole /64.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Peer {
    /// Includes IPv4-mapped IPv6 addresses.
    V4([u8; 4]),
    V6([u8; 8]),
    /// Connections without an address share one quota, so that a missing address does not lift the limit.
    Unknown,
}

impl From<IpAddr> for Peer {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::V4(address.octets()),
            IpAddr::V6(address) => {
                let [a, b, c, d, e, f, g, h, ..] = address.octets();
                Self::V6([a, b, c, d, e, f, g, h])
            }
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::V4(octets) => Ipv4Addr::from(*octets).fmt(f),
            Self::V6(half) => {
                let mut octets = [0; 16];
                octets[..8].copy_from_slice(half);
                write!(f, "{}/64", Ipv6Addr::from(octets))
            }
            Self::Unknown => f.write_str("unknown"),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn peer_groups_ipv6_by_prefix() {
        for (address, shown) in [
            ("192.0.2.7", "192.0.2.7"),
            ("::ffff:192.0.2.7", "192.0.2.7"),
            ("2001:db8:1:2::1", "2001:db8:1:2::/64"),
            ("2001:db8:1:2:ffff::9", "2001:db8:1:2::/64"),
            ("2001:db8:1:3::1", "2001:db8:1:3::/64"),
        ] {
            assert_eq!(Peer::from(address.parse::<IpAddr>().unwrap()).to_string(), shown);
        }
    }
}
