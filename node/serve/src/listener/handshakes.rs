//! Bounds the TLS handshakes that are under way, in total and per address.

use std::collections::HashMap;
use std::sync::Arc;

use meridian_ratelimit::Peer;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Each handshake may buffer some tens of kilobytes from an unauthenticated client.
const MAX_HANDSHAKES: usize = 1_024;

/// Leaves permits for other addresses when one never finishes its handshakes.
const MAX_HANDSHAKES_PER_PEER: usize = 256;

#[derive(Debug)]
pub(super) struct Handshakes {
    all: Semaphore,
    /// Holds only addresses with a handshake that runs or waits.
    peers: Mutex<HashMap<Peer, Entry>>,
}

#[derive(Debug)]
struct Entry {
    handshakes: usize,
    permits: Arc<Semaphore>,
}

/// Keeps the entry of an address until dropped.
struct Joined<'a> {
    peers: &'a Mutex<HashMap<Peer, Entry>>,
    peer: Peer,
    permits: Arc<Semaphore>,
}

impl Handshakes {
    pub(super) fn new() -> Self {
        Self { all: Semaphore::new(MAX_HANDSHAKES), peers: Mutex::default() }
    }

    /// Waits for the permit of the address first, so that one address cannot block the queue of all.
    pub(super) async fn run<F: Future>(&self, peer: Peer, handshake: impl FnOnce() -> F) -> F::Output {
        const OPEN: &str = "the semaphore is never closed";
        let joined = self.join(peer);
        let _of_peer = joined.permits.acquire().await.expect(OPEN);
        let _of_all = self.all.acquire().await.expect(OPEN);
        handshake().await
    }

    fn join(&self, peer: Peer) -> Joined<'_> {
        let mut peers = self.peers.lock();
        let new = || Entry { handshakes: 0, permits: Arc::new(Semaphore::new(MAX_HANDSHAKES_PER_PEER)) };
        let entry = peers.entry(peer).or_insert_with(new);
        entry.handshakes += 1;
        Joined { peers: &self.peers, peer, permits: entry.permits.clone() }
    }
}

impl Drop for Joined<'_> {
    fn drop(&mut self) {
        let mut peers = self.peers.lock();
        if let Some(entry) = peers.get_mut(&self.peer) {
            entry.handshakes -= 1;
            if entry.handshakes == 0 {
                peers.remove(&self.peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn stalled_handshakes_do_not_block_other_peers() {
        let handshakes = Handshakes::new();
        let [stalling, other] = [1, 2].map(|host| Peer::V4([192, 0, 2, host]));
        let stall = |_| Box::pin(handshakes.run(stalling, pending::<()>));
        let mut stalled = Vec::from_iter((0..MAX_HANDSHAKES_PER_PEER).map(stall));
        assert!(stalled.iter_mut().all(|handshake| handshake.now_or_never().is_none()));
        let finishes = |peer| handshakes.run(peer, || ready(())).now_or_never().is_some();
        assert_eq!([finishes(stalling), finishes(other)], [false, true]);
        drop(stalled);
        assert!(handshakes.peers.lock().is_empty());
    }
}
