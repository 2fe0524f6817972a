//! Keeps a drained region drained for the nodes that join it. A region is drained while all its members are.

use std::time::Duration;

use meridian_model::{Fleet, Mutation};

use super::Coordinator;
use super::view::MembershipView;

/// The actor in the journal and the audit log.
const ACTOR: &str = "region-drain";

/// The joining node retries after this timeout.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Gives a new node the state of its region. Precedes the membership entry, so that the node never reports
/// ready in between. Also clears the drain that a failed earlier attempt left behind.
pub(super) async fn inherit(
    cluster: &Coordinator,
    membership: &MembershipView,
    node_id: u64,
    region: &str,
) -> Result<(), String> {
    let view = cluster.catalog.view();
    let fleet = view.directory.fleet();
    let drained = is_drained(membership, fleet, region);
    if drained == fleet.drained_since_ms(node_id).is_some() {
        return Ok(());
    }
    let mutation = Mutation::Drain { nodes: vec![node_id], undrain: !drained };
    cluster.raft.commit(ACTOR, "", mutation, COMMIT_TIMEOUT).await
}

fn is_drained(membership: &MembershipView, fleet: &Fleet, region: &str) -> bool {
    let mut members = membership.members.iter().filter(|(_, it)| it.member.region == region).peekable();
    members.peek().is_some() && members.all(|(node, _)| fleet.drained_since_ms(*node).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::testing::{fleet, membership};

    #[test]
    fn region_with_serving_member_or_no_member_is_not_drained() {
        for (drained, region, expected) in
            [(&[1, 4][..], "a", true), (&[1], "a", false), (&[1, 4], "b", false), (&[1, 4], "d", false)]
        {
            assert_eq!(
                is_drained(&membership("abc", "a"), &fleet(&[], drained), region),
                expected,
                "{drained:?} {region}"
            );
        }
    }
}
