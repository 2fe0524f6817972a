//! Assembles a member from its parts, and starts and stops it.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use meridian_proto::raft as proto;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::catch_up::CatchUp;
use self::daemon::Daemon;
use self::reserve::LargestHistories;
use self::supervisor::Supervision;
use crate::error::signal::FatalSignal;
use crate::error::{FatalError, ReadError, StartError};
use crate::membership::history::Lookout;
use crate::membership::join::{self, LocalNode};
use crate::membership::{
    Coordinator, bootstrap, failover, leadership, links, placement, progress, promotion, repair,
    shared_settings, ticks, undrain,
};
use crate::network::acceptor::Acceptor;
use crate::network::identity::LocalIdentity;
use crate::network::peer::Peers;
use crate::network::{keepalive, read_index};
use crate::options::{Founder, Join, Options};
use crate::platform::{self, block_in_place};
use crate::raft::{Engine, Raft, followers, quorum_age};
use crate::reads::catalog::{Catalog, View};
use crate::reads::freshness::Prover;
use crate::reads::readiness::{NotReady, Readiness};
use crate::recovery_mark::Mark;
use crate::state::machine::StateMachine;
use crate::state::publisher::Publisher;
use crate::state::store::Store;
use crate::state::{compaction, disk};
use crate::storage::identity::DataDir;
use crate::time::{millis, now_ms};
use crate::types::Member;

mod catch_up;
pub(crate) mod daemon;
mod lateness;
mod outage;
mod peer_service;
pub(crate) mod reserve;
mod retirement;
mod supervisor;

/// Raft has one thread of its own. Its tasks pass each entry to one another, and waking a second thread each
/// time would cost a publish 0.1 ms. Blocking work runs on additional threads.
#[cfg(not(feature = "simulation"))]
const WORKER_THREADS: usize = 1;

/// Bounds the wait for tasks that outlive the stop.
#[cfg(not(feature = "simulation"))]
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The parts of a running member, for the handle and the peer service.
pub(crate) struct MemberState {
    pub(crate) identity: LocalIdentity,
    pub(crate) local: LocalNode,
    /// Set if the cluster was recovered from this node.
    recovery: Option<proto::Recovery>,
    pub(crate) coordinator: Arc<Coordinator>,
    /// One export at a time, because each writes the whole state.
    pub(crate) exporting: Semaphore,
    /// See [`crate::Handle::verify_audit`].
    pub(crate) verifying: Arc<Semaphore>,
    pub(crate) raft: Raft,
    pub(crate) peers: Peers,
    pub(crate) supervision: Supervision,
    /// See [`outage::survey`].
    voters: Mutex<Option<Vec<NodeStatus>>>,
    /// The latest time at which another voter is known to have held every change.
    others_proved_at: Mutex<Option<Instant>>,
    pub(crate) store: Arc<Store>,
    pub(crate) largest_histories: LargestHistories,
    pub(crate) fatal: FatalSignal,
    pub(crate) catalog: Arc<Catalog>,
    /// Dropped after the stop, which unlocks the directory.
    pub(crate) data_dir: Mutex<Option<DataDir>>,
    initialized: AtomicBool,
    /// Latched: this node has held everything that was committed, in this run or an earlier one.
    complete: AtomicBool,
    /// Latched: a membership is never taken away.
    has_membership: AtomicBool,
    publisher: Arc<Publisher>,
    catch_up: CatchUp,
    append_stream_closed: Arc<Notify>,
    pub(crate) prover: Prover,
    pub(crate) daemon: Daemon,
}

/// A node's view of itself. `leader` is 0 if it knows none.
pub type NodeStatus = proto::StatusResponse;

impl MemberState {
    /// Latched, because every request asks and Raft's metrics are behind a lock that its core takes.
    pub(crate) fn has_membership(&self) -> bool {
        if self.has_membership.load(Ordering::Acquire) {
            return true;
        }
        let has = self.raft.membership().nodes().next().is_some();
        self.has_membership.fetch_or(has, Ordering::AcqRel);
        has
    }

