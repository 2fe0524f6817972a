//! What stops, waits and the status say about real clients. `count_law` in `meridian-control` generates the fleets.

use meridian_model::KeyHash;
use rustix::process::Signal;

use crate::support::{CommandOutput, ManualCluster, Process, file, signal, until};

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
fn rejected_stop_gets_no_advice_to_roll_back_and_ends_with_its_client() {
    let cluster = ManualCluster::seeded(1, ON);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.json");
    let key = run(&cluster, "key create shop/live").ok();
    let mut follow = Process::start_with(
        &[("MERIDIAN_ENDPOINTS", &*cluster.endpoints()), ("MERIDIAN_TOKEN", key.trim())],
        ["follow", "shop/live", path.to_str().unwrap(), "--check", "grep -q true {}"],
    );
    follow.line().unwrap();
    run(&cluster, STOP).ok();
    until("the status warns", || run(&cluster, "status").stdout.contains("do not roll it back"));
    let is_listed = || run(&cluster, "rollout status shop/live").ok().contains("rejects it");
    until("the count has the rejection", is_listed);
    follow.kill();
    until("the rejection has ended", || {
        cluster.nodes[0].metric("meridian_config_rejecting_clients") == Some(0.0) && !is_listed()
    });
}

#[test]
fn hung_agent_is_missing_after_a_restart_of_its_node_and_until_its_own() {
    let mut cluster = ManualCluster::seeded(1, ON);
    let key = run(&cluster, "key create shop/live").ok();
    let mut agent = cluster.agent(0, &cluster.endpoints(), key.trim());
    agent.start_ready();
    signal(agent.pid(), Signal::STOP);
    let roster = cluster.nodes[0].data_dir.join("roster");
    until("the node has saved the agent", || {
        std::fs::read(&roster).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains("shop"))
    });
    cluster.nodes[0].kill();
    cluster.nodes[0].start_ready();
    until("the agent holds the wait", || {
        let late = run(&cluster, &format!("{STOP} --wait clients:100% --wait-for 1s"));
        late.code == 11 && late.stdout.contains("is missing: it is an agent")
    });

    agent.kill();
    agent.start_ready();
    until("the agent is back", || run(&cluster, STOP).ok().contains("1 of 1 clients have the stop"));
    agent.kill();
    until("the agent has left", || run(&cluster, STOP).ok().contains("know of no client"));
}

#[test]
fn agent_with_an_expired_key_is_missing_until_it_has_the_new_one() {
    let cluster = ManualCluster::seeded(1, ON);
    let old = run(&cluster, "key create shop/live").ok();
    let key_file = file(&old);
    let mut agent = cluster.agent(0, &cluster.endpoints(), "");
    agent.arguments.push(format!("--token-file={}", key_file.path().display()));
    agent.start_ready();
    let new = run(&cluster, &format!("key rotate {} --overlap 1s", KeyHash::of(old.trim()).id())).ok();
    agent.wait_says("the upstream refuses the credential");
    until("the agent holds the wait", || {
        let late = run(&cluster, &format!("{STOP} --wait clients:100% --wait-for 1s"));
        late.code == 11 && late.stdout.contains("is missing: it is an agent")
    });

    std::fs::write(key_file.path(), new).unwrap();
    until("the agent is back", || run(&cluster, STOP).ok().contains("1 of 1 clients have the stop"));
}
