//! Proves how fresh a view is, using only the local monotonic clock.
//!
//! Twice a second a node records the time `t0`, *then* asks the leader for the commit index, and waits until
//! its view has reached that index. The view then holds everything that was committed before `t0`. The node's
//! staleness is the time since `t0`. Wall clocks play no part. An edge asks its upstream instead, and adds
//! the upstream's staleness.
//!
//! A newer leader that committed anything before `t0` was elected before the asked leader checked its lease.
//! That is impossible while the lease is valid, because a majority refuses to vote until it ends. Delays do
//! no harm:
//!
//! - If the node pauses or the response is slow, the proof still dates from `t0`.
//! - If the leader pauses before it checks its lease, the lease expires and the leader refuses.
//! - If the leader pauses after the check, its response stays true for `t0`.
//! - If a new leader replaces the log, see [`crate::network::read_index`].
//!
//! The proof assumes that clocks run at similar rates, and that the monotonic clock advances while a process is
//! stopped (SIGSTOP) or starved. A voter that restarts refuses votes for one lease. A machine
//! whose monotonic clock freezes (suspend to RAM, a paused virtual machine) may understate its staleness by
//! the length of the pause. That lasts until its next proof, or on a leader until it learns of its successor.
//! Readers that cannot accept this use [`crate::Handle::barrier`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::time::{timeout, timeout_at};

use super::barrier::{BarrierError, Barriers, ReadPoint};
use super::catalog::Catalog;
use super::leader_clock::LeaderClock;
use crate::time::ticker;

/// A healthy node's staleness is at most this plus the round trip to the leader.
const PROOF_INTERVAL: Duration = Duration::from_millis(500);

const PROOF_TIMEOUT: Duration = Duration::from_secs(1);

/// Bounds the wait for the proved revision, because a new leader's shorter log may not have it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Requests a [`Proof`]: a member from the leader, an edge from its upstream. Must honor the timeout.
pub type ProofSource =
    Box<dyn Fn(ProofRequest) -> BoxFuture<'static, Result<Proof, BarrierError>> + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProofRequest {
    /// Whether the leader must confirm its leadership with a majority. That costs a round trip, but unlike
    /// the lease it does not rely on clocks.
    pub confirm: bool,
    pub timeout: Duration,
    /// The state version of the oldest edge behind this replica, if that is older than this program.
    pub oldest_edge: Option<u32>,
}

/// States that `revision` holds everything that was committed more than `staleness` before the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    pub revision: u64,
    pub staleness: Duration,
    /// The leader's wall clock in Unix milliseconds, or 0 if unknown.
    pub leader_clock_ms: u64,
}

/// Proves the freshness of one catalog.
pub(crate) struct Prover {
    catalog: Arc<Catalog>,
    source: ProofSource,
    freshness: Freshness,
    barriers: Barriers,
    pub(crate) leader_clock: LeaderClock,
}

impl Prover {
    pub(crate) fn new(catalog: Arc<Catalog>, source: ProofSource) -> Self {
        let (barriers, leader_clock) = Default::default();
        Self { catalog, source, freshness: Freshness::new(), barriers, leader_clock }
    }

    pub(crate) fn staleness(&self) -> Option<Duration> {
        self.freshness.staleness()
    }

    /// Proves freshness periodically, and calls `on_proof` after each proof until it fails.
    pub(crate) async fn run<E, F: Future<Output = Result<(), E>>>(&self, on_proof: impl Fn() -> F) -> E {
        let mut interval = ticker(PROOF_INTERVAL);
        loop {
            interval.tick().await;
            let asked_at = Instant::now();
            let oldest_edge = self.catalog.edge_versions().oldest().map(|(version, _)| version);
            let request = ProofRequest { confirm: false, timeout: PROOF_TIMEOUT, oldest_edge };
            let Ok(proof) = (self.source)(request).await else { continue };
            self.leader_clock.note(asked_at.into(), asked_at.elapsed(), proof.leader_clock_ms);
            if timeout(CATCH_UP_TIMEOUT, self.catalog.reached(proof.revision)).await.is_ok() {
                self.freshness.prove(asked_at, proof.staleness);
                if let Err(error) = on_proof().await {
                    return error;
                }
            }
        }
    }

