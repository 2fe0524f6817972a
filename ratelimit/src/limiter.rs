//! The chain of limits: load shedding, then the rates of the node, the address, the project and the key.
//!
//! A request takes a token from each bucket. While a bucket is more than half full, that is all. Below that,
//! `fair_share` gives the request a priority, which says how long it may wait for a token.
//! A refusal refunds the wider limits, so that a client past its quota does not use up the capacity of others.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash};
use std::sync::Arc;
use std::time::Duration;

use foldhash::quality::RandomState;
use governor::nanos::Nanos;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::bucket::{Bucket, Patience};
use crate::fair_share::{FairShares, Path, Priority};
use crate::peer::Peer;
use crate::quota::Quota;
use crate::rates::{Counts, KeyedRate, SharedRate};
use crate::rejection::{Demand, Limit, LimitError};
use crate::request::{Load, Purpose, Request, Sender};
use crate::retry_after::RetryAfter;

/// The wait at the highest priority. It bounds the queue of each limit, and Statsig's SDKs wait as long for their start.
pub const MAX_WAIT: Duration = Duration::from_secs(3);

/// A client that is this many requests ahead of the others is heavy, however large the quota is.
const MAX_ALLOWANCE: f64 = 200.0;

/// From this pressure on, the node notes which clients are heavy.
const WATCHED_PRESSURE: f64 = 0.5;

/// About the time to work off the backlog, with jitter.
const SHED_RETRY_AFTER: (Duration, Duration) = (Duration::from_millis(500), Duration::from_millis(2_000));

/// A limit lends ten seconds of its rate in one spike, and at least the lists of one client.
const LENT_SECONDS: f64 = 10.0;
const MIN_LOANS: u32 = 100;
const LOANS_WHEN_SHEDDING: u32 = 10_000;

/// A response of this size weighs as much as one more request.
const BYTES_PER_REQUEST: u64 = 64 << 10;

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

/// `N` names a project or an environment. `K` identifies a key or token by its hash.
#[derive(Debug)]
pub struct Limiter<N, K> {
    start: Instant,
    retry_after: RetryAfter,
    total: SharedRate,
    peers: KeyedRate<(Peer, Option<K>)>,
    projects: KeyedRate<N>,
    keys: KeyedRate<K>,
    shares: Mutex<FairShares>,
    hasher: RandomState,
}

/// An admitted request.
#[derive(Debug, Default)]
pub struct Turn {
    /// The request must wait this long for its tokens.
    pub wait: Duration,
    /// Its tenants at each limit that runs low.
    paths: Vec<Path>,
    /// The limits that it exceeds by a loan.
    lenders: Vec<Limit>,
}

impl<N: Hash + Eq, K: Hash + Eq + Copy> Limiter<N, K> {
    pub fn new(options: Options, retry_after: RetryAfter) -> Self {
        Self {
            start: Instant::now(),
            retry_after,
            total: SharedRate::new(options.total),
            peers: KeyedRate::new(options.peer, options.keys),
            projects: KeyedRate::new(options.project, options.keys),
            keys: KeyedRate::new(options.key, options.keys),
            shares: Mutex::default(),
            hasher: RandomState::default(),
        }
    }

    /// Charges a request to all its limits, or to none.
    pub fn admit(&self, request: &Request<'_, N, K>) -> Result<Turn, LimitError> {
        let limits = request.limits();
        let now = Nanos::from(self.start.elapsed());
        let mut turn = Turn::default();
        if let Load::Pressure(pressure @ WATCHED_PRESSURE..) = request.load {
            self.shed(request, pressure, now, &mut turn)?;
        }
        for (passed, limit) in limits.iter().enumerate() {
            if let Err(refused) = self.take(*limit, request, now, &mut turn) {
                let paid = limits[..passed].iter().filter(|limit| !turn.lenders.contains(limit));
                paid.for_each(|limit| self.refund(*limit, request));
                return Err(refused);
            }
        }
        self.charge(&turn, 1);
        Ok(turn)
    }

    /// Adds the size of a response to its client's share. Quotas count only requests.
    pub fn weigh(&self, turn: &Turn, response_bytes: u64) {
        self.charge(turn, response_bytes / BYTES_PER_REQUEST);
    }

    fn charge(&self, turn: &Turn, weight: u64) {
        if weight == 0 {
            return;
        }
        for path in turn.paths.iter() {
            self.shares.lock().charge(path, weight as f64);
        }
    }

    fn take(
        &self,
        limit: Limit,
        request: &Request<'_, N, K>,
        now: Nanos,
        turn: &mut Turn,
    ) -> Result<(), LimitError> {
        let decide = |bucket: &Bucket, quota: &Quota| {
            if bucket.take_spare(quota, now) {
                Ok(())
            } else {
                self.share(limit, request, bucket, quota, now, turn)
            }
        };
        match (limit, &request.sender) {
            (Limit::Total, _) => self.total.take(decide),
            (Limit::Project, Sender::Key { project, .. }) => self.projects.take(project, now, decide),
            (Limit::Key, Sender::Key { key, .. }) => self.keys.take(key, now, decide),
            _ => self.peers.take(&address(request), now, decide),
        }
    }

    fn refund(&self, limit: Limit, request: &Request<'_, N, K>) {
        match (limit, &request.sender) {
            (Limit::Total, _) => self.total.refund(),
            (Limit::Project, Sender::Key { project, .. }) => self.projects.refund(project),
            _ => self.peers.refund(&address(request)),
        }
    }

