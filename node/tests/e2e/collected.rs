//! OTLP export of metrics, and of SDK events as logs.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;

use super::support::{Behavior, Collector, ManualCluster, SOON, eventually, http_post_with, texts};

const METRICS_URL: &str = "MERIDIAN_METRICS__OTLP_URL";
const EVERY_SECOND: (&str, &str) = ("MERIDIAN_METRICS__INTERVAL_MS", "1000");

/// One node with these settings, and `shop/live` with a release.
fn node(variables: &[(&str, &str)]) -> ManualCluster {
    let cluster = ManualCluster::new(1).start_with(variables);
    cluster.seed_release("1");
    cluster
}

fn metrics_go_out(protocol: &str) {
    let collector = Collector::start(Behavior::Accepts);
    let url = format!("http://{}", collector.address);
    let mut cluster =
        node(&[(METRICS_URL, &url), EVERY_SECOND, ("MERIDIAN_METRICS__OTLP_PROTOCOL", protocol)]);
    let published = |least: u64| {
        let Data::Histogram(took) = collector.metric("meridian_grpc_answer_seconds")?.data? else { panic!() };
        let method = ("method".to_owned(), "meridian.admin.v2.AdminService/Write".to_owned());
        let point = took.data_points.into_iter().find(|point| texts(&point.attributes).contains(&method))?;
        assert_eq!(point.bucket_counts.iter().sum::<u64>(), point.count);
        assert_eq!(point.bucket_counts.len(), point.explicit_bounds.len() + 1);
        (point.count >= least).then_some(())
    };
    eventually("the publish is counted at the collector", SOON, || published(1));
    let Some(Data::Gauge(ready)) = collector.metric("meridian_ready").unwrap().data else { panic!() };
    assert_eq!(ready.data_points.len(), 1);
    // A stopping node exports once more.
    cluster.publish("2").ok();
    assert!(cluster.nodes[0].stop().success());
    published(2).expect("the last reading has all");
}

#[test]
fn metrics_export_over_grpc() {
    metrics_go_out("grpc");
}

#[test]
fn metrics_export_over_http() {
    metrics_go_out("http");
}

#[test]
fn metrics_export_failure_is_counted_and_harmless() {
    let failing = Collector::start(Behavior::Fails);
    let cluster = node(&[(METRICS_URL, &format!("http://{}", failing.address)), EVERY_SECOND]);
    cluster.nodes[0].wait_counted("meridian_telemetry_metrics_lost_total");
    assert!(cluster.nodes[0].is_ready());
    // A hanging collector does not block shutdown.
    let hanging = Collector::start(Behavior::Hangs);
    let mut cluster = node(&[(METRICS_URL, &format!("http://{}", hanging.address)), EVERY_SECOND]);
    assert!(cluster.nodes[0].stop().success());
}

#[test]
fn metrics_export_that_is_redirected_counts_as_lost() {
    let collector = Collector::start(Behavior::Accepts);
    let url = format!("http://{}/moved", collector.address);
    let cluster = node(&[(METRICS_URL, &url), EVERY_SECOND, ("MERIDIAN_METRICS__OTLP_PROTOCOL", "http")]);
    cluster.nodes[0].wait_counted("meridian_telemetry_metrics_lost_total");
    let (_, page) = cluster.nodes[0].http("/metrics").unwrap();
    assert!(page.contains("\nmeridian_telemetry_metrics_pushed_total 0\n"), "{page}");
    assert!(collector.metric("meridian_ready").is_none(), "the node followed the redirect");
}

#[test]
fn events_export_as_otlp_logs() {
    let collector = Collector::start(Behavior::Accepts);
    let url = format!("http://{}/v1/logs", collector.address);
    let cluster = node(&[("MERIDIAN_EVENTS__SINK_URL", &url), ("MERIDIAN_EVENTS__SINK_FORMAT", "otlp")]);
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok();
    let sent = r#"{"events":[{"eventName":"bought","value":12.5,"time":1797508700948}]}"#;
    let headers = [&*format!("statsig-api-key: {}", key.trim()), "Content-Type: application/json"];
    let answer =
        http_post_with(&cluster.nodes[0].listen.http.to_string(), "/v1/log_event", &headers, sent).unwrap();
    assert_eq!(answer.0, 202, "{answer:?}");
    let records = eventually("the collector has it", SOON, || {
        Some(collector.logs()).filter(|records| !records.is_empty())
    });
    let [record] = &records[..] else { panic!("{records:?}") };
    assert_eq!((&*record.event_name, record.time_unix_nano), ("bought", 1_797_508_700_948_000_000));
    assert!(texts(&record.attributes).contains(&("meridian.project".to_owned(), "shop".to_owned())));
    let Some(Value::KvlistValue(event)) = record.body.clone().unwrap().value else { panic!("{record:?}") };
    assert_eq!(event.values.len(), 3);
}

#[test]
fn events_that_the_sink_rejects_count_as_dropped() {
    let collector = Collector::start(Behavior::RejectsLogs(3));
    let url = format!("http://{}/v1/logs", collector.address);
    let cluster = node(&[("MERIDIAN_EVENTS__SINK_URL", &url), ("MERIDIAN_EVENTS__SINK_FORMAT", "otlp")]);
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok();
    let sent = format!(r#"{{"events":[{}]}}"#, [r#"{"eventName":"bought"}"#; 5].join(","));
    let headers = [&*format!("statsig-api-key: {}", key.trim()), "Content-Type: application/json"];
    let node = &cluster.nodes[0];
    http_post_with(&node.listen.http.to_string(), "/v1/log_event", &headers, &sent).unwrap();
    let forwarded = eventually("the sink has answered", SOON, || {
        node.metric("meridian_events_forwarded_total").filter(|events| *events > 0.0)
    });
    let dropped = node.metric(r#"meridian_events_dropped_total{reason="Refused"}"#);
    assert_eq!((Some(forwarded), dropped, collector.logs().len()), (Some(2.0), Some(3.0), 5));
}
