//! Converts OpenMetrics text to OTLP metrics, because text is the only output of the registry.
//!
//! A metric keeps its name, without the suffix `_total` of a counter's sample.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value as Number;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
};

/// When counting began, and when the text was made. Unix time in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    pub(super) began_ns: u64,
    pub(super) read_ns: u64,
}

/// Skips malformed lines.
pub(super) fn read(text: &str, period: Period) -> Vec<Metric> {
    let mut metrics = Vec::<Metric>::new();
    // HELP precedes TYPE, which creates the metric.
    let mut help = "";
    for line in text.lines() {
        if let Some(described) = line.strip_prefix("# ") {
            let mut words = described.splitn(3, ' ');
            match (words.next(), words.next(), words.next(), metrics.last_mut()) {
                (Some("HELP"), _, told, _) => help = told.unwrap_or_default(),
                (Some("TYPE"), Some(name), Some(kind), _) => metrics.push(without_points(name, kind, help)),
                (Some("UNIT"), _, Some(unit), Some(metric)) => metric.unit = ucum(unit).to_owned(),
                _ => {}
            }
        } else if let (Some(metric), Some(sample)) = (metrics.last_mut(), Sample::read(line)) {
            sample.add_to(metric, period);
        }
    }
    metrics
}

fn without_points(name: &str, kind: &str, help: &str) -> Metric {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let data = match kind {
        "counter" => Data::Sum(Sum { aggregation_temporality, is_monotonic: true, data_points: Vec::new() }),
        "histogram" => Data::Histogram(Histogram { aggregation_temporality, data_points: Vec::new() }),
        _ => Data::Gauge(Gauge::default()),
    };
    let suffix = if kind == "info" { "_info" } else { "" };
    let (name, description) = (format!("{name}{suffix}"), help.to_owned());
    Metric { name, description, data: Some(data), ..Default::default() }
}

/// OTLP writes units as UCUM codes.
fn ucum(unit: &str) -> &str {
    match unit {
        "seconds" => "s",
        "bytes" => "By",
        other => other,
    }
}

/// `name{label="value",…} 1.5`
struct Sample<'a> {
    name: &'a str,
    labels: Vec<KeyValue>,
    value: f64,
}

impl<'a> Sample<'a> {
    fn read(line: &'a str) -> Option<Self> {
        let (name, rest) = line.split_at(line.find(['{', ' '])?);
        let (labels, rest) = match rest.strip_prefix('{') {
            Some(rest) => labels(rest)?,
            None => (Vec::new(), rest),
        };
        Some(Self { name, labels, value: rest.split_whitespace().next()?.parse().ok()? })
    }

    fn add_to(self, metric: &mut Metric, Period { began_ns, read_ns }: Period) {
        let point = |attributes| NumberDataPoint {
            attributes,
            start_time_unix_nano: began_ns,
            time_unix_nano: read_ns,
            value: Some(Number::AsDouble(self.value)),
            ..Default::default()
        };
        match &mut metric.data {
            Some(Data::Sum(sum)) => sum.data_points.push(point(self.labels)),
            Some(Data::Gauge(gauge)) => gauge.data_points.push(point(self.labels)),
            Some(Data::Histogram(histogram)) => {
                let mut attributes = self.labels;
                let bound = attributes.iter().position(|label| label.key == "le");
                let bound = bound.and_then(|place| text(attributes.remove(place))?.parse::<f64>().ok());
                // Samples with the same labels are adjacent.
                if histogram.data_points.last().is_none_or(|last| last.attributes != attributes) {
                    histogram.data_points.push(HistogramDataPoint {
                        attributes,
                        start_time_unix_nano: began_ns,
                        time_unix_nano: read_ns,
                        ..Default::default()
                    });
                }
                if let Some(point) = histogram.data_points.last_mut() {
                    match bound {
                        Some(bound) => add_bucket(point, bound, self.value as u64),
                        None if self.name.ends_with("_sum") => point.sum = Some(self.value),
                        None => point.count = self.value as u64,
                    }
                }
            }
            _ => {}
        }
    }
}

/// OpenMetrics buckets are cumulative, and OTLP buckets are not.
fn add_bucket(point: &mut HistogramDataPoint, bound: f64, up_to_it: u64) {
    let smaller: u64 = point.bucket_counts.iter().sum();
    point.bucket_counts.push(up_to_it.saturating_sub(smaller));
    // The last bucket has no bound.
    if bound.is_finite() {
        point.explicit_bounds.push(bound);
    }
}

