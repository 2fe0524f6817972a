//! Metrics of the HTTP listener.

use std::time::Duration;

use axum::http::StatusCode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use crate::observability::metrics::CounterBy;
use crate::observability::slo::{Requester, Tally};

#[derive(Clone, Debug)]
pub struct Metrics {
    answers: CounterBy<u16>,
    /// The series of 200 and 304, because looking one up costs more than counting.
    usual_answers: [(StatusCode, Counter); 2],
    seconds: Histogram,
    readers: Tally,
    /// Whether per-request metrics are on.
    counts_requests: bool,
}

impl Metrics {
    pub fn register(registry: &mut Registry, counts_requests: bool) -> Self {
        /// From a cache hit to the decompression of a large document.
        const BUCKETS: [f64; 9] = [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.2, 1.0];
        let answers = CounterBy::default();
        let series =
            |status: StatusCode| (status, answers.get_or_create_owned(&[("status", status.as_u16())]));
        let metrics = Self {
            usual_answers: [StatusCode::OK, StatusCode::NOT_MODIFIED].map(series),
            answers,
            seconds: Histogram::new(BUCKETS),
            readers: Tally::default(),
            counts_requests,
        };
        let registry = registry.sub_registry_with_prefix("meridian_http");
        registry.register("answers", "Config responses by status", metrics.answers.clone());
        registry.register_with_unit(
            "answer",
            "Time until a config response starts, without long polls and streams",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        metrics
    }

    /// Outcomes for the service levels.
    pub fn readers(&self) -> &Tally {
        &self.readers
    }

    /// `took` is `None` for long polls and streams.
    pub(in crate::http) fn answered(
        &self,
        requester: &Requester,
        status: StatusCode,
        took: Option<Duration>,
    ) {
        if !self.counts_requests {
            return;
        }
        match self.usual_answers.iter().find(|(usual, _)| *usual == status) {
            Some((_, answers)) => answers.inc(),
            None => self.answers.get_or_create(&[("status", status.as_u16())]).inc(),
        };
        took.into_iter().for_each(|took| self.seconds.observe(took.as_secs_f64()));
        if status.is_server_error() {
            self.readers.read(requester, false, took);
        } else if status.is_success() || status == StatusCode::NOT_MODIFIED {
            self.readers.read(requester, true, took);
        }
    }
}
