//! The only door to the replicated state.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use meridian_model::{Command, Document, Mutation, Outcome, Release, RequestId, wire};
use openraft::errors::{ClientWriteError, ForwardToLeader, RaftError};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::error::{Fatal, Leader, ProposeError, ReadError};
use crate::member::{Lifeline, MemberState, NodeStatus, Running};
use crate::metrics::{Flushes, StorageMetrics};
use crate::platform::offload;
use crate::reads::barrier::BarrierError;
use crate::reads::catalog::Catalog;
use crate::reads::leader_clock::Reading;
use crate::reads::readiness::Readiness;
use crate::reads::replica::Replica;
use crate::storage;
use crate::time::now_ms;
use crate::trace::Step;
use crate::types::{EncodedCommand, Reply, TypeConfig};

/// Proposals that may wait for the log at once. The log blocks Raft itself at 64 MB of unsynced writes.
const PROPOSED_BYTES: usize = 32 << 20;

/// What a proposal takes of [`PROPOSED_BYTES`] at least, so that small ones are bounded in number too.
const PROPOSAL_BYTES_MIN: usize = 1 << 10;

/// A proposal above this has the log to itself: two large entries in a row would hold up heartbeats.
const LARGE_BYTES: usize = 256 << 10;

/// A running member of the cluster. Cheap to clone; the member runs on threads of its own until [`Handle::stop`].
#[derive(Clone)]
pub struct Handle {
    pub(crate) state: Arc<MemberState>,
    lifeline: Lifeline,
    proposed: Arc<Semaphore>,
    large: Arc<Semaphore>,
    /// Where Raft runs.
    runtime: tokio::runtime::Handle,
}

/// A proposal that was decided, the same way on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its place in the log: a node whose view has at least this revision shows it.
    pub revision: u64,
    /// The answer.
    pub outcome: Outcome,
}

impl Handle {
    pub(crate) fn new(Running { state, lifeline, runtime }: Running) -> Self {
        let proposed = Arc::new(Semaphore::new(PROPOSED_BYTES));
        Self { state, lifeline, proposed, large: Arc::new(Semaphore::new(1)), runtime }
    }

