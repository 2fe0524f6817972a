//! A mirror copies an environment from a source outside the cluster (ADR 0035). The mirror is a command that runs
//! beside the nodes, so the state has neither the source's address nor its key.

use crate::document::Format;
use crate::ids::Digest;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    pub source: Source,
    pub pause: Option<Pause>,
    /// The highest `Index::order` that the environment has followed.
    pub order: u64,
    /// The checks that an operator has overridden until the mirror is current.
    pub accepted: Vec<String>,
}

/// Keeps a mirror with the key of the staging project out of production.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Source {
    pub format: Format,
    pub key: Digest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    pub by: String,
    pub reason: String,
    pub time_ms: u64,
}

/// All but `Add` leave an environment without a mirror as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorChange {
    Add(Source),
    Remove,
    Pause,
    /// Also forgets the order, because a source that was restored begins lower.
    Resume {
        accepted: Vec<String>,
    },
    EndAcceptance,
}
