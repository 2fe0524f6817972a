//! Keeps connections open between all voters, so that nobody has to dial when a leader is to be elected.
//!
//! Followers have nothing to say to each other until one of them asks for a vote; and whoever wins then sends its first
//! entry. Dialling costs a round trip at each of the two, just when nobody can write. So every voter asks every other
//! one who it is, on both connections that an election needs, again and again: that dials, and dials again when a
//! connection was lost.
//!
//! What it takes to be answered is the round trip that operators are told. Says nothing of who lives: that is openraft's to
//! find out. Learners neither vote nor are kept warm.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_proto::raft as proto;
use tokio::time::{Instant, timeout};

use super::peer::{Client, Peers};
use crate::raft::Raft;
use crate::time::ticker;

/// How long a lost connection may go unnoticed, and so how soon after a restart a node is a warm peer again. Two small
/// calls to each other voter in that time.
const INTERVAL: Duration = Duration::from_millis(500);

/// Runs as long as the member does. Also goes with members to where they are reached now, and lets go of those that left.
pub(crate) async fn run(raft: Raft, peers: Peers) {
    let (mut interval, peers) = (ticker(INTERVAL), &peers);
    loop {
        interval.tick().await;
        let membership = raft.membership();
        peers.follow(|node_id| membership.membership().get_node(&node_id));
        let mut voters: BTreeSet<u64> = membership.voter_ids().collect();
        if !voters.remove(&raft.id) {
            continue;
        }
        let others = membership.nodes().filter(|(node_id, _)| voters.contains(node_id));
        let calls = others.map(|(node_id, member)| async move {
            let (control, append) = (peers.control(*node_id, member), peers.append(*node_id, member));
            if let (Some(took), _) = join(ping(control), ping(append)).await {
                peers.round_trips.note(*node_id, took);
            }
        });
        join_all(calls).await;
    }
}

/// Whatever the answer is, there is a connection afterwards, or there can be none. Tells how long an answer took.
async fn ping(mut client: Client) -> Option<Duration> {
    let began = Instant::now();
    let answer = timeout(INTERVAL, client.identify(proto::IdentifyRequest {})).await;
    answer.ok()?.ok()?;
    Some(began.elapsed())
}
