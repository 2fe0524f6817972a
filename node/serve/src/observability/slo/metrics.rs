//! Service levels for Prometheus: this node's burn rates, and the counts from which rules compute `/slo`.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};

use super::ServiceLevels;
use super::ledger::OTHER_PROJECTS;
use super::series::{Counts, WINDOWS};
use crate::config::Slo;
use crate::observability::metrics::Scrape;

#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    pub(super) clock_jumps: Counter,
    pub(super) propagation: Histogram,
}

impl Default for Metrics {
    fn default() -> Self {
        /// From a neighbouring rack to a node that catches up.
        const BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0];
        Self { clock_jumps: Counter::default(), propagation: Histogram::new(BUCKETS) }
    }
}

impl ServiceLevels {
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "meridian_clock_jumps",
            "Jumps of the leader's clock, and stalls of this process for 30 s or more",
            self.metrics.clock_jumps.clone(),
        );
        registry.register_with_unit(
            "meridian_propagation",
            "Time from a publish until this node serves it",
            Unit::Seconds,
            self.metrics.propagation.clone(),
        );
        registry.register_collector(Box::new(self.clone()));
    }
}

impl Collector for ServiceLevels {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (ledger, mut out) = (self.ledger(), Scrape(encoder));
        let help = "Good and bad events, by objective and region";
        let events = ledger
            .series()
            .flat_map(|(slo, region, series)| outcomes(slo, ("region", region), series.total()));
        out.counters("meridian_slo_events", help, events)?;
        let help = "Good and bad events of the busiest projects; the rest is summed as _other";
        let others = ledger.projects.others();
        let top = ledger.projects.top().flat_map(|(project, top)| {
            [(Slo::Reads, top.reads.total()), (Slo::Latency, top.latency.total())]
                .map(|(slo, total)| (slo, project.as_str(), total))
        });
        let others =
            [(Slo::Reads, OTHER_PROJECTS, others.answers), (Slo::Latency, OTHER_PROJECTS, others.latency)];
        let events = top.chain(others).flat_map(|(slo, name, total)| outcomes(slo, ("project", name), total));
        out.counters("meridian_slo_project_events", help, events)?;
        let help = "Share of the events that may be bad";
        let share = |slo| f64::from(ledger.objectives.allowed_per_million(slo)) / 1e6;
        let allowed = Slo::ALL.map(|slo| ([("slo", slo.name())], share(slo)));
        out.gauges("meridian_slo_allowed_ratio", help, allowed)?;
        let help = "Share of bad events on this node, divided by the allowed share";
        let mut burn_rates = Vec::new();
        for (slo, region, series) in ledger.series() {
            for (window, counts) in WINDOWS.iter().zip(series.windows(ledger.now())) {
                let labels = [("slo", slo.name()), ("region", region), ("window", window.name)];
                burn_rates.push((labels, counts.bad as f64 / counts.all().max(1) as f64 / share(slo)));
            }
        }
        out.gauges("meridian_slo_burn_rate", help, burn_rates)
    }
}

type Label<'a> = (&'a str, &'a str);

fn outcomes(slo: Slo, scope: Label<'_>, counts: Counts) -> [([Label<'_>; 3], u64); 2] {
    let labels = |outcome| [("slo", slo.name()), scope, ("outcome", outcome)];
    [(labels("good"), counts.good), (labels("bad"), counts.bad)]
}