    /// Decides by fair shares, because the bucket runs low.
    #[cold]
    fn share(
        &self,
        limit: Limit,
        request: &Request<'_, N, K>,
        bucket: &Bucket,
        quota: &Quota,
        now: Nanos,
        turn: &mut Turn,
    ) -> Result<(), LimitError> {
        // At most half of the burst, so that a client that empties the bucket by itself has no credit left.
        let allowance = quota.rate_per_s().clamp(1.0, MAX_ALLOWANCE).min(f64::from(quota.burst()) / 2.0);
        let path = self.path(limit, request, allowance);
        let mut shares = self.shares.lock();
        let (Priority(priority), demand) = shares.judge(&path, now);
        let patience = match MAX_WAIT.mul_f64(priority.abs()) {
            time if priority < 0.0 => Patience::Leaves(time),
            time => Patience::Waits(time),
        };
        let loans = MIN_LOANS.max((quota.rate_per_s() * LENT_SECONDS) as u32);
        match bucket.take(quota, now, patience) {
            Ok(wait) => turn.wait = turn.wait.max(wait),
            Err(_) if request.purpose == Purpose::IdList && shares.lend(&path, loans) => {
                turn.lenders.push(limit);
            }
            Err(earliest) => {
                let retries = shares.refuse(&path, demand, now);
                let delay = self.retry_after.next(retries, earliest, quota.interval().into(), now);
                let shown = (limit != Limit::Total).then_some(*quota);
                return Err(LimitError::new(limit, delay, shown).of(reported(request, demand)));
            }
        }
        turn.paths.push(path);
        Ok(())
    }

    /// Sheds the heaviest client at the threshold, a new client of its key at twice, and all at three times that lag.
    #[cold]
    fn shed(
        &self,
        request: &Request<'_, N, K>,
        pressure: f64,
        now: Nanos,
        turn: &mut Turn,
    ) -> Result<(), LimitError> {
        let path = self.path(Limit::Pressure, request, MAX_ALLOWANCE);
        let mut shares = self.shares.lock();
        let (Priority(priority), demand) = shares.judge(&path, now);
        if pressure < 1.0 + 2.0 * priority
            || (request.purpose == Purpose::IdList && shares.lend(&path, LOANS_WHEN_SHEDDING))
        {
            turn.paths.push(path);
            return Ok(());
        }
        shares.refuse(&path, demand, now);
        let (shortest, longest) = SHED_RETRY_AFTER;
        let delay = self.retry_after.between(shortest, longest);
        Err(LimitError::new(Limit::Pressure, delay, None).of(reported(request, demand)))
    }

    /// The tenants that share `limit`, down to the client.
    fn path(&self, limit: Limit, request: &Request<'_, N, K>, allowance: f64) -> Path {
        let hash = &self.hasher;
        let peer = hash.hash_one(request.peer);
        let (all, yields) = match &request.sender {
            Sender::Key { project, environment, key, is_public } => (
                vec![hash.hash_one(project), hash.hash_one(environment), hash.hash_one(key), peer],
                *is_public,
            ),
            Sender::Token(token) => (vec![hash.hash_one(token), peer], false),
            Sender::Probe => (vec![0, peer], false),
            Sender::Keyless => (vec![1, peer], true),
        };
        let credential = all.len() - 2;
        let (owner, members) = match limit {
            Limit::Peer => (hash.hash_one(address(request)), &all[credential..=credential]),
            Limit::Project => (all[0], &all[1..]),
            Limit::Key => (all[credential], &all[credential + 1..]),
            _ => (0, &all[..]),
        };
        let limit = hash.hash_one((limit, owner));
        let below = |parent: &mut u64, member: &u64| {
            *parent = hash.hash_one((*parent, member));
            Some(*parent)
        };
        let tenants: Vec<_> = members.iter().scan(limit, below).collect();
        // The clients of one key or address have no tenant above them that could exceed its share.
        Path { limit, yields: yields && tenants.len() > 1, tenants, allowance }
    }

    /// Replaces the default quotas. The tables keep their size.
    pub fn set_defaults(&self, options: &Options) {
        self.total.set(options.total);
        self.peers.set_default(options.peer);
        self.projects.set_default(options.project);
        self.keys.set_default(options.key);
    }

    /// Replaces all project overrides. Spent tokens stay spent, up to an empty bucket of the new quota, so that a
    /// raised quota takes effect at once.
    pub fn set_project_overrides(&self, overrides: HashMap<N, Quota>) {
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

    /// The tenants whose shares the node remembers.
    pub fn tenants(&self) -> usize {
        self.shares.lock().len()
    }
}

/// The owner of the bucket of an address.
fn address<N, K: Copy>(request: &Request<'_, N, K>) -> (Peer, Option<K>) {
    match request.sender {
        Sender::Token(token) => (request.peer, Some(token)),
        Sender::Key { .. } | Sender::Probe | Sender::Keyless => (request.peer, None),
    }
}

/// A request without a valid key is no victim, because it would have failed anyway.
fn reported<N, K>(request: &Request<'_, N, K>, demand: Demand) -> Demand {
    if matches!(request.sender, Sender::Keyless) { Demand::Heavy } else { demand }
}
