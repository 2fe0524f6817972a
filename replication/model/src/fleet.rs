//! Replicated facts about nodes: placement, drained and retired nodes, and a journal of changes. Membership
//! itself belongs to Raft.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use crate::ids::Name;

/// Never reused for another machine.
pub type NodeId = u64;

/// The preferred leader regions, and the policy for replacing lost voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Rises by one with each change; 0 before the first.
    pub version: u64,
    /// Most preferred first, none twice. Empty: no preference.
    pub regions: Vec<Name>,
    /// A voter that is unreachable for this long is replaced. `None` disables that.
    pub repair_after_ms: Option<u64>,
}

/// One entry of the cluster's journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub time_ms: u64,
    pub actor: String,
    pub text: String,
}

/// The maps are ordered, so that all nodes iterate alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fleet {
    pub(crate) placement: Arc<Placement>,
    pub(crate) drained: RedBlackTreeMapSync<NodeId, u64>,
    pub(crate) retired: RedBlackTreeMapSync<NodeId, u64>,
    pub(crate) events: RedBlackTreeMapSync<u64, Arc<Event>>,
}

impl Fleet {
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    pub fn drained_since_ms(&self, node: NodeId) -> Option<u64> {
        self.drained.get(&node).copied()
    }

    pub fn drained(&self) -> impl Iterator<Item = NodeId> {
        self.drained.keys().copied()
    }

    /// The time at which a node was removed from the cluster.
    pub fn retired_at_ms(&self, node: NodeId) -> Option<u64> {
        self.retired.get(&node).copied()
    }

    /// The journal, oldest first, each entry with its number.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = (u64, &Event)> {
        self.events.iter().map(|(sequence, event)| (*sequence, event.as_ref()))
    }
}
