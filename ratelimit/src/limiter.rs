//! The chain of limits, from the widest to the narrowest.
//!
//! Before anybody knows who is asking: the node's total, then the peer address ([`Limits::enter`]). After: the project,
//! then the SDK key ([`Limits::admit`]). When a narrow limit refuses, the wider ones are given back what they had
//! charged, so a tenant past its own limit costs nobody else any of theirs. The peer alone pays for every attempt: its
//! limit is there to bound the work of finding out who is asking.

use std::collections::HashMap;
use std::hash::Hash;

use crate::clock::{Clock, MonotonicClock, Stopwatch};
use crate::comeback::Comeback;
use crate::level::{Counts, Keyed, Shared};
use crate::peer::Peer;
use crate::quota::Quota;
use crate::refused::{Limit, Refused};

/// What each limit allows, and how many keys are remembered. `None` switches a limit off.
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
    /// Keys per limit that may owe something at the same time. The memory for them is set aside at the start: 30 to
    /// 60 bytes for each. Past them, keys without a place share one quota.
    pub keys: usize,
}

/// All switched off, and room for a hundred thousand clients at once and some, in 4 MiB for each of three limits.
impl Default for Options {
    fn default() -> Self {
        Self { total: None, peer: None, project: None, key: None, keys: 114_688 }
    }
}

/// Decides who is served. `P` names a project, `K` an SDK key (its hash, not its text).
#[derive(Debug)]
pub struct Limits<P, K, C: Clock = MonotonicClock> {
    time: Stopwatch<C>,
    comeback: Comeback,
    total: Shared,
    peers: Keyed<Peer>,
    projects: Keyed<P>,
    keys: Keyed<K>,
}

impl<P: Hash + Eq, K: Hash + Eq, C: Clock> Limits<P, K, C> {
    /// Nobody has spent anything yet.
    pub fn new(options: Options, clock: C, comeback: Comeback) -> Self {
        Self {
            time: Stopwatch::new(clock),
            comeback,
            total: Shared::new(Limit::Total, options.total),
            peers: Keyed::new(Limit::Peer, options.peer, options.keys),
            projects: Keyed::new(Limit::Project, options.project, options.keys),
            keys: Keyed::new(Limit::Key, options.key, options.keys),
        }
    }

    /// A request from this address, before anybody knows who asks.
    pub fn enter(&self, peer: Peer) -> Result<(), Refused> {
        let now = self.time.elapsed();
        self.total.take(now, &self.comeback)?;
        self.peers.take(&peer, now, &self.comeback).inspect_err(|_| self.total.give_back())
    }

    /// Like [`enter`](Self::enter), but apart from the total: for the few whom a full node must hear all the same.
    pub fn enter_reserved(&self, peer: Peer) -> Result<(), Refused> {
        self.peers.take(&peer, self.time.elapsed(), &self.comeback)
    }

    /// The same request, once it is known whose it is. Only for requests that [`enter`](Self::enter) let in.
    pub fn admit(&self, project: &P, key: &K) -> Result<(), Refused> {
        let now = self.time.elapsed();
        let admitted = self.projects.take(project, now, &self.comeback).and_then(|()| {
            self.keys.take(key, now, &self.comeback).inspect_err(|_| self.projects.give_back(project))
        });
        admitted.inspect_err(|_| self.total.give_back())
    }

    /// From now on these projects have quotas of their own, and all others the common one. What anybody has spent
    /// stays spent, but counts as an empty bucket of the new quota and a second at most: a raised one helps at once.
    pub fn set_project_overrides(&self, overrides: HashMap<P, Quota>) {
        self.projects.set_overrides(overrides);
    }

    /// The same for SDK keys.
    pub fn set_key_overrides(&self, overrides: HashMap<K, Quota>) {
        self.keys.set_overrides(overrides);
    }

    /// What a project may ask now; `None` for whatever it likes.
    pub fn project_quota(&self, project: &P) -> Option<Quota> {
        self.projects.quota_of(project)
    }

    /// What an SDK key may ask now; `None` for whatever it likes.
    pub fn key_quota(&self, key: &K) -> Option<Quota> {
        self.keys.quota_of(key)
    }

    /// What each limit has decided, in the order in which a request meets them.
    pub fn counts(&self) -> [(Limit, Counts); 4] {
        [
            (Limit::Total, self.total.counts()),
            (Limit::Peer, self.peers.counts()),
            (Limit::Project, self.projects.counts()),
            (Limit::Key, self.keys.counts()),
        ]
    }
}
