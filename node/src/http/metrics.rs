//! What the HTTP listener counts.

use std::time::Duration;

use axum::http::StatusCode;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::observability::slo::{Asker, Tally};

/// Counters of one listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    answers: Family<Answer, Counter>,
    seconds: Histogram,
    readers: Tally,
    /// Whether anything is counted that happens with each request.
    counts_requests: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answer {
    status: u16,
}

impl Metrics {
    /// Makes the counters and shows them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        /// From an answer out of memory to a large document that has to be opened first.
        const BUCKETS: [f64; 9] = [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.2, 1.0];
        let metrics = Self {
            answers: Family::default(),
            seconds: Histogram::new(BUCKETS),
            readers: Tally::default(),
            counts_requests: true,
        };
        let registry = registry.sub_registry_with_prefix("meridian_http");
        registry.register("answers", "Answered requests for a config by status", metrics.answers.clone());
        registry.register_with_unit(
            "answer",
            "Time until the answer to a request for a config begins, unless the client wanted to wait",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        metrics
    }

    /// The same, and single requests are counted only if this says so.
    pub fn counting_requests(self, counts_requests: bool) -> Self {
        Self { counts_requests, ..self }
    }

    /// How readers fared.
    pub(crate) fn readers(&self) -> &Tally {
        &self.readers
    }

    /// Counts one answer. `took`: how long it did, unless its client wanted to wait.
    pub(in crate::http) fn answered(&self, asker: &Asker, status: StatusCode, took: Option<Duration>) {
        if !self.counts_requests {
            return;
        }
        self.answers.get_or_create(&Answer { status: status.as_u16() }).inc();
        took.into_iter().for_each(|took| self.seconds.observe(took.as_secs_f64()));
        if status.is_server_error() {
            self.readers.read(asker, false, took);
        } else if status.is_success() || status == StatusCode::NOT_MODIFIED {
            self.readers.read(asker, true, took);
        }
    }
}
