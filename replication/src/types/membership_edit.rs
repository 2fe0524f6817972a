//! How a change of members becomes the next membership in the log.

use std::convert::Infallible;
use std::fmt;

use openraft::ChangeMembers;
use openraft::errors::MembershipError;
use openraft::membership::{RaftMembership as _, RaftMembershipEdit};

use super::{Member, Membership};

/// Writes one entry. A change of voters stops in the joint configuration, and a second edit leaves it.
///
/// openraft's own joint configuration lacks the changes to outgoing voters. The next leader needs them, because
/// they say whether such a voter leaves or stays as a learner.
#[derive(Debug)]
pub(crate) struct MembershipEdit(pub(crate) ChangeMembers<u64, Member>);

impl RaftMembershipEdit<Membership> for MembershipEdit {
    type Error = Infallible;

    fn apply(
        self,
        current: &Membership,
        retain: bool,
    ) -> Result<Membership, MembershipError<u64, Infallible>> {
        let with_outgoing = self.0.clone().apply(current, true)?;
        let changes_voters = with_outgoing.get_joint_config().last() != current.get_joint_config().last();
        if changes_voters { Ok(current.joint_with(&with_outgoing)) } else { self.0.apply(current, retain) }
    }
}

impl fmt::Display for MembershipEdit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
