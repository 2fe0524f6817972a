//! The handle through which the daemon reads and changes the replicated state.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use meridian_model::facts::Facts;
use meridian_model::{Command, Document, Mutation, Outcome, Release, RequestId, wire};
use meridian_proto::formats::MIN_STATE;
use meridian_proto::raft::ClientReport;
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader, RaftError};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::{FatalError, Leader, ProposeError, ReadError};
use crate::member::reserve;
use crate::member::{MemberState, NodeStatus, Running, Shutdown};
use crate::membership::public_port::PublicPort;
use crate::membership::{state_version, ticks};
use crate::no_space::HistorySize;
use crate::platform::offload;
use crate::raft::quorum_age;
use crate::reads::barrier::BarrierError;
use crate::reads::catalog::Catalog;
use crate::reads::leader_clock::Reading;
use crate::reads::readiness::{NotReady, Readiness};
use crate::reads::replica::Replica;
use crate::state::compaction;
use crate::storable::{self, Proposal};
use crate::storage;
use crate::storage::metrics::{Flushes, StorageMetrics};
use crate::time::millis;
use crate::trace::Step;
use crate::types::{EncodedCommand, Lookup, Reply, TypeConfig};

/// A shorter silence of the voters can be a busy machine, which must not make outcomes unknown.
const MIN_CUT_OFF_TIME: Duration = Duration::from_secs(1);
const CUT_OFF_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Bounds the proposals that wait for the log.
const MAX_PENDING_BYTES: usize = 32 << 20;

/// The minimum share of [`MAX_PENDING_BYTES`], so that small proposals are bounded in number too.
const MIN_PROPOSAL_BYTES: usize = 1 << 10;

/// Larger proposals run one at a time, because two large entries in a row would delay heartbeats.
const LARGE_PROPOSAL_BYTES: usize = 256 << 10;

/// A running member of the cluster. Cheap to clone. The member runs on its own threads until
/// [`Handle::stop`].
#[derive(Clone)]
pub struct Handle {
    pub(crate) state: Arc<MemberState>,
    shutdown: Shutdown,
    proposed: Arc<Semaphore>,
    large: Arc<Semaphore>,
    /// Raft's runtime.
    runtime: tokio::runtime::Handle,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The log index. A view with at least this revision shows the change.
    pub revision: u64,
    pub outcome: Outcome,
}

/// A backup: a verified snapshot file.
#[derive(Debug)]
pub struct Export {
    /// Index of the last log entry in the file.
    pub revision: u64,
    /// Unix milliseconds.
    pub fresh_as_of_ms: u64,
    pub size_bytes: u64,
    /// Stays readable when newer snapshots replace it.
    pub file: File,
    /// Valid until newer snapshots replace the file.
    pub path: PathBuf,
}

impl Handle {
    pub(crate) fn new(Running { state, shutdown, runtime }: Running) -> Self {
        let proposed = Arc::new(Semaphore::new(MAX_PENDING_BYTES));
        Self { state, shutdown, proposed, large: Arc::new(Semaphore::new(1)), runtime }
    }

