//! A publish is one trace across all nodes, and a faulty collector does not affect clients.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::config::GetConfigRequest;
use meridian_proto::config::config_service_client::ConfigServiceClient;
use serde_json::Value;
use tonic::transport::Endpoint;

use super::support::{
    Behavior, Collector, ManualCluster, OPERATOR_TOKEN, Process, SOON, Span, bearer, eventually, file,
    http_get_with, meridian_with,
};

const URL: &str = "MERIDIAN_TELEMETRY__OTLP_URL";

/// Starts nodes that export spans to `collector`, and publishes a first release to `shop/live`.
fn cluster(nodes: usize, collector: &str, variables: &[(&str, &str)]) -> ManualCluster {
    let cluster = ManualCluster::new(nodes).start_with(&[&[(URL, collector)], variables].concat());
    cluster.seed_release("1");
    cluster
}

/// Publishes with these environment variables and returns the trace id.
fn publish(cluster: &ManualCluster, variables: &[(&str, &str)]) -> String {
    let (document, endpoints) = (file("2"), cluster.endpoints());
    let own = [("MERIDIAN_ENDPOINTS", &*endpoints), ("MERIDIAN_TOKEN", OPERATOR_TOKEN)];
    let path = document.path().to_str().unwrap();
    let line = ["publish", "shop/live", path, "--format", "json", "--output", "json"];
    let published = meridian_with(&[&own, variables].concat(), &line).json();
    published["trace_id"].as_str().unwrap().to_owned()
}

/// The spans of this trace with this name, by node.
fn named<'a>(trace: &'a [Span], name: &str) -> BTreeMap<&'a str, &'a Span> {
    trace.iter().filter(|span| span.name == name).map(|span| (span.node.as_str(), span)).collect()
}

#[test]
fn publish_is_one_trace_from_operator_to_watchers() {
    const PUBLISH: &str = "meridian.admin.v2.AdminService/Write";
    let collector = Collector::start(Behavior::Accepts);
    let variables = [("MERIDIAN_LOG__FORMAT", "json"), ("MERIDIAN_TELEMETRY__LOG_REQUESTS", "true")];
    let mut cluster = cluster(3, &format!("http://{}", collector.address), &variables);
    let watches: Vec<Process> = cluster
        .nodes
        .iter()
        .map(|node| {
            let endpoint = node.listen.grpc.to_string();
            let line = ["watch", "shop/live", "--endpoints", &endpoint, "--token", OPERATOR_TOKEN];
            let mut watch = Process::start(line);
            assert!(watch.line().unwrap().starts_with("version 1 "));
            watch
        })
        .collect();
    let id = publish(&cluster, &[]);
    for mut watch in watches {
        assert!(watch.line().unwrap().starts_with("version 2 "));
    }

    let everywhere: Vec<&str> = vec!["1", "2", "3"];
    let trace = eventually("all spans have come", SOON, || {
        let trace = collector.trace(&id);
        let has = |name: &str| named(&trace, name).into_keys().eq(everywhere.iter().copied());
        let is_whole = has("write log") && has("apply") && has("push") && !named(&trace, "work").is_empty();
        is_whole.then_some(trace)
    });
    let by_id: BTreeMap<&str, &Span> = trace.iter().map(|span| (span.id.as_str(), span)).collect();
    assert_eq!(by_id.len(), trace.len(), "an id is there twice");
    let parent = |span: &Span| by_id.get(span.parent.as_str()).map(|parent| parent.name.as_str());
    // The only missing parent is the operator's command, which exports no spans.
    let strangers: BTreeSet<&str> =
        trace.iter().filter(|span| parent(span).is_none()).map(|span| span.parent.as_str()).collect();
    assert_eq!(strangers.len(), 1, "{trace:#?}");
    assert!(trace.iter().all(|span| parent(span).is_some() || span.name == PUBLISH), "{trace:#?}");

    let leader = named(&trace, "propose").into_values().next().expect("a node proposes");
    let at_leader = |name: &str| *named(&trace, name).get(leader.node.as_str()).expect(name);
    for (name, expected) in [("admission", PUBLISH), ("propose", "work"), ("quorum", "propose")] {
        assert_eq!(parent(at_leader(name)), Some(expected), "{name}");
    }
    for name in ["write log", "apply"] {
        assert!(named(&trace, name).values().all(|span| parent(span) == Some("propose")), "{name}");
    }
    for (node, push) in named(&trace, "push") {
        assert_eq!(by_id[push.parent.as_str()].id, named(&trace, "apply")[node].id);
        assert_eq!(push.region, format!("r{node}"));
        assert!(push.attributes.contains(&("meridian.environment".to_owned(), "shop/live".to_owned())));
    }
    assert!(at_leader("quorum").ended_ns <= at_leader("apply").ended_ns);
    let work = by_id[leader.parent.as_str()];
    let request = by_id[work.parent.as_str()];
    assert!(request.began_ns <= work.began_ns && work.began_ns <= leader.began_ns, "{trace:#?}");

    // The leader logs the request with the same ids.
    let index = leader.node.parse::<usize>().unwrap() - 1;
    let log = cluster.nodes[index].kill_and_read();
    let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let line = lines.find(|line| line["span_id"] == request.id.as_str());
    let line = line.unwrap_or_else(|| panic!("{log}"));
    assert_eq!((&line["trace_id"], &line["method"]), (&id.into(), &PUBLISH.into()), "{line}");
    assert_eq!((&line["project"], &line["code"]), (&"shop".into(), &"OK".into()), "{line}");
}

