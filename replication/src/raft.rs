//! The running openraft instance, with the queries that this crate needs from it.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use meridian_model::{Command, Mutation, wire};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal as RaftFatal;
use openraft::{Instant as _, RaftMetrics};

use crate::error::signal::FatalSignal;
use crate::error::{FatalError, Leader};
use crate::state::machine::StateMachine;
use crate::time::{now_ms, ticker};
use crate::types::{EncodedCommand, Member, StoredMembership, TypeConfig};

/// How often the leader commits its clock. The `fresh_as_of` of a response is older by up to this.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stopped Raft may go unnoticed.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// A handle to this node's Raft. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Raft {
    pub(crate) id: u64,
    inner: openraft::Raft<TypeConfig, StateMachine>,
    stopping: Arc<AtomicBool>,
}

impl Deref for Raft {
    type Target = openraft::Raft<TypeConfig, StateMachine>;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl Raft {
    pub(crate) fn new(id: u64, inner: openraft::Raft<TypeConfig, StateMachine>) -> Self {
        Self { id, inner, stopping: Arc::default() }
    }

    /// Makes the node refuse new work. Raft keeps running, so that leadership can be transferred.
    pub(crate) fn begin_stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// `read` holds a lock that Raft's core needs, so it must be short and must not query Raft again.
    pub(crate) fn with_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<TypeConfig>) -> T) -> T {
        read(&self.inner.metrics().borrow_watched())
    }

    /// Returns the newest membership in the log, which may be uncommitted.
    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        self.with_metrics(|metrics| metrics.membership_config.clone())
    }

    pub(crate) fn member(&self, node_id: u64) -> Option<Member> {
        self.membership().membership().get_node(&node_id).cloned()
    }

    /// Returns the known leader, which may be this node.
    pub(crate) fn leader(&self) -> Option<(u64, Member)> {
        let node_id = self.with_metrics(|metrics| metrics.current_leader)?;
        Some((node_id, self.member(node_id)?))
    }

    /// Returns the leader to redirect clients to, unless it is this node.
    pub(crate) fn other_leader(&self) -> Option<Leader> {
        let (node_id, member) = self.leader().filter(|(node_id, _)| *node_id != self.id)?;
        Some(Leader { node_id, grpc_address: member.grpc_address })
    }

    /// Returns an empty string if no leader is known.
    pub(crate) fn leader_peer_address(&self) -> String {
        self.leader().map(|(_, member)| member.peer_address).unwrap_or_default()
    }

    pub(crate) fn committed_index(&self) -> u64 {
        self.with_metrics(|metrics| metrics.cluster_committed.map_or(0, |log_id| log_id.index))
    }

    /// Commits a command that has no request id. After an error it may still take effect.
    pub(crate) async fn commit(
        &self,
        actor: &str,
        origin: &str,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<(), String> {
        let command = Command { origin: origin.to_owned(), ..Command::by_cluster(actor, mutation, now_ms()) };
        let written = self.client_write(EncodedCommand(wire::encode_command(&command)));
        match tokio::time::timeout(timeout, written).await {
            Ok(written) => written.map(drop).map_err(|error| error.to_string()),
            Err(_) => Err(format!("not committed within {timeout:?}")),
        }
    }
}

/// Returns how long ago this leader sent the newest message that a majority acknowledged. A leader commits
/// nothing while this exceeds an election timeout.
pub(crate) fn quorum_age(metrics: &RaftMetrics<TypeConfig>) -> Option<Duration> {
    if !metrics.state.is_leader() {
        return None;
    }
    let mut voters = metrics.membership_config.voter_ids();
    if voters.next() == Some(metrics.id) && voters.next().is_none() {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|acked| acked.elapsed())
}

/// Commits the leader's clock. A failed tick is not repeated, because the next one replaces it.
pub(crate) async fn tick(raft: Raft) {
    let mut interval = ticker(TICK_INTERVAL);
    loop {
        interval.tick().await;
        if raft.is_leader()
            && let Err(error) = raft.commit("", "", Mutation::Tick, TICK_INTERVAL).await
        {
            tracing::debug!(error, "tick not committed");
        }
    }
}

/// Fails the member when openraft has stopped, which its handle does not show.
pub(crate) async fn watch(raft: Raft, fatal: FatalSignal) {
    // Polls, because the metrics change with each entry and would wake this task each time.
    let mut interval = ticker(WATCH_INTERVAL);
    let mut metrics = raft.metrics();
    fatal.raise(loop {
        interval.tick().await;
        // A core that panics only drops the sender.
        let panicked = matches!(metrics.changed().now_or_never(), Some(Err(_)));
        match raft.with_metrics(|metrics| metrics.running_state.clone()) {
            Ok(()) if panicked => break FatalError::Raft("it panicked; the log says where".to_owned()),
            Ok(()) => {}
            Err(RaftFatal::StorageError(error)) => break FatalError::Storage(error.to_string()),
            Err(RaftFatal::Stopped) if raft.is_stopping() => return,
            Err(error) => break FatalError::Raft(error.to_string()),
        }
    });
}
