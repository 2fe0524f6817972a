//! The tables `[telemetry]` and `[metrics]`: request sampling and OTLP export.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::parse::Word;
use super::reader::{self, Table};
use super::serving::is_url;

/// Request tracing. It is off if there is no collector and `log_requests` is false.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Telemetry {
    pub collector: Option<Collector>,
    /// Whether each sampled request is logged.
    pub log_requests: bool,
    pub sampling: Sampling,
}

/// An OTLP endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    /// Includes the path if the protocol is HTTP.
    pub url: String,
    pub protocol: Protocol,
}

/// Periodic export of metrics, in addition to `/metrics`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsPush {
    pub collector: Collector,
    pub interval: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Without TLS.
    #[default]
    Grpc,
    /// Protobuf by POST.
    Http,
}

/// Selects the requests to trace. Failed and slow requests are always traced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sampling {
    /// Requests sampled at the start of each quarter hour, per project and method.
    pub first: u8,
    /// The sampling rate for the remaining requests. 0 samples none.
    pub one_in: u32,
    pub slow_after: Duration,
}

impl Default for Sampling {
    fn default() -> Self {
        reader::unset(Telemetry::read).sampling
    }
}

/// Nodes exchange each count as one byte.
const FIRST_REQUESTS: RangeInclusive<u64> = 0..=100;

const ONE_IN: RangeInclusive<u64> = 0..=1_000_000_000;

const SLOW_MS: RangeInclusive<u64> = 1..=60_000;

const INTERVAL_MS: RangeInclusive<u64> = 1_000..=86_400_000;

impl Telemetry {
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        let mut table = root.table("telemetry");
        let url = table.find("otlp_url");
        let protocol = table.or("otlp_protocol", Protocol::default());
        let log_requests = table.or("log_requests", false);
        // Ten requests make a small project visible. The rate leaves five of 50,000 requests a second.
        let first = table.number("first_requests", 10, FIRST_REQUESTS, "requests");
        let one_in = table.number("one_in", 10_000, ONE_IN, "requests, 0 for none");
        let slow_after = table.ms("slow_after_ms", 500, SLOW_MS);
        let sampling = Sampling {
            first: first.try_into().unwrap_or(u8::MAX),
            one_in: one_in.try_into().unwrap_or(u32::MAX),
            slow_after,
        };
        Self { collector: collector(&mut table, "/v1/traces", url, protocol), log_requests, sampling }
    }
}

impl MetricsPush {
    /// Also returns whether per-request metrics are on.
    pub(super) fn read(root: &mut Table<'_>) -> (bool, Option<Self>) {
        let mut table = root.table("metrics");
        let counts_requests = table.or("requests", true);
        let url = table.find("otlp_url");
        let protocol = table.or("otlp_protocol", Protocol::default());
        let interval = table.ms("interval_ms", 60_000, INTERVAL_MS);
        let collector = collector(&mut table, "/v1/metrics", url, protocol);
        (counts_requests, collector.map(|collector| Self { collector, interval }))
    }
}

/// `path` is the default for an HTTP URL without a path.
fn collector(
    table: &mut Table<'_>,
    path: &str,
    url: Option<String>,
    protocol: Protocol,
) -> Option<Collector> {
    let (url, key) = (url?, table.path_of("otlp_protocol"));
    let after_scheme = ["http://", "https://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    let after_scheme = if is_url(&url) { after_scheme } else { None };
    let Some(after_scheme) = after_scheme else {
        let remedy = format!(
            "is not a collector URL: write http://host:4317, or http://host:4318 with {key} = \"http\"; credentials \
             belong in the variable OTEL_EXPORTER_OTLP_HEADERS"
        );
        table.refuse("otlp_url", remedy);
        return None;
    };
    let has_path = after_scheme.trim_end_matches('/').contains('/');
    let url = match protocol {
        Protocol::Grpc if url.starts_with("https://") => {
            let remedy = format!(
                "asks for TLS, which is supported only for OTLP over HTTP: set {key} = \"http\" and its port, or send to \
                 a collector on this machine"
            );
            table.refuse("otlp_url", remedy);
            return None;
        }
        Protocol::Http if !has_path => format!("{}{path}", url.trim_end_matches('/')),
        Protocol::Grpc | Protocol::Http => url,
    };
    Some(Collector { url, protocol })
}

impl Word for Protocol {
    const WORDS: &'static [(&'static str, Self)] = &[("grpc", Self::Grpc), ("http", Self::Http)];
    const PROBLEM: &'static str = "is not an OTLP protocol: write grpc or http";
}
