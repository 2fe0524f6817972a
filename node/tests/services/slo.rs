//! Service level reports.

use meridian_proto::admin::GetServiceLevelsRequest;
use meridian_proto::config::{Format, GetConfigRequest};
use serde_json::Value;
use tonic::Code;

use crate::client::*;
use crate::daemon::{Cluster, Daemon, until};
use crate::node::{KEY, bearing, operator, publish};

/// One service level, as `node` reports it.
async fn level(node: &Daemon, slo: &str, region: &str, project: Option<&str>) -> Value {
    let told = node.probe("/slo").await.json();
    let is_meant = |level: &&Value| {
        level["slo"] == slo && level["region"] == region && level["project"].as_str() == project
    };
    told["levels"].as_array().unwrap().iter().find(is_meant).cloned().unwrap_or_default()
}

#[tokio::test]
async fn any_node_reports_service_levels_of_all_regions() {
    let mut cluster = Cluster::start(&["a", "b", "c"], &[("slo.propagation_ms", "60000")]).await;
    let mut version = 0;
    until("a release is counted, and reads of it", async || {
        let mut leader = cluster.leader_node().await.admin();
        version += 1;
        leader.publish(operator(publish(Format::Json, &version.to_string()))).await.unwrap();
        let [of_a, of_b] = [&cluster.nodes[0], &cluster.nodes[1]];
        of_a.read(KEY).await.is_ok()
            && level(of_b, "reads", "a", Some("shop")).await["good"].as_u64() > Some(5)
            && level(of_b, "propagation", "c", None).await["good"].as_u64() > Some(0)
    })
    .await;
    until("regions look at each other", async || {
        level(&cluster.nodes[0], "reachability", "b", None).await["good"].as_u64() > Some(1)
    })
    .await;
    let told = cluster.nodes[1].probe("/slo").await.json();
    assert_eq!((&told["answered_by"], &told["missing_nodes"]), (&2.into(), &Value::Array(Vec::new())));
    assert_eq!(told["objectives"][0]["target"], 0.9999);
    let of_b = level(&cluster.nodes[0], "reads", "b", None).await;
    assert_eq!(of_b["good"], 0, "nodes that look at each other are no readers: {of_b}");
    let metrics = cluster.nodes[1].probe("/metrics").await.body;
    for line in [
        r#"meridian_slo_events_total{slo="reads",region="b",outcome="good"} 0"#,
        r#"meridian_slo_allowed_ratio{slo="reads"} 0.0001"#,
    ] {
        assert!(metrics.lines().any(|shown| shown == line), "{line} is not in {metrics}");
    }

    let message = operator(GetServiceLevelsRequest {});
    let over_grpc = cluster.nodes[1].admin().get_service_levels(message).await.unwrap().into_inner();
    assert_eq!((over_grpc.answered_by, over_grpc.objectives.len()), (2, 6));

    cluster.nodes[2].stop().await;
    until("the loss of a region pages", async || {
        level(&cluster.nodes[0], "reachability", "c", None).await["alert"] == "page"
    })
    .await;
    assert_eq!(cluster.nodes[0].probe("/slo").await.json()["missing_nodes"], serde_json::json!([3]));
    cluster.stop().await;
}

#[tokio::test]
async fn guessed_probe_key_is_denied() {
    let cluster = Cluster::start(&["a"], &[]).await;
    for guess in ["canary-", "canary-00000000000000000000000000000000"] {
        let answer = cluster.nodes[0].config().get_config(bearing(GetConfigRequest::default(), guess)).await;
        assert_eq!(answer.unwrap_err().code(), Code::PermissionDenied);
    }
    cluster.stop().await;
}
