//! A cluster between two releases: when its state version rises, and what the operator is told.

use serde_json::Value;

use super::support::{CommandOutput, ManualCluster};

const MAX_STATE_VERSION: &str = "MERIDIAN_MAX_STATE_VERSION";

fn run(cluster: &ManualCluster, line: &str) -> CommandOutput {
    cluster.meridian(&Vec::from_iter(line.split(' ').chain(["--deadline", "1m"])))
}

fn state_version(cluster: &ManualCluster) -> Value {
    run(cluster, "pin list --output json").json()["state_version"].take()
}

/// Restarts the only node without its `max_state_version`.
fn roll(cluster: &mut ManualCluster) {
    assert!(cluster.nodes[0].stop().success());
    cluster.nodes[0].start_ready();
}

#[test]
fn new_cluster_beside_a_member_of_state_version_5_has_stops() {
    let mut cluster = ManualCluster::new(3);
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    cluster.nodes[2].start_with(&[(MAX_STATE_VERSION, "5")]);
    run(&cluster, "status --wait healthy").ok();
    run(&cluster, "leader transfer --to 1").ok();
    run(&cluster, "project create shop").ok();
    cluster.wait_equal();
    assert_eq!(state_version(&cluster), 5);
}

#[test]
fn only_project_of_an_existing_cluster_raises_nothing() {
    let mut cluster = ManualCluster::new(1).start_with(&[(MAX_STATE_VERSION, "5")]);
    for line in ["project create trial", "project delete trial", "project purge trial"] {
        run(&cluster, line).ok();
    }
    roll(&mut cluster);
    run(&cluster, "project create shop").ok();
    assert_eq!(state_version(&cluster), 5);
}
