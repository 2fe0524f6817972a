//! The leader's side of joining and leaving.
//!
//! A joining node is untrusted. Its description is bounded and parsed, and its token is compared by hash in
//! constant time. The leader calls its address back, so that the membership never holds the address of
//! another node.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Fleet, Name};
use meridian_proto::raft as proto;
use openraft::ChangeMembers;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::change::{ChangeError, ListedMember, MembersChanged, MembershipChange};
use super::execute::{self, Actor, CLUSTER, ChangeLock, ChangeRequest, Step};
use super::view::MembershipView;
use super::{Coordinator, region_drain};
use crate::network::certificate::cannot_vote;
use crate::network::failure_detector::Silence;
use crate::network::identify::{IdentifyError, identify_peer, may_vote};
use crate::network::identity::Caller;
use crate::storage::snapshot::MAX_MEMBERSHIP_BYTES;
use crate::types::Member;
use crate::wire::Wire as _;
use crate::{raft, storable};

/// The node retries after this timeout and the next.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A DNS name of 253 bytes, and a port.
const MAX_ADDRESS_BYTES: usize = 260;

/// Stays free in [`MAX_MEMBERSHIP_BYTES`], because changing voters needs a second voter set.
const RESERVED_BYTES: usize = 4 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoinError {
    /// A retry cannot help.
    Final(String),
    /// A retry may help.
    Retry(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// An acceptable new node.
    New,
    /// A member whose entry must be updated.
    Moved(Member),
    In,
}

/// Handles the request of a new node, or of a member whose address changed.
pub(crate) async fn join(
    cluster: &Arc<Coordinator>,
    caller: Caller,
    request: proto::JoinRequest,
) -> proto::JoinResponse {
    let answer = if cluster.raft.is_leader() {
        admit(cluster, caller, request).await
    } else {
        Err(JoinError::Retry(format!("node {} does not lead", cluster.raft.id)))
    };
    let (refused, try_again) = match answer {
        Ok(()) => (String::new(), false),
        Err(JoinError::Retry(why)) => (why, true),
        Err(JoinError::Final(why)) => (why, false),
    };
    proto::JoinResponse { refused, try_again, leader_peer_address: cluster.raft.leader_peer_address() }
}

/// Removes a learner at its own request. Only an operator can remove a voter.
pub(crate) async fn leave(cluster: &Arc<Coordinator>, caller: Caller) -> proto::LeaveResponse {
    let node_id = caller.node_id;
    if cluster.membership_view().voters().contains(&node_id) {
        let refused = format!("node {node_id} has a vote: remove it with `meridian member remove`");
        return proto::LeaveResponse { refused, try_again: false };
    }
    let request =
        ChangeRequest::automatic(MembershipChange::Remove(vec![node_id]), &format!("node {node_id}"));
    match execute::change(cluster, request, LEAVE_TIMEOUT).await {
        Ok(_) => proto::LeaveResponse::default(),
        Err(why) => proto::LeaveResponse { refused: why.to_string(), try_again: true },
    }
}

async fn admit(
    cluster: &Arc<Coordinator>,
    caller: Caller,
    request: proto::JoinRequest,
) -> Result<(), JoinError> {
    if !majority_answers(cluster) {
        return Err(JoinError::Retry(format!("no majority answers node {}, which leads", cluster.raft.id)));
    }
    let (node_id, member) = candidate(request.member.unwrap_or_default())?;
    if (node_id, member.incarnation) != (caller.node_id, caller.incarnation) {
        return Err(JoinError::Final("a node may only ask for itself".to_owned()));
    }
    match classify(&cluster.membership_view(), cluster.catalog.view().directory.fleet(), node_id, &member)? {
        Verdict::In => return Ok(()),
        Verdict::New => check_token(&request.token, &cluster.join.token_sha256, &member)?,
        // A member with the same data directory needs no token.
        Verdict::Moved(_) => {}
    }
    let _slot = cluster
        .join_slots
        .try_acquire()
        .map_err(|_| JoinError::Retry("others are being let in".to_owned()))?;
    let state_version = verify_address(cluster, node_id, &member).await?;
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let lock = execute::begin(cluster, deadline).await.map_err(later)?;
    check_state_version(cluster, &lock.membership, node_id, state_version)?;
    let written = enter(cluster, lock, node_id, member, Actor::internal(CLUSTER), deadline).await?;
    written.map_err(later)
}

/// A partitioned leader may have outdated state, and its refusal would be final.
fn majority_answers(cluster: &Coordinator) -> bool {
    let max_silence = cluster.peers.detector.bound(Silence::Usual);
    cluster.raft.with_metrics(raft::quorum_age).is_some_and(|age| age < max_silence)
}

/// Adds the node at an address, for an operator.
pub(super) async fn add(
    cluster: &Arc<Coordinator>,
    address: &str,
    validate_only: bool,
    by: Actor,
    deadline: Instant,
) -> Result<MembersChanged, ChangeError> {
    if !cluster.raft.is_leader() {
        return Err(execute::not_leader(cluster));
    }
    let refused = |why: JoinError| match why {
        JoinError::Final(why) | JoinError::Retry(why) => ChangeError::Refused(vec![why]),
    };
    let (node_id, member, state_version) = identify_candidate(cluster, address).await.map_err(refused)?;
    let lock = execute::begin(cluster, deadline).await?;
    check_state_version(cluster, &lock.membership, node_id, state_version).map_err(refused)?;
    let verdict = classify(&lock.membership, cluster.catalog.view().directory.fleet(), node_id, &member)
        .map_err(refused)?;
    if validate_only {
        let mut members = lock.membership.listed();
        if verdict == Verdict::New {
            members.push(ListedMember { node_id, member, voter: false });
            members.sort_by_key(|listed| listed.node_id);
        }
        return Ok(MembersChanged { members, overridden: Vec::new() });
    }
    enter(cluster, lock, node_id, member, by, deadline).await.map_err(refused)??;
    Ok(MembersChanged { members: cluster.membership_view().listed(), overridden: Vec::new() })
}

/// Updates the leader's own membership entry.
pub(crate) async fn update_own_entry(cluster: &Arc<Coordinator>, own: Member) -> Result<(), JoinError> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let (node_id, own) = candidate((cluster.raft.id, own).into_message())?;
    verify_address(cluster, node_id, &own).await?;
    let lock = execute::begin(cluster, deadline).await.map_err(later)?;
    enter(cluster, lock, node_id, own, Actor::internal(CLUSTER), deadline).await?.map_err(later)
}