    /// What readers look at.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.state.catalog
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.state.home.cluster_id
    }

    /// This node's id.
    pub fn node_id(&self) -> u64 {
        self.state.home.node_id
    }

    /// Puts a change in the log and waits until it is decided, for at most `timeout`. The leader's clock is stamped
    /// on it here. `actor` and `origin` say for the record who asks, and from which address.
    pub async fn propose(
        &self,
        request_id: RequestId,
        actor: String,
        origin: String,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<Committed, ProposeError> {
        let deadline = Instant::now() + timeout;
        if self.state.is_stopping() {
            return Err(ProposeError::Stopping);
        }
        if !self.state.leads() {
            return Err(ProposeError::NotLeader { leader: self.state.raft.other_leader() });
        }
        let command = Command { request_id: Some(request_id), actor, origin, time_ms: now_ms(), mutation };
        let step = Step::begin("propose");
        let body = wire::encode_traced(&command, step.as_ref().map(Step::traceparent).unwrap_or_default());
        drop(command);
        let bytes = body.len().clamp(PROPOSAL_BYTES_MIN, PROPOSED_BYTES);
        let bytes = u32::try_from(bytes).expect("the bound is below 4 GB");
        let busy = |_| ProposeError::Busy;
        let _large = match body.len() > LARGE_BYTES {
            true => Some(timeout_at(deadline, self.large.acquire()).await.map_err(busy)?),
            false => None,
        };
        let _permit = timeout_at(deadline, self.proposed.acquire_many(bytes)).await.map_err(busy)?;
        let handed_over = step.map(|step| (step, SystemTime::now()));
        match timeout_at(deadline, self.state.raft.client_write(EncodedCommand(body))).await {
            Err(_) => Err(ProposeError::Unknown),
            Ok(Ok(written)) => match written.data {
                Reply::Decided { outcome, committed } => {
                    if let (Some((step, began)), Some(committed)) = (&handed_over, committed) {
                        step.part("quorum", *began, committed);
                    }
                    Ok(Committed { revision: written.log_id.index, outcome })
                }
                Reply::Nothing => Err(ProposeError::Unknown),
            },
            Ok(Err(error)) => Err(self.refused(error)),
        }
    }

    fn refused(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ProposeError {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
                ProposeError::NotLeader { leader: leader(to) }
            }
            // It was appended here, and may live on in the new leader's log.
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown,
            RaftError::APIError(
                ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
            ) => ProposeError::Unknown,
            RaftError::Fatal(_) => ProposeError::Unknown,
        }
    }

    /// The document of a kept release. Served ones are in memory, others come from the disk, off the request path.
    /// `None` when it was forgotten meanwhile.
    pub async fn document(&self, release: &Release) -> Result<Option<Document>, ReadError> {
        let (projection, digest) = (self.state.projection.clone(), release.digest);
        let read = offload(move || projection.document(&digest));
        match read.await.map_err(|_| ReadError::Stopping)? {
            Ok(None) => Ok(None),
            Ok(Some(stored)) => {
                let document =
                    wire::decode_document(stored).map_err(|error| self.damaged(error.to_string()))?;
                Ok(Some(Document { format: release.format, ..document }))
            }
            Err(_) if self.state.is_stopping() => Err(ReadError::Stopping),
            Err(error @ storage::Error::Refused { .. }) => {
                tracing::warn!(%error, "document not read");
                Err(ReadError::Stopping)
            }
            Err(error) => Err(self.damaged(error.to_string())),
        }
    }

    /// Damage is healed at the next start: what is in memory is right and is served until then.
    fn damaged(&self, why: String) -> ReadError {
        self.state.alarm.ring(Fatal::Storage(why.clone()));
        ReadError::Damaged(why)
    }

    /// See [`Replica::staleness`].
    pub fn staleness(&self) -> Option<Duration> {
        self.state.prover.staleness()
    }

    /// See [`Replica::leader_clock`].
    pub fn leader_clock(&self) -> Option<Reading> {
        self.state.prover.leader_clock.newest()
    }

    /// See [`Replica::barrier`]. Fails at once if no leader is known.
    pub async fn barrier(&self, timeout: Duration) -> Result<u64, BarrierError> {
        if self.state.is_stopping() {
            return Err(BarrierError::Stopping);
        }
        self.state.prover.barrier(timeout).await
    }

    /// What was decided about a request, of all that was committed before this call, with the revision looked at.
    /// `None`: not decided, or no longer remembered: the newest 131,072 requests are.
    pub async fn outcome(
        &self,
        request: RequestId,
        timeout: Duration,
    ) -> Result<(Option<Outcome>, u64), BarrierError> {
        let deadline = Instant::now() + timeout;
        self.barrier(timeout).await?;
        let decided = self.state.raft.with_state_machine(move |machine| {
            let decided = machine.decided(request);
            Box::pin(async move { decided })
        });
        match timeout_at(deadline.into(), decided).await {
            Ok(Ok(decided)) => Ok(decided),
            Ok(Err(_)) => Err(BarrierError::Stopping),
            Err(_) => Err(BarrierError::TimedOut),
        }
    }

    /// Returns the id of the known leader, which may be this node.
    pub fn leader(&self) -> Option<u64> {
        self.state.raft.with_metrics(|metrics| metrics.current_leader)
    }

    pub fn committed_index(&self) -> u64 {
        self.state.raft.committed_index()
    }

    pub fn flushes(&self) -> Flushes {
        self.state.flushes.look()
    }

    /// Whether this node may serve.
    pub fn readiness(&self) -> Readiness {
        self.state.readiness()
    }

    /// This node's view of itself.
    pub fn status(&self) -> NodeStatus {
        self.state.status()
    }

    /// Numbers about this node's disk, whose directories it walks: a few system calls. `None` while it cannot be asked.
    pub fn storage(&self) -> Option<StorageMetrics> {
        let catalog = self.state.projection.stats().ok()?;
        let log = self.state.log.stats();
        let entries = log.last_index.map_or(0, |last| (last + 1).saturating_sub(log.first_index));
        Some(StorageMetrics {
            log_bytes: log.disk_bytes,
            log_entries: entries,
            snapshot_index: self.state.files.floor.index().unwrap_or(0),
            catalog_bytes: catalog.disk_bytes,
            documents: catalog.documents,
            document_bytes: catalog.document_bytes,
            blob_files: catalog.blob_files,
            catalog_syncs: catalog.sync_calls,
            checkpoint_age: catalog.checkpoint_age,
        })
    }

    /// Comes back once Raft's thread has taken up something new: at once as a rule, never where it hangs. The disk has no
    /// part in it.
    pub async fn pulse(&self) {
        // A runtime that has ended does not hang.
        let _ = self.runtime.spawn(async {}).await;
    }

    /// Waits until this node cannot go on. The daemon must stop then.
    pub async fn failed(&self) -> Fatal {
        self.state.alarm.wait().await
    }

    /// Hands leadership over if this node leads, stops Raft, and makes the catalog durable. After it returns the data
    /// directory is free. Bounded by about five seconds.
    pub async fn stop(&self) {
        self.lifeline.stop.send_replace(true);
        let mut stopped = self.lifeline.stopped.clone();
        // An error means that the thread is gone, which is what is waited for.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}

impl Replica for Handle {
    fn catalog(&self) -> &Arc<Catalog> {
        self.catalog()
    }

    fn node_id(&self) -> u64 {
        self.node_id()
    }

    fn readiness(&self) -> Readiness {
        self.readiness()
    }

    fn staleness(&self) -> Option<Duration> {
        self.staleness()
    }

    fn leader_clock(&self) -> Option<Reading> {
        self.leader_clock()
    }

    fn document<'a>(&'a self, release: &'a Release) -> BoxFuture<'a, Result<Option<Document>, ReadError>> {
        Box::pin(self.document(release))
    }

    fn barrier(&self, timeout: Duration) -> BoxFuture<'_, Result<u64, BarrierError>> {
        Box::pin(self.barrier(timeout))
    }
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Handle of node {}", self.state.home.node_id)
    }
}

