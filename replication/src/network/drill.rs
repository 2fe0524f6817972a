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

use meridian_model::{Command, Mutation, wire};
use meridian_proto::raft as proto;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tonic::{GrpcMethod, Status};

use crate::handle::Handle;
use crate::member::{MemberState, now_ms};
use crate::reads::readiness::NodeReport;
use crate::types::EncodedCommand;
use crate::wire::{Malformed, Wire};

/// No drill holds a node for longer, whoever renews it: what takes longer is no drill.
pub const LONGEST: Duration = Duration::from_secs(600);

/// How soon a drill that was left behind is noticed.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// For one attempt to put nodes back into service.
const UNDRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Who the record says put nodes back into service.
const ACTOR: &str = "drill-timeout";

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

/// The part of a node in a drill, as it tells others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillStatus {
    /// Which drill.
    pub drill: Drill,
    /// When its part ends unless it is renewed.
    pub ends_in: Duration,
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
    fn hold(&self, drill: Drill, lease: Duration) -> Result<bool, DrillError> {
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
    fn end(&self, id: [u8; 16]) -> bool {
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
    fn forget(&self, id: [u8; 16]) {
        self.held.send_if_modified(|held| held.take_if(|last| last.drill.id == id).is_some());
    }

    /// The part that this node has now.
    pub(crate) fn now(&self) -> Option<DrillStatus> {
        let held = self.held.borrow();
        let held = held.as_ref().filter(|held| held.is_on())?;
        let ends_in = held.until.saturating_duration_since(Instant::now());
        Some(DrillStatus { drill: held.drill.clone(), ends_in })
    }

    /// The way between this node and a peer.
    pub(crate) fn way(&self, peer: u64) -> Way {
        Way { drills: self.clone(), peer }
    }

    /// What a drill took out of service whose lease ran out.
    fn left_behind(&self) -> BTreeSet<u64> {
        let held = self.held.borrow();
        held.as_ref().filter(|held| !held.is_on()).map(|held| held.drill.undrain.clone()).unwrap_or_default()
    }

    fn cleaned_up(&self) {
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
        if closed.await.is_err() {
            // Nobody is left who could close it.
            std::future::pending::<()>().await;
        }
        self.cut()
    }

    fn is_closed_by(&self, held: &Held) -> bool {
        held.drill.cut_from.contains(&self.peer) && held.is_on()
    }

    fn cut(&self) -> Status {
        Status::unavailable(format!("a drill cuts node {} off from node {}", self.drills.node_id, self.peer))
    }
}

impl Handle {
    /// Takes part in a drill for `lease` from now on, or renews that. True if it begins. A cut is refused that would leave
    /// the others without a majority, as far as they say themselves.
    pub async fn hold_drill(&self, drill: Drill, lease: Duration) -> Result<bool, DrillError> {
        let drills = &self.state.peers.drills;
        let renews = drills.now().is_some_and(|now| now.drill.cut_from == drill.cut_from);
        if !drill.cut_from.is_empty() && !renews {
            may_cut(drills.node_id, &drill.cut_from, &self.cluster().await)?;
        }
        let (purpose, operator, cut_from) =
            (drill.purpose.clone(), drill.operator.clone(), drill.cut_from.clone());
        let begins = drills.hold(drill, lease)?;
        if begins || !renews && !cut_from.is_empty() {
            tracing::warn!(%purpose, %operator, ?cut_from, "this node takes part in a drill");
        }
        Ok(begins)
    }

    /// Ends this node's part in a drill. False if it was over already.
    pub fn end_drill(&self, id: [u8; 16]) -> bool {
        let ended = self.state.peers.drills.end(id);
        if ended {
            tracing::info!("the drill is over");
        }
        ended
    }

    /// Takes back what [`hold_drill`](Self::hold_drill) began, where more belongs to a beginning and that failed: whoever
    /// drills may ask again.
    pub fn forget_drill(&self, id: [u8; 16]) {
        self.state.peers.drills.forget(id);
        tracing::info!("the drill does not begin yet");
    }
}

/// Whether the others can do without this node: each voter that answers, is ready, and is not cut off itself counts.
fn may_cut(node: u64, cut_from: &BTreeSet<u64>, reports: &[NodeReport]) -> Result<(), DrillError> {
    let is_peer = |id: &u64| *id != node && reports.iter().any(|report| report.node_id == *id);
    if let Some(stranger) = cut_from.iter().find(|id| !is_peer(id)) {
        return Err(DrillError::NoPeer(*stranger));
    }
    let voters = reports.iter().filter(|report| report.voter).count();
    let is_left = |report: &&NodeReport| {
        let fit = report.status.as_ref().is_ok_and(|status| {
            let cut_off = status.drill.as_ref().is_some_and(|now| !now.drill.cut_from.is_empty());
            status.readiness.is_ready() && !cut_off
        });
        report.voter && report.node_id != node && fit
    };
    let (left, majority) = (reports.iter().filter(is_left).count(), voters / 2 + 1);
    match left < majority {
        true => Err(DrillError::NoMajority { node, left, voters, majority }),
        false => Ok(()),
    }
}

/// Puts back into service what a drill took out whose operator is gone. Every node that took part looks after it, and the
/// one that leads acts. Runs as long as the member does.
pub(crate) async fn clean_up(state: Arc<MemberState>) {
    let mut interval = interval(LOOK_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let drills = &state.peers.drills;
        let left_behind = drills.left_behind();
        if left_behind.is_empty() {
            continue;
        }
        let view = state.catalog.view();
        let fleet = view.directory.fleet();
        let nodes: Vec<u64> =
            left_behind.into_iter().filter(|node| fleet.drained_since_ms(*node).is_some()).collect();
        if nodes.is_empty() {
            // From here on whoever drains them means it.
            drills.cleaned_up();
        } else if state.leads() {
            undrain(&state, nodes).await;
        }
    }
}

async fn undrain(state: &MemberState, nodes: Vec<u64>) {
    tracing::warn!(?nodes, "a drill was left behind: what it took out of service goes back");
    let mutation = Mutation::Drain { nodes, undrain: true };
    let (actor, origin) = (ACTOR.to_owned(), String::new());
    let command = Command { request_id: None, actor, origin, time_ms: now_ms(), mutation };
    let written = state.raft.client_write(EncodedCommand(wire::encode_command(&command)));
    // Without success the next look finds them still drained.
    if let Ok(Err(error)) = timeout(UNDRAIN_TIMEOUT, written).await {
        tracing::warn!(%error, "not put back into service yet");
    }
}

impl Wire for DrillStatus {
    type Message = proto::Drill;

    fn into_message(self) -> Self::Message {
        let Drill { id, purpose, operator, cut_from, undrain: _ } = self.drill;
        proto::Drill {
            id: id.to_vec().into(),
            purpose,
            operator,
            cut_from: cut_from.into_iter().collect(),
            ends_in_ms: self.ends_in.as_millis().try_into().unwrap_or(u64::MAX),
        }
    }

    /// What would go back into service is for the node itself to know.
    fn from_message(message: Self::Message) -> Result<Self, Malformed> {
        let id = message.id.as_ref().try_into();
        let id = id.map_err(|_| Malformed::new("Drill.id", "has not 16 bytes"))?;
        let proto::Drill { id: _, purpose, operator, cut_from, ends_in_ms } = message;
        let cut_from = cut_from.into_iter().collect();
        let drill = Drill { id, purpose, operator, cut_from, undrain: BTreeSet::new() };
        Ok(Self { drill, ends_in: Duration::from_millis(ends_in_ms) })
    }
}

#[cfg(test)]
mod tests;
