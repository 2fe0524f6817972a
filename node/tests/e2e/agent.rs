//! `meridian agent`: the cache, what its key may read, and bad input. `rollout_guards` has its reports.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use super::support::agent::{CONFIG, get, key, wait_fresh, wait_serves};
use super::support::{
    ManualCluster, Node, OPERATOR_TOKEN, SOON, Staleness, eventually, file, http_get, http_post_with,
    meridian_with, until,
};

/// A Statsig project in which each target has one gate that names one list.
fn project(targets: [&str; 2]) -> String {
    let mut project: Value = serde_json::from_str(&super::support::gates(&[])).unwrap();
    for target in targets {
        project["condition_map"][target] = json!({
            "type": "unit_id", "operator": "in_segment_list", "targetValue": format!("{target}_users"),
            "field": null, "additionalValues": {}, "idType": "userID",
        });
        let rule = json!({
            "name": "r", "id": "r", "salt": "s", "passPercentage": 100, "conditions": [target],
            "returnValue": true, "idType": "userID",
        });
        project["feature_gates"][format!("{target}_gate")] = json!({
            "type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true, "defaultValue": false,
            "idType": "userID", "rules": [rule], "targetAppIDs": [target],
        });
    }
    project.to_string()
}

/// The lines of a list's file, or `None` if the index lacks the list.
fn list(server: &Node, key: &str, name: &str) -> Option<String> {
    let index: Value = serde_json::from_str(&get(server, "/v1/get_id_lists", key).1).unwrap();
    let address = server.listen.http.to_string();
    let path = index[name]["url"].as_str()?.strip_prefix(&format!("http://{address}")).unwrap().to_owned();
    http_get(&address, &path).filter(|(status, _)| *status == 200).map(|(_, lines)| lines)
}