    /// Asks once what the view must have, without waiting for it.
    pub(crate) async fn ask(&self, timeout: Duration) -> Result<ReadPoint, BarrierError> {
        let asked_at = Instant::now();
        let proof = (self.source)(ProofRequest { confirm: false, timeout, oldest_edge: None }).await?;
        Ok(ReadPoint { index: proof.revision, asked_at })
    }

    /// Records that the view has reached this point.
    pub(crate) fn prove(&self, point: ReadPoint) {
        self.freshness.prove(point.asked_at, Duration::ZERO);
    }

    /// See [`crate::Replica::barrier`].
    pub(crate) async fn barrier(&self, timeout: Duration) -> Result<u64, BarrierError> {
        let deadline = Instant::now() + timeout;
        let request = || {
            let asked_at = Instant::now();
            let proof = (self.source)(ProofRequest { confirm: true, timeout, oldest_edge: None });
            async move { Ok(ReadPoint { index: proof.await?.revision, asked_at }) }
        };
        let point = self.barriers.share(timeout, request).await?;
        let reached = timeout_at(deadline.into(), self.catalog.reached(point.index)).await;
        reached.map_err(|_| BarrierError::TimedOut)?;
        self.prove(point);
        Ok(self.catalog.revision())
    }
}

/// The time at which the view was last known to be complete. Atomic, because every request reads it.
#[derive(Debug)]
struct Freshness {
    origin: Instant,
    /// Microseconds since `origin` plus [`OFFSET_US`], or 0 for never.
    proved: AtomicU64,
}

/// One year. An upstream's staleness can date a proof before the start of this process.
const OFFSET_US: u64 = 365 * 24 * 3_600 * 1_000_000;

impl Freshness {
    fn new() -> Self {
        Self { origin: Instant::now(), proved: AtomicU64::new(0) }
    }

    /// Records that the view was complete `staleness` before `asked_at`. Ignores older proofs.
    fn prove(&self, asked_at: Instant, staleness: Duration) {
        let after = micros(asked_at.saturating_duration_since(self.origin)).saturating_add(OFFSET_US);
        self.proved.fetch_max(after.saturating_sub(micros(staleness)), Ordering::AcqRel);
    }

    fn staleness(&self) -> Option<Duration> {
        let proved = Some(self.proved.load(Ordering::Acquire)).filter(|proved| *proved > 0)?;
        let now = self.origin.elapsed() + Duration::from_micros(OFFSET_US);
        Some(now.saturating_sub(Duration::from_micros(proved)))
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn freshness_ignores_older_proof() {
        let freshness = Freshness::new();
        assert_eq!(freshness.staleness(), None);
        let at = |seconds| freshness.origin + Duration::from_secs(seconds);
        let upper = |proved_at: Instant| Instant::now().saturating_duration_since(proved_at);
        // The origin itself is a proof, and not "never".
        freshness.prove(at(0), Duration::ZERO);
        assert!(freshness.staleness().is_some_and(|age| age <= upper(freshness.origin)));
        // Future times keep the result independent of the test's speed.
        freshness.prove(at(7_200), Duration::ZERO);
        freshness.prove(at(3_600), Duration::ZERO);
        assert_eq!(freshness.staleness(), Some(Duration::ZERO));
        assert_eq!(freshness.proved.load(Ordering::Acquire), OFFSET_US + 7_200_000_000);
    }

    #[test]
    fn freshness_includes_upstream_staleness() {
        let freshness = Freshness::new();
        let hours = |count: u64| Duration::from_secs(3_600 * count);
        // A time before the start of this process.
        freshness.prove(freshness.origin, hours(2));
        let known = freshness.staleness().unwrap();
        assert!(known >= hours(2) && known < hours(3), "{known:?}");
        freshness.prove(freshness.origin, hours(5));
        assert!(freshness.staleness().unwrap() < hours(3), "an older proof is none");
        freshness.prove(freshness.origin, Duration::MAX);
        freshness.prove(freshness.origin, Duration::ZERO);
        assert!(freshness.staleness().unwrap() < hours(1));
    }
}
