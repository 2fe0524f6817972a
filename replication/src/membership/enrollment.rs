//! Who is let in, and let go: the leader's side of joining and of leaving.
//!
//! Whoever asks is untrusted until shown otherwise: what it says of itself is bounded and parsed, its token is compared
//! by hash in constant time, and its address is called before it is written down, so that no membership ever names an
//! address at which somebody else answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Fleet, Name};
use meridian_proto::raft as proto;
use openraft::ChangeMembers;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use super::Coordinator;
use super::change::{ChangeError, ListedMember, MembersChanged, MembershipChange};
use super::execute::{self, Asked, By, CLUSTER, Step, Turn};
use super::roster::Roster;
use crate::network::identify::{Unmet, meet};
use crate::network::identity::Caller;
use crate::raft;
use crate::state::rows::encode_membership;
use crate::storage::store::MAX_MEMBERSHIP_BYTES;
use crate::types::{Member, Membership, StoredMembership};
use crate::wire::Wire as _;

/// For writing a newcomer down. It asks again.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// For removing one that leaves. It asks again.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A leader that no majority answered for so long decides nothing about strangers. Heartbeats come many times in it.
const QUORUM_WITHIN: Duration = Duration::from_secs(2);

/// Longest address: a DNS name of 253 bytes, and a port.
const ADDRESS_BYTES: usize = 260;

/// What must stay free of [`MAX_MEMBERSHIP_BYTES`], so that voters can still be changed: that takes a second set.
const RESERVED_BYTES: usize = 4 << 10;

/// Why somebody is not let in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Asking again does not help.
    Final(String),
    /// It may.
    Later(String),
}

/// What is to be done about somebody.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// Unknown so far, and nothing speaks against it.
    New,
    /// Known, and reached elsewhere now.
    Moved(Member),
    /// In already, as it says.
    In,
}

/// Answers a node that wants in, or that has moved.
pub(crate) async fn join(
    cluster: &Arc<Coordinator>,
    caller: Caller,
    request: proto::JoinRequest,
) -> proto::JoinResponse {
    let answer = match cluster.raft.is_leader() {
        true => admit(cluster, caller, request).await,
        false => Err(Refusal::Later(format!("node {} does not lead", cluster.raft.id))),
    };
    let (refused, try_again) = match answer {
        Ok(()) => (String::new(), false),
        Err(Refusal::Later(why)) => (why, true),
        Err(Refusal::Final(why)) => (why, false),
    };
    proto::JoinResponse { refused, try_again, leader_peer_address: cluster.raft.leader_peer_address() }
}

/// Removes a learner that says it is gone for good. Whoever has a vote keeps it: that is an operator's to take away.
pub(crate) async fn leave(cluster: &Arc<Coordinator>, caller: Caller) -> proto::LeaveResponse {
    let node_id = caller.node_id;
    if cluster.roster().voters().contains(&node_id) {
        let refused =
            format!("node {node_id} has a vote: an operator removes it with `meridian member remove`");
        return proto::LeaveResponse { refused, try_again: false };
    }
    let asked = Asked::automatic(MembershipChange::Remove(vec![node_id]), &format!("node {node_id}"));
    match execute::change(cluster, asked, LEAVE_TIMEOUT).await {
        Ok(_) => proto::LeaveResponse::default(),
        Err(why) => proto::LeaveResponse { refused: why.to_string(), try_again: true },
    }
}

async fn admit(
    cluster: &Arc<Coordinator>,
    caller: Caller,
    request: proto::JoinRequest,
) -> Result<(), Refusal> {
    if !majority_answers(cluster) {
        return Err(Refusal::Later(format!("no majority answers node {}, which leads", cluster.raft.id)));
    }
    let (node_id, member) = candidate(request.member.unwrap_or_default())?;
    if (node_id, member.incarnation) != (caller.node_id, caller.incarnation) {
        return Err(Refusal::Final("a node may only ask for itself".to_owned()));
    }
    match judge(&cluster.roster(), cluster.catalog.view().directory.fleet(), node_id, &member)? {
        Verdict::In => return Ok(()),
        Verdict::New => check_token(&request.token, &cluster.join.token_sha256, &member)?,
        // It was let in before, and has the same disk.
        Verdict::Moved(_) => {}
    }
    let _slot =
        cluster.join_slots.try_acquire().map_err(|_| Refusal::Later("others are being let in".to_owned()))?;
    answers_there(cluster, node_id, &member).await?;
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let turn = execute::begin(cluster, deadline).await.map_err(later)?;
    let written = enter(cluster, turn, node_id, member, By::itself(CLUSTER), deadline).await?;
    written.map_err(later)
}

/// A leader that was cut off may know of things that are no longer so. What it refuses, nobody asks again.
fn majority_answers(cluster: &Coordinator) -> bool {
    cluster.raft.with_metrics(raft::quorum_age).is_some_and(|age| age < QUORUM_WITHIN)
}

