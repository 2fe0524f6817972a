//! Node 1 starts on a prepared disk. The test speaks for node 2, and node 3 is silent.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;

use openraft::raft::VoteResponse;
use openraft::storage::{IOFlushed, RaftLogStorage as _};
use tempfile::TempDir;

use super::*;
use crate::network::identity::LocalIdentity;
use crate::network::peer::{Client, Peers};
use crate::state::disk::Disk;
use crate::storage::identity::DataDir;
use crate::types::{Entry, EntryPayload, LeaderId, LogId, Member, Membership};
use crate::wire::Wire as _;
use crate::{Handle, Options, Timing};

const TIMEOUT: Duration = Duration::from_secs(60);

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

fn follows(node_id: u64) -> Option<Vote> {
    Some(Vote { leader_id: LeaderId { term: 1, node_id }, committed: true })
}

fn request(leadership_transfer: bool) -> VoteRequest<TypeConfig> {
    let vote = Vote { leader_id: LeaderId { term: 9, node_id: 2 }, committed: false };
    VoteRequest { vote, last_log_id: Some(FIRST), leadership_transfer }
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
        let client = Peers::new(identity, None).control(1, &own);
        Self { handle, client, began, _silent: silent, _dir: dir }
    }

    async fn grants_vote(&mut self, request: VoteRequest<TypeConfig>) -> bool {
        let answer = self.client.vote(request.into_message()).await.unwrap().into_inner();
        VoteResponse::<TypeConfig>::from_message(answer).unwrap().vote_granted
    }

    async fn grants_pre_vote(&mut self) -> bool {
        let answer = self.client.pre_vote(request(false).into_message()).await.unwrap().into_inner();
        VoteResponse::<TypeConfig>::from_message(answer).unwrap().vote_granted
    }

    /// Waits until the condition holds, and returns the time since the start.
    async fn until(&mut self, mut holds: impl AsyncFnMut(&mut Self) -> bool) -> Duration {
        while !holds(self).await {
            assert!(self.began.elapsed() < TIMEOUT, "the condition never holds");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.began.elapsed()
    }
}

#[tokio::test]
async fn started_node_refuses_votes_except_for_a_transfer() {
    for leader in [1, 3] {
        let mut node = Node::start(&[1, 2, 3], follows(leader), LONG_LEASE_MS).await;
        assert!(!node.grants_pre_vote().await);
        assert!(!node.grants_vote(request(false)).await);
        assert!(node.grants_vote(request(true)).await);
        node.handle.stop().await;
    }
}

#[tokio::test]
async fn started_node_votes_after_one_lease() {
    let mut node = Node::start(&[1, 2, 3], follows(3), SHORT_LEASE_MS).await;
    let took = node.until(async |node| node.grants_vote(request(false)).await).await;
    assert!(took >= Duration::from_millis(SHORT_LEASE_MS), "{took:?}");
    node.handle.stop().await;
}

#[tokio::test]
async fn restart_of_raft_refuses_votes_again() {
    let mut node = Node::start(&[1, 2, 3], None, LONG_LEASE_MS).await;
    assert!(node.grants_vote(request(false)).await, "a node that never voted has no lease to honour");
    assert!(node.grants_pre_vote().await);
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
