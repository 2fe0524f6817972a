//! Promotes learners that want a vote as soon as the rules allow it.
//!
//! Learners are promoted in pairs where one would make the number of voters even. A learner whose settings differ
//! from the leader's is passed over, and the journal says why.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::Fleet;
use tokio::time::Instant;

use super::change::{ChangeError, MembershipChange};
use super::execute::{self, Actor, CLUSTER, ChangeRequest};
use super::shared_settings::{self, Comparison};
use super::view::MembershipView;
use super::{Coordinator, rules};
use crate::time::ticker;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A slower change continues in the background, or under the next leader.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Bounds the quadratic search for a pair.
const MAX_CANDIDATES: usize = 16;

/// A learner with other settings is asked again after this time, which is about a restart.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Why a learner was passed over.
struct Obstacle {
    why: String,
    seen_at: Instant,
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let mut obstacles = BTreeMap::<u64, Obstacle>::new();
    let mut interval = ticker(CHECK_INTERVAL);
    loop {
        interval.tick().await;
        if !cluster.raft.is_leader() {
            continue;
        }
        let mut membership = cluster.membership_view();
        obstacles.retain(|node, _| membership.members.get(node).is_some_and(|progress| !progress.voter));
        for (node, _) in
            obstacles.iter().filter(|(_, obstacle)| obstacle.seen_at.elapsed() < RECHECK_INTERVAL)
        {
            membership.members.entry(*node).and_modify(|progress| progress.member.wants_vote = false);
        }
        let nodes = next(&membership, cluster.catalog.view().directory.fleet());
        // Promoting no node finishes the joint configuration that an earlier leader left.
        let Some(nodes) = nodes.or(membership.joint.then(Vec::new)) else { continue };
        let request = ChangeRequest::automatic(MembershipChange::Promote(nodes.clone()), CLUSTER);
        match execute::change(&cluster, request, CHANGE_TIMEOUT).await {
            Ok(_) | Err(ChangeError::NotLeader { .. } | ChangeError::Stopping) => {}
            Err(error) => {
                tracing::info!(%error, "learners wait for their vote");
                for node in nodes {
                    note_obstacle(&cluster, node, &mut obstacles).await;
                }
            }
        }
    }
}

/// Remembers that a learner's settings stand in the way, and writes a new reason to the journal.
async fn note_obstacle(cluster: &Coordinator, node: u64, obstacles: &mut BTreeMap<u64, Obstacle>) {
    let Some(member) = cluster.raft.member(node) else { return };
    let (Comparison::Different(why) | Comparison::Unfit(why)) =
        shared_settings::compare(cluster, node, &member.peer_address).await
    else {
        return;
    };
    let before = obstacles.insert(node, Obstacle { why: why.clone(), seen_at: Instant::now() });
    if before.is_none_or(|before| before.why != why) {
        execute::write_note(cluster, Actor::internal(CLUSTER), format!("members: no vote, because {why}"))
            .await;
    }
}

/// Picks one or two learners whose promotion violates no rule.
fn next(membership: &MembershipView, fleet: &Fleet) -> Option<Vec<u64>> {
    let waiting =
        membership.available(fleet).filter(|(_, progress)| progress.member.wants_vote && !progress.voter);
    let waiting: Vec<u64> = waiting.map(|(node, _)| *node).take(MAX_CANDIDATES).collect();
    let alone = waiting.iter().map(|node| vec![*node]);
    let pairs = waiting.iter().enumerate().flat_map(|(at, one)| {
        let others = waiting[at + 1..].iter();
        others.map(|other| vec![*one, *other])
    });
    alone.chain(pairs).find(|nodes| {
        let goal = rules::goal(membership, |_| false, &MembershipChange::Promote(nodes.clone()));
        goal.is_ok_and(|goal| rules::violations(membership, &goal).is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::testing::{fleet, membership};
    use crate::membership::view::Lag;

    /// Each letter is the region of one member. Ids start at 1.
    fn check(voters: &str, waiting: &str, lagging: &[u64], drained: &[u64], promoted: Option<&[u64]>) {
        let mut membership = membership(voters, waiting);
        for (node, progress) in &mut membership.members {
            progress.member.wants_vote = true;
            if lagging.contains(node) {
                progress.behind = Lag { entries: 1 << 20, bytes: 1 << 30 };
            }
        }
        let next = next(&membership, &fleet(&[], drained));
        assert_eq!(
            next.as_deref(),
            promoted,
            "{voters} and {waiting}, lagging {lagging:?}, drained {drained:?}"
        );
    }

    #[test]
    fn promotion_picks_allowed_learner_or_pair() {
        check("abc", "", &[], &[], None);
        check("abc", "a", &[], &[], None);
        check("abc", "ab", &[], &[], Some(&[4, 5]));
        check("abc", "abc", &[], &[], Some(&[4, 5]));
        check("abc", "aa", &[], &[], None);
        check("abc", "aab", &[], &[], Some(&[4, 6]));
        check("abcd", "a", &[], &[], Some(&[5]));
        check("abc", "ab", &[5], &[], None);
        check("abc", "ab", &[], &[4], None);
        check("a", "ab", &[], &[], None);
        check("a", "bc", &[], &[], Some(&[2, 3]));
        check("aaa", "aa", &[], &[], Some(&[4, 5]));
    }
}
