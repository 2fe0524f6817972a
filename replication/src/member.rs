//! A running member: what its parts share, and how it comes up and goes down.

pub(crate) mod peer_service;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use meridian_model::state::Tally;
use meridian_proto::admin::Vitals;
use openraft::Config;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::storage::RaftLogStorage as _;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tonic::transport::Server;

use crate::cluster::activity::Witnessed;
use crate::cluster::service_state;
use crate::cluster::trace_sampling::Told;
use crate::error::{Leader, StartError};
use crate::fatal_signal::Alarm;
use crate::handle::Handle;
use crate::member::peer_service::Service;
use crate::membership::{bootstrap, join, leadership, placement, promotion, repair};
use crate::network::acceptor::Door;
use crate::network::drill;
use crate::network::identity::Home;
use crate::network::peer::Peers;
use crate::network::rtt::RoundTrips;
use crate::network::{
    CONNECTION_WINDOW_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, STREAM_WINDOW_BYTES, keepalive,
};
use crate::options::{Founder, Join, Options, Timing};
use crate::platform::{self, TcpListener, block_in_place};
use crate::reads::barrier::Barriers;
use crate::reads::catalog::Catalog;
use crate::reads::freshness;
use crate::reads::freshness::Freshness;
use crate::reads::leader_clock::LeaderClock;
use crate::reads::readiness::{NodeStatus, NotReady, Readiness};
use crate::state::disk::{Disk, refuse};
use crate::state::machine::{Machine, SnapshotFiles};
use crate::state::maintenance;
use crate::state::projection::Projection;
use crate::state::restart_floor::ServedBefore;
use crate::storage;
use crate::storage::identity::DataDir;
use crate::storage::log::{FlushTimes, LogUsage};
use crate::types::Raft;

/// One thread for Raft alone; SDK traffic has others. Its tasks hand each entry on to one another: with a second thread
/// each hand-over would wake the other one up, which costs a lone publish a tenth of a millisecond. What blocks (the
/// disk, a snapshot) runs on threads that the runtime adds.
#[cfg(not(feature = "simulation"))]
const WORKER_THREADS: usize = 1;

/// Calls that one peer may have open on one connection. A healthy one has three.
const PEER_STREAMS_MAX: u32 = 64;

/// Nodes that are being let in at once: the leader calls each of them back.
const GUESTS_MAX: usize = 8;

/// For what still runs after everything was told to end.
#[cfg(not(feature = "simulation"))]
const SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// What the parts of a member share.
pub(crate) struct MemberState {
    pub(crate) home: Home,
    /// Where this node stands and how others reach it, by its configuration.
    pub(crate) own: Founder,
    pub(crate) join: Join,
    /// Held by whoever changes the members. See [`crate::membership::execute`].
    pub(crate) changing: Arc<tokio::sync::Mutex<()>>,
    /// See [`GUESTS_MAX`].
    pub(crate) guests: Semaphore,
    /// One export at a time: each writes the whole state.
    pub(crate) exporting: Semaphore,
    /// One verification of the audit records at a time: each copies the catalog.
    pub(crate) verifying: Arc<Semaphore>,
    pub(crate) raft: Raft,
    pub(crate) peers: Peers,
    pub(crate) log: LogUsage,
    pub(crate) flushes: FlushTimes,
    pub(crate) files: SnapshotFiles,
    pub(crate) alarm: Alarm,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) projection: Projection,
    /// Taken away when the member has stopped: that unlocks the directory.
    data_dir: Mutex<Option<DataDir>>,
    initialized: AtomicBool,
    /// Latched: this node has held everything that was committed, in this run or an earlier one.
    complete: AtomicBool,
    /// Latched: a membership is never taken away.
    has_membership: AtomicBool,
    served_before: ServedBefore,
    waiting_for: Mutex<Vec<String>>,
    stopping: AtomicBool,
    software_version: String,
    pub(crate) freshness: Freshness,
    pub(crate) barriers: Barriers,
    pub(crate) reported: service_state::Reported,
    pub(crate) witnessed: Witnessed,
    pub(crate) told: Told,
    pub(crate) round_trips: RoundTrips,
    pub(crate) leader_clock: LeaderClock,
}

impl MemberState {
    /// Asked by every request, and Raft only until the answer is yes: its metrics are behind a lock that its core takes.
    pub(crate) fn has_membership(&self) -> bool {
        if self.has_membership.load(Ordering::Acquire) {
            return true;
        }
        let metrics = self.raft.metrics();
        let has = metrics.borrow_watched().membership_config.membership().nodes().next().is_some();
        self.has_membership.fetch_or(has, Ordering::AcqRel);
        has
    }

