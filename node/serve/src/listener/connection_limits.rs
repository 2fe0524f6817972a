//! Limits on connections, in total and per address, and the ticket by which a connection meets them.
//!
//! A connection and all its requests run in one task. The code that knows a credential therefore finds the ticket as a
//! task-local value, and no handler passes it on. Outside of a connection, [`show`] and [`hold`] limit nothing.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::door::{Door, Id, Shortage, Signals, Source, Standing, slots_of};
use crate::capacity::CapacityPool;
use crate::claimant::Claimant;
use crate::config::IpFilter;

/// File descriptors kept for the Raft log, peers and the admin listener, because a log write must never fail
/// when many clients connect.
const RESERVED_DESCRIPTORS: u64 = 1_024;

/// Evicted connections that are still open take some of the reserved descriptors.
const MAX_LEAVING: usize = 64;

tokio::task_local! {
    pub(super) static TICKET: Arc<Ticket>;
}

/// The capacity for connections, shared by listeners. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    door: Mutex<Door>,
    count: usize,
    per_peer: usize,
    left: Notify,
    /// The requests that wait for their body. One HTTP/2 connection may have thousands, without a credential.
    slow_bodies: CapacityPool,
}

/// Counts a connection against the limits until dropped.
#[derive(Debug)]
pub(super) struct Ticket {
    id: Id,
    pub(super) signals: Arc<Signals>,
    /// Set if the connection is an HTTP proxy's. It outlasts the denial of one of that proxy's clients.
    pub(super) proxied_clients: OnceLock<IpFilter>,
    is_lost: AtomicBool,
    shared: Arc<Shared>,
}

/// Tells the listener that the running request has a valid credential.
pub(crate) fn show(claimant: Claimant<'_>) {
    let _ = TICKET.try_with(|ticket| ticket.claim(claimant, Standing::IdleClientSide));
}

/// Like [`show`], for a request that opens a stream. The token is cancelled when the connection loses its slot, and
/// `None` means that it has none.
pub(crate) fn hold(claimant: Claimant<'_>) -> Option<CancellationToken> {
    let held = TICKET.try_with(|ticket| {
        ticket.claim(claimant, Standing::StreamingClientSide);
        (!ticket.signals.lacks_slot()).then(|| ticket.signals.displaced.child_token())
    });
    held.unwrap_or_else(|_| Some(CancellationToken::new()))
}

/// Cancelling this token closes the connection of the running request.
pub(crate) fn eviction() -> CancellationToken {
    TICKET.try_with(|ticket| ticket.signals.evicted.clone()).unwrap_or_default()
}

/// The address lists for the running request, if it comes through an HTTP proxy.
pub(crate) fn proxied_clients() -> Option<IpFilter> {
    TICKET.try_with(|ticket| ticket.proxied_clients.get().cloned()).ok()?
}

/// Whether the running connection ends although its client has not closed it. Its streams ask when they are dropped.
pub(crate) fn is_lost() -> bool {
    TICKET.try_with(|ticket| ticket.is_lost.load(Relaxed)).unwrap_or(false)
}

