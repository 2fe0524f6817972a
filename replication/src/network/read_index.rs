//! Both ends of the read-index call, which asks the leader for its commit index.
//!
//! A node that has applied the index holds everything that was committed before the request. The leader first
//! verifies its leadership, by its lease or with a majority.
//!
//! The index may be that of the leader's first, uncommitted entry, which another leader may replace. That is
//! harmless, because all earlier commits lie at or below it in either log.

use std::time::Duration;

use meridian_proto::raft as proto;
use openraft::LinearizerOption;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::time::{Instant, sleep, timeout};

use super::peer::Peers;
use crate::raft::Raft;
use crate::reads::barrier::BarrierError;
use crate::reads::freshness::{Proof, ProofSource};

/// Longer than a heartbeat interval.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(1);

/// The delay after a refusal. It is short, because a newly elected leader can answer soon.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Returns a source that asks the known leader. It retries confirmed requests until their timeout.
pub(crate) fn proof_source(raft: Raft, peers: Peers) -> ProofSource {
    Box::new(move |request| {
        let (raft, peers) = (raft.clone(), peers.clone());
        let attempts = async move {
            loop {
                match ask_leader(&raft, &peers, request.confirm).await {
                    Err(BarrierError::TimedOut) if request.confirm => sleep(RETRY_DELAY).await,
                    result => return result,
                }
            }
        };
        Box::pin(async move { timeout(request.timeout, attempts).await.map_err(|_| BarrierError::TimedOut)? })
    })
}

/// Fails with `TimedOut` if a retry may help.
async fn ask_leader(raft: &Raft, peers: &Peers, confirm: bool) -> Result<Proof, BarrierError> {
    if raft.is_stopping() {
        return Err(BarrierError::Stopping);
    }
    let proof = |revision, leader_clock_ms| Proof { revision, staleness: Duration::ZERO, leader_clock_ms };
    let (leader, member) = raft.leader().ok_or(BarrierError::NoLeader)?;
    if leader == raft.id {
        return Ok(proof(local_index(raft, confirm).await?, raft.clock.now_ms()));
    }
    let began = Instant::now();
    let response = peers.control(leader, &member).read_index(proto::ReadIndexRequest { confirm }).await;
    match response.map(tonic::Response::into_inner) {
        Ok(response) if response.refused.is_empty() => {
            // A confirmation takes longer than the round trip to the leader.
            if !confirm {
                peers.detector.note_round_trip(leader, began.elapsed());
            }
            return Ok(proof(response.index, response.clock_ms));
        }
        Ok(response) => tracing::debug!(leader, why = response.refused, "the leader did not confirm"),
        Err(status) => tracing::debug!(leader, error = status.message(), "the leader was not reached"),
    }
    Err(BarrierError::TimedOut)
}

async fn local_index(raft: &Raft, confirm: bool) -> Result<u64, BarrierError> {
    let engine = raft.engine().map_err(|_| BarrierError::NoLeader)?;
    // Without a limit of its own, an acknowledgement counts for the lease. The leader asks for newer ones at once.
    let max_acknowledgement_age = confirm.then_some(Duration::ZERO);
    let option = LinearizerOption::new(max_acknowledgement_age, true);
    match engine.get_read_linearizer(option.with_wait_timeout(MAJORITY_TIMEOUT)).await {
        Ok(linearizer) => Ok(linearizer.read_log_id().index()),
        Err(RaftError::APIError(
            LinearizableReadError::ForwardToLeader(_) | LinearizableReadError::QuorumNotEnough(_),
        )) => Err(BarrierError::TimedOut),
        Err(RaftError::Fatal(_)) => Err(BarrierError::NoLeader),
    }
}

/// Answers the request of a peer.
pub(crate) async fn serve(raft: &Raft, request: proto::ReadIndexRequest) -> proto::ReadIndexResponse {
    if !raft.is_stopping()
        && let Ok(index) = local_index(raft, request.confirm).await
    {
        return proto::ReadIndexResponse { index, refused: String::new(), clock_ms: raft.clock.now_ms() };
    }
    let refused = format!("node {} does not lead, or no majority answers it", raft.id);
    proto::ReadIndexResponse { refused, ..Default::default() }
}