    pub(crate) fn set_waiting_for(&self, founders: Vec<String>) {
        *self.waiting_for.lock() = founders;
    }

    /// Says on disk that this node has promised something to others, so that it never again starts without its log.
    /// Durable on return.
    pub(crate) fn mark_initialized(&self) -> Result<(), storage::Error> {
        if self.initialized.load(Ordering::Acquire) {
            return Ok(());
        }
        block_in_place(|| match self.data_dir.lock().as_mut() {
            Some(data_dir) => data_dir.mark_initialized(),
            None => Ok(()),
        })?;
        self.initialized.store(true, Ordering::Release);
        Ok(())
    }

    /// Says on disk, once, that this node has held everything that was committed: from then on it serves what it has,
    /// also when it starts with nobody else there.
    pub(crate) fn mark_complete(&self) -> Result<(), storage::Error> {
        if self.complete.load(Ordering::Acquire) {
            return Ok(());
        }
        block_in_place(|| match self.data_dir.lock().as_ref() {
            Some(data_dir) => data_dir.mark_complete(),
            None => Ok(()),
        })?;
        self.complete.store(true, Ordering::Release);
        Ok(())
    }

    pub(crate) fn leads(&self) -> bool {
        self.raft.is_leader()
    }

    /// Newest entry that this node was told to be committed.
    pub(crate) fn committed(&self) -> u64 {
        let metrics = self.raft.metrics();
        let committed = metrics.borrow_watched().cluster_committed;
        committed.map_or(0, |log_id| log_id.index)
    }

    /// Who leads instead of this node, as far as it knows.
    pub(crate) fn other_leader(&self) -> Option<Leader> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let node_id = metrics.current_leader.filter(|leader| *leader != self.home.node_id)?;
        let member = metrics.membership_config.membership().get_node(&node_id)?;
        Some(Leader { node_id, grpc_address: member.grpc_address.clone() })
    }

    /// Where other nodes reach the leader, as far as this node knows; empty if it knows none.
    pub(crate) fn leader_peer_address(&self) -> String {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader;
        let member = leader.and_then(|leader| metrics.membership_config.membership().get_node(&leader));
        member.map(|member| member.peer_address.clone()).unwrap_or_default()
    }

    /// When a node left the cluster for good, Unix milliseconds, as far as this node has applied the log.
    pub(crate) fn retired_at_ms(&self, node_id: u64) -> Option<u64> {
        self.catalog.view().directory.fleet().retired_at_ms(node_id)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    pub(crate) fn readiness(&self) -> Readiness {
        let applied = self.catalog.revision();
        Readiness::NotReady(if let Some(fatal) = self.alarm.rung() {
            NotReady::Failed(fatal.to_string())
        } else if self.is_stopping() {
            NotReady::Stopping
        } else if !self.has_membership() {
            NotReady::NoMembership { waiting_for: self.waiting_for.lock().clone() }
        } else if let Some(target) = self.served_before.missing(applied) {
            NotReady::CatchingUp { applied, target }
        } else if !self.complete.load(Ordering::Acquire) {
            // It began with nothing: what it holds so far may be any part of the whole.
            NotReady::CatchingUp { applied, target: self.committed().max(applied) }
        } else {
            return Readiness::Ready;
        })
    }

    pub(crate) fn status(&self) -> NodeStatus {
        let readiness = self.readiness();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let view = self.catalog.view();
        let (tally_index, tally) = view.tallied.unwrap_or((0, Tally::default()));
        let (service, streams) = self.reported.get();
        NodeStatus {
            node_id: self.home.node_id,
            term: metrics.current_term,
            leader: metrics.current_leader,
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: view.revision,
            fresh_as_of_ms: view.fresh_as_of_ms(),
            readiness,
            pid: std::process::id(),
            tally,
            tally_index,
            software_version: self.software_version.clone(),
            staleness: self.freshness.staleness(),
            service,
            streams,
            quorum_age: leadership::quorum_age(&metrics),
            drill: self.peers.drills.now(),
            answers: self.reported.answers(),
            vitals: Some(Vitals {
                clock_ms: now_ms(),
                round_trips: self.round_trips.shortest(),
                ..self.reported.vitals()
            }),
        }
    }
}

