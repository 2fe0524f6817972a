//! Answers a heartbeat without waiting for the disk.
//!
//! openraft answers only after all earlier entries are durable, so slow disks would cost the leader its lease.
//! The leader takes the answer only as a renewal of the lease, never as a match of the log.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::type_config::TypeConfigExt as _;
use tokio::sync::oneshot;

use crate::raft::Engine;
use crate::types::TypeConfig;

/// openraft's own answer comes within this time, unless it waits for the disk.
const GRACE: Duration = Duration::from_millis(5);

pub(crate) async fn answer(
    engine: &Engine,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<AppendEntriesResponse<TypeConfig>, RaftError<TypeConfig>> {
    let (vote, received, is_heartbeat) = (request.vote, TypeConfig::now(), request.entries.is_empty());
    let lease_is_renewed = async {
        tokio::time::sleep(GRACE).await;
        // Avoids `with_raft_state`, because it logs an error when openraft's own answer ends this wait.
        let (reply, renewed) = oneshot::channel();
        let asked = engine.external_request(move |state| {
            let _ = reply.send(*state.vote_ref() == vote && state.vote_last_modified() >= Some(received));
        });
        // The metrics show the durable vote.
        asked.await.is_ok()
            && renewed.await.unwrap_or(false)
            && engine.metrics().borrow_watched().vote == vote
    };
    tokio::select! {
        biased;
        answer = engine.append_entries(request) => answer,
        true = lease_is_renewed, if is_heartbeat => Ok(AppendEntriesResponse::Success),
    }
}
