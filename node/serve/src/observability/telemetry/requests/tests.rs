#![allow(clippy::unwrap_used)]
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;

use super::*;
use crate::config::{Sampling, Telemetry};

const SAMPLED_BY_CALLER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Samples the first request of each kind, and none at random.
struct Node {
    requests: Requests,
    registry: Registry,
}

impl Node {
    fn new() -> Self {
        let sampling = Sampling { first: 1, one_in: 0, ..Sampling::default() };
        let config = Telemetry { log_requests: true, sampling, collector: None };
        let mut registry = Registry::default();
        Self { requests: Requests::new(&config, Metrics::register(&mut registry)), registry }
    }

    fn begin(&self, traceparent: Option<&str>, took: Duration) -> RequestTrace {
        let mut headers = HeaderMap::new();
        headers.extend(traceparent.map(|text| (TRACEPARENT, text.parse().unwrap())));
        self.requests.begin(&"Get".into(), &headers, None, Instant::now() - took)
    }

    fn count(&self, name: &str) -> u64 {
        let mut out = String::new();
        text::encode(&mut out, &self.registry).unwrap();
        let line = out.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.map_or(0, |count| count.parse().unwrap())
    }

    fn sampled(&self, why: &str) -> u64 {
        self.count(&format!("meridian_telemetry_requests_total{{why=\"{why}\"}}"))
    }
}

#[tokio::test]
async fn request_is_sampled_for_at_most_one_reason() {
    let node = Node::new();
    let (soon, late) = (Duration::ZERO, Duration::from_secs(2));
    let shop: Name = "shop".parse().unwrap();
    for (project, traceparent, took, code, why) in [
        (Some(&shop), None, soon, Code::Ok, Some("First")),
        (Some(&shop), None, soon, Code::Ok, None),
        (Some(&shop), None, soon, Code::PermissionDenied, None),
        (Some(&shop), Some(SAMPLED_BY_CALLER), soon, Code::Ok, Some("Asked")),
        (Some(&shop), Some(SAMPLED_BY_CALLER), late, Code::Internal, Some("Asked")),
        (Some(&shop), Some("nonsense"), soon, Code::Ok, None),
        (Some(&shop), None, soon, Code::Unavailable, Some("Failed")),
        (Some(&shop), None, late, Code::Ok, Some("Slow")),
        // These requests end before their project is known.
        (None, Some(SAMPLED_BY_CALLER), soon, Code::Unauthenticated, None),
        (None, None, soon, Code::Internal, Some("Failed")),
    ] {
        let before = ["First", "Asked", "Failed", "Slow"].map(|why| (why, node.sampled(why)));
        let (trace, mut answer) = (node.begin(traceparent, took), HeaderMap::new());
        if let Some(project) = project {
            trace.set_project(project).await;
        }
        trace.end_grpc(code, "…", &mut answer);
        for (reason, before) in before {
            let expected = before + u64::from(why == Some(reason));
            assert_eq!(node.sampled(reason), expected, "{code:?} after {took:?}: {reason}");
        }
    }
    // The client has given up.
    drop(node.begin(None, late));
    assert_eq!(node.sampled("Slow"), 2);
    // A long poll.
    let trace = node.begin(None, late);
    trace.waits();
    drop(trace);
    assert_eq!(node.sampled("Slow"), 2);
}

#[test]
fn failure_flood_is_sampled_at_limited_rate() {
    const REQUESTS: u64 = 10_000;
    let (node, began) = (Node::new(), Instant::now());
    for _ in 0..REQUESTS {
        node.begin(None, Duration::ZERO).end_grpc(Code::Unavailable, "UNAVAILABLE", &mut HeaderMap::new());
    }
    let reported = node.sampled("Failed");
    assert!(
        (MAX_REPORTS_PER_S..=MAX_REPORTS_PER_S * (began.elapsed().as_secs() + 2)).contains(&reported),
        "{reported}"
    );
    assert_eq!(node.count("meridian_telemetry_requests_withheld_total"), REQUESTS - reported);
}
