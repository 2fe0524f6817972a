//! Starts an election early when the leader's process has ended.
//!
//! openraft campaigns after the leader's lease and a further election timeout, because silence may be a pause.
//! A closed replication stream is stronger evidence, so a follower then campaigns as soon as the lease has
//! ended. The campaign begins with a pre-vote, which fails while a majority still hears the leader.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::raft::Raft;

/// The second pre-vote reaches the voters whose lease ends up to a heartbeat later.
const PRE_VOTES: usize = 2;

/// Lives as long as an incoming replication stream, and wakes [`run`] when the stream ends.
pub(crate) struct StreamGuard(pub(crate) Arc<Notify>);

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

pub(crate) async fn run(raft: Raft, stream_closed: Arc<Notify>) {
    loop {
        stream_closed.notified().await;
        campaign_after_lease(&raft).await;
    }
}

/// Returns early if the leader is heard again or an election has begun.
async fn campaign_after_lease(raft: &Raft) -> Option<()> {
    let heartbeat = raft.heartbeat_interval;
    let lease = raft.lease();
    let raft = raft.engine().ok().filter(|engine| engine.runtime_config().is_elect_enabled())?;
    let closed_at = Instant::now();
    let mut pre_votes = 0;
    while pre_votes < PRE_VOTES {
        let heard =
            raft.with_raft_state(
                |state| if state.vote_ref().committed { state.vote_last_modified() } else { None },
            );
        let silence = heard.await.ok()??.elapsed();
        // Appends that were queued when the stream closed still renew the lease.
        if silence + heartbeat < closed_at.elapsed() {
            return None;
        }
        if silence <= lease {
            sleep(lease - silence + Duration::from_millis(1)).await;
        } else {
            raft.trigger().elect(true).await.ok()?;
            pre_votes += 1;
            sleep(heartbeat).await;
        }
    }
    Some(())
}
