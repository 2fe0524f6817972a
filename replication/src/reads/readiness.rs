//! Readiness: whether a node may serve readers.

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It holds data and has caught up since its start, or has given that up.
    Ready,
    NotReady(NotReady),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// No cluster was formed yet, or this node has not heard from it.
    #[error("no membership yet: waiting for {}", founders(.waiting_for))]
    NoMembership {
        /// Founders that have not answered, each with the reason.
        waiting_for: Vec<String>,
    },
    /// The leader is sending a snapshot. The node installs it after the last byte.
    #[error(
        "catching up: received {:.1} of {:.1} MB of a snapshot",
        *.received_bytes as f64 / 1e6, *.size_bytes as f64 / 1e6
    )]
    Receiving { received_bytes: u64, size_bytes: u64 },
    /// A starting node does not know yet how far it is behind.
    #[error("catching up: waiting for the commit index of a leader")]
    NoCommitIndex,
    /// The cluster has committed more than the node has applied.
    #[error("catching up: applied {applied} of {target}")]
    CatchingUp { applied: u64, target: u64 },
    /// An edge or an agent that has not received a copy yet.
    #[error("no copy of the state yet: {why}")]
    NoCopy { why: String },
    #[error("stopping")]
    Stopping,
    #[error("failed: {0}")]
    Failed(String),
}

fn founders(waiting_for: &[String]) -> String {
    match waiting_for {
        [] => "the initial member with the lowest id to form the cluster".to_owned(),
        some => some.join("; "),
    }
}

impl Readiness {
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Ready)
    }
}
