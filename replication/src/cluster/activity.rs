//! The way on which nodes ask one another what happens in a project.
//!
//! The daemon sees it and answers, on its own runtime: whatever that costs, Raft's thread only waits. Nothing here is
//! agreed on, and nothing is kept.

use std::sync::OnceLock;

use futures::future::{BoxFuture, join_all};
use meridian_proto::raft::{ActivityRequest, ActivityResponse};

use crate::handle::{Handle, STATUS_TIMEOUT};

/// Answers for this node.
pub type Witness = Box<dyn Fn(ActivityRequest) -> BoxFuture<'static, ActivityResponse> + Send + Sync>;

/// Who answers, once the daemon has said it.
#[derive(Default)]
pub(crate) struct Witnessed(OnceLock<Witness>);

impl Witnessed {
    /// Nothing before the daemon is there.
    pub(crate) async fn answer(&self, asked: ActivityRequest) -> ActivityResponse {
        match self.0.get() {
            Some(witness) => witness(asked).await,
            None => ActivityResponse::default(),
        }
    }
}

impl Handle {
    /// Who answers the other nodes when they ask what happens here. The first one stays.
    pub fn witness(&self, witness: Witness) {
        // A second daemon on one member would be the same one.
        let _ = self.state.witnessed.0.set(witness);
    }

    /// Every member, asked now and in parallel, each what `ask` says for its id; `None` for whoever does not answer within
    /// half a second.
    pub async fn activity(
        &self,
        ask: impl Fn(u64) -> ActivityRequest,
    ) -> Vec<(u64, Option<ActivityResponse>)> {
        let answers = self.members().into_iter().map(|listed| {
            let (node_id, asked) = (listed.node_id, ask(listed.node_id));
            async move {
                if node_id == self.node_id() {
                    return (node_id, Some(self.state.witnessed.answer(asked).await));
                }
                let mut client = self.state.peers.control(node_id, &listed.member);
                let answer = tokio::time::timeout(STATUS_TIMEOUT, client.activity(asked)).await;
                (node_id, answer.ok().and_then(Result::ok).map(tonic::Response::into_inner))
            }
        });
        join_all(answers).await
    }
}