    /// The largest first.
    pub async fn largest_histories(&self) -> Vec<HistorySize> {
        reserve::largest_histories(&self.state).await
    }

    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.state.catalog
    }

    pub fn cluster_id(&self) -> &str {
        &self.state.identity.cluster_id
    }

    pub fn node_id(&self) -> u64 {
        self.state.identity.node_id
    }

    /// Unix milliseconds, as a majority of the voters' clocks have them.
    pub fn now_ms(&self) -> u64 {
        self.state.raft.clock.now_ms()
    }

    /// Appends a change, stamped with the leader's clock, and waits for its outcome. `actor` and its address
    /// `origin` go into the audit log.
    pub async fn propose(
        &self,
        request_id: RequestId,
        actor: String,
        origin: String,
        mutation: Mutation,
        timeout: Duration,
    ) -> Result<Committed, ProposeError> {
        self.propose_with(request_id, actor, origin, mutation, None, timeout).await
    }

    /// Like [`Self::propose`], with what the leader has found out about a write.
    pub async fn propose_with(
        &self,
        request_id: RequestId,
        actor: String,
        origin: String,
        mutation: Mutation,
        facts: Option<Box<Facts>>,
        timeout: Duration,
    ) -> Result<Committed, ProposeError> {
        let deadline = Instant::now() + timeout;
        if self.state.raft.is_stopping() {
            return Err(ProposeError::Stopping);
        }
        self.check_leader()?;
        state_version::raise_to_minimum(&self.state.coordinator, deadline).await?;
        let of_rows = mutation.written_environment().zip(facts.as_deref());
        let of_rows =
            of_rows.map(|(at, facts)| self.catalog().view().directory.state_version_of_rows(at, facts));
        let version = mutation.state_version().max(of_rows.unwrap_or(0));
        if version > MIN_STATE {
            // Boxed, so that this rare path does not enlarge every proposal's future.
            Box::pin(state_version::require(&self.state.coordinator, version, deadline)).await?;
        }
        ticks::agree_on_time(&self.state.coordinator).await;
        let command =
            Command { request_id: Some(request_id), actor, origin, time_ms: self.now_ms(), mutation, facts };
        let step = Step::begin("propose");
        let body = wire::encode_traced(&command, step.as_ref().map(Step::traceparent).unwrap_or_default());
        storable::check(Proposal::Command(&command, &body)).map_err(ProposeError::TooLarge)?;
        let is_growth = reserve::is_growth(&command.mutation, command.facts.as_deref());
        drop(command);
        let bytes = body.len().clamp(MIN_PROPOSAL_BYTES, MAX_PENDING_BYTES);
        let bytes = u32::try_from(bytes).expect("the bound is below 4 GB");
        let busy = |_| ProposeError::Busy;
        let _large = if body.len() > LARGE_PROPOSAL_BYTES {
            Some(timeout_at(deadline, self.large.acquire()).await.map_err(busy)?)
        } else {
            None
        };
        let _permit = timeout_at(deadline, self.proposed.acquire_many(bytes)).await.map_err(busy)?;
        let pending_bytes = (MAX_PENDING_BYTES - self.proposed.available_permits()) as u64;
        if is_growth && let Err(refusal) = reserve::require_space(&self.state, pending_bytes).await {
            // A repeat gets the outcome of its first attempt, which may have used up the space.
            if !matches!(Box::pin(self.outcome(request_id, timeout)).await, Ok((Some(_), _))) {
                return Err(ProposeError::NoSpace(refusal));
            }
        }
        self.wait_for_disk(body.len(), deadline).await?;
        let handed_over = step.map(|step| (step, SystemTime::now()));
        let written = tokio::select! {
            biased;
            written = timeout_at(deadline, self.state.raft.client_write(EncodedCommand(body))) => written,
            () = self.cut_off() => return Err(ProposeError::Unknown),
        };
        match written {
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

    /// Raises the state version to the newest one that this node allows. Refuses unless all members and edges know it.
    pub async fn raise_state_version(&self, timeout: Duration) -> Result<(), ProposeError> {
        self.check_leader()?;
        let cluster = &self.state.coordinator;
        state_version::require(cluster, cluster.max_state_version, Instant::now() + timeout).await
    }

    /// Gives a new cluster the state version of its members, because it has no earlier release to go back to.
    pub async fn prepare_first_project(&self, timeout: Duration) -> Result<(), ProposeError> {
        let deadline = Instant::now() + timeout;
        self.check_leader()?;
        let cluster = &self.state.coordinator;
        let is_new = || {
            let directory = &self.catalog().view().directory;
            directory.project_count() == 0 && directory.state_version() < cluster.max_state_version
        };
        // A new leader may not have applied the first project yet.
        if is_new() {
            self.barrier(timeout).await.map_err(|_| self.state.refusal())?;
        }
        if is_new() { state_version::take_common(cluster, deadline).await } else { Ok(()) }
    }

    /// Fails with the reason unless this node leads.
    pub fn check_leader(&self) -> Result<(), ProposeError> {
        if self.state.raft.is_leader() { Ok(()) } else { Err(self.state.refusal()) }
    }

    /// Fails if this node leads with an expired lease, with which Raft appends no change.
    pub fn check_lease(&self) -> Result<(), ProposeError> {
        let raft = &self.state.raft;
        let has_expired = raft.with_metrics(quorum_age).is_some_and(|age| age > raft.lease());
        if has_expired { Err(self.state.refusal()) } else { Ok(()) }
    }

    /// Ends when this node leads, and the other voters have had the time to replace it. A call that waited on would keep
    /// its client from the new leader.
    async fn cut_off(&self) {
        let raft = &self.state.raft;
        let patience = (2 * raft.lease()).max(MIN_CUT_OFF_TIME);
        loop {
            sleep(CUT_OFF_CHECK_INTERVAL).await;
            if raft.with_metrics(quorum_age).is_some_and(|age| age > patience) {
                return;
            }
        }
    }

    /// Says how many voters this node reaches, if it has no working leader and they are not a majority. Waits for no peer.
    pub fn lost_quorum(&self) -> Option<String> {
        self.state.lost_quorum()
    }

    /// The staleness of the best other voter, as far as this node knows. It asks them only while it has no working
    /// leader. Waits for no peer.
    pub fn least_staleness_of_others(&self) -> Option<Duration> {
        self.state.least_staleness_of_others()
    }

    /// The addresses of a `host:port`. Those of the voters' gRPC ports are known in advance, and outlast a failure of DNS.
    pub async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        self.state.peers.routes().to(address).addresses().await.map_err(io::Error::other)
    }

    /// Keeps an entry out of Raft until the disk can take it.
    async fn wait_for_disk(&self, bytes: usize, deadline: Instant) -> Result<(), ProposeError> {
        let MemberState { store, supervision, .. } = &*self.state;
        let (needed, free) = (bytes as u64, supervision.free_bytes.load(Ordering::Relaxed));
        if free < needed {
            let full = storage::Error::NoSpace { path: store.dirs.log.clone(), needed, free };
            return Err(ProposeError::ReadOnly(format!("on node {}, which leads, {full}", self.node_id())));
        }
        let waited = timeout_at(deadline, store.flushes.wait_for_capacity()).await;
        waited.map_err(|_| ProposeError::SlowDisk { waited_ms: millis(store.flushes.longest_wait()) })
    }

    fn refused(&self, error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ProposeError {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to))
                if to.reason == ForwardReason::LeaseExpired =>
            {
                self.state.refusal()
            }
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
                ProposeError::NotLeader { leader: leader(to) }
            }
            // The entry was appended here, and may survive in the new leader's log.
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unknown,
            RaftError::APIError(
                ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_),
            ) => ProposeError::Unknown,
            RaftError::Fatal(_) => ProposeError::Unknown,
        }
    }

    /// Reads the document of a release, usually from disk. `None` if the release is not kept any more.
    pub async fn document(&self, release: &Release) -> Result<Option<Document>, ReadError> {
        if let Some(document) = self.catalog().view().standby.find(release) {
            return Ok(Some(document));
        }
        let (store, release) = (self.state.store.clone(), release.clone());
        let before = self.state.check_store();
        let read = offload(move || store.document(&release)).await.map_err(|_| ReadError::Stopping)?;
        if !matches!(read, Ok(Some(_))) {
            before.and(self.state.check_store())?;
        }
        read.map_err(|error| self.read_error(&error))
    }

    /// Writes a snapshot with everything that the view shows now. Clients are served meanwhile.
    pub async fn export(&self) -> Result<Export, ReadError> {
        let _permit = self.state.exporting.try_acquire().map_err(|_| ReadError::Busy)?;
        if self.catalog().revision() == 0 {
            return Err(ReadError::Empty);
        }
        let fresh_as_of_ms = self.catalog().view().fresh_as_of_ms();
        self.state.check_store()?;
        let engine = self.state.raft.engine().map_err(|_| ReadError::Busy)?;
        let snapshot = compaction::snapshot(&engine, &self.state.store).await;
        let snapshot = snapshot.map_err(|error| self.read_error(&error))?;
        let path = snapshot.path().to_owned();
        let file = File::open(&path).map_err(|error| ReadError::Machine(error.to_string()))?;
        Ok(Export {
            revision: snapshot.index(),
            fresh_as_of_ms,
            size_bytes: snapshot.size_bytes(),
            file,
            path,
        })
    }

    /// Rises while this process writes or verifies a snapshot, or reads its log for an audit.
    pub fn progress_bytes(&self) -> u64 {
        storage::progress::bytes()
    }

    /// Damage also restarts Raft, because only a start switches to the older snapshot.
    fn read_error(&self, error: &storage::Error) -> ReadError {
        if matches!(error, storage::Error::Closed) {
            ReadError::Stopping
        } else if error.is_damage() {
            self.state.raft.suspend(error.to_string());
            ReadError::Damaged(error.to_string())
        } else {
            ReadError::Machine(error.with_cause())
        }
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
        if self.state.raft.is_stopping() {
            return Err(BarrierError::Stopping);
        }
        self.state.prover.barrier(timeout).await
    }

    /// Looks up the outcome of a request behind a barrier, and returns it with the revision that was read.
    /// The outcome is `None` if the request is undecided, or older than the newest 131,072.
    pub async fn outcome(
        &self,
        request: RequestId,
        timeout: Duration,
    ) -> Result<(Option<Outcome>, u64), BarrierError> {
        let Lookup { first, revision } = self.look_up_behind_barrier(request, timeout).await?;
        Ok((first.map(|first| first.outcome), revision))
    }

    /// Looks up a request in a state that has every change that was committed before this call.
    pub async fn look_up_behind_barrier(
        &self,
        request: RequestId,
        timeout: Duration,
    ) -> Result<Lookup, BarrierError> {
        let deadline = Instant::now() + timeout;
        let proved = tokio::select! {
            biased;
            revision = self.barrier(timeout) => revision?,
            () = self.cut_off() => return Err(BarrierError::NoLeader),
        };
        match self.ask_machine(request, deadline).await? {
            // After a restart of Raft the state machine may be behind the view.
            (Lookup { first: None, revision }, _) if revision < proved => Err(BarrierError::TimedOut),
            (lookup, _) => Ok(lookup),
        }
    }

    /// Looks up a request in the leader's own state, which saves the round trip of a barrier. Afterwards the view has every
    /// change that was acknowledged before, unless this leader is deposed, and then the log takes none of its proposals.
    pub async fn look_up_as_leader(
        &self,
        request: RequestId,
        timeout: Duration,
    ) -> Result<Lookup, BarrierError> {
        let deadline = Instant::now() + timeout;
        let (lookup, applied_term) = self.ask_machine(request, deadline).await?;
        // A new leader may not have applied the last changes of its predecessor yet.
        let own_term = self.state.raft.with_metrics(|it| it.state.is_leader().then_some(it.current_term));
        if own_term != Some(applied_term) || self.catalog().revision() < lookup.revision {
            return Box::pin(
                self.look_up_behind_barrier(request, deadline.saturating_duration_since(Instant::now())),
            )
            .await;
        }
        Ok(lookup)
    }

    /// Also returns the term of the last applied entry.
    async fn ask_machine(
        &self,
        request: RequestId,
        deadline: Instant,
    ) -> Result<(Lookup, u64), BarrierError> {
        let engine = self.state.raft.engine().map_err(|_| BarrierError::NoLeader)?;
        let asked = engine.with_state_machine(move |machine| {
            let answer = (machine.look_up(request), machine.applied_term());
            Box::pin(async move { answer })
        });
        timeout_at(deadline, asked)
            .await
            .map_err(|_| BarrierError::TimedOut)?
            .map_err(|_| BarrierError::Stopping)
    }

    /// Returns the id of the known leader, which may be this node.
    pub fn leader(&self) -> Option<u64> {
        self.state.raft.with_metrics(|metrics| metrics.current_leader)
    }

    pub fn public_port(&self) -> PublicPort {
        self.state.coordinator.public_port.clone()
    }

    pub fn committed_index(&self) -> u64 {
        self.state.raft.committed_index()
    }

    pub fn flushes(&self) -> Flushes {
        self.state.store.flushes.look()
    }

    pub fn readiness(&self) -> Readiness {
        self.state.readiness()
    }

    pub fn status(&self) -> NodeStatus {
        self.state.status()
    }

    pub fn storage(&self) -> StorageMetrics {
        self.state.store.metrics(self.state.supervision.restarts.load(Ordering::Relaxed))
    }

    /// Returns once Raft's thread has run a new task, so never if it hangs. Does not touch the disk.
    pub async fn pulse(&self) {
        // A runtime that has ended does not hang.
        let _ = self.runtime.spawn(async {}).await;
    }

    /// Waits for a fatal error, after which the daemon must stop.
    pub async fn failed(&self) -> FatalError {
        self.state.fatal.wait().await
    }

    /// Transfers leadership, stops Raft, syncs the log and unlocks the data directory. Takes about seven
    /// seconds at most.
    pub async fn stop(&self) {
        self.shutdown.stop.send_replace(true);
        let mut stopped = self.shutdown.stopped.clone();
        // An error also means that the thread has ended.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}

impl Replica for Handle {
    fn pass_reports(&self, reports: Vec<ClientReport>) -> BoxStream<'_, Vec<u32>> {
        self.broadcast_reports(reports)
    }

    fn cluster_id(&self) -> &str {
        Handle::cluster_id(self)
    }

    fn catalog(&self) -> &Arc<Catalog> {
        self.catalog()
    }

    fn node_id(&self) -> u64 {
        self.node_id()
    }

    fn readiness(&self) -> Readiness {
        self.readiness()
    }

    fn catching_up(&self) -> Option<NotReady> {
        self.state.catching_up()
    }

    fn is_read_only(&self) -> bool {
        self.state.raft.read_only().is_some()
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
        write!(f, "Handle of node {}", self.state.identity.node_id)
    }
}

