//! How fresh this node's view is, proved by its own stopwatch.
//!
//! About twice a second a node starts its stopwatch, *then* asks the leader how far the log is committed, and waits until
//! its view has got there. From that moment on it knows: this view held everything that was committed when the stopwatch
//! was started. How old that proof is, is the node's staleness. No wall clock has a part in it, so a clock that is set an
//! hour forth or back, on whichever node, changes nothing: unlike [`crate::reads::catalog::View::fresh_as_of_ms`], which is for
//! people.
//!
//! Why it holds. Let the stopwatch start at `t0`. If another leader had committed anything before `t0` that the asked one
//! does not have, it would have been elected before `t0`, thus before the asked one looked at its lease. But a lease is
//! valid only while a majority is bound to elect nobody, counted from before they were asked to be. And however long the
//! way takes:
//!
//! - the asking node sleeps after asking, or the answer is slow: the proof is as old as `t0` says, and is told so;
//! - the leader sleeps before it looks at its lease: the lease has run out, and it says that it cannot tell;
//! - the leader sleeps after it has looked: its answer is about `t0` and stays true, whoever leads when it arrives;
//! - the log under the answer is replaced by a new leader's: see [`crate::network::read_index`].
//!
//! What it trusts: that no clock runs *faster* than another by much, that a machine's monotonic clock goes on while its
//! processes are stopped (SIGSTOP) or starved, and that a voter takes longer to restart than an election timeout. A
//! machine whose monotonic clock itself is frozen (suspend to RAM, a paused virtual machine) does not see that time pass:
//! it may claim to be fresher by the length of its sleep until its next answer, half a second after it wakes up; a leader
//! that slept so until it is told of its successor. Who can bear neither asks for a [`crate::Handle::barrier`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::time::{timeout, timeout_at};

use super::barrier::{BarrierError, Barriers, ReadPoint};
use super::catalog::Catalog;
use super::leader_clock::LeaderClock;
use crate::time::ticker;

/// Between two questions: staleness is up to this, and the way to the leader, while all is well.
const QUESTION_INTERVAL: Duration = Duration::from_millis(500);

/// For one answer. A leader that takes longer is asked anew.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(1);

/// For the view to get as far as the answer says, before the leader is asked anew.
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
    pub(crate) async fn run<E>(&self, on_proof: impl Fn() -> Result<(), E>) -> E {
        let mut interval = ticker(QUESTION_INTERVAL);
        loop {
            interval.tick().await;
            let asked_at = Instant::now();
            let request = ProofRequest { confirm: false, timeout: QUESTION_TIMEOUT };
            let Ok(proof) = (self.source)(request).await else { continue };
            self.leader_clock.note(asked_at.into(), asked_at.elapsed(), proof.leader_clock_ms);
            if timeout(CATCH_UP_TIMEOUT, self.catalog.reached(proof.revision)).await.is_ok() {
                self.freshness.prove(asked_at, proof.staleness);
                if let Err(error) = on_proof() {
                    return error;
                }
            }
        }
    }

    /// See [`crate::Replica::barrier`].
    pub(crate) async fn barrier(&self, timeout: Duration) -> Result<u64, BarrierError> {
        let deadline = Instant::now() + timeout;
        let request = async || {
            let asked_at = Instant::now();
            let timeout = deadline.saturating_duration_since(asked_at);
            let proof = (self.source)(ProofRequest { confirm: true, timeout }).await?;
            Ok(ReadPoint { index: proof.revision, asked_at })
        };
        let point = self.barriers.share(deadline, request).await?;
        let reached = timeout_at(deadline.into(), self.catalog.reached(point.index)).await;
        reached.map_err(|_| BarrierError::TimedOut)?;
        self.freshness.prove(point.asked_at, Duration::ZERO);
        Ok(self.catalog.revision())
    }
}

/// When the view was last proved to be complete. One atomic number: asked by every request.
#[derive(Debug)]
struct Freshness {
    origin: Instant,
    /// Microseconds after `origin`, and [`BEFORE_US`] more; 0 for never.
    proved: AtomicU64,
}

/// A year. A proof may be of a moment before the process started, where somebody else's stopwatch says so.
const BEFORE_US: u64 = 365 * 24 * 3_600 * 1_000_000;

impl Freshness {
    fn new() -> Self {
        Self { origin: Instant::now(), proved: AtomicU64::new(0) }
    }

    /// The view holds everything that was committed so long before `asked_at`.
    fn prove(&self, asked_at: Instant, staleness: Duration) {
        let after = micros(asked_at.saturating_duration_since(self.origin)).saturating_add(BEFORE_US);
        self.proved.fetch_max(after.saturating_sub(micros(staleness)), Ordering::AcqRel);
    }

    /// For how long the view may have missed something, by now.
    fn staleness(&self) -> Option<Duration> {
        let proved = Some(self.proved.load(Ordering::Acquire)).filter(|proved| *proved > 0)?;
        let now = self.origin.elapsed() + Duration::from_micros(BEFORE_US);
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
    fn an_older_proof_takes_nothing_back() {
        let freshness = Freshness::new();
        assert_eq!(freshness.staleness(), None);
        let at = |seconds| freshness.origin + Duration::from_secs(seconds);
        let upper = |proved_at: Instant| Instant::now().saturating_duration_since(proved_at);
        // The origin itself is a proof, and not "never".
        freshness.prove(at(0), Duration::ZERO);
        assert!(freshness.staleness().is_some_and(|age| age <= upper(freshness.origin)));
        // In the future, so that what is compared does not depend on how fast this runs.
        freshness.prove(at(7_200), Duration::ZERO);
        freshness.prove(at(3_600), Duration::ZERO);
        assert_eq!(freshness.staleness(), Some(Duration::ZERO));
        assert_eq!(freshness.proved.load(Ordering::Acquire), BEFORE_US + 7_200_000_000);
    }

    #[test]
    fn what_somebody_else_may_have_missed_counts() {
        let freshness = Freshness::new();
        let hours = |count: u64| Duration::from_secs(3_600 * count);
        // Before this process was there.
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
