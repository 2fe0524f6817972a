//! How many may be connected: in total, from one address, and in the middle of a handshake.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use meridian_ratelimit::Peer;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Of the places, one in so many is kept for addresses that have few: a handful of strangers who fill the rest must not
/// keep operators out.
const RESERVED_SHARE: usize = 32;

/// Connections that an address may have and still get one of these places.
const FEW: usize = 8;

/// TLS handshakes at once. Each may hold some tens of kilobytes of what a stranger sends.
const HANDSHAKES: usize = 1_024;

/// Of these, from one address: the rest is for others while it never finishes any.
const HANDSHAKES_PER_PEER: usize = 256;

/// Descriptors that connections leave to the log, to peers, to the admin listener and to whatever the process opens:
/// a write to the log must never fail because many clients came.
const RESERVED_DESCRIPTORS: u64 = 1_024;

/// The places of all listeners that share them. Cheap to clone.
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
    /// Of addresses with a connection, so never more than there are places, and one per listener that waits for one.
    peers: Mutex<HashMap<Peer, Entry>>,
}

#[derive(Debug)]
struct Entry {
    connections: usize,
    handshakes: Arc<Semaphore>,
}

/// The right of an address to one of its places.
#[derive(Debug)]
pub(super) struct Share {
    peer: Peer,
    handshakes: Arc<Semaphore>,
    shared: Arc<Shared>,
}

/// A place; given back when dropped.
#[derive(Debug)]
pub(super) struct Place {
    share: Share,
    _of_all: OwnedSemaphorePermit,
}

/// The right to make a handshake; given back when dropped.
pub(super) struct Turn<'a> {
    _of_peer: SemaphorePermit<'a>,
    _of_all: SemaphorePermit<'a>,
}

impl ConnectionLimits {
    /// So many connections, and so many of them from one address. At least 1 each.
    pub fn new(all: usize, per_peer: usize) -> Self {
        let all = all.clamp(1, Semaphore::MAX_PERMITS);
        let shared = Shared {
            all: Arc::new(Semaphore::new(all)),
            count: all,
            reserved: all / RESERVED_SHARE,
            per_peer: per_peer.max(1),
            handshakes: Semaphore::new(HANDSHAKES),
            peers: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// As [`ConnectionLimits::new`], but never so many that the process, which may open so many files, could not open those that
    /// it needs for anything else.
    pub fn within(descriptors: Option<u64>, all: usize, per_peer: usize) -> Self {
        let Some(descriptors) = descriptors else { return Self::new(all, per_peer) };
        // Where next to nothing is allowed, half of it.
        let most = descriptors.saturating_sub(RESERVED_DESCRIPTORS).max(descriptors / 2);
        Self::new(all.min(usize::try_from(most).unwrap_or(usize::MAX)), per_peer)
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.shared.count
    }

    /// How many are taken.
    pub fn taken(&self) -> usize {
        self.shared.count.saturating_sub(self.shared.all.available_permits())
    }

    /// `None` if the address has all the places it may have: fewer when there are hardly any left.
    pub(super) fn share_of(&self, address: IpAddr) -> Option<Share> {
        let peer = Peer::from(address);
        let mut peers = self.shared.peers();
        let entry = peers.entry(peer).or_insert_with(|| Entry {
            connections: 0,
            handshakes: Arc::new(Semaphore::new(HANDSHAKES_PER_PEER)),
        });
        let is_crowded = self.shared.all.available_permits() < self.shared.reserved;
        let most = if is_crowded { FEW.min(self.shared.per_peer) } else { self.shared.per_peer };
        if entry.connections >= most {
            return None;
        }
        entry.connections += 1;
        let handshakes = entry.handshakes.clone();
        drop(peers);
        Some(Share { peer, handshakes, shared: self.shared.clone() })
    }
}

impl Shared {
    fn peers(&self) -> MutexGuard<'_, HashMap<Peer, Entry>> {
        self.peers.lock()
    }
}

impl Share {
    /// A place, if one is free.
    pub(super) fn try_place(self) -> Result<Place, Self> {
        match self.shared.all.clone().try_acquire_owned() {
            Ok(permit) => Ok(Place { share: self, _of_all: permit }),
            Err(_) => Err(self),
        }
    }

