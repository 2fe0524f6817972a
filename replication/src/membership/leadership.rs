//! Leadership transfer.
//!
//! During a transfer the leader neither writes nor sends heartbeats. If the target never takes over, that lasts
//! until an election. The target must therefore have caught up and answer a probe first. Raft's metrics show the
//! result.

use std::time::{Duration, Instant};

use meridian_model::fleet::{Fleet, NodeId};

use super::view::MembershipView;
use super::{Coordinator, list_ids, placement};
use crate::error::Leader;
use crate::network::failure_detector::Silence;

/// Bounds the transfer before a stop, unless two leases are longer. An election would take about as long.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error("this node does not lead")]
    NotLeader { leader: Option<Leader> },
    /// The target cannot lead.
    #[error("{0}")]
    Refused(String),
    #[error("no voter took over in time: this node may still lead")]
    TimedOut,
}

/// See [`crate::Handle::transfer_leader`].
pub(crate) async fn transfer(
    cluster: &Coordinator,
    to: Option<u64>,
    timeout: Duration,
) -> Result<u64, TransferError> {
    if !cluster.raft.is_leader() {
        return Err(TransferError::NotLeader { leader: cluster.raft.other_leader() });
    }
    let own_id = cluster.raft.id;
    if to == Some(own_id) {
        return Ok(own_id);
    }
    // A target that the operator names may be late, because the probe waits for it.
    let membership =
        cluster.membership_view_within(if to.is_some() { Silence::Tolerated } else { Silence::Usual });
    let view = cluster.catalog.view();
    let fleet = view.directory.fleet();
    let to = match to {
        Some(to) => match ineligible(to, &membership, fleet) {
            Some(why) => return Err(TransferError::Refused(why)),
            None => to,
        },
        None => placement::successors(own_id, &membership, fleet).next().ok_or_else(|| {
            TransferError::Refused(
                "no other voter answers, has the log and is in service: see the cluster's status".to_owned(),
            )
        })?,
    };
    transfer_to(cluster, to, timeout).await
}

/// Returns the reason why a node cannot lead now, with the remedy.
fn ineligible(node: NodeId, membership: &MembershipView, fleet: &Fleet) -> Option<String> {
    let Some(progress) = membership.members.get(&node) else {
        return Some(format!(
            "node {node} is not a member: members are {}",
            list_ids(membership.members.keys())
        ));
    };
    if !progress.voter {
        Some(format!("node {node} is a learner: promote it first"))
    } else if fleet.drained_since_ms(node).is_some() {
        Some(format!("node {node} is drained: put it back into service first"))
    } else if !progress.answers {
        Some(format!("node {node} does not answer"))
    } else if !progress.behind.caught_up() {
        Some(format!("node {node} is {}: wait until it has caught up", progress.behind))
    } else {
        None
    }
}

/// Transfers leadership to an eligible voter, and waits until another node leads. Probes the voter first,
/// because it may have died since its last heartbeat, and because it ignores a leader that it does not follow.
pub(crate) async fn transfer_to(
    cluster: &Coordinator,
    to: NodeId,
    timeout: Duration,
) -> Result<NodeId, TransferError> {
    let own_id = cluster.raft.id;
    let deadline = Instant::now() + timeout;
    cluster.probe(to, timeout / 2).await.map_err(TransferError::Refused)?;
    let engine = cluster.raft.engine().map_err(|_| TransferError::NotLeader { leader: None })?;
    if let Err(error) = engine.trigger().transfer_leader(to).await {
        tracing::warn!(%error, "leadership not handed over");
        return Err(TransferError::TimedOut);
    }
    let wait = engine.wait(Some(deadline.saturating_duration_since(Instant::now())));
    let led_by_other = wait.metrics(
        |metrics| metrics.current_leader.is_some_and(|leader| leader != own_id),
        "leadership handed over",
    );
    // openraft's error is dropped, because it prints all metrics.
    let metrics = led_by_other.await.map_err(|_| TransferError::TimedOut)?;
    let leader = metrics.current_leader.ok_or(TransferError::TimedOut)?;
    tracing::info!(to, leader, "leadership handed over");
    Ok(leader)
}

/// Transfers leadership before a stop: to the voter that the placement prefers, or else to the one with the
/// longest log.
pub(crate) async fn leave(cluster: &Coordinator) {
    if !cluster.raft.is_leader() {
        return;
    }
    let own_id = cluster.raft.id;
    let membership = cluster.membership_view();
    let view = cluster.catalog.view();
    let others = membership.members.iter().filter(|(node, progress)| **node != own_id && progress.voter);
    let longest = others.min_by_key(|(_, progress)| progress.behind.entries).map(|(node, _)| *node);
    let deadline = Instant::now() + LEAVE_TIMEOUT.max(2 * cluster.raft.lease());
    for to in placement::successors(own_id, &membership, view.directory.fleet()).chain(longest) {
        match transfer_to(cluster, to, deadline.saturating_duration_since(Instant::now())).await {
            Ok(_) => return,
            // Try the next candidate.
            Err(TransferError::Refused(_)) if Instant::now() < deadline => {}
            Err(error) => return tracing::warn!(to, %error, "leadership not handed over"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::testing::{fleet, membership};
    use crate::membership::view::Lag;

    #[test]
    fn transfer_to_ineligible_node_names_reason() {
        let mut membership = membership("abcdef", "");
        let mut alter = |node: u64, change: fn(&mut crate::membership::view::Progress)| {
            membership.members.entry(node).and_modify(change);
        };
        alter(3, |progress| progress.voter = false);
        alter(4, |progress| progress.answers = false);
        alter(5, |progress| progress.behind = Lag { entries: 5_000, bytes: 12 << 20 });
        let fleet = fleet(&[], &[6]);
        let cases = [
            (2, None),
            (3, Some("learner: promote it")),
            (4, Some("does not answer")),
            (5, Some("5000 entries")),
            (6, Some("is drained")),
            (7, Some("not a member: members are 1, 2, 3, 4, 5, 6")),
        ];
        for (node, expected) in cases {
            let why = ineligible(node, &membership, &fleet);
            match expected {
                None => assert_eq!(why, None, "node {node}"),
                Some(text) => {
                    assert!(why.as_ref().is_some_and(|why| why.contains(text)), "node {node}: {why:?}")
                }
            }
        }
    }
}
