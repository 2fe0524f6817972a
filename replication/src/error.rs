//! The errors of [`crate::Handle`]. Variants differ in what the caller can do.

pub(crate) mod signal;

use meridian_model::EnvironmentRef;
use meridian_proto::text::utc;

use crate::no_space::NoSpace;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node_id: u64,
    /// The address for clients.
    pub grpc_address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not appended. Retry at the leader.
    #[error("this node does not lead{}", hint(.leader))]
    NotLeader { leader: Option<Leader> },
    /// Not appended. Retry at another node.
    #[error("{why}")]
    Unavailable { why: String, leader: Option<Leader> },
    /// Not appended. No node takes it until an operator has mended the disks.
    #[error("too few voters can write: {0}")]
    ReadOnly(String),
    /// Not appended. No node takes it until an operator has freed disk space.
    #[error("{0}")]
    NoSpace(NoSpace),
    /// Not appended. Retry soon.
    #[error("the leader's disk is slow: a write has waited {waited_ms} ms for its sync")]
    SlowDisk { waited_ms: u64 },
    /// Not appended. Retry soon.
    #[error("too many changes are waiting for the log")]
    Busy,
    /// Not appended. A retry cannot help.
    #[error("{0}")]
    TooLarge(String),
    /// It may or may not take effect. Repeat it with the same request id.
    #[error("the outcome is unknown: repeat the request with the same id")]
    Unknown,
    /// Not appended.
    #[error("this node is stopping")]
    Stopping,
    /// Not appended. `nodes` describes the members and edges that prevent it.
    #[error(
        "this needs state version {version}, but {}: start, upgrade or remove them, and check `max_state_version`",
        .nodes.join("; ")
    )]
    UpgradeNeeded { version: u32, nodes: Vec<String> },
}

impl ProposeError {
    /// Leaves out the names of the environments that the client may not read.
    pub fn hiding_unless(mut self, may_read: impl Fn(&EnvironmentRef) -> bool) -> Self {
        if let Self::NoSpace(refusal) = &mut self {
            refusal.hide_unless(may_read);
        }
        self
    }
}

fn hint(leader: &Option<Leader>) -> String {
    match leader {
        Some(leader) => format!(": node {} at {} does", leader.node_id, leader.grpc_address),
        None => ", and knows no leader".to_owned(),
    }
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The node restores its state from intact files.
    #[error("{0}")]
    Damaged(String),
    /// Raft is suspended, or has not caught up with the view since.
    #[error("this node is read-only: {0}; ask another node")]
    ReadOnly(String),
    /// Another export or audit check is running.
    #[error("another one of these is under way, or the disk has too much to do: try again later")]
    Busy,
    /// The operating system refused, probably for lack of space. The data is intact.
    #[error("not done: {0}")]
    Machine(String),
    #[error("this node holds nothing yet")]
    Empty,
    #[error("this node is stopping")]
    Stopping,
}

/// Each message names the cause and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("raft timing: {0}")]
    Timing(String),
    #[error("founders: {0}")]
    Founders(String),
    /// The data directory, the log or a snapshot.
    #[error("{0}")]
    Storage(String),
    /// A restart does not help.
    #[error(transparent)]
    Rejected(FatalError),
    /// A thread, a runtime or a socket could not be created.
    #[error("{what}")]
    Machine {
        what: String,
        #[source]
        source: std::io::Error,
    },
}

/// A running node cannot continue. The daemon must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FatalError {
    /// Fatal only while the cluster is founded. Later it makes the node read-only.
    #[error("storage failed: {0}")]
    Storage(String),
    #[error("raft stopped: {0}")]
    Raft(String),
    /// The cluster knows this node id with another data directory.
    #[error("{0}")]
    Wiped(String),
    #[error(
        "node {node_id} was removed from the cluster at {}: move its data directory away, and join with a new node id \
         (`meridian help replace-a-lost-node`)",
        utc(*.at_ms)
    )]
    Removed {
        node_id: u64,
        /// Unix milliseconds.
        at_ms: u64,
    },
    #[error(
        "node {node_id} was removed from the cluster, which was recovered from node {recovered_id}: this node is retired. \
         Keep its data directory, because `meridian recover changes` lists what only it has (`meridian help quorum-lost`)"
    )]
    Retired { node_id: u64, recovered_id: u64 },
    /// The cluster refused the join request for good.
    #[error("the cluster does not let this node in: {0}")]
    NotLetIn(String),
}
