//! Joining, promoting, removing and refusing members.

use std::fs;

use serde_json::Value;

use super::support::{JOIN_TOKEN, ManualCluster, Node, SOON, eventually};

fn role(cluster: &ManualCluster, id: usize) -> Option<String> {
    let members = cluster.meridian(&["member", "list", "--output", "json"]).json();
    let members = members["members"].as_array().unwrap().clone();
    let member = members.into_iter().find(|member| member["id"] == id)?;
    member["role"].as_str().map(str::to_owned)
}

fn wait_for_role(cluster: &ManualCluster, node: &Node, wanted: &str) {
    eventually("the node has its role", SOON, || (role(cluster, node.id)? == wanted).then_some(()));
}

#[test]
fn member_joins_is_promoted_and_is_removed() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let (mut fourth, mut fifth) =
        (cluster.joiner(0, "r4", "learner", JOIN_TOKEN), cluster.joiner(1, "r5", "learner", JOIN_TOKEN));
    for node in [&mut fourth, &mut fifth] {
        node.start_ready();
        assert_eq!(node.meridian(&["get", "shop/live"]).ok(), "1");
        wait_for_role(&cluster, node, "learner");
    }
    cluster.wait_healthy();

    // Promoting one node would give an even number of voters.
    cluster.meridian(&["member", "promote", "4"]).fails(1, &["4 voters"]);
    let dry = cluster.meridian(&["member", "promote", "4", "5", "--dry-run"]).ok();
    assert!(dry.starts_with("valid: nodes 4, 5 can be promoted; nothing was changed"), "{dry}");
    assert_eq!(role(&cluster, 4).as_deref(), Some("learner"));
    cluster.meridian(&["member", "promote", "4", "5"]).ok();
    assert_eq!(role(&cluster, 4).as_deref(), Some("voter"));
    // Promotion is idempotent.
    cluster.meridian(&["member", "promote", "4", "5"]).ok();

    cluster.meridian(&["member", "remove", "4"]).fails(1, &["4 voters"]);
    cluster.meridian(&["member", "demote", "4", "5"]).ok();
    cluster.meridian(&["member", "remove", "4"]).ok();
    let (code, said) = fourth.end();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("node 4 was removed from the cluster") && said.contains("new node id"), "{said}");
    assert_eq!(role(&cluster, 4), None);

    // A removed node cannot return, not even with an empty data directory.
    assert_eq!(fourth.refuses_start(&["node 4 was removed from the cluster"]), 2);
    fs::remove_dir_all(&fourth.data_dir).unwrap();
    assert_eq!(fourth.refuses_start(&[]), 2);
    cluster.publish("2").ok();
    cluster.wait_healthy();

    let journal = cluster.meridian(&["journal"]).ok();
    assert!(journal.contains("node 4 left the cluster for good"), "{journal}");

    assert!(fifth.leave().success());
    assert_eq!(role(&cluster, 5), None);
    // A voter that is asked to leave only stops, and keeps its vote.
    assert!(cluster.nodes[0].leave().success());
    cluster.nodes[0].start();
    cluster.wait_healthy();
    assert_eq!(role(&cluster, 1).as_deref().map(|role| role == "learner"), Some(false));
    for node in &mut cluster.nodes {
        assert!(node.stop().success());
    }
}

#[test]
fn joining_voter_waits_for_odd_voter_count() {
    let cluster = ManualCluster::seeded(3, "1");
    let mut fourth = cluster.joiner(0, "r4", "voter", JOIN_TOKEN);
    fourth.start_ready();
    let waits = || {
        let members = cluster.meridian(&["member", "list"]).ok();
        members.contains("learner, wants a vote").then_some(())
    };
    eventually("it waits, since four voters bear no more than three", SOON, waits);
    let mut fifth = cluster.joiner(1, "r5", "voter", JOIN_TOKEN);
    fifth.start();
    wait_for_role(&cluster, &fourth, "voter");
    wait_for_role(&cluster, &fifth, "voter");
}