#[test]
fn agent_does_not_compress_for_its_own_machine() {
    let document = format!(r#""{}""#, "a".repeat(5_000));
    let cluster = ManualCluster::seeded(1, &document);
    let key = key(&cluster, &["shop/live"]);
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();
    let headers = [&*format!("authorization: Bearer {key}"), "accept-encoding: gzip"];
    let is_plain = |server: &Node| {
        super::support::http_get_with(&server.listen.http.to_string(), CONFIG, &headers)
            == Some((200, document.clone()))
    };
    assert_eq!([&agent, &cluster.nodes[0]].map(is_plain), [true, false]);
}

#[test]
fn agent_has_only_what_its_key_reads_and_passes_lists_and_events() {
    let cluster = ManualCluster::seeded(1, r#""of another environment""#);
    let node = &cluster.nodes[0];
    cluster.meridian(&["env", "create", "shop/apps"]).ok();
    let change = |verb: &str, name: &str, ids: std::ops::Range<u32>, options: &[&str]| {
        let ids = file(ids.map(|id| format!("user-{id}\n")).collect::<String>());
        cluster
            .meridian(&[&["list", verb, "shop/apps", name, ids.path().to_str().unwrap()], options].concat())
            .ok();
    };
    // More than one message has.
    change("add", "web_users", 0..40_000, &[]);
    change("add", "billing_users", 0..1, &[]);
    let document = file(project(["web", "billing"]));
    let message = ["--message", "about billing_gate"];
    let line = ["publish", "shop/apps", document.path().to_str().unwrap(), "--format", "statsig"];
    cluster.meridian(&[&line[..], &message].concat()).ok();
    let key = key(&cluster, &["shop/apps", "--target", "web", "--label", "label-of-the-key"]);
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();

    let specs = |server| get(server, "/v2/download_config_specs", &key);
    assert!(specs(&agent).1.contains("web_gate"));
    assert_eq!(specs(&agent), specs(node));
    let wait_equal = || {
        let wanted = list(node, &key, "web_users").unwrap();
        until("the agent has the node's list", || list(&agent, &key, "web_users").as_ref() == Some(&wanted));
    };
    wait_equal();
    change("add", "web_users", 40_000..40_001, &[]);
    wait_equal();
    // The node writes a new and shorter file.
    change("set", "web_users", 0..10, &["--accept", "removed", "--over", "web_users"]);
    wait_equal();
    assert_eq!(list(&agent, &key, "billing_users"), None);
    let cache = String::from_utf8_lossy(&fs::read(agent.data_dir.join("relayed")).unwrap()).into_owned();
    for secret in ["billing", "another environment", "label-of-the-key", &key] {
        assert!(!cache.contains(secret), "the cache has {secret}");
    }

    let send = |body: &str| {
        let header = format!("statsig-api-key: {key}");
        http_post_with(&agent.listen.http.to_string(), "/v1/log_event", &[&header], body).unwrap()
    };
    let batch = json!({"events": [{"eventName": "bought"}], "padding": "x".repeat(100_000)}).to_string();
    assert_eq!(send(&batch).0, 202);
    assert_eq!(node.metric("meridian_events_received_total"), Some(1.0));
    assert_eq!(send("no batch").0, 400);
    drop(cluster);
    assert_eq!(send(&batch).0, 503, "the SDK must send it again");
}

#[test]
fn agent_that_keeps_a_staged_version_keeps_its_lists() {
    let mut cluster = ManualCluster::seeded(3, "1");
    cluster.meridian(&["env", "create", "shop/apps"]).ok();
    let ids = file("user-1\n");
    for name in ["web_users", "other_users"] {
        cluster.meridian(&["list", "add", "shop/apps", name, ids.path().to_str().unwrap()]).ok();
    }
    let publish = |cluster: &ManualCluster, document: String| {
        let document = file(document);
        cluster
            .meridian(&["publish", "shop/apps", document.path().to_str().unwrap(), "--format", "statsig"])
            .ok();
    };
    publish(&cluster, project(["web", "billing"]));
    let key = key(&cluster, &["shop/apps", "--target", "web"]);
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();
    cluster.meridian(&["rollout", "policy", "set", "default", "--stages", "r1", "--bake", "1h"]).ok();
    publish(&cluster, project(["web", "billing"]).replace("web_users", "other_users"));
    let lines = eventually("the agent has the new list", SOON, || list(&agent, &key, "other_users"));

    cluster.transfer_leadership(2);
    cluster.nodes[0].kill();
    until("the agent has the list of another region", || list(&agent, &key, "web_users").is_some());
    agent.wait_says("the local copy keeps its own");
    agent.kill();
    agent.start_ready();
    assert!(get(&agent, "/v2/download_config_specs", &key).1.contains("other_users"));
    assert_eq!(list(&agent, &key, "other_users"), Some(lines));
}

#[test]
fn agent_serves_what_is_safe_and_says_what_is_wrong() {
    let cluster = ManualCluster::seeded(1, "1");
    let endpoints = cluster.endpoints();
    let [first, second] = [0, 1].map(|_| key(&cluster, &["shop/live"]));
    let nowhere = cluster.joiner(1, "r1", "learner", "none").listen.grpc.to_string();

    let mut agent = cluster.agent(0, &endpoints, OPERATOR_TOKEN);
    agent.start();
    agent.wait_unready("an agent needs an sdk key");
    agent.kill();

    let mut agent = cluster.agent(0, &endpoints, &first);
    agent.staleness = Staleness::AfterFiveSeconds;
    agent.start_ready();
    let mut twin = cluster.agent(1, &endpoints, &first);
    std::os::unix::fs::symlink(&agent.data_dir, &twin.data_dir).unwrap();
    twin.refuses_start(&["in use by another process"]);
    fs::remove_file(&twin.data_dir).unwrap();

    // A revoked key keeps what it has, and gets nothing new.
    let id = meridian_model::KeyHash::of(&first).id().to_string();
    cluster.meridian(&["key", "revoke", &id]).ok();
    cluster.publish("2").ok();
    wait_fresh(&agent, 503);
    assert_eq!(get(&agent, CONFIG, &first), (200, "1".to_owned()));
    agent.wait_says("restart with a valid one");
    let log = agent.kill_and_read();
    assert!(!log.contains(&first), "{log}");

    let mut agent = cluster.agent(0, &nowhere, &second);
    agent.start();
    agent.wait_unready("no copy");
    assert_eq!(get(&agent, CONFIG, &first).0, 503, "the cache of another key is not served");
    agent.wait_says("another credential");
    agent.kill();

    let cache = agent.data_dir.join("relayed");
    let mut agent = cluster.agent(0, &endpoints, &second);
    agent.start_ready();
    agent.kill();
    let mut bytes = fs::read(&cache).unwrap();
    bytes[1] ^= 1;
    fs::write(&cache, bytes).unwrap();
    agent.start_ready();
    wait_serves(&agent, &second, "2");
    agent.wait_says("is damaged");
    agent.kill();

    let mut bytes = fs::read(&cache).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&cache, bytes).unwrap();
    agent.start_ready();
    agent.wait_says("dropping the last change");
    agent.kill();

    let holder = TcpListener::bind(twin.listen.http).unwrap();
    assert_eq!(twin.refuses_start(&["listen.http", "--base-port"]), 1);
    drop(holder);
    twin = cluster.agent(1, &twin.listen.grpc.to_string(), &second);
    assert_eq!(twin.refuses_start(&["where this agent would listen"]), 2);
    assert_eq!(cluster.agent(1, &endpoints, "").refuses_start(&["MERIDIAN_SDK_KEY", "key create"]), 2);
    let line = ["agent", "--cache-dir", "unused", "--set", "listen.http=0.0.0.0:0"];
    meridian_with(&[("MERIDIAN_SDK_KEY", &second)], &line).fails(2, &["without TLS", "loopback"]);
}

#[test]
fn agent_refuses_another_cluster_with_the_same_key() {
    const KEY: &str = "secret-of-both-clusters";
    let clusters = [("acme", "1"), ("staging", "2")].map(|(id, document)| {
        let cluster = ManualCluster::of_cluster(id, 1, &[]).start();
        cluster.seed_release(document);
        cluster.meridian(&["key", "create", "shop/live", "--import", KEY]).ok();
        cluster
    });
    let mut agent = clusters[0].agent(0, &clusters[0].endpoints(), KEY);
    agent.start_ready();
    agent.kill();
    let mut agent = clusters[0].agent(0, &clusters[1].endpoints(), KEY);
    agent.start_ready();
    eventually("the agent has asked twice", SOON, || {
        agent.metric("meridian_edge_connects_total").filter(|count| *count >= 2.0)
    });
    assert_eq!(get(&agent, CONFIG, KEY).1, "1");
    agent.wait_says("empty its --cache-dir");
}
