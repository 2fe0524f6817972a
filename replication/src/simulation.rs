//! Exposes the roles and the logs of nodes to the simulation's invariant checks and faults.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use meridian_model::Name;
use parking_lot::Mutex;

use crate::member::{MemberState, NodeStatus};
use crate::reads::catalog::View;
use crate::storage::log;
pub use crate::storage::log::{DiskFault, DurableLog, Written};

/// The newest process of each node.
static RUNNING: Mutex<BTreeMap<u64, Weak<MemberState>>> = Mutex::new(BTreeMap::new());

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

pub(crate) fn register(state: &Arc<MemberState>) {
    if let Some(data_dir) = state.data_dir.lock().as_ref() {
        LOGS.lock().insert(state.identity.node_id, data_dir.dirs().log);
    }
    let mut running = RUNNING.lock();
    running.insert(state.identity.node_id, Arc::downgrade(state));
}

/// All nodes that are up.
pub fn nodes() -> Vec<Seen> {
    let running = RUNNING.lock();
    let up = running.values().filter_map(Weak::upgrade);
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