fn later(error: ChangeError) -> JoinError {
    JoinError::Retry(error.to_string())
}

/// Adds a verified node to the membership. Checks it again, because the members may have changed meanwhile.
async fn enter(
    cluster: &Arc<Coordinator>,
    lock: ChangeLock,
    node_id: u64,
    member: Member,
    by: Actor,
    deadline: Instant,
) -> Result<Result<(), ChangeError>, JoinError> {
    let verdict = classify(&lock.membership, cluster.catalog.view().directory.fleet(), node_id, &member)?;
    let (change, note) = match verdict {
        Verdict::In => return Ok(Ok(())),
        Verdict::New => {
            let certified = || may_vote(&cluster.peers, node_id, &member.peer_address);
            if member.wants_vote && !certified().await.map_err(|error| unreached(cluster, &error))? {
                return Err(JoinError::Final(format!(
                    "{}: replace it, or set role = \"learner\"",
                    cannot_vote(node_id)
                )));
            }
            region_drain::inherit(cluster, &lock.membership, node_id, &member.region)
                .await
                .map_err(JoinError::Retry)?;
            let note = format!("members: node {node_id} joined, {member}");
            (ChangeMembers::AddNodes([(node_id, member)].into()), note)
        }
        Verdict::Moved(member) => {
            let note = format!("members: node {node_id} is reached at {} now", member.peer_address);
            (ChangeMembers::SetNodes([(node_id, member)].into()), note)
        }
    };
    let step = Step { changes: vec![change], retain: true, by, note };
    Ok(execute::write(cluster, lock, step, deadline).await.map(drop))
}

