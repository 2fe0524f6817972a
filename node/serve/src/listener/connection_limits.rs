//! Limits on connections and concurrent TLS handshakes, in total and per address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use meridian_ratelimit::Peer;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// One slot in this many is reserved for addresses with few connections, so that a handful of hostile clients
/// cannot lock operators out.
const RESERVED_SHARE: usize = 32;

/// An address with this many connections gets no reserved slot.
const MAX_CONNECTIONS_WHEN_CROWDED: usize = 8;

/// Each handshake may buffer some tens of kilobytes from an unauthenticated client.
const MAX_HANDSHAKES: usize = 1_024;

/// Leaves permits for other addresses when one never finishes its handshakes.
const MAX_HANDSHAKES_PER_PEER: usize = 256;

/// File descriptors kept for the Raft log, peers and the admin listener, because a log write must never fail
/// when many clients connect.
const RESERVED_DESCRIPTORS: u64 = 1_024;

/// Connection slots, shared by listeners. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    all: Arc<Semaphore>,
    count: usize,
    reserved: usize,
    per_peer: usize,
    handshakes: Semaphore,
    /// Holds only connected addresses, so it is bounded by the slots plus one per waiting listener.
    peers: Mutex<HashMap<Peer, Entry>>,
}

#[derive(Debug)]
struct Entry {
    connections: usize,
    handshakes: Arc<Semaphore>,
}

/// Counts a connection against the limit of its address until dropped.
#[derive(Debug)]
pub(super) struct PeerPermit {
    peer: Peer,
    limit: usize,
    handshakes: Arc<Semaphore>,
    shared: Arc<Shared>,
}

/// Counts a connection against both limits until dropped.
#[derive(Debug)]
pub(super) struct Slot {
    peer_permit: PeerPermit,
    _of_all: OwnedSemaphorePermit,
}

pub(super) struct HandshakePermit<'a> {
    _of_peer: SemaphorePermit<'a>,
    _of_all: SemaphorePermit<'a>,
}

impl ConnectionLimits {
    /// Both limits are raised to at least 1.
    pub fn new(all: usize, per_peer: usize) -> Self {
        let all = all.clamp(1, Semaphore::MAX_PERMITS);
        let shared = Shared {
            all: Arc::new(Semaphore::new(all)),
            count: all,
            reserved: all / RESERVED_SHARE,
            per_peer: per_peer.max(1),
            handshakes: Semaphore::new(MAX_HANDSHAKES),
            peers: Mutex::default(),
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
        self.shared.count.saturating_sub(self.shared.all.available_permits())
    }

    /// `None` if the address has reached its limit, which is lower while only reserved slots are left.
    pub(super) fn admit_peer(&self, address: IpAddr) -> Option<PeerPermit> {
        self.admit(address, self.shared.per_peer)
    }

    /// A named proxy may take all but the reserved slots, because it stands for many clients.
    pub(super) fn admit_proxy(&self, address: IpAddr) -> Option<PeerPermit> {
        self.admit(address, usize::MAX)
    }

    fn admit(&self, address: IpAddr, limit: usize) -> Option<PeerPermit> {
        let peer = Peer::from(address);
        let mut peers = self.shared.peers.lock();
        let entry = peers.entry(peer).or_insert_with(|| Entry {
            connections: 0,
            handshakes: Arc::new(Semaphore::new(MAX_HANDSHAKES_PER_PEER)),
        });
        let is_crowded = self.shared.all.available_permits() < self.shared.reserved;
        let most = if is_crowded { MAX_CONNECTIONS_WHEN_CROWDED.min(limit) } else { limit };
        if entry.connections >= most {
            return None;
        }
        entry.connections += 1;
        let handshakes = entry.handshakes.clone();
        drop(peers);
        Some(PeerPermit { peer, limit, handshakes, shared: self.shared.clone() })
    }
}

impl PeerPermit {
    pub(super) fn try_slot(self) -> Result<Slot, Self> {
        match self.shared.all.clone().try_acquire_owned() {
            Ok(permit) => Ok(Slot { peer_permit: self, _of_all: permit }),
            Err(_) => Err(self),
        }
    }