/// Unix milliseconds by this machine's clock.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_millis().try_into().unwrap_or(u64::MAX)
}

/// What ends a member, and what says that it has ended.
#[derive(Clone, Debug)]
pub(crate) struct Lifeline {
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl Lifeline {
    /// With the end that is held by whoever runs the member.
    fn new() -> (Self, watch::Sender<bool>) {
        let (stopped, stopped_seen) = watch::channel(false);
        (Self { stop: watch::Sender::new(false), stopped: stopped_seen }, stopped)
    }
}

/// See [`crate::start`]. The member lives on a thread that owns its runtime, so that the caller's may be any.
#[cfg(not(feature = "simulation"))]
pub(crate) fn start(options: Options, listener: platform::Bound) -> Result<Handle, StartError> {
    let (started, wait) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("raft".to_owned());
    let spawned = thread.spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(WORKER_THREADS)
            .thread_name("raft-worker")
            .enable_all()
            .build();
        let runtime = match runtime.map_err(|source| machine("start the raft runtime", source)) {
            Ok(runtime) => runtime,
            Err(error) => return drop(started.send(Err(error))),
        };
        let (lifeline, stopped) = Lifeline::new();
        runtime.block_on(live(options, listener, lifeline, |result| started.send(result).is_ok()));
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        stopped.send_replace(true);
    });
    spawned.map_err(|source| machine("start the raft thread", source))?;
    let gone = |_| machine("start raft", std::io::Error::other("its thread ended"));
    wait.recv().map_err(gone)?
}

/// See [`crate::start`].
#[cfg(feature = "simulation")]
pub(crate) async fn start(options: Options, listener: platform::Bound) -> Result<Handle, StartError> {
    let (started, wait) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let (lifeline, stopped) = Lifeline::new();
        live(options, listener, lifeline, |result| started.send(result).is_ok()).await;
        stopped.send_replace(true);
    });
    let gone = |_| machine("start raft", std::io::Error::other("its task ended"));
    wait.await.map_err(gone)?
}

fn machine(what: &str, source: std::io::Error) -> StartError {
    StartError::Machine { what: format!("cannot {what}"), source }
}

/// A member from its start to its end. `started` is told how the start went, and answers whether anybody cares.
async fn live(
    options: Options,
    listener: platform::Bound,
    lifeline: Lifeline,
    started: impl FnOnce(Result<Handle, StartError>) -> bool,
) {
    let mut stop = lifeline.stop.subscribe();
    let founders = options.founders.clone();
    let door = Door { tls: options.tls.clone(), admits: options.admits.clone() };
    let member = open(options).await.and_then(|state| {
        let listener =
            platform::adopt(listener).map_err(|source| machine("use the peer listener", source))?;
        Ok((state, listener))
    });
    let (state, listener) = match member {
        Ok(member) => member,
        Err(error) => {
            started(Err(error));
            return;
        }
    };
    #[cfg(feature = "simulation")]
    if let Some(data_dir) = state.data_dir.lock().as_ref() {
        crate::simulation::register(&state, data_dir.dirs().log);
    }
    let mut tasks = JoinSet::new();
    tasks.spawn(serve(state.clone(), door, listener));
    tasks.spawn(belong(state.clone(), founders));
    tasks.spawn(promotion::run(state.clone()));
    tasks.spawn(maintenance::tick(state.clone()));
    tasks.spawn(maintenance::bound_the_log(state.clone()));
    tasks.spawn(maintenance::watch_raft(state.clone()));
    tasks.spawn(keepalive::keep_warm(state.clone()));
    tasks.spawn(freshness::keep_proving(state.clone()));
    tasks.spawn(placement::keep(state.clone()));
    tasks.spawn(repair::keep(state.clone()));
    tasks.spawn(drill::clean_up(state.clone()));
    if !started(Ok(Handle::new(state.clone(), lifeline))) {
        return;
    }
    // A handle that is dropped everywhere without `stop` stops the member too.
    let _ = stop.wait_for(|stop| *stop).await;
    state.stopping.store(true, Ordering::Release);
    leadership::leave(&state).await;
    if let Err(error) = state.raft.shutdown().await {
        tracing::warn!(%error, "raft did not end in order");
    }
    // The peer listener with them: nobody is served once Raft has ended.
    tasks.shutdown().await;
    state.projection.close().await;
    drop(state.data_dir.lock().take());
}

