//! Metrics of sampled requests and their spans.

use prometheus_client::encoding::EncodeLabelValue;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::observability::metrics::{CounterBy, show};

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    sampled: CounterBy<SamplingReason>,
    pub(super) withheld: Counter,
    pub(super) exported: Counter,
    dropped: CounterBy<Reason>,
    /// Spans that wait for the collector, those under way included.
    pub(super) queued: Gauge,
}

/// The reason to sample a request. Variant names are metric labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum SamplingReason {
    /// It is one of the first of its kind in this quarter hour.
    First,
    /// Chosen at random.
    Chance,
    /// The caller's trace is sampled.
    Asked,
    Failed,
    Slow,
}

/// Why a span did not get to the collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(super) enum Reason {
    /// The queue was full.
    Queue,
    /// The export failed.
    Collector,
}

impl SamplingReason {
    const ALL: [Self; 5] = [Self::First, Self::Chance, Self::Asked, Self::Failed, Self::Slow];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Chance => "chance",
            Self::Asked => "asked",
            Self::Failed => "failed",
            Self::Slow => "slow",
        }
    }
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        show(&metrics.sampled, SamplingReason::ALL.map(|why| [("why", why)]));
        show(&metrics.dropped, [Reason::Queue, Reason::Collector].map(|reason| [("reason", reason)]));
        let registry = registry.sub_registry_with_prefix("meridian_telemetry");
        registry.register("requests", "Sampled requests, by reason", metrics.sampled.clone());
        registry.register(
            "requests_withheld",
            "Requests that the rate limit kept from being sampled",
            metrics.withheld.clone(),
        );
        registry.register("spans_exported", "Spans that the collector accepted", metrics.exported.clone());
        registry.register("spans_dropped", "Dropped spans, by reason", metrics.dropped.clone());
        registry.register("spans_queued", "Spans that wait for the collector", metrics.queued.clone());
        metrics
    }

    pub(super) fn sampled(&self, why: SamplingReason) {
        self.sampled.get_or_create(&[("why", why)]).inc();
    }

    pub(super) fn dropped(&self, reason: Reason, spans: u64) {
        self.dropped.get_or_create(&[("reason", reason)]).inc_by(spans);
    }
}
