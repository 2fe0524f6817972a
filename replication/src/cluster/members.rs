//! Lists and changes the members, and moves leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::handle::Handle;
use crate::membership::change::{ChangeError, ListedMember, MembersChanged, MembershipChange};
use crate::membership::execute::{self, Actor, ChangeRequest};
use crate::membership::join;
use crate::membership::leadership::{self, TransferError};
use crate::membership::view::Progress;

impl Handle {
    /// Lists the newest membership of this node by id. Empty until the node has one.
    pub fn members(&self) -> Vec<ListedMember> {
        self.state.coordinator.membership_view().listed()
    }

    /// Whether the other members have just answered this node, so that none of them runs a recovered history.
    pub fn hears_all_members(&self) -> bool {
        self.state.local.lookout.hears_all()
    }

    /// For how long no member that this node reaches has heard that one. It begins anew when this node starts.
    pub fn silence_of(&self, node_id: u64) -> Duration {
        self.state.local.lookout.silence_of(node_id)
    }

    /// Returns the progress of the other members by id. Empty unless this node leads.
    pub fn followers(&self) -> BTreeMap<u64, Progress> {
        if !self.state.raft.is_leader() {
            return BTreeMap::new();
        }
        let mut members = self.state.coordinator.membership_view().members;
        members.remove(&self.node_id());
        members
    }

    /// Changes the membership and waits for the commit. Idempotent.
    ///
    /// `force` overrides the rules about regions, the number of voters and a responding majority.
    /// `validate_only` previews the change. A change that outlasts `timeout` continues, and returns
    /// [`ChangeError::Unknown`].
    ///
    /// A leader that would lose its vote transfers leadership, and returns [`ChangeError::NotLeader`] so that
    /// the caller retries at the new leader.
    pub async fn change_members(
        &self,
        change: MembershipChange,
        force: bool,
        validate_only: bool,
        actor: String,
        origin: String,
        timeout: Duration,
    ) -> Result<MembersChanged, ChangeError> {
        let request = ChangeRequest { change, force, validate_only, by: Actor { actor, origin } };
        execute::change(&self.state.coordinator, request, timeout).await
    }

    /// Transfers leadership to a voter, by default the one that the placement prefers. Returns the new
    /// leader, which in rare cases is not the target. A refusal changes nothing, and neither does naming the
    /// current leader.
    pub async fn transfer_leader(&self, to: Option<u64>, timeout: Duration) -> Result<u64, TransferError> {
        leadership::transfer(&self.state.coordinator, to, timeout).await
    }

    /// Transfers leadership before a stop, if this node leads. Takes about a second at most, and logs the
    /// result.
    pub async fn hand_over(&self) {
        leadership::leave(&self.state.coordinator).await;
    }

    /// Asks the leader to remove this learner for good, which retires its id and its data directory. Takes
    /// about five seconds at most, and logs the result.
    pub async fn leave(&self) {
        join::leave(&self.state.coordinator).await;
    }
}