fn leader(to: ForwardToLeader<TypeConfig>) -> Option<Leader> {
    Some(Leader { node_id: to.leader_id?, grpc_address: to.leader_node?.grpc_address })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::TcpListener;

    use super::*;
    use crate::options::Options;

    fn start() -> (Handle, tempfile::TempDir) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dir = tempfile::tempdir().unwrap();
        (crate::start(Options::lone(&listener, dir.path()), listener).unwrap(), dir)
    }

    /// A leader whose wall clock jumps tells everybody a wrong time; what is proved rests on none.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_clock_that_jumps_changes_nothing() {
        const HOUR_MS: u64 = 3_600_000;
        const FRESH: Duration = Duration::from_secs(2);
        let (handle, _dir) = start();
        tokio::time::timeout(Duration::from_secs(20), async {
            while handle.staleness().is_none_or(|staleness| staleness > FRESH) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await
        .unwrap();
        for time_ms in [now_ms() + HOUR_MS, now_ms() - HOUR_MS] {
            let tick = Command::by_cluster("", Mutation::Tick, time_ms);
            let written = handle.state.raft.client_write(EncodedCommand(wire::encode_command(&tick)));
            let revision = written.await.unwrap().log_id.index;
            let view = handle.catalog().view();
            // Unless a tick of its own came right after.
            if view.revision == revision {
                assert_eq!(view.fresh_as_of_ms(), time_ms);
            }
            assert!(handle.staleness().unwrap() < FRESH);
            handle.barrier(Duration::from_secs(5)).await.unwrap();
            assert!(handle.staleness().unwrap() < FRESH);
        }
        handle.stop().await;
        let when_stopped = handle.staleness().unwrap();
        assert!(handle.staleness().unwrap() >= when_stopped);
    }

    /// openraft asserts much; its core is a task, and a task that panics leaves the process alive.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_raft_that_panicked_stops_the_member() {
        let (handle, _dir) = start();
        handle.state.raft.external_request(|_| panic!("as an assertion of openraft would")).await.unwrap();
        let fatal = tokio::time::timeout(Duration::from_secs(10), handle.failed()).await.unwrap();
        assert!(matches!(fatal, Fatal::Raft(_)), "{fatal}");
    }

    #[tokio::test]
    async fn a_raft_that_hangs_has_no_pulse() {
        let (handle, _dir) = start();
        handle.pulse().await;
        let (lets_go, hangs) = std::sync::mpsc::channel::<()>();
        let hung = handle.runtime.spawn(async move { hangs.recv() });
        let mut pulse = std::pin::pin!(handle.pulse());
        let patience = Duration::from_millis(200);
        assert!(tokio::time::timeout(patience, &mut pulse).await.is_err(), "a thread that hangs answered");
        drop(lets_go);
        pulse.await;
        assert!(hung.await.unwrap().is_err());
    }
}
