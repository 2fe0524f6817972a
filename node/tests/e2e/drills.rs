//! `meridian drill` on a running cluster.

use std::fs;

use rustix::process::Signal;

use super::support::{ManualCluster, fetch_from, signal, until};

#[test]
fn drill_fault_expires_when_command_is_killed() {
    let cluster = ManualCluster::seeded(3, "1");
    cluster.wait_healthy();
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

    cluster.wait_healthy();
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
    cluster.wait_healthy();
    // A stall spends the error budget of a new cluster, and `--force` overrides none of these refusals.
    let forced =
        |options: &[&str]| cluster.meridian(&[&["drill", "leader-transfer", "--force"], options].concat());
    forced(&[]).fails(1, &["nothing is published"]);
    cluster.seed_release("1");
    forced(&[]).fails(1, &["no terminal", "--yes"]);
    forced(&["--yes", "--publish", "shop/live"])
        .fails(1, &["a version that no drill published", "env create"]);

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
    cluster.meridian(&line).fails(1, &["error budget: 0 % left", "--force"]);

    let lost = (cluster.leader() + 1) % 3;
    cluster.nodes[lost].kill();
    let refused = cluster.meridian(&[&line[..], &["--force"]].concat());
    refused.fails(1, &["no drill now", &format!("node {} is not well", lost + 1)]);
}
