//! Each probe answers its own question while a node starts, is drained, or is cut off.

use crate::init::{CA, InitCluster};
use crate::support::{CommandOutput, JOIN_TOKEN, ManualCluster, Node, http_get, meridian, until};

fn health(node: &Node, check: &str) -> CommandOutput {
    meridian(&["health", check, "--admin", &node.listen.admin.to_string()])
}

fn over_grpc(node: &Node, words: &[&str]) -> CommandOutput {
    meridian(&[&["health", "--endpoints", &node.listen.grpc.to_string()], words].concat())
}

fn healthz(node: &Node) -> u16 {
    http_get(&node.listen.http.to_string(), "/healthz").unwrap().0
}

#[test]
fn health_without_peers_separates_live_ready_and_fresh() {
    let mut cluster = ManualCluster::new(2).with_elections().with_staleness();
    let [node, peer] = &mut cluster.nodes[..] else { unreachable!() };
    health(node, "live").fails(1, &["is not live"]);
    meridian(&["health", "live"]).fails(2, &["--admin"]);
    node.start();
    node.wait_unready("no membership");
    health(node, "live").ok();
    health(node, "ready").fails(1, &["is not ready: no membership"]);
    over_grpc(node, &[]).fails(1, &["is not ready"]);

    peer.start_ready();
    until("the node is fresh", || healthz(node) == 200 && over_grpc(node, &["fresh"]).code == 0);
    meridian(&["health", "--admin", &node.listen.grpc.to_string()]).fails(1, &["check the port"]);
    peer.kill();
    until("the node is stale", || healthz(node) == 503);
    health(node, "fresh").fails(1, &["stale"]);
    health(node, "ready").ok();
    assert_eq!(over_grpc(node, &["--output", "json"]).json()["check"], "ready");
}

#[test]
fn health_over_grpc_verifies_certificate() {
    let cluster = InitCluster::start_in(["a", "b", "c"], &[]);
    let line = ["health", "--endpoints", cluster.output["endpoints"][0].as_str().unwrap()];
    until("the node reports ready", || cluster.meridian(&[CA], &line).code == 0);
    cluster.meridian(&[], &line).fails(1, &["certificate"]);
}

/// Starts a learner in region `r2`, and waits until it is drained without ever being ready.
fn join_drained(cluster: &ManualCluster) -> Node {
    let mut node = cluster.joiner(0, "r2", "learner", JOIN_TOKEN);
    node.start();
    until("the new node is drained", || {
        node.http("/readyz").is_some_and(|(status, why)| {
            assert_eq!(status, 503);
            why.contains("drained")
        })
    });
    node
}

#[test]
fn node_joining_drained_region_is_live_and_drained() {
    let cluster = ManualCluster::seeded(2, "1");
    cluster.meridian(&["drain", "--region", "r2", "--force"]).ok();
    let joined = join_drained(&cluster);
    health(&joined, "live").ok();
    assert_eq!(healthz(&joined), 503);
    cluster.meridian(&["undrain", "--region", "r2"]).ok();
    joined.wait_ready();
    joined.wait_serves("1");
}

#[test]
fn node_joining_during_abandoned_drill_returns_to_service() {
    let cluster = ManualCluster::seeded(3, "1");
    cluster.wait_healthy();
    let mut drill = cluster.start_drill(&["region-drain", "r2"], || !cluster.nodes[1].is_ready());
    cluster.nodes[1].wait_unready("drain");
    let joined = join_drained(&cluster);
    drill.kill();
    joined.wait_ready();
}
