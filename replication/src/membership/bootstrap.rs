//! Founds a cluster: the founders find each other, and the one with the lowest id writes the first
//! membership.
//!
//! Every founder must answer, because the membership records each incarnation. That exposes a founder that
//! later returns with an empty disk. A founder that finds a cluster without itself joins like any other node. It asks its
//! seeds too, because the cluster may have no founder left, as after a restore on a node that joined later.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_proto::raft as proto;
use openraft::errors::{InitializeError, RaftError};

use super::join::{LocalNode, identify_peers};
use crate::error::FatalError;
use crate::network::peer::member_of;
use crate::options::Founder;
use crate::storable::{self, Proposal};
use crate::types::{Member, Membership};

/// Operators start nodes by hand, so faster polling would only fill the log.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until this node has a membership, or finds that the cluster exists without it. Fails if this node
/// lost its disk or was removed.
pub(crate) async fn run(
    node: &LocalNode,
    founders: BTreeMap<u64, Founder>,
    mark_initialized: impl Fn() -> Result<(), FatalError>,
) -> Result<(), FatalError> {
    let others = founders.keys().filter(|id| **id != node.id);
    *node.waiting_for.lock() = others.map(|id| format!("node {id}, not asked yet")).collect();
    let mut logged = Vec::new();
    while node.cluster.raft.membership().nodes().next().is_none() {
        let (answers, seeds) = join(ask(node, &founders), identify_peers(node)).await;
        let heard: Vec<_> = answers.values().flatten().chain(seeds.iter().flatten()).collect();
        if let Some(wiped) = wiped(node, &heard) {
            return Err(FatalError::Wiped(wiped));
        }
        let removed_at = heard.iter().map(|answer| answer.caller_removed_at_ms);
        if let Some(at_ms) = removed_at.max().filter(|at_ms| *at_ms > 0) {
            return Err(FatalError::Removed { node_id: node.id, at_ms });
        }
        if heard.iter().any(|answer| answer.initialized && member_of(answer, node.id).is_none()) {
            tracing::info!("the cluster exists without this node, which joins it");
            break;
        }
        let missing =
            answers.iter().filter_map(|(id, answer)| Some(format!("node {id}: {}", answer.as_ref().err()?)));
        let missing: Vec<String> = missing.collect();
        if !missing.is_empty() && missing != logged {
            tracing::info!("waiting for the other initial members: {}", missing.join("; "));
            logged.clone_from(&missing);
        }
        *node.waiting_for.lock() = missing;
        if let Some(members) = complete(node, &founders, &answers) {
            let first = Membership::new(vec![members.keys().copied().collect()], members.clone());
            let first = first.expect("each founder is a voter and a node");
            storable::check(Proposal::Membership(&first)).map_err(FatalError::NotLetIn)?;
            mark_initialized()?;
            found(node, members).await;
        }
        tokio::time::sleep(ROUND_INTERVAL).await;
    }
    Ok(())
}

type Answers = BTreeMap<u64, Result<proto::IdentifyResponse, String>>;

async fn ask(node: &LocalNode, founders: &BTreeMap<u64, Founder>) -> Answers {
    let within = node.cluster.peers.detector.first_call_timeout();
    let others = founders.iter().filter(|(id, _)| **id != node.id);
    let questions = others.map(|(id, founder)| async move {
        let mut client = node.cluster.peers.by_address(*id, &founder.peer_address);
        let request = client.identify(proto::IdentifyRequest {});
        let answer = match tokio::time::timeout(within, request).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(format!("{} at {}", status.message(), founder.peer_address)),
            Err(_) => Err(format!("no answer at {}", founder.peer_address)),
        };
        (*id, answer)
    });
    join_all(questions).await.into_iter().collect()
}

/// Returns an error message if the cluster knows this node id with another data directory.
fn wiped(node: &LocalNode, heard: &[&proto::IdentifyResponse]) -> Option<String> {
    let known = heard.iter().find_map(|answer| member_of(answer, node.id))?;
    (known.incarnation != node.member.incarnation.as_slice()).then(|| {
        format!(
            "the cluster knows node {0} with another data directory: its disk was wiped or replaced. it has forgotten \
             its votes, so it needs a new id: begin with `meridian member remove {0}`, and follow `meridian help \
             replace-a-lost-node`",
            node.id
        )
    })
}

/// Returns the first membership if this node has the lowest id, and all other founders answered and belong to
/// no cluster.
fn complete(
    node: &LocalNode,
    founders: &BTreeMap<u64, Founder>,
    answers: &Answers,
) -> Option<BTreeMap<u64, Member>> {
    let own_id = node.id;
    if founders.keys().next() != Some(&own_id) {
        return None;
    }
    let mut members = BTreeMap::new();
    for (id, founder) in founders {
        let member = match answers.get(id) {
            Some(Ok(answer)) if !answer.initialized => Member {
                state_version: answer.state_version,
                ..Member::founding(founder, answer.incarnation.as_ref().try_into().ok()?)
            },
            None if *id == own_id => Member {
                state_version: node.member.state_version,
                ..Member::founding(founder, node.member.incarnation)
            },
            _ => return None,
        };
        members.insert(*id, member);
    }
    Some(members)
}

async fn found(node: &LocalNode, members: BTreeMap<u64, Member>) {
    let voters: Vec<u64> = members.keys().copied().collect();
    let Ok(engine) = node.cluster.raft.engine() else { return };
    match engine.initialize(members).await {
        Ok(()) => tracing::info!(?voters, "the cluster is bootstrapped"),
        // The leader of a cluster founded meanwhile was faster.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(error) => tracing::error!(%error, "cannot found the cluster"),
    }
}