/// Parses labels up to the closing brace, and returns the rest of the line too.
fn labels(mut rest: &str) -> Option<(Vec<KeyValue>, &str)> {
    let mut labels = Vec::new();
    loop {
        if let Some(behind) = rest.strip_prefix('}') {
            return Some((labels, behind));
        }
        let (name, quoted) = rest.strip_prefix(',').unwrap_or(rest).split_once("=\"")?;
        let (mut value, mut read) = (String::new(), quoted.char_indices());
        let end = loop {
            match read.next()? {
                (end, '"') => break end,
                (_, '\\') => match read.next()? {
                    (_, 'n') => value.push('\n'),
                    (_, other) => value.push(other),
                },
                (_, other) => value.push(other),
            }
        };
        let value = Some(AnyValue { value: Some(Value::StringValue(value)) });
        labels.push(KeyValue { key: name.to_owned(), value, ..Default::default() });
        rest = &quoted[end + 1..];
    }
}

fn text(label: KeyValue) -> Option<String> {
    match label.value?.value? {
        Value::StringValue(text) => Some(text),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use prometheus_client::encoding::text;
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::family::Family;
    use prometheus_client::metrics::gauge::ConstGauge;
    use prometheus_client::metrics::histogram::Histogram as Counted;
    use prometheus_client::metrics::info::Info;
    use prometheus_client::registry::{Registry, Unit};

    use super::*;

    const PERIOD: Period = Period { began_ns: 1, read_ns: 2 };

    /// The values of a metric by its labels.
    fn points(metric: &Metric) -> Vec<(String, f64)> {
        let points = match metric.data.as_ref().unwrap() {
            Data::Sum(sum) => &sum.data_points,
            Data::Gauge(gauge) => &gauge.data_points,
            other => panic!("{other:?}"),
        };
        let shown = |point: &NumberDataPoint| {
            assert_eq!((point.start_time_unix_nano, point.time_unix_nano), (1, 2));
            let Some(Number::AsDouble(value)) = point.value else { panic!("{point:?}") };
            (said(&point.attributes), value)
        };
        points.iter().map(shown).collect()
    }

    fn said(labels: &[KeyValue]) -> String {
        let labels = labels.iter().map(|label| format!("{}={}", label.key, text(label.clone()).unwrap()));
        labels.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn otlp_conversion_keeps_all_metric_types() {
        let mut registry = Registry::default();
        let calls = Family::<[(&str, &str); 2], Counter>::default();
        calls.get_or_create(&[("method", "a \"b\", {c}\\n\n"), ("code", "OK")]).inc_by(3);
        registry.register("calls", "Finished calls", calls);
        registry.register_with_unit("held", "What is held", Unit::Bytes, ConstGauge::new(f64::INFINITY));
        registry.register("build", "What runs", Info::new([("version", "1")]));
        let took = Family::<[(&str, &str); 1], Counted>::new_with_constructor(|| Counted::new([0.1, 1.0]));
        for seconds in [0.05, 0.5, 0.6, 7.0] {
            took.get_or_create(&[("of", "a")]).observe(seconds);
        }
        registry.register_with_unit("took", "How long it took", Unit::Seconds, took);
        let mut shown = String::new();
        text::encode(&mut shown, &registry).unwrap();

        let metrics = read(&shown, PERIOD);
        let told = |metric: &Metric| (metric.name.clone(), metric.unit.clone(), metric.description.clone());
        let told: Vec<_> = metrics.iter().map(told).collect();
        let expected = [
            ("calls", "", "Finished calls."),
            ("held_bytes", "By", "What is held."),
            ("build_info", "", "What runs."),
            ("took_seconds", "s", "How long it took."),
        ];
        assert_eq!(told, expected.map(|(name, unit, help)| (name.into(), unit.into(), help.into())));
        assert_eq!(points(&metrics[0]), [("method=a \"b\", {c}\\n\n code=OK".to_owned(), 3.0)]);
        assert_eq!(points(&metrics[1]), [(String::new(), f64::INFINITY)]);
        assert_eq!(points(&metrics[2]), [("version=1".to_owned(), 1.0)]);
        let Some(Data::Histogram(took)) = &metrics[3].data else { panic!("{metrics:?}") };
        let [point] = &took.data_points[..] else { panic!("{took:?}") };
        assert_eq!((said(&point.attributes), point.count, point.sum), ("of=a".to_owned(), 4, Some(8.15)));
        assert_eq!((&*point.bucket_counts, &*point.explicit_bounds), (&[1, 2, 1][..], &[0.1, 1.0][..]));
    }

    #[test]
    fn otlp_conversion_skips_malformed_lines() {
        let text = "nothing\n# TYPE\n# TYPE a gauge\na{b=\"c 1\na{b} 1\na one\na\n\na 1\n# EOF\n";
        let metrics = read(text, PERIOD);
        assert_eq!(metrics.len(), 1);
        assert_eq!(points(&metrics[0]), [(String::new(), 1.0)]);
    }
}
