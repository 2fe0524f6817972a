//! The serving state and the health of the node.
//!
//! ```text
//!    ┌────────── undrain ──────────┐
//!    ▼                             │
//! Serving ──drain──▶ Draining ──drained──▶ Drained
//!    └───────────┬───────┴────────────────────┘
//!              stop ──▶ Stopping (final)
//! ```
//!
//! A leaving node refuses new streams and ends each open one at a random moment of a window, so that clients
//! do not reconnect all at once. It serves fetches until it is drained, because load balancers notice late.
//!
//! A stale node stays in `Serving`, and lets its clients go in *rounds*. A round ends the streams and connections that
//! are older than it, also at random moments, and refuses nothing.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use meridian_replication::{Handle, NotReady, Readiness, Replica};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::Freshness;

mod let_go;
mod schedule;

pub use let_go::let_clients_go;

/// Whether this node is in service. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ServingState(Arc<watch::Sender<Service>>);

/// The [`ServingState`] at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Service {
    pub(crate) phase: Phase,
    /// The rounds that have begun so far.
    pub(crate) rounds: u64,
    /// The end of the last round's window. `None` once the node is current again.
    round_until: Option<Instant>,
}

/// When a stream or a connection was opened, as the number of rounds before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival(u64);

impl Service {
    pub(crate) fn arrival(&self) -> Arrival {
        Arrival(self.rounds)
    }

    /// The time by which a round lets this client go, if one does.
    pub(crate) fn lets_go_by(&self, arrival: Arrival) -> Option<Instant> {
        if arrival.0 < self.rounds { self.round_until } else { None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Serving,
    /// An operator is draining the node. The last stream ends at `until`.
    Draining {
        until: Instant,
    },
    Drained,
    /// The process is exiting. The last stream ends at `until`.
    Stopping {
        until: Instant,
    },
}

/// Why this node does not serve a client. Another node may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotServingError {
    #[error("draining")]
    Draining,
    #[error("drained")]
    Drained,
    #[error("stopping")]
    Stopping,
}

/// Why the node ends a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    NotServing(NotServingError),
    LetGo,
}

impl Default for ServingState {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(Service { phase: Phase::Serving, rounds: 0, round_until: None })))
    }
}

impl ServingState {
    pub fn phase(&self) -> Phase {
        self.now().phase
    }

    pub(crate) fn now(&self) -> Service {
        *self.0.borrow()
    }

    /// Ends the open streams within `window`.
    pub fn drain(&self, window: Duration) {
        self.change(Phase::Draining { until: Instant::now() + window });
    }

    pub fn drained(&self) {
        self.change(Phase::Drained);
    }

    pub fn undrain(&self) {
        self.change(Phase::Serving);
    }

    /// Like [`Self::drain`], but final.
    pub fn stop(&self, window: Duration) {
        self.change(Phase::Stopping { until: Instant::now() + window });
    }

    /// Begins a round, which ends the streams and connections that are open now within `window`.
    pub fn let_go(&self, window: Duration) {
        self.0.send_modify(|service| {
            service.rounds += 1;
            service.round_until = Some(Instant::now() + window);
        });
    }

    /// Spares the clients that the last round has not ended yet.
    pub fn keep_clients(&self) {
        self.0.send_if_modified(|service| service.round_until.take().is_some());
    }

    /// Resolves at the end of a round that lets this client go.
    pub(crate) async fn round_ended(&self, arrival: Arrival) {
        let mut changes = self.0.subscribe();
        loop {
            let until = changes.borrow_and_update().lets_go_by(arrival);
            if let Woken::Due = sleep_unless_changed(until, &mut changes).await {
                return;
            }
        }
    }

    /// Whether this node accepts new streams and connections.
    pub fn ready(&self) -> Result<(), NotServingError> {
        match self.phase() {
            Phase::Serving => Ok(()),
            Phase::Draining { .. } => Err(NotServingError::Draining),
            Phase::Drained => Err(NotServingError::Drained),
            Phase::Stopping { .. } => Err(NotServingError::Stopping),
        }
    }

    pub fn answers_reads(&self) -> Result<(), NotServingError> {
        match self.phase() {
            Phase::Serving | Phase::Draining { .. } | Phase::Stopping { .. } => Ok(()),
            Phase::Drained => Err(NotServingError::Drained),
        }
    }

    pub fn stream_deadline(&self) -> StreamDeadline {
        StreamDeadline { changes: self.0.subscribe(), arrival: self.now().arrival(), planned: None }
    }

    fn change(&self, to: Phase) {
        self.0.send_if_modified(|Service { phase, .. }| {
            let changes = *phase != to && !matches!(phase, Phase::Stopping { .. });
            if changes {
                *phase = to;
            }
            changes
        });
    }
}

/// Tells a stream when to end because its node leaves service or lets its clients go.
#[derive(Debug)]
pub struct StreamDeadline {
    changes: watch::Receiver<Service>,
    arrival: Arrival,
    /// The end of the window, and the moment drawn from it.
    planned: Option<(Instant, Instant)>,
}

