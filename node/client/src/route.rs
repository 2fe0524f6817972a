//! Chooses the next node for a change: the leader, or a member that forwards to a leader which the client cannot reach.

use std::sync::Arc;
use std::time::Duration;

use crate::Endpoint;
use crate::peer::Peer;
use crate::pool::Pool;

/// Changes go around a leader for this long after it has failed. Then one of them tries it directly again.
const DETOUR_TIME: Duration = Duration::from_secs(10);

/// What one change has learnt about its way to the leader.
pub(crate) struct Route {
    /// False for the client of a member, whose commands have made their hop.
    may_forward: bool,
    /// The node that failed last. Followers keep naming a dead leader until the election ends.
    lost: Option<Arc<Peer>>,
    /// The hint that the running attempt follows.
    followed: Option<Hint>,
    forward_to: Option<Endpoint>,
}

struct Hint {
    member: Arc<Peer>,
    leader: Endpoint,
}

impl Route {
    pub(crate) fn new(may_forward: bool) -> Self {
        Self { may_forward, lost: None, followed: None, forward_to: None }
    }

    /// The leader that the client cannot reach. A member forwards only to that one, and names any other.
    pub(crate) fn forward_to(&self) -> Option<&Endpoint> {
        self.forward_to.as_ref()
    }

    /// Whether the next node may be lost. Nodes often fail together, so after one failure all are doubted but the leader.
    pub(crate) fn doubts(&self, pool: &Pool, peer: &Peer) -> bool {
        if self.followed.is_some() || pool.leader().is_some() {
            return peer.has_failed_within(DETOUR_TIME);
        }
        self.lost.is_some() || pool.peers().any(|any| any.health().failed_at().is_some())
    }

    /// The next node after a member's refusal. `None` leaves the choice to the rotation.
    pub(crate) fn after_refusal(
        &mut self,
        pool: &Pool,
        member: Arc<Peer>,
        leader: Option<Endpoint>,
    ) -> Option<Arc<Peer>> {
        self.followed = None;
        let hint = Hint { member, leader: leader? };
        let leader = pool.at(hint.leader.clone());
        let is_lost = self.lost.as_ref().is_some_and(|lost| Arc::ptr_eq(lost, &leader));
        if (is_lost || leader.has_failed_within(DETOUR_TIME))
            && let Some(member) = self.ask_to_forward(&hint)
        {
            return Some(member);
        }
        if is_lost {
            return None;
        }
        self.followed = Some(hint);
        Some(leader)
    }

    /// The next node after an attempt without an answer. `None` leaves the choice to the rotation.
    pub(crate) fn after_failure(&mut self, peer: Arc<Peer>) -> Option<Arc<Peer>> {
        self.lost = Some(peer);
        let hint = self.followed.take()?;
        self.ask_to_forward(&hint)
    }

    /// `None` if the member was asked already, because it then cannot reach the leader either.
    fn ask_to_forward(&mut self, hint: &Hint) -> Option<Arc<Peer>> {
        if !self.may_forward || self.forward_to.as_ref() == Some(&hint.leader) {
            return None;
        }
        self.forward_to = Some(hint.leader.clone());
        Some(hint.member.clone())
    }
}
