//! What stops, waits and the status say about real clients. `count_law` in `meridian-control` generates the fleets.

use crate::support::{CommandOutput, ManualCluster, Process, until};

const ON: &str = r#"{"cart": true, "pool": 8}"#;
const STOP: &str = "flag stop shop/live cart --now --reason INC-7";

fn run(cluster: &ManualCluster, line: &str) -> CommandOutput {
    cluster.meridian(&Vec::from_iter(line.split(' ')))
}

#[test]
fn rejection_without_a_policy_holds_the_wait_and_shows_until_the_rollback() {
    let cluster = ManualCluster::seeded(1, ON);
    let directory = tempfile::tempdir().unwrap();
    let endpoint = cluster.nodes[0].listen.grpc.to_string();
    let _followers = ["key create shop/live", "key create shop/live --job"].map(|line| {
        let key = run(&cluster, line).ok();
        let path = directory.path().join(line.len().to_string());
        let variables = [("MERIDIAN_ENDPOINTS", &*endpoint), ("MERIDIAN_TOKEN", key.trim())];
        let mut follow = Process::start_with(
            &variables,
            ["follow", "shop/live", path.to_str().unwrap(), "--check", "grep -q 8 {}"],
        );
        follow.line().unwrap();
        follow
    });
    let rejecting = || cluster.nodes[0].metric("meridian_config_rejecting_clients");

    let published = cluster.publish(&ON.replace('8', r#""eight""#));
    assert!(
        format!("{published:?}").contains("$.pool: it is a number and becomes a string"),
        "{published:?}"
    );
    let late = run(&cluster, "rollout wait shop/live --version 2 --until clients:100% --wait-for 1s");
    assert!(late.code == 11 && late.stderr.contains("0 of 1 "), "{late:?}");
    until("the metric has the rejection", || rejecting() == Some(1.0));
    for command in ["status", "doctor"] {
        let said = run(&cluster, command).stdout;
        assert!(
            said.contains("1 client rejects shop/live version 2") && said.contains("meridian rollback"),
            "{said}"
        );
    }

    run(&cluster, "rollback shop/live --wait clients:100%")
        .says(&["1 of 1 clients (100.0 %) have version 3"]);
    until("the metric is back", || rejecting() == Some(0.0));
    assert!(!run(&cluster, "status").ok().contains("rejects"));
}

#[test]
fn agent_without_clients_counts_and_a_restarted_node_admits_its_gap() {
    let mut cluster = ManualCluster::seeded(1, ON);
    let key = run(&cluster, "key create shop/live").ok();
    let mut agent = cluster.agent(0, &cluster.endpoints(), key.trim());
    agent.start_ready();
    run(&cluster, &format!("{STOP} --wait clients:100%")).says(&["1 of 1 clients (100.0 %) have version 2"]);
    agent.kill();
    until("the agent has left", || run(&cluster, STOP).ok().contains("know of no client"));

    cluster.nodes[0].kill();
    cluster.nodes[0].start_ready();
    run(&cluster, &format!("{STOP} --wait"))
        .says(&["earlier clients are unknown after the recent start of node 1"]);
}