    pub(super) async fn slot(self) -> Slot {
        let permit = self.shared.all.clone().acquire_owned().await;
        Slot { peer_permit: self, _of_all: permit.expect("the semaphore is never closed") }
    }
}

impl Drop for PeerPermit {
    fn drop(&mut self) {
        let mut peers = self.shared.peers.lock();
        if let Some(entry) = peers.get_mut(&self.peer) {
            entry.connections -= 1;
            if entry.connections == 0 {
                peers.remove(&self.peer);
            }
        }
    }
}

impl Slot {
    /// Counts the connection for the client that its PROXY header names, instead of for the proxy.
    pub(super) fn reassign(&mut self, client: PeerPermit) {
        self.peer_permit = client;
    }

    /// Whether more than three quarters of all slots, or of those of this address, are taken.
    pub(super) fn is_scarce(&self) -> bool {
        let PeerPermit { peer, limit, shared, .. } = &self.peer_permit;
        let of_peer = shared.peers.lock().get(peer).map_or(0, |entry| entry.connections);
        shared.all.available_permits() < shared.count.div_ceil(4)
            || limit - of_peer.min(*limit) < limit.div_ceil(4)
    }

    /// Waits for the permit of the address first, so that one address cannot block the queue of all.
    pub(super) async fn handshake(&self) -> HandshakePermit<'_> {
        const OPEN: &str = "the semaphore is never closed";
        let of_peer = self.peer_permit.handshakes.acquire().await.expect(OPEN);
        let of_all = self.peer_permit.shared.handshakes.acquire().await.expect(OPEN);
        HandshakePermit { _of_peer: of_peer, _of_all: of_all }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn peer_limit_is_enforced_and_released() {
        let places = ConnectionLimits::new(10, 2);
        let (one, other) = (address("192.0.2.1"), address("192.0.2.2"));
        let first = places.admit_peer(one).unwrap().try_slot().unwrap();
        let second = places.admit_peer(one).unwrap().try_slot().unwrap();
        assert!(places.admit_peer(one).is_none());
        // An IPv4-mapped address is the same peer.
        assert!(places.admit_peer(address("::ffff:192.0.2.1")).is_none());
        assert!(places.admit_peer(other).is_some());
        drop(second);
        assert!(places.admit_peer(one).is_some());
        drop(first);
        assert!(places.shared.peers.lock().is_empty());
    }

    #[test]
    fn reserved_slots_stay_free_for_small_peers() {
        let places = ConnectionLimits::new(640, 320);
        let slot =
            |from| places.admit_peer(address(from)).and_then(|peer_permit| peer_permit.try_slot().ok());
        let fill = |from| std::iter::from_fn(|| slot(from)).collect::<Vec<_>>();
        let first = fill("192.0.2.1");
        let second = fill("192.0.2.2");
        assert_eq!((first.len(), second.len()), (320, 301));
        let few = fill("192.0.2.3");
        assert_eq!(few.len(), MAX_CONNECTIONS_WHEN_CROWDED);
        assert!(slot("192.0.2.4").is_some());
        drop(first);
        assert_eq!(fill("192.0.2.3").len(), 312);
    }

    #[tokio::test]
    async fn connection_waits_when_all_slots_are_taken() {
        let places = ConnectionLimits::new(1, 2);
        let slot = places.admit_peer(address("192.0.2.1")).unwrap().try_slot().unwrap();
        let peer_permit = places.admit_peer(address("192.0.2.2")).unwrap().try_slot().unwrap_err();
        let mut waiting = Box::pin(peer_permit.slot());
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(slot);
        assert!(waiting.now_or_never().is_some());
        assert!(places.shared.peers.lock().is_empty());
    }

    #[test]
    fn stalled_handshakes_do_not_block_other_peers() {
        let places = ConnectionLimits::new(1_000, 1_000);
        let slot = |text| places.admit_peer(address(text)).unwrap().try_slot().unwrap();
        let hostile: Vec<Slot> = (0..=MAX_HANDSHAKES_PER_PEER).map(|_| slot("192.0.2.1")).collect();
        let turns: Vec<_> = hostile.iter().map(|slot| slot.handshake().now_or_never()).collect();
        assert_eq!(turns.iter().filter(|turn| turn.is_none()).count(), 1);
        assert!(slot("192.0.2.2").handshake().now_or_never().is_some());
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
