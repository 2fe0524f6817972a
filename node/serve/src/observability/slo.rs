//! Service level objectives (SLOs): counts good and bad events over 30 days, and reports error budgets.
//!
//! | module | subject |
//! |---|---|
//! | `tally` | counts responses on the request path |
//! | `propagation` | measures the delay from a publish to this node |
//! | `series`, `top_projects`, `ledger` | keep 30 days in bounded memory |
//! | `report` | compares the counts of all nodes with the objectives |
//! | `metrics` | exports the counts to Prometheus |
//!
//! A node that is drained or not ready counts no events, because it announces that and clients go elsewhere.
//! A stream counts once, when it opens. Time advances by the monotonic clock.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_replication::Handle;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::config::{Objectives, Slo};
use crate::lifecycle::ServingState;
use crate::now_ms;

mod ledger;
mod metrics;
mod probe;
mod probe_key;
mod propagation;
mod report;
mod series;
mod tally;
mod top_projects;

use ledger::Ledger;
pub use probe::Prober;
pub use probe_key::ProbeKeys;
use propagation::Propagation;
pub use report::of_cluster;
use series::Counts;
pub use tally::Tally;
pub(crate) use tally::{Requester, is_good};

/// Also bounds how long after a drain a response may still be counted.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Changes count as unavailable after this time without a commit. The leader commits a tick every second, and
/// an election takes less than that.
const MAX_COMMIT_GAP: Duration = Duration::from_secs(3);

/// A gap of this length between two samples means that the process stalled or its clock jumped.
const STALL_THRESHOLD: Duration = Duration::from_secs(30);

/// The service levels of this node. Clones share them.
#[derive(Clone, Debug)]
pub struct ServiceLevels {
    ledger: Arc<Mutex<Ledger>>,
    metrics: metrics::Metrics,
}

impl ServiceLevels {
    pub fn new(region: String, objectives: Objectives) -> Self {
        // Simulated runs must not depend on the real clock.
        let started_ms = if cfg!(feature = "simulation") { 0 } else { now_ms() };
        let ledger = Ledger::new(region, objectives, Duration::from_millis(started_ms));
        Self { ledger: Arc::new(Mutex::new(ledger)), metrics: metrics::Metrics::default() }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }
}

/// Moves the counts into the ledger, and publishes it to the other nodes.
pub struct Recorder {
    pub levels: ServiceLevels,
    /// Of the gRPC listener, the HTTP listener, and the refusals of light clients.
    pub tallies: [Tally; 3],
    /// Reads that did not fit into the byte budget, since the process started.
    pub overload_refusals: Box<dyn Fn() -> u64 + Send + Sync>,
    pub handle: Handle,
    pub service: ServingState,
    /// The staleness above which a second counts as bad.
    pub stale_after: Duration,
}

/// The state at the previous sample.
#[derive(Default)]
struct PreviousSample {
    served: bool,
    overloaded: u64,
    age: Duration,
    /// The newest tick, and when it was first seen.
    tick: (u64, Duration),
    propagation: Propagation,
}

impl Recorder {
    pub async fn run(self, stopping: CancellationToken) -> Result<(), Infallible> {
        let objectives = self.levels.ledger().objectives;
        self.tallies.iter().for_each(|tally| tally.set_latency_threshold(objectives.latency));
        let (began, mut before) = (Instant::now(), PreviousSample::default());
        let mut ticks = crate::ticks(SAMPLE_INTERVAL);
        while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
            self.sample(began.elapsed(), &mut before);
        }
        Ok(())
    }

    fn sample(&self, age: Duration, before: &mut PreviousSample) {
        let status = self.handle.status();
        let serves = self.service.ready().is_ok() && status.ready;
        let counts = std::mem::replace(&mut before.served, serves) && serves;
        if age.saturating_sub(std::mem::replace(&mut before.age, age)) >= STALL_THRESHOLD {
            self.levels.metrics.clock_jumps.inc();
        }
        if before.tick.0 != status.state_index {
            before.tick = (status.state_index, age);
        }
        let overloaded = (self.overload_refusals)();
        let refused = overloaded.saturating_sub(std::mem::replace(&mut before.overloaded, overloaded));
        // Taken even while the node is out of service, so that they are not counted later.
        let taken = self.tallies.each_ref().map(Tally::take);
        let arrivals = self.handle.catalog().take_arrivals();
        let measured = before.propagation.sample(arrivals, self.handle.leader_clock());
        if measured.jumped {
            self.levels.metrics.clock_jumps.inc();
        }
        let mut ledger = self.levels.ledger();
        ledger.set_uptime(age);
        if counts {
            for (taken, refused) in taken.into_iter().zip([refused, 0, 0]) {
                ledger.add(Slo::Changes, taken.operators);
                ledger.add_reads(taken, refused);
            }
            let is_fresh = self.handle.staleness().is_some_and(|staleness| staleness <= self.stale_after);
            ledger.add(Slo::Freshness, Counts::one(is_fresh));
            ledger.add(Slo::Changes, Counts::one(age.saturating_sub(before.tick.1) <= MAX_COMMIT_GAP));
            let promised = ledger.objectives.propagation;
            for took in measured.took {
                self.levels.metrics.propagation.observe(took.as_secs_f64());
                ledger.add(Slo::Propagation, Counts::one(took <= promised));
            }
        }
        ledger.projects.advance(&self.handle.catalog().view().directory);
        let (reads, window) = ledger.reads();
        self.handle.report_answers(reads.good, reads.bad, window);
        self.handle.report_service_levels(ledger.report());
    }
}
