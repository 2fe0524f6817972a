//! The rule by which clients share a limit that runs low: the heaviest is refused first.
//!
//! A request belongs to a path of tenants, such as project, environment, key and client. Among the members of one
//! parent, the tenant that was served most is in front. Every other tenant has a **credit**: how far it is behind.
//! The credits along the path add up to the request's [`Priority`].
//!
//! A client in a loop is in front, so it gets only what is left over. A client that polls is far behind, and goes
//! first. Two loops stay level, so they get equal parts. This is max-min fairness at each level.
//!
//! A tenant saves up at most one **allowance** of credit, so that a quiet past buys no flood. A key's addresses
//! therefore add at most one allowance, however many they are, and the keys beside it make up for that.

use std::collections::HashMap;
use std::mem;
use std::time::Duration;

use foldhash::fast::FixedState;
use governor::nanos::Nanos;

use crate::rejection::Demand;
use crate::retry_after::RetryQueue;

/// A tenant that is being refused saves up this many allowances, so that it can outbid all levels below a rival.
const ALLOWANCES_WHEN_REFUSED: f64 = 16.0;

/// A tenant counts as being refused for this long. A client that obeys `Retry-After` returns later.
const REFUSED_FOR: Duration = Duration::from_secs(1);

/// The credit of a client that is being refused counts this much, so that new loops fall behind at once.
const IMPATIENT: f64 = 0.25;

/// What a public key above its share loses, in allowances. It is more than the credit of a new client.
const YIELDED: f64 = 1.25;

/// A tenant is forgotten after one or two generations without a request. It then counts as light.
const GENERATION: Duration = Duration::from_secs(10);

/// Each generation takes at most 3.2 MB. A flood of addresses only ends it sooner, and a loop stays known.
const TENANTS_PER_GENERATION: usize = 57_000;

/// The ID lists that one client can borrow. SDKs ask for the index, and for each list.
const MAX_LOANS_PER_CLIENT: u32 = 100;

/// The tenants of a request at one limit, each by its hash.
#[derive(Debug)]
pub(crate) struct Path {
    pub(crate) limit: u64,
    /// From the widest to the client.
    pub(crate) tenants: Vec<u64>,
    /// In requests.
    pub(crate) allowance: f64,
    /// Whether the request gives way to those of servers' keys.
    pub(crate) yields: bool,
}

/// Between -1 and 1. The heaviest client has 0, and a new client of the heaviest key has 0.5.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Priority(pub(crate) f64);

#[derive(Debug)]
struct Tenant {
    /// On the scale of its parent's `front`.
    served: f64,
    /// The most that one of its members was served.
    front: f64,
    refused_until: Nanos,
    retries: RetryQueue,
    loans: u32,
}

/// Has no entry while no limit runs low.
#[derive(Debug, Default)]
pub(crate) struct FairShares {
    current: HashMap<u64, Tenant, FixedState>,
    previous: HashMap<u64, Tenant, FixedState>,
    began: Nanos,
}

impl FairShares {
    /// Judges a request, and changes no account.
    pub(crate) fn judge(&mut self, path: &Path, now: Nanos) -> (Priority, Demand) {
        self.forget(now);
        let mut front = self.tenant(path.limit).front;
        let mut above = 0.0;
        let mut own = 0.0;
        let mut is_refused = false;
        for id in &path.tenants {
            let tenant = self.tenant(*id);
            is_refused = tenant.refused_until > now;
            let most = path.allowance * if is_refused { ALLOWANCES_WHEN_REFUSED } else { 1.0 };
            if tenant.served < front - most {
                tenant.served = front - most;
                // The tenant leaves a part of its share unused, so all its members are light.
                tenant.front += path.allowance;
            }
            above += own;
            own = (front - tenant.served) / path.allowance;
            front = tenant.front;
        }
        let demand = if own >= 0.5 && !is_refused { Demand::Light } else { Demand::Heavy };
        let mut credit = above + if is_refused { own * IMPATIENT } else { own };
        if path.yields {
            credit -= YIELDED * (1.0 - above.min(1.0));
        }
        (Priority(credit / (1.0 + credit.abs())), demand)
    }

    /// Records that a request of this weight is served.
    pub(crate) fn charge(&mut self, path: &Path, weight: f64) {
        let mut parent = path.limit;
        for id in &path.tenants {
            let tenant = self.tenant(*id);
            tenant.served += weight;
            let served = tenant.served;
            let front = &mut self.tenant(parent).front;
            *front = front.max(served);
            parent = *id;
        }
    }

    /// Records a refusal, and returns the queue that spreads its retry. A heavy client has its own, so that it delays
    /// no other client. Light clients share that of their key.
    pub(crate) fn refuse(&mut self, path: &Path, demand: Demand, now: Nanos) -> &RetryQueue {
        for id in &path.tenants {
            self.tenant(*id).refused_until = now + REFUSED_FOR;
        }
        let owner = path.tenants.iter().rev().nth(usize::from(demand == Demand::Light));
        &self.tenant(*owner.unwrap_or(&path.limit)).retries
    }

    /// Whether the client may exceed the limit by one more request. A limit lends `most` until it is forgotten.
    pub(crate) fn lend(&mut self, path: &Path, most: u32) -> bool {
        let Some(client) = path.tenants.last() else { return false };
        let may = self.tenant(*client).loans < MAX_LOANS_PER_CLIENT && self.tenant(path.limit).loans < most;
        for id in [*client, path.limit] {
            self.tenant(id).loans += u32::from(may);
        }
        may
    }

    fn tenant(&mut self, id: u64) -> &mut Tenant {
        self.current.entry(id).or_insert_with(|| {
            self.previous.remove(&id).unwrap_or_else(|| Tenant {
                served: f64::NEG_INFINITY,
                front: 0.0,
                refused_until: Nanos::new(0),
                retries: RetryQueue::default(),
                loans: 0,
            })
        })
    }

    /// Runs only between requests, so that no tenant outlives its parent.
    fn forget(&mut self, now: Nanos) {
        let age = Duration::from(now.saturating_sub(self.began));
        if age >= 2 * GENERATION {
            *self = Self { began: now, ..Self::default() };
        } else if age >= GENERATION || self.current.len() >= TENANTS_PER_GENERATION {
            mem::swap(&mut self.current, &mut self.previous);
            self.current.clear();
            self.began = now;
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.current.len() + self.previous.len()
    }
}