/// Adds the node at an address, for an operator.
pub(super) async fn add(
    cluster: &Arc<Coordinator>,
    address: &str,
    validate_only: bool,
    by: By,
    deadline: Instant,
) -> Result<MembersChanged, ChangeError> {
    if !cluster.raft.is_leader() {
        return Err(execute::not_leader(cluster));
    }
    let refused = |why: Refusal| match why {
        Refusal::Final(why) | Refusal::Later(why) => ChangeError::Refused(vec![why]),
    };
    let (node_id, member) = whoever_is_at(cluster, address).await.map_err(refused)?;
    let turn = execute::begin(cluster, deadline).await?;
    let verdict =
        judge(&turn.roster, cluster.catalog.view().directory.fleet(), node_id, &member).map_err(refused)?;
    if validate_only {
        let mut members = turn.roster.listed();
        if verdict == Verdict::New {
            members.push(ListedMember { node_id, member, voter: false });
            members.sort_by_key(|listed| listed.node_id);
        }
        return Ok(MembersChanged { members, overridden: Vec::new() });
    }
    enter(cluster, turn, node_id, member, by, deadline).await.map_err(refused)??;
    Ok(MembersChanged { members: cluster.roster().listed(), overridden: Vec::new() })
}

/// Writes down where this node is, which leads.
pub(crate) async fn correct_own(cluster: &Arc<Coordinator>, own: Member) -> Result<(), Refusal> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let (node_id, own) = candidate((cluster.raft.id, own).into_message())?;
    answers_there(cluster, node_id, &own).await?;
    let turn = execute::begin(cluster, deadline).await.map_err(later)?;
    enter(cluster, turn, node_id, own, By::itself(CLUSTER), deadline).await?.map_err(later)
}

fn later(error: ChangeError) -> Refusal {
    Refusal::Later(error.to_string())
}

/// Writes a node down that was found to be who it says, unless the others changed meanwhile so that it may not.
async fn enter(
    cluster: &Arc<Coordinator>,
    turn: Turn,
    node_id: u64,
    member: Member,
    by: By,
    deadline: Instant,
) -> Result<Result<(), ChangeError>, Refusal> {
    let verdict = judge(&turn.roster, cluster.catalog.view().directory.fleet(), node_id, &member)?;
    let (change, note) = match verdict {
        Verdict::In => return Ok(Ok(())),
        Verdict::New => {
            let note = format!("members: node {node_id} joined, {member}");
            (ChangeMembers::AddNodes([(node_id, member)].into()), note)
        }
        Verdict::Moved(member) => {
            let note = format!("members: node {node_id} is reached at {} now", member.peer_address);
            (ChangeMembers::SetNodes([(node_id, member)].into()), note)
        }
    };
    let step = Step { changes: vec![change], retain: true, by, note };
    Ok(execute::write(cluster, turn, step, deadline).await.map(drop))
}

/// Whether somebody may be in, going by who is and who was.
fn judge(roster: &Roster, fleet: &Fleet, node_id: u64, member: &Member) -> Result<Verdict, Refusal> {
    if fleet.retired_at_ms(node_id).is_some() {
        return Err(Refusal::Final(format!(
            "node {node_id} was removed from the cluster, and its id is not used again: start with a new node id and an \
             empty data directory"
        )));
    }
    let same_address = |(other, seen): &(&u64, &super::roster::Progress)| {
        **other != node_id && seen.member.peer_address == member.peer_address
    };
    if let Some((other, _)) = roster.members.iter().find(same_address) {
        return Err(Refusal::Final(format!(
            "the peer address {} is node {other}'s: check `advertise` and `node_id`",
            member.peer_address
        )));
    }
    if let Some(seen) = roster.members.get(&node_id) {
        let known = &seen.member;
        if known.incarnation != member.incarnation {
            return Err(Refusal::Final(format!(
                "node id {node_id} belongs to another data directory, at {}: choose another id; if this node is that \
                 one and lost its disk, remove {node_id} first and use a new id",
                known.peer_address
            )));
        }
        if known.region != member.region {
            return Err(Refusal::Final(format!(
                "node {node_id} stands in region {} and not in {}: a node that moves to another region is another node; \
                 remove {node_id} and join with a new id",
                known.region, member.region
            )));
        }
        // Whether it wants a vote is asked once, when it joins: after that it is the operators' to say.
        let (wants_vote, forget_after_ms) = (known.wants_vote, known.forget_after_ms);
        let now = Member { wants_vote, forget_after_ms, ..member.clone() };
        return Ok(if now == *known { Verdict::In } else { Verdict::Moved(now) });
    }
    let regions = &fleet.placement().regions;
    if !regions.is_empty() && !regions.iter().any(|region| region.as_str() == member.region) {
        let known: Vec<&str> = regions.iter().map(Name::as_str).collect();
        return Err(Refusal::Final(format!(
            "region {} is not in the placement, which has {}: add it there, or correct `region`",
            member.region,
            known.join(", ")
        )));
    }
    let bytes = membership_bytes(roster, node_id, member);
    if bytes + RESERVED_BYTES > MAX_MEMBERSHIP_BYTES {
        let members = roster.members.len();
        return Err(Refusal::Final(format!("the cluster is full with {members} members: remove one first")));
    }
    Ok(Verdict::New)
}