impl ConnectionLimits {
    /// Both limits are raised to at least 1.
    pub fn new(all: usize, per_peer: usize) -> Self {
        let all = all.max(1);
        let shared = Shared {
            door: Mutex::new(Door::new(all)),
            count: all,
            per_peer: per_peer.max(1),
            left: Notify::new(),
            slow_bodies: CapacityPool::new(all),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Like [`Self::new`], but leaves enough of the process's file `descriptors` for other uses.
    pub fn within(descriptors: Option<u64>, all: usize, per_peer: usize) -> Self {
        let Some(descriptors) = descriptors else { return Self::new(all, per_peer) };
        // Under a very low limit, connections get half.
        let most = descriptors.saturating_sub(RESERVED_DESCRIPTORS).max(descriptors / 2);
        Self::new(all.min(usize::try_from(most).unwrap_or(usize::MAX)), per_peer)
    }

    pub fn count(&self) -> usize {
        self.shared.count
    }

    pub fn taken(&self) -> usize {
        self.shared.door.lock().open()
    }

    /// Reaches 1 when only the pending pool is left.
    pub(crate) fn fullness(&self) -> f64 {
        self.taken() as f64 / slots_of(self.shared.count) as f64
    }

    pub(super) fn slow_bodies(&self) -> CapacityPool {
        self.shared.slow_bodies.clone()
    }

    pub(super) fn client(&self, address: IpAddr) -> Source {
        Source { peer: address.into(), limit: self.shared.per_peer }
    }

    /// A named proxy has no limit of its own, because it stands for many clients.
    pub(super) fn proxy(&self, address: IpAddr) -> Source {
        Source { peer: address.into(), limit: usize::MAX }
    }

    pub(super) fn enter(&self, source: Source) -> Result<Ticket, Shortage> {
        let signals = Signals::new();
        let id = self.shared.door.lock().enter(source, signals.clone())?;
        Ok(Ticket {
            id,
            signals,
            proxied_clients: OnceLock::new(),
            is_lost: AtomicBool::new(false),
            shared: self.shared.clone(),
        })
    }

    /// Waits while many evicted connections are still open. A burst of newcomers would otherwise pass through the
    /// whole pending pool before the task of any of them has run.
    pub(super) async fn keep_pace(&self) {
        let Shared { door, count, per_peer, left, .. } = &*self.shared;
        let limit = *count.min(per_peer);
        let most = ((limit - slots_of(limit)) / 4).min(MAX_LEAVING);
        loop {
            let has_left = left.notified();
            if door.lock().leaving() <= most {
                return;
            }
            has_left.await;
        }
    }
}

impl Ticket {
    pub(super) fn mark_lost(&self) {
        self.is_lost.store(true, Relaxed);
    }

    fn claim(&self, claimant: Claimant<'_>, if_client_side: Standing) {
        let standing = match claimant {
            Claimant::Token(_) => Standing::Token,
            Claimant::Server(..) => Standing::Server,
            Claimant::ClientSide(..) => if_client_side,
        };
        if !self.signals.has_shown(standing) {
            self.shared.door.lock().claim(self.id, claimant, standing);
        }
    }

    pub(super) fn reassign(&self, client: Source) -> Result<(), Shortage> {
        self.shared.door.lock().reassign(self.id, client)
    }

    pub(super) fn shortage(&self) -> Option<Shortage> {
        self.shared.door.lock().shortage(self.id)
    }

    /// Whether more than three quarters of all connections, or of those of this address, are open.
    pub(super) fn is_scarce(&self) -> bool {
        let mut door = self.shared.door.lock();
        let Source { peer, limit } = door.source(self.id);
        let is_low = |open: usize, limit: usize| limit.saturating_sub(open) < limit.div_ceil(4);
        is_low(door.open(), self.shared.count) || is_low(door.open_from(peer), limit)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.shared.door.lock().leave(self.id);
        self.shared.left.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn peer_limit_is_enforced_and_released() {
        let places = ConnectionLimits::new(10, 2);
        let enter = |address: &str| places.enter(places.client(address.parse().unwrap())).unwrap();
        // An IPv4-mapped address is the same peer.
        let tickets = ["192.0.2.1", "192.0.2.1", "192.0.2.2", "::ffff:192.0.2.1"].map(enter);
        assert_eq!(tickets.each_ref().map(Ticket::shortage), [Some(Shortage::Address), None, None, None]);
        assert_eq!(places.taken(), 3);
        drop(tickets);
        assert_eq!(places.taken(), 0);
    }

    #[test]
    fn limits_reserve_file_descriptors() {
        for (descriptors, asked, left) in [
            (None, 20_000, 20_000),
            (Some(1_000_000), 20_000, 20_000),
            (Some(20_000), 20_000, 18_976),
            (Some(1_024), 20_000, 512),
            (Some(2), 20_000, 1),
        ] {
            let places = ConnectionLimits::within(descriptors, asked, 1);
            assert_eq!((places.count(), places.taken()), (left, 0), "{descriptors:?}");
        }
    }
}