/// Checks a node against the current and the retired members.
fn classify(
    membership: &MembershipView,
    fleet: &Fleet,
    node_id: u64,
    member: &Member,
) -> Result<Verdict, JoinError> {
    if fleet.retired_at_ms(node_id).is_some() {
        return Err(JoinError::Final(format!(
            "node {node_id} was removed from the cluster, and its id is not used again: start with a new node id and an \
             empty data directory (`meridian help replace-a-lost-node`)"
        )));
    }
    let same_address = |(other, progress): &(&u64, &super::view::Progress)| {
        **other != node_id && progress.member.peer_address == member.peer_address
    };
    if let Some((other, _)) = membership.members.iter().find(same_address) {
        return Err(JoinError::Final(format!(
            "the peer address {} is node {other}'s. If node {other} is lost, run `meridian member remove {other}`, and \
             start this node again (`meridian help replace-a-lost-node`). Otherwise check `advertise` and `node_id`",
            member.peer_address
        )));
    }
    if let Some(progress) = membership.members.get(&node_id) {
        let known = &progress.member;
        if known.incarnation != member.incarnation {
            return Err(JoinError::Final(format!(
                "node id {node_id} belongs to another data directory, at {}: choose another id. If node {node_id} has \
                 lost its disk, begin with `meridian member remove {node_id}`, and follow `meridian help replace-a-lost-node`",
                known.peer_address
            )));
        }
        if known.region != member.region {
            return Err(JoinError::Final(format!(
                "node {node_id} is in region {} and not in {}: a node that moves to another region is another node; \
                 remove {node_id} and join with a new id",
                known.region, member.region
            )));
        }
        let now = known.moved_to(member);
        check_size(membership, node_id, &now)?;
        return Ok(if now == *known { Verdict::In } else { Verdict::Moved(now) });
    }
    let regions = &fleet.placement().regions;
    if !regions.is_empty() && !regions.iter().any(|region| region.as_str() == member.region) {
        let known: Vec<&str> = regions.iter().map(Name::as_str).collect();
        return Err(JoinError::Final(format!(
            "region {region} is not in the placement, which has {}: correct `region`, or run `meridian placement set \
             {},{region} --force` and let the node join again",
            known.join(", "),
            known.join(","),
            region = member.region,
        )));
    }
    check_size(membership, node_id, member)?;
    Ok(Verdict::New)
}

/// Refuses an entry that grows the membership into [`RESERVED_BYTES`].
fn check_size(membership: &MembershipView, node_id: u64, member: &Member) -> Result<(), JoinError> {
    let bytes = |changes: &[_]| {
        let largest = execute::largest_membership(membership, changes).map_err(JoinError::Retry)?;
        Ok::<_, JoinError>(storable::membership_bytes(&largest))
    };
    let after = bytes(&[ChangeMembers::SetNodes([(node_id, member.clone())].into())])?;
    if after + RESERVED_BYTES > MAX_MEMBERSHIP_BYTES && after > bytes(&[])? {
        let members = membership.members.len();
        return Err(JoinError::Final(format!(
            "the cluster is full with {members} members: remove one first"
        )));
    }
    Ok(())
}

/// Bounds and parses a node's description of itself.
fn candidate(message: proto::Member) -> Result<(u64, Member), JoinError> {
    let wrong = |what: &str, why: String| JoinError::Final(format!("{what} of the joining node: {why}"));
    for (what, name) in [("region", &message.region), ("zone", &message.zone)] {
        name.parse::<Name>().map_err(|error| wrong(what, error.to_string()))?;
    }
    for (what, address) in [("peer address", &message.peer_address), ("gRPC address", &message.grpc_address)]
    {
        check_address(address).map_err(|why| wrong(what, why))?;
    }
    let (node_id, member) =
        <(u64, Member)>::from_message(message).map_err(|error| wrong("entry", error.to_string()))?;
    if node_id == 0 {
        return Err(wrong("id", "0 is not a node id".to_owned()));
    }
    Ok((node_id, member))
}

/// Accepts a `host:port` that is safe to put into a URL.
fn check_address(address: &str) -> Result<(), String> {
    if address.len() > MAX_ADDRESS_BYTES {
        return Err(format!("it has {} bytes, the limit is {MAX_ADDRESS_BYTES}", address.len()));
    }
    let parts = address.rsplit_once(':');
    let port = parts.and_then(|(_, port)| port.parse::<u16>().ok()).filter(|port| *port > 0);
    let host = parts.map_or("", |(host, _)| host);
    let letter = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'-' | b'_' | b':' | b'[' | b']');
    if port.is_none() || host.is_empty() || !host.bytes().all(letter) {
        return Err(format!("{address:?} is not host:port"));
    }
    Ok(())
}

