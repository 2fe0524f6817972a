//! The lease of a drill: a fault that an operator injects on purpose.
//!
//! A drill holds a lease of a few seconds on each node and renews it. Meanwhile only `Identify` and `Status`
//! calls go to the peers that the drill names. The cut ends when the lease expires, or after
//! [`MAX_DURATION`].
//!
//! The lease uses the monotonic clock and lives in memory, so a restart ends it. The caller checks
//! permissions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meridian_proto::raft as proto;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{GrpcMethod, Status};

use crate::time::millis;

/// Renewals cannot extend a drill beyond this.
const MAX_DURATION: Duration = Duration::from_secs(600);

/// One node's part in a drill.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drill {
    /// The same on all nodes.
    pub id: [u8; 16],
    pub purpose: String,
    pub operator: String,
    /// Members with which this node exchanges no Raft traffic.
    pub cut_from: BTreeSet<u64>,
    /// Members that return to service if the lease expires.
    pub undrain: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DrillError {
    #[error("node {node} takes part in another drill, of {operator}: {purpose}; wait until it is over")]
    Busy { node: u64, operator: String, purpose: String },
    /// The drill expired or was ended, and cannot be renewed.
    #[error("this drill is over on node {0}: begin a new one")]
    Over(u64),
    #[error("node {0} is not another member: a node can be cut off from its peers only")]
    NoPeer(u64),
    /// The cut would stop publishing.
    #[error(
        "without node {node}, {left} of {voters} voters would be left that answer, and {majority} are needed: bring the \
         others back first"
    )]
    NoMajority { node: u64, left: usize, voters: usize, majority: usize },
}

/// The current or last drill of this member. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Drills {
    node_id: u64,
    held: Arc<watch::Sender<Option<Lease>>>,
}

#[derive(Clone, Debug)]
struct Lease {
    drill: Drill,
    began: Instant,
    until: Instant,
}

impl Lease {
    fn is_active(&self) -> bool {
        Instant::now() < self.until
    }
}

impl Drills {
    pub(crate) fn new(node_id: u64) -> Self {
        Self { node_id, held: Arc::new(watch::Sender::new(None)) }
    }

    /// Begins or renews a lease. Returns whether it began.
    pub(crate) fn hold(&self, drill: Drill, lease: Duration) -> Result<bool, DrillError> {
        let mut answer = Ok(true);
        self.held.send_if_modified(|held| {
            let now = Instant::now();
            let began = match held {
                Some(last) if last.drill.id == drill.id && last.is_active() => {
                    answer = Ok(false);
                    last.began
                }
                Some(last) if last.drill.id == drill.id => {
                    answer = Err(DrillError::Over(self.node_id));
                    return false;
                }
                Some(last) if last.is_active() => {
                    let Drill { operator, purpose, .. } = last.drill.clone();
                    answer = Err(DrillError::Busy { node: self.node_id, operator, purpose });
                    return false;
                }
                Some(_) | None => now,
            };
            *held = Some(Lease { drill, began, until: (now + lease).min(began + MAX_DURATION) });
            true
        });
        answer
    }

    /// Ends a lease as planned, so the operator undrains the nodes. Returns `false` if it was already over.
    pub(crate) fn end(&self, id: [u8; 16]) -> bool {
        self.held.send_if_modified(|held| match held {
            Some(last) if last.drill.id == id && last.is_active() => {
                last.until = Instant::now();
                last.drill.undrain.clear();
                true
            }
            _ => false,
        })
    }

    /// Drops a lease, so that the same drill may begin again.
    pub(crate) fn forget(&self, id: [u8; 16]) {
        self.held.send_if_modified(|held| held.take_if(|last| last.drill.id == id).is_some());
    }

    /// Describes the active drill for this node's status.
    pub(crate) fn now(&self) -> Option<proto::Drill> {
        let held = self.held.borrow();
        let held = held.as_ref().filter(|held| held.is_active())?;
        Some(proto::Drill {
            id: held.drill.id.to_vec().into(),
            purpose: held.drill.purpose.clone(),
            operator: held.drill.operator.clone(),
            cut_from: held.drill.cut_from.iter().copied().collect(),
            ends_in_ms: millis(held.until.saturating_duration_since(Instant::now())),
        })
    }

    pub(crate) fn gate(&self, peer: u64) -> PeerGate {
        PeerGate { drills: self.clone(), peer }
    }

    /// Returns the nodes that an expired drill drained.
    pub(crate) fn abandoned_drains(&self) -> BTreeSet<u64> {
        let held = self.held.borrow();
        held.as_ref()
            .filter(|held| !held.is_active())
            .map(|held| held.drill.undrain.clone())
            .unwrap_or_default()
    }

    pub(crate) fn clear_abandoned_drains(&self) {
        self.held.send_if_modified(|held| {
            // Another drill may have begun meanwhile.
            if let Some(last) = held.as_mut().filter(|held| !held.is_active()) {
                last.drill.undrain.clear();
            }
            false
        });
    }
}

/// Blocks the traffic with one peer during a drill.
#[derive(Clone, Debug)]
pub(crate) struct PeerGate {
    drills: Drills,
    peer: u64,
}

impl PeerGate {
    /// Fails while the gate is closed.
    pub(crate) fn open(&self) -> Result<(), Status> {
        let held = self.drills.held.borrow();
        if held.as_ref().is_some_and(|held| self.is_closed_by(held)) { Err(self.cut()) } else { Ok(()) }
    }

    /// Checks an outgoing call. `Identify` and `Status` always pass, so that operators can observe the drill.
    pub(crate) fn admits(&self, method: Option<&GrpcMethod<'_>>) -> Result<(), Status> {
        match method.map(GrpcMethod::method) {
            Some("Identify" | "Status") => Ok(()),
            _ => self.open(),
        }
    }

    pub(crate) async fn closed(&self) -> Status {
        let mut held = self.drills.held.subscribe();
        let closed = held.wait_for(|held| held.as_ref().is_some_and(|held| self.is_closed_by(held)));
        // This cannot fail, because `self` owns the sender.
        let _ = closed.await;
        self.cut()
    }

    fn is_closed_by(&self, held: &Lease) -> bool {
        held.drill.cut_from.contains(&self.peer) && held.is_active()
    }

    fn cut(&self) -> Status {
        Status::unavailable(format!("a drill cuts node {} off from node {}", self.drills.node_id, self.peer))
    }
}

#[cfg(test)]
mod tests;