#[test]
fn learner_replaces_lost_voter_in_one_step() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let mut fourth = cluster.joiner(0, "r4", "learner", JOIN_TOKEN);
    fourth.start_ready();
    wait_for_role(&cluster, &fourth, "learner");
    cluster.wait_healthy();
    let lost = (0..3).find(|index| *index != cluster.leader()).unwrap();
    cluster.nodes[lost].kill();
    cluster
        .meridian(&["member", "replace", &(lost + 1).to_string(), "4"])
        .says(&["node 4 votes in the place of node"]);
    assert_eq!((role(&cluster, 4).as_deref(), role(&cluster, lost + 1)), (Some("voter"), None));
    cluster.publish("2").ok();
}

#[test]
fn join_with_wrong_token_exits_with_2() {
    let cluster = ManualCluster::new(1).start();
    let (code, said) = cluster.joiner(0, "r2", "learner", "join-with-a-wrong-one").run_to_exit();
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("token"), "{said}");
    assert!(!said.contains("the-cluster-of-the-tests"), "a token is shown: {said}");
    assert_eq!(cluster.status().len(), 1);
}

#[test]
fn join_without_token_waits_for_member_add() {
    let cluster = ManualCluster::seeded(1, "1");
    let mut second = cluster.joiner(0, "r2", "learner", JOIN_TOKEN);
    let text = fs::read_to_string(&second.config).unwrap();
    let without = text.replace(&format!("token = \"{JOIN_TOKEN}\"\n"), "");
    assert_ne!(without, text);
    fs::write(&second.config, without).unwrap();
    second.start();
    eventually("it waits to be let in", SOON, || second.http("/readyz").filter(|(status, _)| *status == 503));
    assert_eq!(role(&cluster, 2), None);
    let peer = second.listen.peer.to_string();
    cluster.meridian(&["member", "add", &second.listen.grpc.to_string()]).fails(1, &["not the gRPC port"]);
    cluster.meridian(&["member", "add", &peer]).says(&[" leader "]);
    second.wait_ready();
    wait_for_role(&cluster, &second, "learner");
    assert_eq!(second.meridian(&["get", "shop/live"]).ok(), "1");
    // An address without a listener.
    cluster.meridian(&["member", "add", "127.0.0.1:1"]).fails(1, &["127.0.0.1:1"]);
}

#[test]
fn member_change_impossible_is_refused_even_if_forced() {
    let cluster = ManualCluster::new(1).start();
    let check = |line: &[&str], part: &str| {
        cluster.meridian(line).fails(1, &[part]);
        let status: Vec<Value> = cluster.status();
        assert_eq!((status.len(), &status[0]["role"]), (1, &"voter".into()));
    };
    check(&["member", "remove", "1", "--force"], "no voter would remain");
    check(&["member", "demote", "1", "--force"], "no voter would remain");
    check(&["member", "promote", "7"], "node 7 is not a member yet: start it");
    check(&["member", "replace", "1", "1"], "its own place");
}

#[test]
fn outcome_reports_and_settles_requests() {
    let cluster = ManualCluster::seeded(1, "1");
    cluster.publish("2").ok();
    let done = "00000000-0000-4000-8000-000000000001";
    cluster.meridian(&["rollback", "shop/live", "--to", "1", "--request-id", done]).ok();
    let answer = cluster.meridian(&["outcome", done, "--output", "json"]).json();
    assert_eq!((&answer["state"], &answer["version"]), (&"done".into(), &3.into()));

    let never = "00000000-0000-4000-8000-000000000002";
    let asked = cluster.meridian(&["outcome", never]);
    assert_eq!((asked.code, asked.stdout.contains("--settle")), (8, true), "{asked:#?}");
    let settled = cluster.meridian(&["outcome", never, "--settle"]);
    assert_eq!((settled.code, settled.stdout.as_str()), (1, "not done, and it never will be\n"));
    cluster.meridian(&["rollback", "shop/live", "--to", "2", "--request-id", never]).fails(1, &[]);
    assert_eq!(cluster.meridian(&["get", "shop/live", "--output", "json"]).json()["version"], 3);
}
