//! Drains and undrains this node according to the replicated set of drained nodes, and reports the progress.
//!
//! Streams end during the drain window, and fetches at its end. Replication hands over leadership by itself.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_replication::{Handle, ServiceState};
use meridian_serve::lifecycle::{Phase, ServingState, is_drained};
use meridian_serve::reads::streams::Streams;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The longest delay until a drain starts or progress is reported.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a stream with a stalled reader may delay the end of a drain.
const STALLED_STREAM_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Drainer {
    pub(super) handle: Handle,
    pub(super) service: ServingState,
    pub(super) window: Duration,
    pub(super) streams: Arc<Streams>,
}

impl Drainer {
    /// Keeps a drained node drained across a restart.
    pub(super) fn begin(&self) {
        if is_drained(&self.handle) {
            self.service.drained();
        }
        self.report();
    }

    pub(super) async fn run(self, stopping: CancellationToken) -> Result<(), Infallible> {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
            self.step();
            self.report();
        }
        Ok(())
    }

    fn step(&self) {
        match (self.service.phase(), is_drained(&self.handle)) {
            (Phase::Serving, true) => {
                tracing::info!(
                    window_ms = self.window.as_millis(),
                    "draining: an operator took this node out of service"
                );
                self.service.drain(self.window);
            }
            (Phase::Draining { until }, true) if self.is_finished(until) => {
                tracing::info!(streams = self.streams.open_streams(), "drained: this node serves no clients");
                self.service.drained();
            }
            (Phase::Draining { .. } | Phase::Drained, false) => {
                tracing::info!("back in service");
                self.service.undrain();
            }
            (Phase::Serving, false)
            | (Phase::Draining { .. } | Phase::Drained, true)
            | (Phase::Stopping { .. }, _) => {}
        }
    }

    fn is_finished(&self, until: Instant) -> bool {
        let now = Instant::now();
        now >= until && (self.streams.open_streams() == 0 || now >= until + STALLED_STREAM_TIMEOUT)
    }

    fn report(&self) {
        let state = match self.service.phase() {
            Phase::Serving => ServiceState::Serving,
            // A leader is not safe to stop.
            Phase::Drained if !self.leads() => ServiceState::Drained,
            Phase::Drained | Phase::Draining { .. } | Phase::Stopping { .. } => ServiceState::Draining,
        };
        self.handle.report_service(state, self.streams.open_streams());
    }

    fn leads(&self) -> bool {
        self.handle.leader() == Some(self.handle.node_id())
    }
}
