//! What a simulation may see of its nodes, and no client can: who leads, and what lies in the logs.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::member::{MemberState, NodeStatus};
use crate::storage::log;

/// By node id, the newest process of each.
static RUNNING: Mutex<BTreeMap<u64, Weak<MemberState>>> = Mutex::new(BTreeMap::new());

/// By node id, where the log lies.
static LOGS: Mutex<BTreeMap<u64, PathBuf>> = Mutex::new(BTreeMap::new());

/// A node at one moment.
#[derive(Clone, Debug)]
pub struct Seen {
    /// What it says itself.
    pub status: NodeStatus,
    /// Whether it believes that it leads, in the term of its status.
    pub leads: bool,
    /// Who votes, as far as it knows; two sets while that changes.
    pub voters: Vec<BTreeSet<u64>>,
}

/// A log as it would be found after a power cut, if nothing that is not synced survived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurableLog {
    /// The newest vote: a term, and who got it. Of two nodes that lead in one term the higher one wins, so this is one
    /// number in two parts.
    pub vote: (u64, u64),
    /// Up to here entries are gone, a snapshot holding what they did.
    pub purged: Option<u64>,
    /// The others, by index.
    pub entries: BTreeMap<u64, Written>,
}

/// One entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Written {
    /// Who wrote it first: term and node.
    pub leader: (u64, u64),
    /// Of what it says.
    pub fingerprint: u64,
}

pub(crate) fn register(state: &Arc<MemberState>) {
    if let Some(data_dir) = state.data_dir.lock().as_ref() {
        LOGS.lock().insert(state.home.node_id, data_dir.dirs().log);
    }
    let mut running = RUNNING.lock();
    running.insert(state.home.node_id, Arc::downgrade(state));
}

/// All nodes that are up.
pub fn nodes() -> Vec<Seen> {
    let running = RUNNING.lock();
    let up = running.values().filter_map(Weak::upgrade);
    let seen = |state: Arc<MemberState>| {
        let voters = state.raft.membership().membership().get_joint_config().clone();
        Seen { status: state.status(), leads: state.raft.is_leader(), voters }
    };
    up.map(seen).collect()
}

/// The logs of all nodes that ever ran, by node id.
pub fn logs() -> BTreeMap<u64, DurableLog> {
    let dirs = LOGS.lock();
    dirs.iter().map(|(node_id, dir)| (*node_id, log::durable(dir))).collect()
}

pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    // Its keys are fixed: the same in every run.
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}
