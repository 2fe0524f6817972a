//! This member's part in a drill: a fault that an operator makes on purpose, for as long as their tool is there to end it.
//!
//! A drill holds a lease of a few seconds on each node, and renews it. While it does, nothing but questions of who one is
//! and how one is passes between this node and the peers that the drill names. When the lease runs out, or after
//! [`LONGEST`], the cut is over, and whoever leads puts back into service what the drill took out of it.
//!
//! By this node's monotonic clock alone, and in memory alone: a restart ends its part. Left to others: who may ask for a
//! drill, and whether it is a good moment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meridian_proto::raft as proto;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{GrpcMethod, Status};

use crate::time::millis;

/// No drill holds a node for longer, whoever renews it: what takes longer is no drill.
const LONGEST: Duration = Duration::from_secs(600);

/// What a drill asks of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drill {
    /// The same on all nodes.
    pub id: [u8; 16],
    /// For people.
    pub purpose: String,
    /// Who drills.
    pub operator: String,
    /// Members that this node neither speaks to nor hears meanwhile.
    pub cut_from: BTreeSet<u64>,
    /// Members that go back into service when the lease runs out.
    pub undrain: BTreeSet<u64>,
}

/// Why a node takes no part in a drill. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DrillError {
    /// One at a time.
    #[error("node {node} takes part in another drill, of {operator}: {purpose}; wait until it is over")]
    Busy {
        /// This node.
        node: u64,
        /// Who drills.
        operator: String,
        /// What for.
        purpose: String,
    },
    /// The lease was not renewed in time, it has lasted for [`LONGEST`], or it was ended: this does not go on.
    #[error("this drill is over on node {0}: begin a new one")]
    Over(u64),
    /// The cut makes no sense.
    #[error("node {0} is no other member: a node can be cut off from its peers only")]
    NoPeer(u64),
    /// Publishing would end, and it is not known when.
    #[error(
        "without node {node}, {left} of {voters} voters would be left that answer, and {majority} are needed: bring the \
         others back first"
    )]
    NoMajority {
        /// This node.
        node: u64,
        /// Voters that would be left.
        left: usize,
        /// All of them.
        voters: usize,
        /// How many are needed.
        majority: usize,
    },
}

/// The drill that this member takes part in, or took part in last. Cheap to clone; all clones are one.
#[derive(Clone, Debug)]
pub(crate) struct Drills {
    node_id: u64,
    held: Arc<watch::Sender<Option<Held>>>,
}

#[derive(Clone, Debug)]
struct Held {
    drill: Drill,
    began: Instant,
    until: Instant,
}

impl Held {
    fn is_on(&self) -> bool {
        Instant::now() < self.until
    }
}

impl Drills {
    pub(crate) fn new(node_id: u64) -> Self {
        Self { node_id, held: Arc::new(watch::Sender::new(None)) }
    }

    /// Begins a part, or renews it; true if it begins.
    pub(crate) fn hold(&self, drill: Drill, lease: Duration) -> Result<bool, DrillError> {
        let mut answer = Ok(true);
        self.held.send_if_modified(|held| {
            let now = Instant::now();
            let began = match held {
                Some(last) if last.drill.id == drill.id && last.is_on() => {
                    answer = Ok(false);
                    last.began
                }
                Some(last) if last.drill.id == drill.id => {
                    answer = Err(DrillError::Over(self.node_id));
                    return false;
                }
                Some(last) if last.is_on() => {
                    let Drill { operator, purpose, .. } = last.drill.clone();
                    answer = Err(DrillError::Busy { node: self.node_id, operator, purpose });
                    return false;
                }
                Some(_) | None => now,
            };
            *held = Some(Held { drill, began, until: (now + lease).min(began + LONGEST) });
            true
        });
        answer
    }

    /// Ends a part in the planned way: what was taken out of service is for who drills to put back. False if it was over.
    pub(crate) fn end(&self, id: [u8; 16]) -> bool {
        self.held.send_if_modified(|held| match held {
            Some(last) if last.drill.id == id && last.is_on() => {
                last.until = Instant::now();
                last.drill.undrain.clear();
                true
            }
            _ => false,
        })
    }

    /// Leaves a part as if it had never begun, so that it may begin.
    pub(crate) fn forget(&self, id: [u8; 16]) {
        self.held.send_if_modified(|held| held.take_if(|last| last.drill.id == id).is_some());
    }

    /// The part that this node has now.
    pub(crate) fn now(&self) -> Option<proto::Drill> {
        let held = self.held.borrow();
        let held = held.as_ref().filter(|held| held.is_on())?;
        Some(proto::Drill {
            id: held.drill.id.to_vec().into(),
            purpose: held.drill.purpose.clone(),
            operator: held.drill.operator.clone(),
            cut_from: held.drill.cut_from.iter().copied().collect(),
            ends_in_ms: millis(held.until.saturating_duration_since(Instant::now())),
        })
    }

    /// The way between this node and a peer.
    pub(crate) fn way(&self, peer: u64) -> Way {
        Way { drills: self.clone(), peer }
    }

    /// What a drill took out of service whose lease ran out.
    pub(crate) fn left_behind(&self) -> BTreeSet<u64> {
        let held = self.held.borrow();
        held.as_ref().filter(|held| !held.is_on()).map(|held| held.drill.undrain.clone()).unwrap_or_default()
    }

    pub(crate) fn cleaned_up(&self) {
        self.held.send_if_modified(|held| {
            // Another one may have begun meanwhile.
            if let Some(last) = held.as_mut().filter(|held| !held.is_on()) {
                last.drill.undrain.clear();
            }
            false
        });
    }
}

/// The way between this node and one peer, which a drill may close.
#[derive(Clone, Debug)]
pub(crate) struct Way {
    drills: Drills,
    peer: u64,
}

impl Way {
    /// Whether anything may pass.
    pub(crate) fn open(&self) -> Result<(), Status> {
        let held = self.drills.held.borrow();
        match held.as_ref().is_some_and(|held| self.is_closed_by(held)) {
            false => Ok(()),
            true => Err(self.cut()),
        }
    }

    /// Whether a call to the peer may go out. Who one is and how one is may always be asked: a drill is watched while it
    /// lasts.
    pub(crate) fn admits(&self, method: Option<&GrpcMethod<'_>>) -> Result<(), Status> {
        match method.map(GrpcMethod::method) {
            Some("Identify" | "Status") => Ok(()),
            _ => self.open(),
        }
    }

    /// Waits until the way is closed.
    pub(crate) async fn closed(&self) -> Status {
        let mut held = self.drills.held.subscribe();
        let closed = held.wait_for(|held| held.as_ref().is_some_and(|held| self.is_closed_by(held)));
        // This cannot fail, because `self` owns the sender.
        let _ = closed.await;
        self.cut()
    }

    fn is_closed_by(&self, held: &Held) -> bool {
        held.drill.cut_from.contains(&self.peer) && held.is_on()
    }

    fn cut(&self) -> Status {
        Status::unavailable(format!("a drill cuts node {} off from node {}", self.drills.node_id, self.peer))
    }
}

#[cfg(test)]
mod tests;