    /// Durably records that this node has voted or accepted entries, so that it never starts without its log.
    pub(crate) fn mark_initialized(&self) -> Result<(), FatalError> {
        if self.initialized.load(Ordering::Acquire) {
            return Ok(());
        }
        block_in_place(|| match self.data_dir.lock().as_mut() {
            Some(data_dir) => data_dir.mark_initialized(),
            None => Ok(()),
        })
        .map_err(|error| FatalError::Storage(error.to_string()))?;
        self.initialized.store(true, Ordering::Release);
        Ok(())
    }

    /// Durably records that this node has once held everything committed. From then on it serves even if it
    /// starts without peers.
    async fn mark_complete(&self) -> Result<(), FatalError> {
        if self.complete.load(Ordering::Acquire) {
            return Ok(());
        }
        // The log comes first, because a start replays only up to the commit index on disk. The supervisor
        // handles a log that fails, and the next proof tries again.
        let (Ok(()), Ok(log)) = (self.check_store(), self.store.log()) else { return Ok(()) };
        if log.sync().await.is_err() {
            return Ok(());
        }
        block_in_place(|| match self.data_dir.lock().as_ref() {
            Some(data_dir) => data_dir.mark_complete(),
            None => Ok(()),
        })
        .map_err(|error| FatalError::Storage(error.to_string()))?;
        self.complete.store(true, Ordering::Release);
        Ok(())
    }

    /// Fails while the store may lack a part of the view.
    pub(crate) fn check_store(&self) -> Result<(), ReadError> {
        let applied = self.raft.with_metrics(|metrics| metrics.last_applied.map_or(0, |id| id.index));
        let is_behind = applied < self.supervision.restarted_at.load(Ordering::Acquire);
        let cause = self.raft.read_only().or_else(|| is_behind.then(|| "its log is catching up".to_owned()));
        cause.map_or(Ok(()), |cause| Err(ReadError::ReadOnly(cause)))
    }

    pub(crate) fn readiness(&self) -> Readiness {
        let behind = |otherwise| self.local.receiving.lock().clone().unwrap_or(otherwise);
        Readiness::NotReady(if let Some(fatal) = self.fatal.error() {
            NotReady::Failed(fatal.to_string())
        } else if self.raft.is_stopping() {
            NotReady::Stopping
        } else if !self.has_membership() {
            behind(NotReady::NoMembership { waiting_for: self.local.waiting_for.lock().clone() })
        } else if let Some(awaited) = self.catch_up.awaited_at_start() {
            behind(awaited)
        } else if self.catalog.revision() == 0 || !self.complete.load(Ordering::Acquire) {
            // The node started empty, so it may hold only a part of the state.
            let applied = self.publisher.revision();
            behind(NotReady::CatchingUp { applied, target: self.raft.committed_index().max(applied).max(1) })
        } else {
            return Readiness::Ready;
        })
    }

    /// See [`crate::Replica::catching_up`].
    pub(crate) fn catching_up(&self) -> Option<NotReady> {
        let step = self.catch_up.step()?;
        Some(self.local.receiving.lock().clone().unwrap_or(step))
    }