fn check_token(token: &str, known: &[[u8; 32]], member: &Member) -> Result<(), JoinError> {
    if token.is_empty() {
        let address = &member.peer_address;
        return Err(JoinError::Retry(format!(
            "it has no join token: add it with `meridian member add {address}`"
        )));
    }
    if known.is_empty() {
        return Err(JoinError::Retry(
            "the leader knows no join tokens: set `join.token_sha256` there".to_owned(),
        ));
    }
    if !is_known_token(token, known) {
        return Err(JoinError::Final(
            "the join token is wrong: the members know others, by `join.token_sha256`".to_owned(),
        ));
    }
    Ok(())
}

/// Compares in constant time.
fn is_known_token(token: &str, known: &[[u8; 32]]) -> bool {
    let hash: [u8; 32] = Sha256::digest(token.as_bytes()).into();
    let differs = |one: &[u8; 32]| one.iter().zip(&hash).fold(0, |differs, (a, b)| differs | (a ^ b));
    known.iter().fold(false, |found, one| found | (std::hint::black_box(differs(one)) == 0))
}

/// Checks that the joining node itself answers at its address. Returns the state version that it allows.
async fn verify_address(cluster: &Coordinator, node_id: u64, member: &Member) -> Result<u32, JoinError> {
    let answer = identify_peer(&cluster.peers, &member.peer_address)
        .await
        .map_err(|error| unreached(cluster, &error))?;
    if (answer.node_id, answer.incarnation.as_ref()) != (node_id, member.incarnation.as_slice()) {
        return Err(JoinError::Final(format!(
            "another node answers at {}, node {}: check `advertise.peer`",
            member.peer_address, answer.node_id
        )));
    }
    check_same_cluster(cluster, &answer)?;
    Ok(answer.state_version)
}

async fn identify_candidate(cluster: &Coordinator, address: &str) -> Result<(u64, Member, u32), JoinError> {
    check_address(address).map_err(JoinError::Final)?;
    let answer = identify_peer(&cluster.peers, address).await.map_err(|error| match error {
        IdentifyError::Refused { .. } => unreached(cluster, &error),
        // At a gRPC port the handshake fails, which looks like a fault of the certificate.
        IdentifyError::Silent { why, .. } => JoinError::Retry(format!(
            "no node answers as a peer at {address}: start the node first, and name the port of `listen.peer` (7401 by \
             default), not the gRPC port. Node {}, which leads, got this error: {why}",
            cluster.raft.id
        )),
    })?;
    check_same_cluster(cluster, &answer)?;
    let (node_id, member) = candidate(answer.self_.unwrap_or_default())?;
    if member.peer_address != address {
        verify_address(cluster, node_id, &member).await?;
    }
    Ok((node_id, member, answer.state_version))
}

/// Refuses a new node that could not apply the log.
fn check_state_version(
    cluster: &Coordinator,
    membership: &MembershipView,
    node_id: u64,
    allowed: u32,
) -> Result<(), JoinError> {
    let (used, allowed) = (cluster.state_version(), allowed.max(1));
    if allowed < used && !membership.members.contains_key(&node_id) {
        return Err(JoinError::Final(format!(
            "the cluster uses state version {used}, and node {node_id} allows only {allowed}: upgrade the node, \
             and check its `max_state_version`"
        )));
    }
    Ok(())
}

fn unreached(cluster: &Coordinator, error: &IdentifyError) -> JoinError {
    JoinError::Retry(format!("node {}, which leads, does not reach it at {error}", cluster.raft.id))
}

/// Refuses a node whose membership shares no member with this cluster, because its log would be mistaken for
/// ours. A node whose earlier join was never committed passes.
fn check_same_cluster(cluster: &Coordinator, answer: &proto::IdentifyResponse) -> Result<(), JoinError> {
    let membership = cluster.membership_view();
    let known = membership.members.get(&answer.node_id);
    if known.is_some_and(|progress| progress.member.incarnation == answer.incarnation.as_ref()) {
        return Ok(());
    }
    let shared = |member: &proto::Member| {
        let known = membership.members.get(&member.id);
        known.is_some_and(|progress| {
            member.id != answer.node_id && progress.member.incarnation == member.incarnation.as_ref()
        })
    };
    if answer.initialized && !answer.members.iter().any(shared) {
        return Err(JoinError::Final(format!(
            "node {} has data from another bootstrap of this cluster: move its data directory away",
            answer.node_id
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
