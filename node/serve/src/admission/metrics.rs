//! Admission metrics. They are collected at scrape time, so that they add no cost to a request.

use std::fmt;
use std::time::Duration;

use meridian_ratelimit::{Counts, Limit};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;

use super::Admission;
use crate::observability::metrics::Scrape;

impl Admission {
    /// Responses that did not fit into the queue of the byte budget.
    pub fn refused_deliveries(&self) -> u64 {
        self.0.deliveries.usage().refused
    }

    /// The requests that have counted against `limits.total_per_s`.
    pub(crate) fn admitted(&self) -> u64 {
        let total = self.0.limits.counts().into_iter().find(|(limit, _)| *limit == Limit::Total);
        total.map_or(0, |(_, counts)| counts.admitted.saturating_sub(counts.given_back))
    }

    pub(crate) fn bytes_in_flight(&self) -> u64 {
        self.0.deliveries.usage().held_bytes
    }

    pub(crate) fn lag(&self) -> Duration {
        self.0.shedder.late()
    }

    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
        self.traffic().register(registry);
    }
}

impl Collector for Admission {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (mut out, limits) = (Scrape(encoder), self.0.limits.counts());
        let outcome = |outcome, read: fn(&Counts) -> u64| {
            limits
                .iter()
                .map(move |(limit, counts)| ([("limit", limit.as_str()), ("outcome", outcome)], read(counts)))
        };
        let values =
            outcome("admitted", |counts| counts.admitted).chain(outcome("refused", |counts| counts.refused));
        let help = "Requests by outcome and limit; the limits apply in the order total, peer, project, key";
        out.counters("meridian_admission_decisions", help, values)?;
        let limits = limits.each_ref().map(|(limit, counts)| ([("limit", limit.as_str())], counts));
        let values = limits.map(|(labels, counts)| (labels, counts.given_back));
        let help = "Admitted requests that were refunded because a later limit refused them, by limit";
        out.counters("meridian_admission_given_back", help, values)?;
        let values = limits.map(|(labels, counts)| (labels, counts.overflowed));
        let help = "Decisions for untracked keys, which share one quota, by limit; raise limits.tracked_keys";
        out.counters("meridian_admission_overflowed", help, values)?;
        let values = limits.map(|(labels, counts)| (labels, counts.keys as f64));
        let help = "Tracked peers, projects and keys, by limit";
        out.gauges("meridian_admission_remembered", help, values)?;
        out.gauge(
            "meridian_config_streams_limit",
            "The setting limits.streams",
            self.config().streams as f64,
        )?;

        let usage = self.0.deliveries.usage();
        let values = [("admitted", usage.admitted), ("refused", usage.refused)]
            .map(|(outcome, count)| ([("outcome", outcome)], count));
        let help = "Whole documents by outcome";
        out.counters("meridian_admission_deliveries", help, values)?;
        let help = "Document bytes in flight";
        out.gauge("meridian_admission_delivery_held_bytes", help, usage.held_bytes as f64)?;
        let help = "Limit of document bytes in flight";
        out.gauge("meridian_admission_delivery_budget_bytes", help, usage.budget_bytes as f64)?;
        let help = "Responses queued for the byte budget";
        out.gauge("meridian_admission_delivery_waiting", help, usage.waiting as f64)?;
        let help = "Bytes that the queued responses need";
        out.gauge("meridian_admission_delivery_awaited_bytes", help, usage.waiting_bytes as f64)?;
        let help = "Last measured drain rate of the delivery queue";
        out.gauge(
            "meridian_admission_delivery_drained_per_second_bytes",
            help,
            usage.drain_bytes_per_s as f64,
        )?;

        let shedder = &self.0.shedder;
        let help = "Smoothed timer lag, which drives load shedding";
        out.gauge("meridian_admission_timer_lateness_seconds", help, shedder.late().as_secs_f64())?;
        let classes = [([("class", "fetch")], &shedder.fetches), ([("class", "stream")], &shedder.streams)];
        let values = classes.map(|(labels, shed)| (labels, f64::from(shed.is_on())));
        let help = "1 while requests of this class are refused because this node falls behind, else 0";
        out.gauges("meridian_admission_shedding", help, values)?;
        let values = classes.map(|(labels, shed)| (labels, shed.refused()));
        let help = "Requests refused because this node fell behind, by class";
        out.counters("meridian_admission_shed", help, values)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::IpAddr;

    use prometheus_client::encoding::text;

    use super::*;
    use crate::admission::{Class, Entry};
    use crate::config::Limits;

    #[test]
    fn metrics_show_admission_decisions() {
        let admission = Admission::new(&Limits::default());
        let mut registry = Registry::default();
        admission.register(&mut registry);
        for class in [Class::Fetch, Class::Stream, Class::Operators] {
            admission.finish(&Entry::new(IpAddr::from([192, 0, 2, 1]), class), 0).result.unwrap();
        }
        let mut shown = String::new();
        text::encode(&mut shown, &registry).unwrap();
        for line in [
            r#"meridian_admission_decisions_total{limit="total",outcome="admitted"} 2"#,
            r#"meridian_admission_decisions_total{limit="peer",outcome="admitted"} 3"#,
            r#"meridian_admission_remembered{limit="peer"} 1.0"#,
            r#"meridian_admission_shed_total{class="fetch"} 0"#,
            "meridian_admission_delivery_budget_bytes 134217728.0",
        ] {
            assert!(shown.lines().any(|shown| shown == line), "{line} is not in\n{shown}");
        }
    }
}