    pub(crate) fn status(&self) -> NodeStatus {
        let (ready, problem) = match self.readiness() {
            Readiness::Ready => (true, String::new()),
            Readiness::NotReady(why) => (false, why.to_string()),
        };
        let view = self.catalog.view();
        let (state_index, tally) = view.tallied.unwrap_or_default();
        let mut reported = self.daemon.status.lock().clone();
        let vitals = reported.vitals.get_or_insert_default();
        vitals.clock_ms = now_ms();
        vitals.round_trips = self.peers.detector.round_trips();
        reported.read_only = self.raft.read_only().unwrap_or_default();
        reported.snapshot_postponed = self.store.snapshot_error().unwrap_or_default();
        reported.sync_ms = millis(self.store.flushes.latency());
        reported.oldest_edge = self.catalog.edge_versions().oldest_message();
        reported.settings = Some(self.coordinator.settings.clone());
        reported.authorities = self.peers.authorities();
        reported.rivals = self.local.lookout.rivals();
        reported.reverted_voters = self.peers.reverted(self.raft.membership().voter_ids());
        reported.spare_room = self.store.spare_space();
        reported.failing_probes_ms = self.coordinator.links.lock().failing_probes_ms().collect();
        reported.public_ports = self.coordinator.links.lock().public_ports.clone().into_iter().collect();
        let verdict = *self.coordinator.verdict.lock();
        reported.set_stall(verdict.lasting_stall.unwrap_or_default());
        reported.is_backing_off = verdict.is_backing_off;
        self.raft.with_metrics(|metrics| NodeStatus {
            node_id: self.identity.node_id,
            term: metrics.current_term,
            leader: metrics.current_leader.unwrap_or(0),
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: view.revision,
            fresh_as_of_ms: view.fresh_as_of_ms(),
            ready,
            problem,
            pid: std::process::id(),
            state_digest: tally.digest.to_vec().into(),
            state_rows: tally.rows,
            state_index,
            staleness_ms: self.prover.staleness().map(millis),
            quorum_age_ms: quorum_age(metrics).map(millis),
            reached: self.peers.detector.heard(metrics),
            followers: followers(metrics),
            drill: self.peers.drills.now(),
            ..reported
        })
    }
}

/// A started member.
pub(crate) struct Running {
    pub(crate) state: Arc<MemberState>,
    pub(crate) shutdown: Shutdown,
    pub(crate) runtime: tokio::runtime::Handle,
}

/// Requests the stop of a member, and reports its completion.
#[derive(Clone, Debug)]
pub(crate) struct Shutdown {
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl Shutdown {
    /// Also returns the sender that reports the completion.
    fn new() -> (Self, watch::Sender<bool>) {
        let (stopped, stopped_seen) = watch::channel(false);
        (Self { stop: watch::Sender::new(false), stopped: stopped_seen }, stopped)
    }
}

/// See [`crate::start`]. The member gets its own thread and runtime, so the caller may use any runtime.
#[cfg(not(feature = "simulation"))]
pub(crate) fn start(options: Options, listener: platform::Bound) -> Result<Running, StartError> {
    let (started, wait) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("raft".to_owned());
    let spawned = thread.spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(WORKER_THREADS)
            .thread_name("raft-worker")
            .enable_all()
            .build();
        let runtime = match runtime.map_err(|source| io_error("start the raft runtime", source)) {
            Ok(runtime) => runtime,
            Err(error) => return drop(started.send(Err(error))),
        };
        let (shutdown, stopped) = Shutdown::new();
        runtime.block_on(run(options, listener, shutdown, |result| started.send(result).is_ok()));
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        stopped.send_replace(true);
    });
    spawned.map_err(|source| io_error("start the raft thread", source))?;
    let gone = |_| io_error("start raft", std::io::Error::other("its thread ended"));
    wait.recv().map_err(gone)?
}

/// See [`crate::start`].
#[cfg(feature = "simulation")]
pub(crate) async fn start(options: Options, listener: platform::Bound) -> Result<Running, StartError> {
    let (started, wait) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let (shutdown, stopped) = Shutdown::new();
        run(options, listener, shutdown, |result| started.send(result).is_ok()).await;
        stopped.send_replace(true);
    });
    let gone = |_| io_error("start raft", std::io::Error::other("its task ended"));
    wait.await.map_err(gone)?
}

fn io_error(what: &str, source: std::io::Error) -> StartError {
    StartError::Machine { what: format!("cannot {what}"), source }
}