impl StreamDeadline {
    /// Resolves when the stream must end. Cancel-safe: the drawn moment is kept.
    pub async fn due(&mut self) -> StreamEnd {
        loop {
            let service = *self.changes.borrow_and_update();
            let (end, until) = match service.phase {
                Phase::Serving => (StreamEnd::LetGo, service.lets_go_by(self.arrival)),
                Phase::Draining { until } => (StreamEnd::NotServing(NotServingError::Draining), Some(until)),
                Phase::Stopping { until } => (StreamEnd::NotServing(NotServingError::Stopping), Some(until)),
                Phase::Drained => return StreamEnd::NotServing(NotServingError::Drained),
            };
            let moment = until.map(|until| self.moment_before(until));
            if let Woken::Due = sleep_unless_changed(moment, &mut self.changes).await {
                return end;
            }
        }
    }

    fn moment_before(&mut self, until: Instant) -> Instant {
        let moment = match self.planned {
            Some((window, moment)) if window == until => moment,
            _ => random_moment_before(until),
        };
        self.planned = Some((until, moment));
        moment
    }
}

enum Woken {
    Due,
    Changed,
}

/// Without a moment, it waits only for a change.
async fn sleep_unless_changed(moment: Option<Instant>, changes: &mut watch::Receiver<Service>) -> Woken {
    tokio::select! {
        () = tokio::time::sleep_until(moment.unwrap_or_else(Instant::now)), if moment.is_some() => Woken::Due,
        Ok(()) = changes.changed() => Woken::Changed,
        // The sender is gone, so the state is final.
        else => std::future::pending().await,
    }
}

/// A uniformly random moment between now and `until`.
fn random_moment_before(until: Instant) -> Instant {
    let now = Instant::now();
    // Without randomness all streams end at once, which is safe for this node.
    let part = getrandom::u32().map_or(0.0, |number| f64::from(number) / f64::from(u32::MAX));
    now + until.saturating_duration_since(now).mul_f64(part)
}

/// Liveness, readiness and freshness of the node. Cheap to clone.
///
/// A node is *ready* when it has caught up and is in service. It stays ready without a quorum, because a
/// partitioned region keeps serving. It is *fresh* while its staleness is within the configured bound.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<HealthInner>);

#[derive(Debug, Default)]
struct HealthInner {
    running: OnceLock<Running>,
    service: ServingState,
    failed: OnceLock<String>,
}

#[derive(Debug)]
struct Running {
    replica: Arc<dyn Replica>,
    member: Option<Handle>,
    freshness: Freshness,
}

/// Why a node is not live or not ready.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HealthError {
    /// The state is being loaded from disk.
    #[error("starting")]
    Starting,
    #[error(transparent)]
    NotServing(#[from] NotServingError),
    #[error("failed: {0}")]
    Failed(String),
    #[error(transparent)]
    NotReady(#[from] NotReady),
}

impl Health {
    /// Marks the state as loaded.
    pub fn running(&self, replica: Arc<dyn Replica>, member: Option<Handle>, freshness: Freshness) {
        self.0.running.get_or_init(|| Running { replica, member, freshness });
    }

    pub fn failed(&self, cause: impl Into<String>) {
        self.0.failed.get_or_init(|| cause.into());
    }

    pub fn service(&self) -> &ServingState {
        &self.0.service
    }

    /// `None` during startup and on an edge.
    pub fn handle(&self) -> Option<&Handle> {
        self.0.running.get().and_then(|running| running.member.as_ref())
    }

    /// `None` during startup.
    pub fn replica(&self) -> Option<&dyn Replica> {
        self.0.running.get().map(|running| &*running.replica)
    }

    /// The state and the bounds on its staleness. `None` during startup.
    pub fn freshness(&self) -> Option<(Arc<dyn Replica>, Freshness)> {
        self.0.running.get().map(|running| (running.replica.clone(), running.freshness))
    }

    /// Fails only if the process should be restarted, not while it starts, catches up or stops.
    pub fn live(&self) -> Result<(), HealthError> {
        self.0.failed.get().map_or(Ok(()), |cause| Err(HealthError::Failed(cause.clone())))
    }

    /// Whether load balancers may send clients here.
    pub fn ready(&self) -> Result<(), HealthError> {
        self.verdict(self.0.service.ready())?;
        // The phase follows the replicated state with a delay, in which a node that joins a drained region
        // would attract clients.
        if self.handle().is_some_and(is_drained) { Err(NotServingError::Draining.into()) } else { Ok(()) }
    }

    /// Holds longer than [`Health::ready`], because load balancers notice a drain late.
    pub fn answers_reads(&self) -> Result<(), HealthError> {
        self.verdict(self.0.service.answers_reads())
    }

    /// Whether this node is known to be no staler than the bound.
    pub fn fresh(&self) -> bool {
        self.freshness().is_some_and(|(replica, freshness)| {
            replica.staleness().is_some_and(|staleness| staleness <= freshness.bound)
        })
    }

    fn verdict(&self, in_service: Result<(), NotServingError>) -> Result<(), HealthError> {
        self.live()?;
        verdict(in_service, self.replica().map(Replica::readiness))
    }
}

/// Whether the replicated state takes this node out of service.
pub fn is_drained(handle: &Handle) -> bool {
    handle.catalog().view().directory.fleet().drained_since_ms(handle.node_id()).is_some()
}

/// The serving state takes precedence over replication's readiness.
fn verdict(in_service: Result<(), NotServingError>, readiness: Option<Readiness>) -> Result<(), HealthError> {
    in_service?;
    match readiness {
        None => Err(HealthError::Starting),
        Some(Readiness::Ready) => Ok(()),
        Some(Readiness::NotReady(why)) => Err(why.into()),
    }
}

#[cfg(test)]
mod tests;
