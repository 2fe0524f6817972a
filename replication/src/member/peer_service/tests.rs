//! Node 1 runs without a membership. The test speaks for its leader, node 2.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use super::*;
use crate::Options;
use crate::network::identity::LocalIdentity;
use crate::network::peer::Peers;
use crate::types::{Entry, EntryPayload, LeaderId, LogId, Member, Vote};

fn id(term: u64, index: u64) -> LogId {
    LogId { leader_id: LeaderId { term, node_id: 2 }, index }
}

/// An append of the leader of term 1, with its entries up to index 3.
fn append(leader_commit: LogId) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote { leader_id: id(1, 0).leader_id, committed: true },
        prev_log_id: None,
        entries: (0..=3).map(|index| Entry { log_id: id(1, index), payload: EntryPayload::Blank }).collect(),
        leader_commit: Some(leader_commit),
    }
}

/// A leader of 0.3.0 can send this (openraft's issue 2245). Term 2 has replaced the entries from index 2 on,
/// and node 2 leads again in term 3.
#[tokio::test]
async fn commit_of_a_later_leader_commits_no_entry_of_an_earlier_one() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let options = Options { founders: BTreeMap::new(), ..Options::lone(&listener, dir.path()) };
    let own = options.own.clone();
    let handle = crate::start(options, listener).unwrap();
    let leader = LocalIdentity { cluster_id: "test".to_owned(), node_id: 2, incarnation: [2; 16] };
    let member = Member::founding(&own, handle.state.identity.incarnation);
    let mut client = Peers::new(leader, None, Default::default()).control(1, &member);
    let test = async {
        for commit in [id(1, 1), id(3, 3)] {
            client.append(append(commit).into_message()).await.unwrap();
        }
        handle.catalog().reached(1).await;
        let engine = handle.state.raft.engine().unwrap();
        let committed = engine.with_raft_state(|state| state.local_committed().copied()).await.unwrap();
        assert_eq!(committed, Some(id(1, 1)), "replaced entries are committed");
        assert_eq!(handle.catalog().revision(), 1, "replaced entries are applied");
    };
    tokio::time::timeout(Duration::from_secs(60), test).await.unwrap();
    handle.stop().await;
}
