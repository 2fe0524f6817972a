//! A stale node or edge lets its clients go, and serves those that come back.

use meridian_proto::admin::{HoldDrillRequest, Role};
use meridian_proto::config::Format;
use meridian_proto::reason;
use meridian_testing::DEADLINE;
use tonic::{Code, Streaming};
use tonic_types::StatusExt as _;

use crate::client::*;
use crate::daemon::{Cluster, get, until};
use crate::drills::Lease;
use crate::edges::{EDGES, Edge};
use crate::node::{KEY, next};

async fn assert_let_go<T: std::fmt::Debug>(mut stream: Streaming<T>) {
    let ended = tokio::time::timeout(DEADLINE, async {
        loop {
            match stream.message().await {
                Ok(message) => assert!(message.is_some(), "some SDKs do not reconnect after OK"),
                Err(ended) => return ended,
            }
        }
    });
    let ended = ended.await.unwrap();
    assert_refused(&ended, Code::Unavailable, "this node is stale");
    assert_eq!(ended.get_details_error_info().unwrap().reason, reason::STREAM_AGE);
}

/// Keeps the real clock, because Raft's thread checks the lease of a drill.
#[tokio::test(flavor = "multi_thread")]
async fn node_that_knows_a_current_member_lets_go_before_its_bound() {
    let settings = [("freshness.degraded_after_ms", "5000"), ("freshness.bound_ms", "3600000")];
    let cluster = Cluster::start(&["a", "b", "c"], &settings).await;
    cluster.publish(Format::Json, "1").await;
    let leader = cluster.leader().await;
    let apart = (leader + 1) % 3;
    let node = &cluster.nodes[apart];
    until("the first version is there", async || node.version().await == 1).await;
    let stream = node.watch(KEY).await;

    let cut = HoldDrillRequest {
        node: apart as u64 + 1,
        drill: "67e55044-10b1-426f-9247-bb680e5fe0c8".to_owned(),
        purpose: "one broken link".to_owned(),
        lease_ms: 10_000,
        cut_from: vec![leader as u64 + 1],
        undrain: Vec::new(),
    };
    let lease = Lease::take(node, cut).await;
    assert_let_go(stream).await;
    lease.stop_renewing().await;

    assert_eq!(node.probe("/readyz").await.status, 200);
    assert!(node.probe("/metrics").await.body.contains("meridian_let_go_rounds_total 1"));
    assert_eq!(next(&mut node.watch(KEY).await).await.unwrap().release.unwrap().version, 1);
    cluster.stop().await;
}

#[tokio::test]
async fn edge_without_upstream_lets_go_after_its_bound() {
    let cluster = Cluster::serving(&["a"], "1").await;
    cluster.nodes[0].add_operator(EDGES, Role::Edge, &[]).await;
    let settings = [("freshness.degraded_after_ms", "2000"), ("freshness.bound_ms", "2000")];
    let edge = Edge::start_in("a", &[cluster.nodes[0].listen.grpc], &settings);
    until("the edge serves", async || edge.version().await == 1).await;
    let stream = edge.watch(KEY).await;

    cluster.stop().await;
    assert_let_go(stream).await;
    assert_eq!(get(edge.listen.http, "/healthz", &[]).await.status, 503);
    assert_eq!(get(edge.listen.http, "/readyz", &[]).await.status, 200);
    assert_eq!(next(&mut edge.watch(KEY).await).await.unwrap().release.unwrap().version, 1);
    edge.stop().await;
}
