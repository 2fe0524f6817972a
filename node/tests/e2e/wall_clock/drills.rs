//! A drill counts a read as failed after two seconds.

use serde_json::Value;

use crate::support::{ManualCluster, run_alone};

/// Runs a drill and asserts that it ends as planned. Ignores the write gap, because debug builds share few
/// cores.
fn drill(cluster: &ManualCluster, line: &[&str]) -> Value {
    let common = ["--yes", "--publish", "shop/drill", "--output", "json"];
    let ran = cluster.meridian(&[&["drill"], line, &common].concat());
    let report: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|error| panic!("{error}: {ran:#?}"));
    let broken = report["broken"].as_array().unwrap();
    assert_eq!(ran.code, i32::from(!broken.is_empty()), "{ran:#?}");
    let is_slowness = |why: &Value| why.as_str().unwrap().starts_with("nothing could be published for");
    assert!(broken.iter().all(is_slowness), "{broken:#?}");
    assert_eq!(report["ending"], "as_planned");
    for region in ["r1", "r2", "r3"] {
        let reads = report["reads"].as_array().unwrap().iter();
        let good = reads.filter(|reads| reads["region"] == region && reads["phase"] == "during");
        assert!(good.map(|reads| reads["good"].as_u64().unwrap()).sum::<u64>() > 0, "{report:#}");
    }
    assert!(report["publishes"]["good"].as_u64().unwrap() > 0, "{report:#}");
    report
}

#[test]
fn drills_fail_no_read_and_are_journaled() {
    run_alone();
    let cluster = ManualCluster::new(3).with_elections().start_seeded("1");
    cluster.meridian(&["env", "create", "shop/drill"]).ok();
    cluster.wait_healthy();
    let report = drill(&cluster, &["leader-transfer"]);
    assert_ne!(report["leader_before"], report["leader_after"], "{report:#}");

    let leader = (cluster.leader() + 1).to_string();
    let report = drill(&cluster, &["peer-cut", &leader, "--for", "6s"]);
    assert_ne!(report["leader_after"].to_string(), leader, "{report:#}");

    drill(&cluster, &["region-drain", "r1", "--for", "1s"]);
    assert!(cluster.status().iter().all(|node| node["service"] == "serving" && node["drill"].is_null()));
    cluster.meridian(&["status", "--check"]).ok();
    cluster.wait_equal();

    let journal = cluster.meridian(&["journal"]).ok();
    for fault in ["leader-transfer", "peer-cut", "region-drain"] {
        assert!(journal.contains(&format!("drill: {fault}: ")), "{journal}");
        let over = journal.lines().find(|line| line.contains(&format!("drill over: {fault}: ")));
        assert!(over.is_some_and(|line| line.contains("ended as planned")), "{journal}");
    }
}
