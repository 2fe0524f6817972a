//! Graceful stops, restarts without peers, and wrong data directories.

use std::fs;

use meridian_testing::Timers;

use super::support::{ManualCluster, SOON};

#[test]
fn node_restarted_without_peers_serves_from_disk() {
    let mut cluster = ManualCluster::seeded(3, r#"{"kept": true}"#);
    cluster.wait_equal();
    for node in &mut cluster.nodes {
        assert_eq!(node.stop().code(), Some(0));
    }

    let node = &mut cluster.nodes[1];
    node.timers = Timers::ELECTIONS;
    node.start_ready();
    assert_eq!(node.meridian(&["get", "shop/live"]).ok(), r#"{"kept": true}"#);
    assert_eq!(node.http("/livez").unwrap().0, 200);
}

#[test]
fn stopped_leader_catches_up_after_restart() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let leader = cluster.leader();
    assert_eq!(cluster.nodes[leader].stop().code(), Some(0));
    cluster.publish("2").ok();
    cluster.nodes[leader].start_ready();
    cluster.nodes[leader].wait_serves("2");
    cluster.wait_equal();
}

#[test]
fn data_directory_in_use_is_refused() {
    let cluster = ManualCluster::seeded(1, "{}");
    let other = ManualCluster::new(1);
    let text = fs::read_to_string(&other.nodes[0].config).unwrap();
    let (own, taken) = (other.nodes[0].data_dir.display(), cluster.nodes[0].data_dir.display());
    fs::write(&other.nodes[0].config, text.replace(&own.to_string(), &taken.to_string())).unwrap();
    other.nodes[0].refuses_start(&["in use by another process", &taken.to_string()]);
    assert_eq!(cluster.meridian(&["get", "shop/live"]).ok(), "{}");
}

#[test]
fn wiped_node_cannot_return_with_old_id() {
    let mut cluster = ManualCluster::seeded(3, "1");
    cluster.wait_equal();
    let wiped = (cluster.leader() + 1) % 3;
    assert_eq!(cluster.nodes[wiped].stop().code(), Some(0));
    fs::remove_dir_all(&cluster.nodes[wiped].data_dir).unwrap();
    cluster.nodes[wiped].refuses_start(&["wiped or replaced", "new id"]);
    cluster.publish("2").ok();
}

#[test]
fn data_directory_of_other_node_is_refused() {
    let mut cluster = ManualCluster::seeded(3, "1");
    cluster.nodes.iter_mut().for_each(|node| assert!(node.stop().success()));
    let (first, second) = (cluster.nodes[0].data_dir.clone(), cluster.nodes[1].data_dir.clone());
    fs::rename(&first, second.with_extension("aside")).unwrap();
    fs::rename(&second, &first).unwrap();
    cluster.nodes[0].refuses_start(&[first.to_str().unwrap(), "node 2"]);
}

#[test]
fn node_stops_when_stdin_closes() {
    let node = &ManualCluster::new(1).nodes[0];
    let mut process = node.spawn();
    node.wait_ready();
    process.close_stdin();
    assert_eq!(process.wait(SOON).code(), Some(0));
}
