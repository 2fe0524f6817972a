//! Requests, results and errors of membership changes.

use crate::error::Leader;
use crate::types::Member;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// The node that answers at this peer address becomes a learner.
    Add {
        /// `host:port`.
        peer_address: String,
    },
    /// Learners get a vote.
    Promote(Vec<u64>),
    /// Voters become learners.
    Demote(Vec<u64>),
    /// Members leave for good.
    Remove(Vec<u64>),
    /// A learner gets the vote of a member that leaves, in one step.
    Replace { old: u64, new: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedMember {
    pub node_id: u64,
    pub member: Member,
    pub voter: bool,
}

/// The result of a change, committed or previewed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembersChanged {
    /// Ordered by id.
    pub members: Vec<ListedMember>,
    /// The rules that `force` overrode.
    pub overridden: Vec<String>,
}

/// The membership is unchanged, except possibly after `Unknown`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("this node does not lead")]
    NotLeader { leader: Option<Leader> },
    /// The violated rules, each with its remedy.
    #[error("{}", .0.join("; "))]
    Refused(Vec<String>),
    #[error("another change of the members is under way: wait for it")]
    Busy,
    /// The change may still take effect.
    #[error("the outcome is unknown: look at the members")]
    Unknown,
    #[error("this node is stopping")]
    Stopping,
}
