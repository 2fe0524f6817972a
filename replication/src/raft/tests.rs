//! A voter keeps its promise to elect no other leader for a lease (ADR 0008).
//!
//! Node 1 starts on a prepared disk. The test speaks for node 2, and node 3 is silent.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;

use meridian_proto::raft as proto;
use meridian_testing::DEADLINE;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::storage::{IOFlushed, RaftLogStorage as _};
use tempfile::TempDir;
use tokio::time::Instant;

use super::*;
use crate::network::identity::LocalIdentity;
use crate::network::peer::{Client, Peers};
use crate::state::disk::Disk;
use crate::storage::identity::DataDir;
use crate::types::{Entry, EntryPayload, LeaderId, LogId, Member, Membership, Vote};
use crate::wire::Wire as _;
use crate::{Handle, Options, Timing};

/// Outlasts any test.
const LONG_LEASE_MS: u64 = 3_600_000;

/// Far above the election timeout, after which openraft campaigns by itself.
const SHORT_LEASE_MS: u64 = 1_000;

const FIRST: LogId = LogId { leader_id: LeaderId { term: 0, node_id: 1 }, index: 0 };

struct Node {
    handle: Handle,
    client: Client,
    /// Precedes the start.
    began: Instant,
    _silent: TcpListener,
    _dir: TempDir,
}

fn leader(term: u64, node_id: u64) -> Vote {
    Vote { leader_id: LeaderId { term, node_id }, committed: true }
}

fn follows(node_id: u64) -> Option<Vote> {
    Some(leader(1, node_id))
}

fn campaign() -> proto::VoteRequest {
    let vote = Vote { committed: false, ..leader(9, 2) };
    VoteRequest::<TypeConfig>::new(vote, Some(FIRST)).into_message()
}

/// The campaign of a successor of this leader, as every release sends it.
fn transfer_from(leader: Vote) -> proto::VoteRequest {
    let last = LogId { leader_id: leader.leader_id, index: 1 };
    proto::VoteRequest { last_log_id: Some(last.into_message()), leadership_transfer: true, ..campaign() }
}

impl Node {
    async fn start(voters: &[u64], vote: Option<Vote>, lease_ms: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [listener, silent] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let timing = Timing {
            heartbeat_interval_ms: 10,
            election_timeout_min_ms: 20,
            election_timeout_max_ms: lease_ms,
        };
        let options = Options { timing, founders: BTreeMap::new(), ..Options::lone(&listener, dir.path()) };
        let mut disk = Disk::open(DataDir::open(dir.path(), "test", 1).unwrap()).unwrap();
        let own = Member::founding(&options.own, disk.data_dir.incarnation());
        let peer_address = silent.local_addr().unwrap().to_string();
        let other = Member { peer_address, incarnation: [2; 16], ..own.clone() };
        let members = BTreeMap::from([(1, own.clone()), (2, other.clone()), (3, other)]);
        let membership = Membership::new(vec![BTreeSet::from_iter(voters.to_vec())], members).unwrap();
        let entry = Entry { log_id: FIRST, payload: EntryPayload::Membership(membership) };
        disk.log.append([entry], IOFlushed::noop()).await.unwrap();
        if let Some(vote) = vote {
            disk.log.save_vote(&vote).await.unwrap();
        }
        disk.store.close().await;
        drop(disk);

        let began = Instant::now();
        let handle = crate::start(options, listener).unwrap();
        let identity = LocalIdentity { cluster_id: "test".to_owned(), node_id: 2, incarnation: [2; 16] };
        let client = Peers::new(identity, None, Default::default()).control(1, &own);
        Self { handle, client, began, _silent: silent, _dir: dir }
    }

    async fn grants_vote(&mut self, request: proto::VoteRequest) -> bool {
        self.client.vote(request).await.unwrap().into_inner().granted
    }

    async fn grants_pre_vote(&mut self) -> bool {
        self.client.pre_vote(campaign()).await.unwrap().into_inner().granted
    }

    async fn hears(&mut self, vote: Vote) {
        let heartbeat = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        self.client.append(heartbeat.into_message()).await.unwrap();
    }

    /// Waits until the condition holds, and returns the time since the start.
    async fn until(&mut self, mut holds: impl AsyncFnMut(&mut Self) -> bool) -> Duration {
        while !holds(self).await {
            assert!(self.began.elapsed() < DEADLINE, "the condition never holds");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.began.elapsed()
    }
}

#[tokio::test]
async fn started_node_refuses_votes_except_for_a_transfer() {
    let mut node = Node::start(&[1, 2, 3], Some(leader(2, 3)), LONG_LEASE_MS).await;
    assert!(!node.grants_pre_vote().await);
    assert!(!node.grants_vote(campaign()).await);
    assert!(!node.grants_vote(transfer_from(leader(1, 3))).await);
    assert!(node.grants_vote(transfer_from(leader(2, 3))).await);
    node.handle.stop().await;
}

/// Its lease has ended with its process, so it may vote at once.
#[tokio::test]
async fn started_leader_does_not_lead_again_without_an_election() {
    let mut node = Node::start(&[1, 2, 3], follows(1), LONG_LEASE_MS).await;
    let by_lease = proto::ReadIndexRequest { confirm: false };
    assert!(node.client.read_index(by_lease).await.unwrap().into_inner().refused.contains("does not lead"));
    assert!(node.grants_vote(campaign()).await);
    node.handle.stop().await;
}

/// Node 1 lacks the newer leader's entries, so only the lease speaks against the candidate.
#[tokio::test]
async fn delayed_transfer_does_not_break_the_lease_of_a_newer_leader() {
    let older = leader(1, 3);
    // A node with a higher id can follow a leader within its term.
    for newer in [leader(2, 3), leader(1, 4)] {
        let mut node = Node::start(&[1, 2, 3], None, LONG_LEASE_MS).await;
        node.hears(older).await;
        node.hears(newer).await;
        assert!(!node.grants_vote(transfer_from(older)).await, "{newer}");
        assert!(node.grants_vote(transfer_from(newer)).await, "{newer}");
        node.handle.stop().await;
    }
}

#[tokio::test]
async fn started_node_votes_after_one_lease() {
    let mut node = Node::start(&[1, 2, 3], follows(3), SHORT_LEASE_MS).await;
    let took = node.until(async |node| node.grants_vote(campaign()).await).await;
    assert!(took >= Duration::from_millis(SHORT_LEASE_MS), "{took:?}");
    node.handle.stop().await;
}

#[tokio::test]
async fn restart_of_raft_refuses_votes_again() {
    let mut node = Node::start(&[1, 2, 3], None, LONG_LEASE_MS).await;
    assert!(node.grants_pre_vote().await, "a node that never voted has no lease to honour");
    node.hears(leader(1, 3)).await;
    node.handle.state.raft.suspend("the disk is full".to_owned());
    node.until(async |node| node.handle.storage().raft_restarts == 1).await;
    assert!(!node.grants_pre_vote().await);
    node.handle.stop().await;
}

/// A leader may be a learner, and its lease then rests on the only voter.
#[tokio::test]
async fn only_voter_waits_only_if_it_followed_another_node() {
    let mut node = Node::start(&[1], follows(3), SHORT_LEASE_MS).await;
    let took = node.until(async |node| node.handle.state.raft.is_leader()).await;
    assert!(took >= Duration::from_millis(SHORT_LEASE_MS), "{took:?}");
    node.handle.stop().await;

    let mut node = Node::start(&[1], follows(1), LONG_LEASE_MS).await;
    node.until(async |node| node.handle.state.raft.is_leader()).await;
    node.handle.stop().await;
}