#[test]
fn trace_of_caller_continues_and_exports_over_http() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const CALLER: &str = "00f067aa0ba902b7";
    let collector = Collector::start(Behavior::Accepts);
    let settings =
        [("MERIDIAN_TELEMETRY__OTLP_PROTOCOL", "http"), ("MERIDIAN_TELEMETRY__FIRST_REQUESTS", "0")];
    let cluster = cluster(1, &format!("http://{}", collector.address), &settings);
    let traceparent = format!("00-{TRACE}-{CALLER}-01");
    assert_eq!(publish(&cluster, &[("TRACEPARENT", &traceparent)]), TRACE);
    // An HTTP read joins the same trace.
    let (path, authorization) =
        ("/v1/projects/shop/environments/live/config", format!("Authorization: Bearer {OPERATOR_TOKEN}"));
    let headers = [authorization.as_str(), &format!("traceparent: {traceparent}")];
    let address = cluster.nodes[0].listen.http.to_string();
    assert_eq!(http_get_with(&address, path, &headers).unwrap(), (200, "2".to_owned()));
    let trace = eventually("both requests have come", SOON, || {
        let trace = collector.trace(TRACE);
        let of_caller = trace.iter().filter(|span| span.parent == CALLER).count();
        (of_caller == 2).then_some(trace)
    });
    assert!(trace.iter().any(|span| span.name == "GET config"), "{trace:#?}");
}

/// Overflows the span queue, and asserts that all requests succeed and that memory stays bounded.
fn misbehaves(collector: &str, reason: &str) {
    /// Each request has three spans, and the queue holds 8,192.
    const MIN_REQUESTS: usize = 4_000;
    /// Normal variation of resident memory.
    const NOISE_BYTES: f64 = 64e6;
    // Samples every request.
    let variables = [("MERIDIAN_TELEMETRY__ONE_IN", "1")];
    let cluster = cluster(1, collector, &variables);
    let node = &cluster.nodes[0];
    let number = |name: &str| node.metric(name);
    let memory = number("process_resident_memory_bytes").unwrap();
    let address = format!("http://{}", node.listen.grpc);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let channel = Endpoint::from_shared(address).unwrap().connect().await.unwrap();
        let ask = |_| {
            let mut client = ConfigServiceClient::new(channel.clone());
            let (project, environment) = ("shop".to_owned(), "live".to_owned());
            let asked = GetConfigRequest { project, environment, ..Default::default() };
            async move { client.get_config(bearer(OPERATOR_TOKEN, asked)).await.unwrap() }
        };
        // Each timeout frees a batch, so on a busy machine a fixed number of requests may never fill the queue.
        let dropped = format!("meridian_telemetry_spans_dropped_total{{reason=\"{reason}\"}}");
        let mut sent = 0;
        while sent < MIN_REQUESTS || number(&dropped).is_none_or(|count| count == 0.0) {
            assert!(sent < 25 * MIN_REQUESTS, "{dropped} stays 0");
            sent += futures::future::join_all((0..100).map(ask)).await.len();
        }
    });
    assert!(number("meridian_telemetry_spans_queued").unwrap() <= 8_192.0);
    assert_eq!(number("meridian_telemetry_spans_exported_total"), Some(0.0));
    assert!(number("process_resident_memory_bytes").unwrap() - memory < NOISE_BYTES);
    assert!(node.is_ready());
}

#[test]
fn hanging_collector_only_drops_spans() {
    let collector = Collector::start(Behavior::Hangs);
    misbehaves(&format!("http://{}", collector.address), "Queue");
}

#[test]
fn failing_collector_only_drops_spans() {
    let collector = Collector::start(Behavior::Fails);
    misbehaves(&format!("http://{}", collector.address), "Collector");
}

#[test]
fn absent_collector_only_drops_spans() {
    // Binds the port without listening, so that no other test takes it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    misbehaves(&format!("http://{}", socket.local_addr().unwrap()), "Collector");
}

#[test]
fn hanging_collector_does_not_block_shutdown() {
    let collector = Collector::start(Behavior::Hangs);
    let mut cluster = cluster(1, &format!("http://{}", collector.address), &[]);
    assert!(cluster.nodes[0].stop().success());
}

#[test]
fn plain_http_needs_no_certificates_of_the_system() {
    let collector = Collector::start(Behavior::Accepts);
    let url = format!("http://{}", collector.address);
    let no_certificates = tempfile::tempdir().unwrap();
    let variables = [
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", no_certificates.path().to_str().unwrap()),
        ("MERIDIAN_TELEMETRY__OTLP_PROTOCOL", "http"),
        ("MERIDIAN_METRICS__OTLP_URL", &url),
        ("MERIDIAN_METRICS__OTLP_PROTOCOL", "http"),
        ("MERIDIAN_EVENTS__SINK_URL", &url),
    ];
    assert_eq!(cluster(1, &url, &variables).meridian(&["get", "shop/live"]).ok(), "1");
}
