//! Lists and changes the members, and moves leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::handle::Handle;
use crate::membership::change::{ChangeError, ListedMember, MembersChanged, MembershipChange};
use crate::membership::execute::{self, Asked, By};
use crate::membership::join;
use crate::membership::leadership::{self, TransferError};
use crate::membership::roster::Progress;

impl Handle {
    /// Everybody in the newest membership that this node has, by id. Empty before the first.
    pub fn members(&self) -> Vec<ListedMember> {
        self.state.coordinator.roster().listed()
    }

    /// Returns the progress of the other members by id. Empty unless this node leads.
    pub fn followers(&self) -> BTreeMap<u64, Progress> {
        if !self.state.raft.is_leader() {
            return BTreeMap::new();
        }
        let mut members = self.state.coordinator.roster().members;
        members.remove(&self.node_id());
        members
    }

    /// Changes the members, and waits until that is committed. Asking for what is already so changes nothing.
    ///
    /// `force` overrides the rules that an operator may know better about: how votes are spread over regions, how many
    /// there are, and whether a majority answers now. `validate_only` answers what the change would do. A change that
    /// goes on after `timeout` ends as [`ChangeError::Unknown`].
    ///
    /// A leader that is to lose its own vote hands over first, and answers [`ChangeError::NotLeader`] with the one who
    /// carries it out when asked again.
    pub async fn change_members(
        &self,
        change: MembershipChange,
        force: bool,
        validate_only: bool,
        actor: String,
        origin: String,
        timeout: Duration,
    ) -> Result<MembersChanged, ChangeError> {
        let asked = Asked { change, force, validate_only, by: By { actor, origin } };
        execute::change(&self.state.coordinator, asked, timeout).await
    }

    /// Lets another voter lead, the named one or the one that the placement prefers among the others, and waits until
    /// one does. Answers who leads then: rarely somebody else than was asked for. Refuses a node that could not lead, and
    /// then nothing has changed. Naming the leader itself changes nothing.
    pub async fn transfer_leader(&self, to: Option<u64>, timeout: Duration) -> Result<u64, TransferError> {
        leadership::transfer(&self.state.coordinator, to, timeout).await
    }

    /// Lets another voter lead, if this node does: writers hear of it and go there, and this node may finish what it has
    /// begun. Bounded by about a second; tells in the log whether it worked.
    pub async fn hand_over(&self) {
        leadership::leave(&self.state.coordinator).await;
    }

    /// Asks the leader to remove this node for good, which it does for a learner: neither id nor data directory is of use
    /// afterwards. Bounded by about five seconds; tells in the log whether it worked.
    pub async fn leave(&self) {
        join::leave(&self.state.coordinator).await;
    }
}