/// Gets this node into the cluster, by founding it or by joining it, and sees to it that it is a member.
async fn belong(state: Arc<MemberState>, founders: BTreeMap<u64, Founder>) {
    if founders.contains_key(&state.home.node_id) {
        bootstrap::run(state.clone(), founders).await;
    }
    join::run(state).await;
}

/// Opens everything on disk, rebuilds what has to be, and starts Raft on it.
async fn open(options: Options) -> Result<Arc<MemberState>, StartError> {
    let Options {
        cluster_id,
        node_id,
        own,
        founders: _,
        join,
        data_dir,
        timing,
        software_version,
        tls,
        admits: _,
    } = options;
    let config = config(&cluster_id, timing)?;
    let region =
        own.region.parse().map_err(|_| StartError::Founders(format!("{:?} is no region", own.region)))?;
    let Disk { data_dir, mut log, files, catalog, store, located } =
        block_in_place(|| Disk::open(DataDir::open(&data_dir, &cluster_id, node_id).map_err(refuse)?))?;
    let (usage, flushes) = (log.usage(), log.flushes());
    let committed = log.read_committed().await.map_err(|source| machine("read the log", source))?;
    let last_index = usage.stats().last_index;
    let alarm = Alarm::new();
    let projection = Projection::start(catalog, store, alarm.clone());
    let projection = projection.map_err(|source| machine("start the catalog thread", source))?;
    let (state_machine, catalog) =
        Machine::new(located, region, projection.clone(), files.clone()).map_err(refuse)?;

    let home = Home { cluster_id, node_id, incarnation: data_dir.incarnation() };
    let peers = Peers::new(home.clone(), tls);
    let raft = Raft::new(node_id, config, peers.clone(), log, state_machine).await;
    let raft = raft.map_err(|error| StartError::Storage(error.to_string()))?;
    let initialized = AtomicBool::new(data_dir.initialized());
    let complete = AtomicBool::new(data_dir.was_complete());
    Ok(Arc::new(MemberState {
        home,
        own,
        join,
        changing: Arc::default(),
        guests: Semaphore::new(GUESTS_MAX),
        exporting: Semaphore::new(1),
        verifying: Arc::new(Semaphore::new(1)),
        raft,
        peers,
        log: usage,
        flushes,
        files,
        alarm,
        catalog,
        projection,
        data_dir: Mutex::new(Some(data_dir)),
        initialized,
        complete,
        has_membership: AtomicBool::new(false),
        served_before: ServedBefore::new(committed.map(|id| id.index), last_index),
        waiting_for: Mutex::default(),
        stopping: AtomicBool::new(false),
        software_version,
        freshness: Freshness::new(),
        barriers: Barriers::default(),
        reported: service_state::Reported::default(),
        witnessed: Witnessed::default(),
        told: Told::default(),
        round_trips: RoundTrips::default(),
        leader_clock: LeaderClock::default(),
    }))
}

/// openraft, as section "Timers" of docs/adr/0001 argues.
fn config(cluster_id: &str, timing: Timing) -> Result<Arc<Config>, StartError> {
    let Timing { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms } = timing;
    let config = Config {
        cluster_name: cluster_id.to_owned(),
        heartbeat_interval: heartbeat_interval_ms,
        election_timeout_min: election_timeout_min_ms,
        election_timeout_max: election_timeout_max_ms,
        // A node that cannot hear the leader must not depose it by campaigning.
        enable_pre_vote: Some(true),
        // A leader that lost its quorum stops holding back those who still have one. At least twice the maximum.
        quorum_loss_probe_interval: Some(election_timeout_max_ms * 3),
        // A restarted leader asks to be elected again: its state machine may be a little behind its log.
        enable_leader_restore: Some(false),
        // Both go by bytes, in `upkeep`; entries say nothing about size.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // As long as the log is there it is sent; a snapshot only when it is not.
        replication_lag_threshold: u64::MAX,
        // Only passed through to our own transfer, which has its own deadline.
        install_snapshot_timeout: 60_000,
        ..Config::default()
    };
    Ok(Arc::new(config.validate().map_err(|error| StartError::Timing(error.to_string()))?))
}

async fn serve(state: Arc<MemberState>, door: Door, listener: TcpListener) {
    let certified = door.tls.is_some();
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(PEER_STREAMS_MAX)
        .add_service(Service::guarded(state.clone(), certified));
    if let Err(error) = server.serve_with_incoming(door.incoming(listener)).await {
        state.alarm.ring(crate::error::Fatal::Raft(format!("the peer listener failed: {error}")));
    }
}
