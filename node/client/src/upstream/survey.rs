//! Asks the other endpoints of an edge or an agent for a later history, because a retired majority cannot tell of it.

use std::sync::Arc;
use std::time::Duration;

use meridian_proto::formats;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Role, prove};
use crate::call::Caller;
use crate::failover::FRESH_WITHIN;
use crate::history::is_jump;
use crate::peer::Peer;

/// With ±50 % of jitter. Each question costs a node a handshake of 1 ms, and an idle agent costs it 15 ms in this time.
const INTERVAL: Duration = Duration::from_secs(30);

/// Further endpoints get their turn by chance.
const MAX_ASKED: usize = 8;

pub(super) struct Survey {
    due_at: Instant,
    asked: JoinSet<Option<Fresh>>,
}

struct Fresh {
    peer: Arc<Peer>,
    revision: u64,
}

impl Survey {
    pub(super) fn new() -> Self {
        Self { due_at: Instant::now(), asked: JoinSet::new() }
    }

    /// Returns a fresh node whose history is later than that of `revision`, if one has answered. Waits for no node.
    pub(super) fn poll(
        &mut self,
        caller: &Arc<Caller>,
        role: Role,
        own: &Arc<Peer>,
        revision: u64,
    ) -> Option<Arc<Peer>> {
        if self.asked.is_empty() && Instant::now() >= self.due_at {
            self.due_at = Instant::now() + INTERVAL.mul_f64(0.5 + fastrand::f64());
            let others = caller.pool.peers().filter(|peer| !Arc::ptr_eq(peer, own) && peer.pause().is_none());
            for peer in fastrand::choose_multiple(others, MAX_ASKED) {
                self.asked.spawn(ask(caller.clone(), role, peer));
            }
        }
        let mut answers = std::iter::from_fn(|| self.asked.try_join_next()).flatten().flatten();
        answers.find(|fresh| is_jump(revision, fresh.revision)).map(|fresh| fresh.peer)
    }
}

/// Uses a connection of its own, so that no node keeps one for each agent of the other regions.
async fn ask(caller: Arc<Caller>, role: Role, peer: Arc<Peer>) -> Option<Fresh> {
    let proof = prove(&caller, &peer.twin(), role, formats::STATE, false, caller.deadline).await.ok()?;
    (Duration::from_millis(proof.staleness_ms) <= FRESH_WITHIN)
        .then_some(Fresh { peer, revision: proof.revision })
}
