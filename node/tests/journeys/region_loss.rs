//! The cluster loses the region of its leader, and gets it back.

use crate::support::{ManualCluster, Process, until};

#[test]
fn readers_and_writers_continue_without_the_region_of_the_leader() {
    let mut cluster = ManualCluster::new(3).with_elections().start_seeded("1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    cluster.wait_equal();
    let lost = cluster.leader();
    let endpoints = [0, 1, 2].map(|next| cluster.nodes[(lost + next) % 3].listen.grpc.to_string()).join(",");
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoints), ("MERIDIAN_TOKEN", &key)];
    let mut watch = Process::start_with(&variables, ["watch", "shop/live", "--output", "json"]);
    assert_eq!(watch.json_line()["version"], 1);

    cluster.nodes[lost].kill();
    assert_eq!(cluster.meridian(&["get", "shop/live"]).ok(), "1");
    cluster.publish("2").ok();
    assert_eq!(watch.json_line()["document"], 2);
    until("the status reports the loss", || cluster.meridian(&["status", "--check"]).code == 10);

    cluster.nodes[lost].start_ready();
    cluster.nodes[lost].wait_serves("2");
    cluster.wait_healthy();
}
