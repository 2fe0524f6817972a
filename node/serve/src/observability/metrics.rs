//! The registry behind `/metrics`.
//!
//! Components register their own counters. `node` and `raft` read the node's state at each scrape, and `push`
//! sends all metrics to an OTLP collector.

use std::fmt;
use std::hash::Hash;

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeLabelSet, EncodeMetric as _, MetricEncoder, text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use tokio::runtime;

use crate::config::Config;
use crate::lifecycle::Health;
use crate::render::cache::Renderings;

mod aliases;
mod format;
mod node;
mod otlp;
pub(crate) mod process;
mod push;
mod raft;

pub use format::Format;
pub use push::{Pusher, Pushes};

/// A counter with one label, whose values are `V`.
pub(crate) type CounterBy<V> = Family<[(&'static str, V); 1], Counter>;

/// Creates these series at zero, because Prometheus sees no increase in a counter that appears with its first
/// event.
pub fn show<L, M>(family: &Family<L, M>, labels: impl IntoIterator<Item = L>)
where
    L: Clone + Eq + Hash,
    M: Default,
{
    labels.into_iter().for_each(|labels| drop(family.get_or_create(&labels)));
}

#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
}

impl Metrics {
    pub fn new(config: &Config, health: Health, renderings: Renderings) -> Self {
        let mut registry = Registry::default();
        let labels = vec![
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ("cluster_id", config.cluster_id.to_string()),
            ("node_id", config.node_id.to_string()),
            ("region", config.region.to_string()),
            ("zone", config.zone.to_string()),
        ];
        registry.register("meridian_build", "Version and location of this node", Info::new(labels));
        if let Some(backup) = &config.backup {
            let (help, interval) = ("Time between scheduled backups", backup.interval.as_secs_f64());
            registry.register_with_unit(
                "meridian_backup_interval",
                help,
                Unit::Seconds,
                ConstGauge::new(interval),
            );
        }
        let runtime = runtime::Handle::try_current().ok().map(|runtime| runtime.metrics());
        registry.register_collector(Box::new(raft::Raft(health.clone())));
        registry.register_collector(Box::new(node::NodeCollector { health, renderings, runtime }));
        Self { registry }
    }

    /// Components register their metrics here before the first scrape.
    pub fn registry(&mut self) -> &mut Registry {
        &mut self.registry
    }

    pub fn text(&self, format: Format) -> String {
        let mut out = String::new();
        text::encode(&mut out, &self.registry).expect("writing to a string does not fail");
        format.convert(aliases::add(&out))
    }
}

/// Writes the metrics of a collector. A name that ends in `_bytes` or `_seconds` declares that unit.
pub(crate) struct Scrape<'a>(pub(crate) DescriptorEncoder<'a>);

impl Scrape<'_> {
    pub(crate) fn gauges<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) -> fmt::Result {
        let mut family = self.family(name, help, MetricType::Gauge)?;
        series
            .into_iter()
            .try_for_each(|(labels, n)| ConstGauge::new(n).encode(family.encode_family(&labels)?))
    }

    pub(crate) fn counters<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, u64)>,
    ) -> fmt::Result {
        let mut family = self.family(name, help, MetricType::Counter)?;
        series
            .into_iter()
            .try_for_each(|(labels, n)| ConstCounter::new(n).encode(family.encode_family(&labels)?))
    }

    pub(crate) fn gauge(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        ConstGauge::new(value).encode(self.family(name, help, MetricType::Gauge)?)
    }

    pub(crate) fn counter(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        ConstCounter::new(value).encode(self.family(name, help, MetricType::Counter)?)
    }

    /// Begins a metric whose samples the caller writes.
    pub(crate) fn family<'s>(
        &'s mut self,
        name: &'s str,
        help: &str,
        kind: MetricType,
    ) -> Result<MetricEncoder<'s>, fmt::Error> {
        let (name, unit) = match name.rsplit_once('_') {
            Some((name, "bytes")) => (name, Some(&Unit::Bytes)),
            Some((name, "seconds")) => (name, Some(&Unit::Seconds)),
            _ => (name, None),
        };
        self.0.encode_descriptor(name, help, unit, kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starting_node_exports_only_available_metrics() {
        let mut registry = Registry::default();
        let (health, renderings) = (Health::default(), Renderings::new(1 << 20));
        registry.register_collector(Box::new(node::NodeCollector { health, renderings, runtime: None }));
        let text = Metrics { registry }.text(Format::OpenMetrics);
        for present in ["meridian_ready 0", "UNIT meridian_render_cache_bytes bytes", "cache_misses_total 0"]
        {
            assert!(text.contains(present), "{present} in {text}");
        }
        for absent in ["meridian_raft", "meridian_log", "meridian_staleness", "meridian_runtime"] {
            assert!(!text.contains(absent), "{absent} in {text}");
        }
        assert_eq!(text.contains("process_open_fds"), cfg!(target_os = "linux"));
    }
}
