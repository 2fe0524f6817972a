//! Exposes the roles and the logs of nodes to the simulation's invariant checks and faults, and lets it bring
//! about states that a short run does not reach.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_model::{Mutation, Name};
use openraft::ServerState;
use parking_lot::Mutex;

use crate::member::{MemberState, NodeStatus};
use crate::reads::catalog::View;
use crate::state::compaction;
use crate::storage::log;
pub use crate::storage::log::{DiskFault, DurableLog, Written};

/// The newest process of each node.
static RUNNING: Mutex<BTreeMap<u64, Process>> = Mutex::new(BTreeMap::new());

struct Process {
    state: Weak<MemberState>,
    runtime: tokio::runtime::Handle,
}

/// The log directory of each node.
static LOGS: Mutex<BTreeMap<u64, PathBuf>> = Mutex::new(BTreeMap::new());

/// A node at one moment.
#[derive(Clone, Debug)]
pub struct Seen {
    pub status: NodeStatus,
    /// Whether it believes that it leads, in the term of its status.
    pub leads: bool,
    /// Two sets during a joint configuration.
    pub voters: Vec<BTreeSet<u64>>,
    pub region: Name,
    pub view: Arc<View>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Raft does not run yet, or is suspended.
    Starting,
    Leader,
    Follower,
    Candidate,
    Learner,
    /// A follower whose disk ends in uncommitted entries from its own time as leader.
    DeposedLeader,
}

pub(crate) fn register(state: &Arc<MemberState>) {
    if let Some(data_dir) = state.data_dir.lock().as_ref() {
        LOGS.lock().insert(state.identity.node_id, data_dir.dirs().log);
    }
    let mut running = RUNNING.lock();
    let process = Process { state: Arc::downgrade(state), runtime: tokio::runtime::Handle::current() };
    running.insert(state.identity.node_id, process);
}

/// All nodes that are up.
pub fn nodes() -> Vec<Seen> {
    let running = RUNNING.lock();
    let up = running.values().filter_map(|process| process.state.upgrade());
    let seen = |state: Arc<MemberState>| {
        let voters = state.raft.membership().membership().get_joint_config().clone();
        let (region, view) = (state.catalog.region().clone(), state.catalog.view());
        Seen { status: state.status(), leads: state.raft.is_leader(), voters, region, view }
    };
    up.map(seen).collect()
}

/// The logs of all nodes that ever ran, by node id.
pub fn logs() -> BTreeMap<u64, DurableLog> {
    let dirs = LOGS.lock();
    dirs.iter().map(|(node_id, dir)| (*node_id, log::durable(dir))).collect()
}

/// Sets or ends the fault of a node's log disk. Does nothing before the node's first start.
pub fn set_disk_fault(node_id: u64, fault: Option<DiskFault>) {
    if let Some(dir) = LOGS.lock().get(&node_id) {
        log::set_fault(dir, fault);
    }
}

/// Drops the unsynced writes of a crashed node's log.
pub fn lose_unsynced(node_id: u64) {
    if let Some(dir) = LOGS.lock().get(&node_id) {
        log::lose_unsynced(dir);
    }
}

pub fn role(node_id: u64) -> Role {
    let Some(state) = running(node_id).filter(|state| state.raft.read_only().is_none()) else {
        return Role::Starting;
    };
    let dir = &state.store.dirs.log;
    // openraft's metrics change only after the sync of a vote.
    if let Some(own) = log::unsynced_vote(dir).filter(|vote| vote.leader_id.node_id == node_id) {
        return if own.committed { Role::Leader } else { Role::Candidate };
    }
    let has_own_tail = log::durable_end(dir)
        .is_some_and(|last| last.leader_id.node_id == node_id && last.index > state.catalog.revision());
    match state.raft.with_metrics(|metrics| metrics.state) {
        ServerState::Leader => Role::Leader,
        ServerState::Follower if has_own_tail => Role::DeposedLeader,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::Starting,
    }
}

/// Whether a running node could start without its newest snapshot.
pub fn has_fallback(node_id: u64) -> bool {
    running(node_id).is_some_and(|state| state.store.has_fallback())
}

/// Makes a node write a snapshot, and purge its log up to the previous one.
pub fn compact(node_id: u64) {
    spawn_on(node_id, async |state| {
        let engine = state.raft.engine().ok()?;
        let index = compaction::snapshot(&engine, &state.store).await.ok()?.index();
        engine.trigger().snapshot().await.ok()?;
        let wait = engine.wait(Some(Duration::from_secs(1)));
        wait.metrics(|metrics| metrics.snapshot.is_some_and(|id| id.index >= index), "snapshot")
            .await
            .ok()?;
        engine.trigger().purge_log(state.store.purge_limit()?).await.ok()
    });
}

/// Makes a node campaign without a pre-vote.
pub fn campaign(node_id: u64) {
    spawn_on(node_id, async |state| state.raft.engine().ok()?.trigger().elect(false).await.ok());
}

/// Makes a leader append an entry that only writes to the journal.
pub fn propose_note(node_id: u64) {
    let mutation = Mutation::Note { text: String::new() };
    spawn_on(node_id, async move |state| {
        state.raft.commit("simulation", "", mutation, Duration::from_secs(1)).await.ok()
    });
}

fn running(node_id: u64) -> Option<Arc<MemberState>> {
    RUNNING.lock().get(&node_id)?.state.upgrade()
}

/// Does nothing while the node is down. The task may fail, because faults go on.
fn spawn_on<F>(node_id: u64, task: impl FnOnce(Arc<MemberState>) -> F)
where
    F: Future<Output = Option<()>> + Send + 'static,
{
    if let Some(Process { state, runtime }) = RUNNING.lock().get(&node_id)
        && let Some(state) = state.upgrade()
    {
        runtime.spawn(task(state));
    }
}
