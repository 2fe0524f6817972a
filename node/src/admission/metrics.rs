//! Admission metrics. They are collected at scrape time, so that they add no cost to a request.

use std::fmt;

use meridian_ratelimit::budget::Usage;
use meridian_ratelimit::{Counts, Limit};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

use super::Admission;
use super::{LoadShedder, Shed};

struct Number {
    name: &'static str,
    unit: Option<Unit>,
    meaning: &'static str,
    read: Read,
}

/// Values by labels.
type Values<T> = Vec<(Vec<(&'static str, &'static str)>, T)>;

enum Read {
    /// A gauge without labels.
    Plain(fn(&Seen<'_>) -> f64),
    Counter(fn(&Seen<'_>) -> Values<u64>),
    Gauge(fn(&Seen<'_>) -> Values<f64>),
}

struct Seen<'a> {
    limits: [(Limit, Counts); 4],
    deliveries: Usage,
    pressure: &'a LoadShedder,
}

const NUMBERS: [Number; 13] = [
    Number {
        name: "meridian_admission_decisions",
        unit: None,
        meaning: "Requests by limit and outcome, in the order in which they meet the limits: total, peer, project, key",
        read: Read::Counter(|seen| {
            let mut outcomes = by_limit(seen, |counts| counts.admitted, Some("admitted"));
            outcomes.extend(by_limit(seen, |counts| counts.refused, Some("refused")));
            outcomes
        }),
    },
    Number {
        name: "meridian_admission_given_back",
        unit: None,
        meaning: "Admitted requests that a narrower limit refused, so that they were not charged here, by limit",
        read: Read::Counter(|seen| by_limit(seen, |counts| counts.given_back, None)),
    },
    Number {
        name: "meridian_admission_overflowed",
        unit: None,
        meaning: "Decisions for keys that did not fit into the table and share one quota, by limit; raise limits.remembered",
        read: Read::Counter(|seen| by_limit(seen, |counts| counts.overflowed, None)),
    },
    Number {
        name: "meridian_admission_remembered",
        unit: None,
        meaning: "Tracked peers, projects and keys, by limit",
        read: Read::Gauge(|seen| by_limit(seen, |counts| counts.keys as f64, None)),
    },
    Number {
        name: "meridian_admission_deliveries",
        unit: None,
        meaning: "Whole documents by outcome",
        read: Read::Counter(|Seen { deliveries, .. }| {
            vec![
                (vec![("outcome", "admitted")], deliveries.admitted),
                (vec![("outcome", "refused")], deliveries.refused),
            ]
        }),
    },
    Number {
        name: "meridian_admission_delivery_held",
        unit: Some(Unit::Bytes),
        meaning: "Document bytes in flight",
        read: Read::Plain(|seen| seen.deliveries.held_bytes as f64),
    },
    Number {
        name: "meridian_admission_delivery_budget",
        unit: Some(Unit::Bytes),
        meaning: "Limit of document bytes in flight",
        read: Read::Plain(|seen| seen.deliveries.budget_bytes as f64),
    },
    Number {
        name: "meridian_admission_delivery_waiting",
        unit: None,
        meaning: "Responses queued for the byte budget",
        read: Read::Plain(|seen| seen.deliveries.waiting as f64),
    },
    Number {
        name: "meridian_admission_delivery_awaited",
        unit: Some(Unit::Bytes),
        meaning: "Bytes that the queued responses need",
        read: Read::Plain(|seen| seen.deliveries.waiting_bytes as f64),
    },
    Number {
        name: "meridian_admission_delivery_drained_per_second",
        unit: Some(Unit::Bytes),
        meaning: "Last measured drain rate of the delivery queue",
        read: Read::Plain(|seen| seen.deliveries.drain_bytes_per_s as f64),
    },
    Number {
        name: "meridian_admission_timer_lateness",
        unit: Some(Unit::Seconds),
        meaning: "Smoothed timer lag, which drives load shedding",
        read: Read::Plain(|seen| seen.pressure.late().as_secs_f64()),
    },
    Number {
        name: "meridian_admission_shedding",
        unit: None,
        meaning: "1 while requests of this class are refused because this node falls behind, else 0",
        read: Read::Gauge(|seen| by_class(seen, |shed| f64::from(u8::from(shed.is_on())))),
    },
    Number {
        name: "meridian_admission_shed",
        unit: None,
        meaning: "Requests refused because this node fell behind, by class",
        read: Read::Counter(|seen| by_class(seen, |shed| shed.refused())),
    },
];

fn by_limit<T>(seen: &Seen<'_>, read: fn(&Counts) -> T, outcome: Option<&'static str>) -> Values<T> {
    let labels =
        |limit: Limit| [("limit", limit.as_str())].into_iter().chain(outcome.map(|it| ("outcome", it)));
    seen.limits.iter().map(|(limit, counts)| (labels(*limit).collect(), read(counts))).collect()
}

fn by_class<T>(seen: &Seen<'_>, read: fn(&Shed) -> T) -> Values<T> {
    let LoadShedder { fetches, streams, .. } = seen.pressure;
    vec![(vec![("class", "fetch")], read(fetches)), (vec![("class", "stream")], read(streams))]
}

impl Admission {
    /// Reads that were refused because of the node's load, not because of a client's quota.
    pub(crate) fn refused_by_node(&self) -> u64 {
        let inner = &*self.0;
        let total = inner.limits.counts().into_iter().find(|(limit, _)| *limit == Limit::Total);
        let shed = inner.pressure.fetches.refused() + inner.pressure.streams.refused();
        total.map_or(0, |(_, counts)| counts.refused) + shed + inner.deliveries.usage().refused
    }

    pub fn register(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
    }
}

impl Collector for Admission {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let inner = &*self.0;
        let seen = Seen {
            limits: inner.limits.counts(),
            deliveries: inner.deliveries.usage(),
            pressure: &inner.pressure,
        };
        for Number { name, unit, meaning, read } in &NUMBERS {
            let unit = unit.as_ref();
            match read {
                Read::Plain(read) => {
                    let metric = encoder.encode_descriptor(name, meaning, unit, MetricType::Gauge)?;
                    ConstGauge::new(read(&seen)).encode(metric)?;
                }
                Read::Counter(read) => {
                    let mut metric = encoder.encode_descriptor(name, meaning, unit, MetricType::Counter)?;
                    for (labels, value) in read(&seen) {
                        ConstCounter::new(value).encode(metric.encode_family(&labels)?)?;
                    }
                }
                Read::Gauge(read) => {
                    let mut metric = encoder.encode_descriptor(name, meaning, unit, MetricType::Gauge)?;
                    for (labels, value) in read(&seen) {
                        ConstGauge::new(value).encode(metric.encode_family(&labels)?)?;
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::IpAddr;

    use prometheus_client::encoding::text;

    use super::*;
    use crate::admission::Class;
    use crate::config::Limits;

    #[test]
    fn metrics_show_admission_decisions() {
        let admission = Admission::new(&Limits::default());
        let mut registry = Registry::default();
        admission.register(&mut registry);
        for class in [Class::Fetch, Class::Stream, Class::Operators] {
            admission.enter(IpAddr::from([192, 0, 2, 1]), class).unwrap();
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