fn leader(to: ForwardToLeader<TypeConfig>) -> Option<Leader> {
    Some(Leader { node_id: to.leader_id?, grpc_address: to.leader_node?.grpc_address })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::TcpListener;
    use std::sync::atomic::Ordering;

    use meridian_testing::DEADLINE;

    use super::*;
    use crate::options::Options;
    use crate::time::now_ms;

    fn start() -> (Handle, tempfile::TempDir) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let dir = tempfile::tempdir().unwrap();
        (crate::start(Options::lone(&listener, dir.path()), listener).unwrap(), dir)
    }

    /// A leader whose wall clock jumps commits wrong times, but proofs do not depend on them.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn staleness_ignores_wall_clock_jump() {
        const HOUR_MS: u64 = 3_600_000;
        let began = std::time::Instant::now();
        let (handle, _dir) = start();
        tokio::time::timeout(DEADLINE, async {
            while handle.staleness().is_none() {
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
            // A regular tick may have followed.
            if view.revision == revision {
                assert_eq!(view.fresh_as_of_ms(), time_ms);
            }
            assert!(handle.staleness().unwrap() <= began.elapsed());
            let asked_at = std::time::Instant::now();
            handle.barrier(DEADLINE).await.unwrap();
            // A proof is rounded to microseconds.
            assert!(handle.staleness().unwrap() <= asked_at.elapsed() + Duration::from_micros(1));
        }
        handle.stop().await;
        let when_stopped = handle.staleness().unwrap();
        assert!(handle.staleness().unwrap() >= when_stopped);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn panic_of_openraft_keeps_view_and_restarts_raft() {
        let (handle, _dir) = start();
        let create = async |number: u8| {
            let mutation = Mutation::CreateProject { project: format!("p{number}").parse().unwrap() };
            let (id, timeout) = (RequestId([number; 16]), Duration::from_secs(5));
            while handle.propose(id, String::new(), String::new(), mutation.clone(), timeout).await.is_err() {
                let projects = handle.catalog().view().directory.projects().count();
                assert!(projects >= number.into(), "the view went back");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let test = async {
            create(0).await;
            let engine = handle.state.raft.engine().unwrap();
            assert!(engine.with_raft_state::<_, ()>(|_| panic!("a bug of openraft")).await.is_err());
            drop(engine);
            create(1).await;
        };
        tokio::time::timeout(Duration::from_secs(60), test).await.unwrap();
        assert_eq!(handle.state.supervision.restarts.load(Ordering::Relaxed), 1);
        handle.stop().await;
    }

    #[tokio::test]
    async fn pulse_waits_while_raft_thread_hangs() {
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
