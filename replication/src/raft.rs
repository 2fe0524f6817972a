//! This node's Raft, with the queries that this crate needs from it.
//!
//! The handle outlives each openraft instance. Between two instances Raft is *suspended*: the node neither votes
//! nor leads, and queries show the last membership.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use meridian_model::{Command, Mutation, wire};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{Config, Instant as _, RaftMetrics, ServerState};

use crate::clock::Clock;
use crate::error::Leader;
use crate::state::machine::StateMachine;
use crate::storable::{self, Proposal};
use crate::types::{EncodedCommand, Member, StoredMembership, TypeConfig};

pub(crate) type Engine = openraft::Raft<TypeConfig, StateMachine>;

/// A handle to this node's Raft. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Raft {
    pub(crate) id: u64,
    pub(crate) clock: Arc<Clock>,
    /// As the operator has set it. The interval in `config` is that of openraft's rounds, which is shorter.
    pub(crate) heartbeat_interval: Duration,
    config: Arc<Config>,
    phase: Arc<ArcSwap<Phase>>,
    stopping: Arc<AtomicBool>,
}

enum Phase {
    Running(Engine),
    Suspended { cause: String, metrics: Box<RaftMetrics<TypeConfig>> },
}

impl Raft {
    /// Raft begins suspended.
    pub(crate) fn new(
        id: u64,
        config: Arc<Config>,
        heartbeat_interval: Duration,
        membership: StoredMembership,
    ) -> Self {
        let mut metrics = Box::new(RaftMetrics::new_initial(id));
        metrics.membership_config = Arc::new(membership);
        let phase = Arc::new(ArcSwap::from_pointee(Phase::Suspended { cause: String::new(), metrics }));
        Self { id, clock: Arc::default(), heartbeat_interval, config, phase, stopping: Arc::default() }
    }

    pub(crate) fn config(&self) -> &Arc<Config> {
        &self.config
    }

    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.config.election_timeout_max)
    }

    /// Fails like a stopped openraft while Raft is suspended.
    pub(crate) fn engine(&self) -> Result<Engine, Fatal<TypeConfig>> {
        match &**self.phase.load() {
            Phase::Running(engine) => Ok(engine.clone()),
            Phase::Suspended { .. } => Err(Fatal::Stopped),
        }
    }

    pub(crate) fn resume(&self, engine: Engine) {
        self.phase.store(Arc::new(Phase::Running(engine)));
    }

    /// Makes the node read-only, or updates the cause. The supervisor stops the instance and starts the next.
    pub(crate) fn suspend(&self, cause: String) {
        if self.read_only().as_ref() != Some(&cause) {
            tracing::error!(cause, "this node is read-only: it serves what it has, and does not vote");
        }
        let mut metrics = Box::new(self.with_metrics(Clone::clone));
        (metrics.state, metrics.current_leader) = (ServerState::Shutdown, None);
        self.phase.store(Arc::new(Phase::Suspended { cause, metrics }));
    }

    /// Returns the cause while Raft is suspended.
    pub(crate) fn read_only(&self) -> Option<String> {
        match &**self.phase.load() {
            Phase::Running(_) => None,
            Phase::Suspended { cause, .. } => Some(cause.clone()),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.with_metrics(|metrics| metrics.state.is_leader())
    }

    pub(crate) async fn client_write(
        &self,
        command: EncodedCommand,
    ) -> Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
        self.engine()?.client_write(command).await
    }

    /// A node that does not campaign still votes, and takes over from a leader that asks it to.
    pub(crate) fn allow_campaigns(&self, is_allowed: bool) {
        // Each call of `elect` wakes Raft's core.
        if let Ok(engine) = self.engine()
            && engine.runtime_config().is_elect_enabled() != is_allowed
        {
            engine.runtime_config().elect(is_allowed);
        }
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
        match &**self.phase.load() {
            Phase::Running(engine) => read(&engine.metrics().borrow_watched()),
            Phase::Suspended { metrics, .. } => read(metrics),
        }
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
        let command = Command {
            origin: origin.to_owned(),
            ..Command::by_cluster(actor, mutation, self.clock.now_ms())
        };
        let encoded = wire::encode_command(&command);
        storable::check(Proposal::Command(&command, &encoded))?;
        let written = self.client_write(EncodedCommand(encoded));
        match tokio::time::timeout(timeout, written).await {
            Ok(written) => written.map(drop).map_err(|error| error.to_string()),
            Err(_) => Err(format!("not committed within {timeout:?}")),
        }
    }
}

/// Empty unless this node leads.
pub(crate) fn followers(metrics: &RaftMetrics<TypeConfig>) -> Vec<u64> {
    let members = metrics.replication.iter().flatten().map(|(node_id, _)| *node_id);
    members.filter(|node_id| *node_id != metrics.id).collect()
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

#[cfg(test)]
mod tests;
