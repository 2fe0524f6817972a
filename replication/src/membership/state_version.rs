//! Raises the state version: to the minimum before anything else, and further with the first project or when a command first
//! needs it (ADR 0022).

use std::sync::Arc;

use futures::future::join_all;
use meridian_model::Mutation;
use meridian_proto::formats::MIN_STATE;
use tokio::time::{Instant, timeout, timeout_at};

use super::Coordinator;
use super::change::ChangeError;
use super::execute::{self, CLUSTER, ChangeLock};
use crate::error::ProposeError;
use crate::network::identify::identify_peer;

/// Bounds the refusal, because it travels in a header and a cluster may have hundreds of members.
const MAX_NAMED_NODES: usize = 10;

/// Ensures that the state has [`MIN_STATE`]. It asks no member, because one that is down would block every kill switch, and
/// because each release that can run beside this one knows that version.
pub(crate) async fn raise_to_minimum(cluster: &Coordinator, deadline: Instant) -> Result<(), ProposeError> {
    if cluster.state_version() >= MIN_STATE {
        return Ok(());
    }
    // Boxed, so that this rare path does not enlarge every proposal's future.
    Box::pin(raise(cluster, MIN_STATE, deadline)).await
}

/// Ensures that the state has at least `version`. Refuses unless all members and their edges know it.
pub(crate) async fn require(
    cluster: &Arc<Coordinator>,
    version: u32,
    deadline: Instant,
) -> Result<(), ProposeError> {
    if cluster.state_version() >= version {
        return Ok(());
    }
    let lock = lock_members(cluster, deadline).await?;
    if cluster.state_version() >= version {
        return Ok(());
    }
    let members = lock.membership.members.iter();
    let asked = members.map(|(id, progress)| obstacle(cluster, *id, &progress.member.peer_address, version));
    let answers = timeout_at(deadline, join_all(asked)).await.map_err(|_| ProposeError::Busy)?;
    let nodes: Vec<String> = answers.into_iter().flatten().take(MAX_NAMED_NODES).collect();
    if !nodes.is_empty() {
        return Err(ProposeError::UpgradeNeeded { version, nodes });
    }
    raise(cluster, version, deadline).await
}

/// Takes the newest version that all members and edges allow. A member that is silent or late counts with the version that
/// it had when it became a member, so that the result does not depend on this moment.
pub(crate) async fn take_common(cluster: &Arc<Coordinator>, deadline: Instant) -> Result<(), ProposeError> {
    let lock = lock_members(cluster, deadline).await?;
    // The other half is for the commit.
    let patience = deadline.saturating_duration_since(Instant::now()) / 2;
    let asked = lock.membership.members.iter().map(|(id, progress)| async move {
        match timeout(patience, ask(cluster, *id, &progress.member.peer_address)).await {
            Ok(Some(Known { node, edge })) => edge.map_or(node, |(edge, _)| node.min(edge)),
            _ => progress.member.state_version,
        }
    });
    match join_all(asked).await.into_iter().min() {
        Some(version) if version > cluster.state_version() => raise(cluster, version, deadline).await,
        _ => Ok(()),
    }
}

/// The lock keeps an older node from joining between the question and the commit.
async fn lock_members(cluster: &Arc<Coordinator>, deadline: Instant) -> Result<ChangeLock, ProposeError> {
    execute::begin(cluster, deadline).await.map_err(|error| match error {
        ChangeError::NotLeader { leader } => ProposeError::NotLeader { leader },
        ChangeError::Stopping => ProposeError::Stopping,
        _ => ProposeError::Busy,
    })
}

async fn raise(cluster: &Coordinator, version: u32, deadline: Instant) -> Result<(), ProposeError> {
    let timeout = deadline.saturating_duration_since(Instant::now());
    let raised = cluster.raft.commit(CLUSTER, "", Mutation::RaiseStateVersion { version }, timeout).await;
    raised.map_err(|_| ProposeError::Busy)
}

/// Says why a member prevents `version`, if it does.
async fn obstacle(cluster: &Coordinator, node_id: u64, address: &str, version: u32) -> Option<String> {
    let Some(Known { node, edge }) = ask(cluster, node_id, address).await else {
        return Some(format!("node {node_id} does not answer"));
    };
    if node < version {
        return Some(format!("node {node_id} allows only version {node}"));
    }
    let (known, address) = edge.filter(|(known, _)| *known < version)?;
    Some(format!("the edge at {address}, or an edge behind it, knows only version {known}"))
}

/// The state versions that a member and its oldest edge know.
struct Known {
    node: u32,
    /// With its address.
    edge: Option<(u32, String)>,
}

async fn ask(cluster: &Coordinator, node_id: u64, address: &str) -> Option<Known> {
    if node_id == cluster.raft.id {
        return Some(Known {
            node: cluster.max_state_version,
            edge: cluster.catalog.edge_versions().oldest(),
        });
    }
    let answer =
        identify_peer(&cluster.peers, address).await.ok().filter(|answer| answer.node_id == node_id)?;
    let edge = answer.oldest_edge.map(|edge| (edge.state_version, edge.address));
    Some(Known { node: answer.state_version.max(1), edge })
}