/// Runs a member until it stops. `started` receives the result of the start, and returns whether the caller
/// still waits.
async fn run(
    options: Options,
    listener: platform::Bound,
    shutdown: Shutdown,
    started: impl FnOnce(Result<Running, StartError>) -> bool,
) {
    let mut stop = shutdown.stop.subscribe();
    let founders = options.founders.clone();
    let acceptor = Acceptor { tls: options.tls.clone(), admits: options.admits.clone() };
    let member = open(options).await.and_then(|opened| {
        let listener =
            platform::adopt(listener).map_err(|source| io_error("use the peer listener", source))?;
        Ok((opened, listener))
    });
    let ((state, engine), listener) = match member {
        Ok(member) => member,
        Err(error) => {
            started(Err(error));
            return;
        }
    };
    let mut tasks = JoinSet::new();
    let MemberState { raft, peers, catalog, coordinator, .. } = &*state;
    tasks.spawn(peer_service::serve(state.clone(), acceptor, listener));
    tasks.spawn(stay_member(state.clone(), founders));
    tasks.spawn(failover::run(raft.clone(), state.append_stream_closed.clone()));
    tasks.spawn(promotion::run(coordinator.clone()));
    tasks.spawn(ticks::run(coordinator.clone()));
    tasks.spawn(lateness::warn(raft.heartbeat_interval));
    tasks.spawn(outage::survey(state.clone()));
    tasks.spawn(keepalive::run(raft.clone(), peers.clone()));
    tasks.spawn(catch_up::run(state.clone()));
    tasks.spawn(prove_freshness(state.clone()));
    tasks.spawn(placement::run(coordinator.clone()));
    tasks.spawn(links::run(coordinator.clone()));
    tasks.spawn(progress::run(coordinator.clone()));
    tasks.spawn(repair::run(coordinator.clone()));
    tasks.spawn(undrain::run(raft.clone(), catalog.clone(), peers.drills.clone()));
    if !started(Ok(Running { state: state.clone(), shutdown, runtime: tokio::runtime::Handle::current() })) {
        return;
    }
    tokio::select! {
        // Dropping the last handle also stops the member.
        _ = stop.wait_for(|stop| *stop) => {}
        _ = AssertUnwindSafe(supervisor::run(&state, engine)).catch_unwind() => {
            state.fatal.raise(FatalError::Raft("its restart panicked; the log says where".to_owned()));
        }
    }
    state.raft.begin_stop();
    leadership::leave(coordinator).await;
    let (engine, mut last_snapshot) = (raft.engine(), None);
    if let Ok(engine) = &engine {
        last_snapshot = compaction::prepare_stop(engine, &state.store).await;
        if let Err(error) = engine.shutdown().await {
            tracing::warn!(%error, "raft did not end in order");
        }
    }
    // This closes the peer listener too.
    tasks.shutdown().await;
    if let Some(snapshot) = last_snapshot {
        snapshot.await;
    }
    state.store.close().await;
    drop(state.data_dir.lock().take());
}

/// Founds or joins the cluster, and fails the node if the cluster rejects, removes or retires it.
async fn stay_member(state: Arc<MemberState>, founders: BTreeMap<u64, Founder>) {
    if founders.contains_key(&state.local.id)
        && let Err(fatal) = bootstrap::run(&state.local, founders, || state.mark_initialized()).await
    {
        return state.fatal.raise(fatal);
    }
    let fatal = tokio::select! {
        biased;
        retired = retirement::wait(&state) => retired,
        fatal = join::run(&state.local, &state.prover) => fatal,
    };
    // A node that has applied its own removal holds nothing that the cluster lacks.
    if state.coordinator.retired_at_ms(state.local.id).is_none() {
        retirement::log_stops(&state.catalog.view().directory);
    }
    state.fatal.raise(fatal);
}