fn membership_bytes(roster: &Roster, node_id: u64, member: &Member) -> usize {
    let members = roster.members.iter().map(|(node_id, seen)| (*node_id, seen.member.clone()));
    let members = members.chain([(node_id, member.clone())]);
    let voters: BTreeSet<u64> = roster.voters();
    let membership = Membership::new(vec![voters], members.collect::<BTreeMap<_, _>>());
    membership.map_or(usize::MAX, |membership| {
        encode_membership(&StoredMembership::new(roster.log_id, membership)).len()
    })
}

/// Bounds and parses what a node says of itself.
fn candidate(message: proto::Member) -> Result<(u64, Member), Refusal> {
    let wrong = |what: &str, why: String| Refusal::Final(format!("{what} of the node that wants in: {why}"));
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
        return Err(wrong("id", "0 is none".to_owned()));
    }
    Ok((node_id, member))
}

/// `host:port`, as it goes into a membership and into URLs.
fn check_address(address: &str) -> Result<(), String> {
    if address.len() > ADDRESS_BYTES {
        return Err(format!("it has {} bytes, the limit is {ADDRESS_BYTES}", address.len()));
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

fn check_token(token: &str, known: &[[u8; 32]], member: &Member) -> Result<(), Refusal> {
    if token.is_empty() {
        let address = &member.peer_address;
        return Err(Refusal::Later(format!(
            "it has no join token: an operator lets it in with `meridian member add {address}`"
        )));
    }
    if known.is_empty() {
        return Err(Refusal::Later(
            "the leader knows no join tokens: set `join.token_sha256` there".to_owned(),
        ));
    }
    if !among(token, known) {
        return Err(Refusal::Final(
            "the join token is wrong: the members know others, by `join.token_sha256`".to_owned(),
        ));
    }
    Ok(())
}

/// Looks at every byte of every hash, however early one differs.
fn among(token: &str, known: &[[u8; 32]]) -> bool {
    let hash: [u8; 32] = Sha256::digest(token.as_bytes()).into();
    let differs = |one: &[u8; 32]| one.iter().zip(&hash).fold(0, |differs, (a, b)| differs | (a ^ b));
    known.iter().fold(false, |found, one| found | (std::hint::black_box(differs(one)) == 0))
}

/// Whether the node at its address is the one that wants in.
async fn answers_there(cluster: &Coordinator, node_id: u64, member: &Member) -> Result<(), Refusal> {
    let answer =
        meet(&cluster.peers, &member.peer_address).await.map_err(|unmet| unreached(cluster, &unmet))?;
    if (answer.node_id, answer.incarnation.as_ref()) != (node_id, member.incarnation.as_slice()) {
        return Err(Refusal::Final(format!(
            "another node answers at {}, node {}: check `advertise.peer`",
            member.peer_address, answer.node_id
        )));
    }
    related(cluster, &answer)
}

async fn whoever_is_at(cluster: &Coordinator, address: &str) -> Result<(u64, Member), Refusal> {
    check_address(address).map_err(Refusal::Final)?;
    let answer = meet(&cluster.peers, address).await.map_err(|unmet| unreached(cluster, &unmet))?;
    related(cluster, &answer)?;
    let (node_id, member) = candidate(answer.self_.unwrap_or_default())?;
    if member.peer_address != address {
        answers_there(cluster, node_id, &member).await?;
    }
    Ok((node_id, member))
}

fn unreached(cluster: &Coordinator, unmet: &Unmet) -> Refusal {
    Refusal::Later(format!("node {}, which leads, does not reach it at {unmet}", cluster.raft.id))
}

/// A node that has a membership already must have it from this cluster: a log of another founding would be taken for
/// this one's. One that was let in by a leader that was lost before a majority knew of it has.
fn related(cluster: &Coordinator, answer: &proto::IdentifyResponse) -> Result<(), Refusal> {
    let roster = cluster.roster();
    let known = roster.members.get(&answer.node_id);
    if known.is_some_and(|seen| seen.member.incarnation == answer.incarnation.as_ref()) {
        return Ok(());
    }
    let shared = |member: &proto::Member| {
        let known = roster.members.get(&member.id);
        known.is_some_and(|seen| {
            member.id != answer.node_id && seen.member.incarnation == member.incarnation.as_ref()
        })
    };
    if answer.initialized && !answer.members.iter().any(shared) {
        return Err(Refusal::Final(format!(
            "node {} has data of another founding of this cluster: move its data directory away",
            answer.node_id
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