    /// A place, when one is free.
    pub(super) async fn place(self) -> Place {
        let permit = self.shared.all.clone().acquire_owned().await;
        Place { share: self, _of_all: permit.expect("nobody closes the semaphore") }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut peers = self.shared.peers();
        if let Some(entry) = peers.get_mut(&self.peer) {
            entry.connections -= 1;
            if entry.connections == 0 {
                peers.remove(&self.peer);
            }
        }
    }
}

impl Place {
    /// The right to make a handshake, when it is this connection's turn. First the turn among those of its address, so
    /// that one address never stands in the way of another.
    pub(super) async fn handshake(&self) -> Turn<'_> {
        const OPEN: &str = "nobody closes the semaphore";
        let of_peer = self.share.handshakes.acquire().await.expect(OPEN);
        let of_all = self.share.shared.handshakes.acquire().await.expect(OPEN);
        Turn { _of_peer: of_peer, _of_all: of_all }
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
    fn an_address_has_its_share_and_gets_it_back() {
        let places = ConnectionLimits::new(10, 2);
        let (one, other) = (address("192.0.2.1"), address("192.0.2.2"));
        let first = places.share_of(one).unwrap().try_place().unwrap();
        let second = places.share_of(one).unwrap().try_place().unwrap();
        assert!(places.share_of(one).is_none());
        // The same customer's network, and the same address in other clothes.
        assert!(places.share_of(address("::ffff:192.0.2.1")).is_none());
        assert!(places.share_of(other).is_some());
        drop(second);
        assert!(places.share_of(one).is_some());
        drop(first);
        assert!(places.shared.peers().is_empty());
    }

    #[test]
    fn two_addresses_do_not_keep_everybody_else_out() {
        let places = ConnectionLimits::new(640, 320);
        let place = |from| places.share_of(address(from)).and_then(|share| share.try_place().ok());
        let all_that_it_gets = |from| std::iter::from_fn(|| place(from)).collect::<Vec<_>>();
        let first = all_that_it_gets("192.0.2.1");
        let second = all_that_it_gets("192.0.2.2");
        assert_eq!((first.len(), second.len()), (320, 301));
        let few = all_that_it_gets("192.0.2.3");
        assert_eq!(few.len(), FEW);
        assert!(place("192.0.2.4").is_some());
        drop(first);
        assert_eq!(all_that_it_gets("192.0.2.3").len(), 312);
    }

    #[tokio::test]
    async fn when_all_places_are_taken_the_next_one_waits() {
        let places = ConnectionLimits::new(1, 2);
        let place = places.share_of(address("192.0.2.1")).unwrap().try_place().unwrap();
        let share = places.share_of(address("192.0.2.2")).unwrap().try_place().unwrap_err();
        let mut waiting = Box::pin(share.place());
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(place);
        assert!(waiting.now_or_never().is_some());
        assert!(places.shared.peers().is_empty());
    }

    #[test]
    fn an_address_that_finishes_no_handshake_holds_up_nobody_else() {
        let places = ConnectionLimits::new(1_000, 1_000);
        let place = |text| places.share_of(address(text)).unwrap().try_place().unwrap();
        let hostile: Vec<Place> = (0..=HANDSHAKES_PER_PEER).map(|_| place("192.0.2.1")).collect();
        let turns: Vec<_> = hostile.iter().map(|place| place.handshake().now_or_never()).collect();
        assert_eq!(turns.iter().filter(|turn| turn.is_none()).count(), 1);
        assert!(place("192.0.2.2").handshake().now_or_never().is_some());
    }

    #[test]
    fn the_log_can_always_be_written() {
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