async fn prove_freshness(state: Arc<MemberState>) {
    loop {
        state.raft.suspend(state.prover.run(|| state.mark_complete()).await.to_string());
    }
}

/// Restores the state from the data directory, and starts Raft on it unless the disk is failing.
async fn open(options: Options) -> Result<(Arc<MemberState>, Option<Engine>), StartError> {
    let settings = shared_settings::of(&options);
    let Options { cluster_id, node_id, own, join, data_dir, timing, software_version, tls, .. } = options;
    let config = supervisor::config(&cluster_id, timing)?;
    let region = own
        .region
        .parse()
        .map_err(|_| StartError::Founders(format!("{:?} is not a region name", own.region)))?;
    let mut data_dir = block_in_place(|| DataDir::open(&data_dir, &cluster_id, node_id))?;
    if let Some(recovery) = Mark::Retired.read(data_dir.path()) {
        return Err(StartError::Rejected(FatalError::Retired { node_id, recovered_id: recovery.node_id }));
    }
    let store = Arc::new(Store::new(&data_dir));
    let (applied, fault) = block_in_place(|| match disk::restore(&mut data_dir, &store) {
        Err(fault) if fault.is_disk_fault() => {
            disk::restore_read_only(&store).map(|applied| (applied, Some(fault)))
        }
        restored => restored.map(|applied| (applied, None)),
    })?;
    let usage = store.usage.clone();
    let heartbeat_interval = Duration::from_millis(timing.heartbeat_interval_ms);
    let raft = Raft::new(node_id, config, heartbeat_interval, applied.membership.clone());
    let catalog = Arc::new(Catalog::new(region, View::default()));
    let publisher = Arc::new(Publisher::new(catalog.clone()));
    let machine = StateMachine::new(applied, publisher.clone(), store.clone(), store.lock_machine().await)?;
    let catch_up = CatchUp::new(publisher.clone());

    let identity = LocalIdentity { cluster_id, node_id, incarnation: data_dir.incarnation() };
    let peers = Peers::new(identity.clone(), tls, timing);
    let engine = if let Some(fault) = fault {
        raft.suspend(fault.with_cause());
        None
    } else {
        store.remove_obsolete_files();
        Some(supervisor::start(&raft, &peers, store.log()?, machine).await?)
    };
    let Join { wants_vote, forget_after_ms, .. } = join;
    let member = Member {
        wants_vote,
        forget_after_ms,
        state_version: options.max_state_version,
        ..Member::founding(&own, identity.incarnation)
    };
    let coordinator = Arc::new(Coordinator::new(
        raft.clone(),
        peers.clone(),
        catalog.clone(),
        usage,
        join,
        options.max_state_version,
        settings,
    ));
    let prover = Prover::new(catalog.clone(), read_index::proof_source(raft.clone(), peers.clone()));
    let initialized = AtomicBool::new(data_dir.initialized());
    let complete = AtomicBool::new(data_dir.was_complete());
    let state = MemberState {
        identity,
        recovery: Mark::Recovered.read(data_dir.path()),
        local: LocalNode {
            id: node_id,
            member,
            cluster: coordinator.clone(),
            lookout: Lookout::default(),
            waiting_for: Mutex::default(),
            receiving: Mutex::default(),
        },
        coordinator,
        exporting: Semaphore::new(1),
        verifying: Arc::new(Semaphore::new(1)),
        raft,
        peers,
        supervision: Supervision::default(),
        voters: Mutex::default(),
        others_proved_at: Mutex::default(),
        largest_histories: LargestHistories::default(),
        store,
        fatal: FatalSignal::new(),
        catalog,
        data_dir: Mutex::new(Some(data_dir)),
        initialized,
        complete,
        has_membership: AtomicBool::new(false),
        publisher,
        catch_up,
        append_stream_closed: Arc::default(),
        prover,
        daemon: Daemon::new(software_version),
    };
    Ok((Arc::new(state), engine))
}
