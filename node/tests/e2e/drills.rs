//! `meridian drill` on a running cluster.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use super::support::{ManualCluster, fetch_from, signal, until};

/// Three nodes in three regions, with a release, and an environment for drills.
fn cluster() -> ManualCluster {
    let cluster = ManualCluster::seeded(3, "1");
    cluster.meridian(&["env", "create", "shop/drill"]).ok();
    cluster.meridian(&["status", "--wait", "healthy"]).ok();
    cluster
}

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
    let cluster = cluster();
    let report = drill(&cluster, &["leader-transfer"]);
    assert_ne!(report["leader_before"], report["leader_after"], "{report:#}");

    let leader = (cluster.leader() + 1).to_string();
    let report = drill(&cluster, &["peer-cut", &leader, "--for", "6s"]);
    assert_ne!(report["leader_after"].to_string(), leader, "{report:#}");

    drill(&cluster, &["region-drain", "r1", "--for", "1s"]);
    assert!(cluster.status().iter().all(|node| node["service"] == "serving" && node["drill"].is_null()));
    cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
    cluster.wait_equal();

    let journal = cluster.meridian(&["journal"]).ok();
    for fault in ["leader-transfer", "peer-cut", "region-drain"] {
        assert!(journal.contains(&format!("drill: {fault}: ")), "{journal}");
        let over = journal.lines().find(|line| line.contains(&format!("drill over: {fault}: ")));
        assert!(over.is_some_and(|line| line.contains("ended as planned")), "{journal}");
    }
}

#[test]
fn drill_fault_expires_when_command_is_killed() {
    let cluster = cluster();
    let follower = (cluster.leader() + 1) % 3;
    let id = (follower + 1).to_string();

    let mut cut = cluster.start_drill(&["peer-cut", &id], || {
        let status = cluster.meridian(&["status"]).stdout;
        status.contains(&format!("cuts node {id} off from node"))
    });
    cut.kill();
    cluster.publish("2").ok();
    until("the node hears the others again", || {
        cluster.nodes[follower].meridian(&["get", "shop/live"]).stdout == "2"
    });
    until("every node's part is over", || cluster.status().iter().all(|node| node["drill"].is_null()));

    let service = || cluster.status()[follower]["service"].clone();
    let mut drain = cluster.start_drill(&["region-drain", &format!("r{id}")], || service() == "drained");
    drain.kill();
    until("the region is back", || service() == "serving");
    let journal = cluster.meridian(&["journal", "--limit", "1"]).ok();
    assert!(journal.contains("drill-timeout") && journal.contains("put back into service"), "{journal}");
}

#[test]
fn drill_in_unsafe_state_is_refused() {
    let mut cluster = ManualCluster::new(3).start();
    cluster.meridian(&["status", "--wait", "healthy"]).ok();
    // On a busy machine, a drill is also refused for a node that answers late.
    let expect_refusal = |line: &[&str], texts: &[&str]| {
        until(texts[0], || {
            let refused = cluster.meridian(line);
            assert_eq!(refused.code, 1, "{refused:#?}");
            texts.iter().all(|text| refused.stderr.contains(text))
        });
    };
    expect_refusal(&["drill", "leader-transfer"], &["nothing is published"]);
    cluster.seed_release("1");
    expect_refusal(&["drill", "leader-transfer"], &["no terminal", "--yes"]);
    let line = ["drill", "leader-transfer", "--yes", "--publish", "shop/live"];
    expect_refusal(&line, &["a release that no drill published", "env create"]);

    // The limit comes only now, because it also refuses the probes of the other nodes, and that spends the budget.
    let full = &cluster.nodes[0];
    let config = fs::read_to_string(&full.config).unwrap();
    fs::write(&full.config, config + "[limits]\ntotal_per_s = 1\ntotal_burst = 1\n").unwrap();
    signal(full.pid(), Signal::HUP);
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok();
    // Only the refusal of a light client is a failed read, so each request has a new address.
    let mut hosts = 10..;
    until("the refusals are counted", || {
        fetch_from(full, key.trim(), hosts.by_ref().take(30));
        let failed = cluster.status()[0]["answers"]["failed"].as_u64();
        failed >= Some(10)
    });
    let line = ["drill", "leader-transfer", "--yes"];
    expect_refusal(&line, &["error budget: 0 % left", "--force"]);

    let lost = (cluster.leader() + 1) % 3;
    cluster.nodes[lost].kill();
    until("the loss is seen", || cluster.status()[lost]["healthy"] == false);
    let refused = cluster.meridian(&[&line[..], &["--force"]].concat());
    refused.fails(1, &["no drill now", &format!("node {} is not well", lost + 1)]);
}
