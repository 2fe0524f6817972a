//! What a node says about itself.

/// Whether this node may serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It holds data and has applied what it may have served before it started.
    Ready,
    /// Why not.
    NotReady(NotReady),
}

/// Why a node may not serve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    /// No cluster was formed yet, or this node has not heard from it.
    #[error("no membership yet: waiting for {}", founders(.waiting_for))]
    NoMembership {
        /// Founders that have not answered, each with the reason.
        waiting_for: Vec<String>,
    },
    /// It may have served more than it has applied.
    #[error("catching up: applied {applied} of {target}")]
    CatchingUp {
        /// Newest entry applied.
        applied: u64,
        /// What it may have served before it started.
        target: u64,
    },
    /// It takes no part in the cluster, and nobody gave it a copy of the state yet.
    #[error("no copy of the state yet: {why}")]
    NoCopy {
        /// What it waits for.
        why: String,
    },
    /// It is stopping.
    #[error("stopping")]
    Stopping,
    /// It failed.
    #[error("failed: {0}")]
    Failed(String),
}

fn founders(waiting_for: &[String]) -> String {
    match waiting_for {
        [] => "the founder with the lowest id to form the cluster".to_owned(),
        some => some.join("; "),
    }
}

impl Readiness {
    /// Whether it is [`Readiness::Ready`].
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Ready)
    }
}
