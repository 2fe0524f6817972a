//! An operator sees the source of a spike and its victims.

use meridian_model::KeyHash;
use serde_json::{Value, json};

use super::support::{ManualCluster, SOON, eventually, fetch_from, meridian_with, until};

fn run(cluster: &ManualCluster, line: &str) -> String {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

/// A key of `shop/live` with a quota of one request a second, and its id.
fn scarce_key(cluster: &ManualCluster) -> (String, String) {
    let key = run(cluster, "key create shop/live --label web");
    let id = KeyHash::of(&key).id().to_string();
    run(cluster, &format!("limit set --key {id} --rate 1 --burst 1"));
    (key, id)
}

fn traffic(cluster: &ManualCluster) -> Value {
    cluster.meridian(&["limit", "show", "--output", "json"]).json()["traffic"].take()
}

/// The source with this key and address.
fn source(cluster: &ManualCluster, key: Option<&str>, address: &str) -> Option<Value> {
    let is_meant = |it: &&Value| it["key"].as_str() == key && it["address"] == address;
    traffic(cluster)["sources"].as_array().unwrap().iter().find(is_meant).cloned()
}

#[test]
fn loop_at_an_edge_is_named_also_after_its_key_is_revoked() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let (key, id) = scarce_key(&cluster);
    run(&cluster, "project create blog");
    let other_team = run(&cluster, "operator create blogger --role reader --project blog");
    let upstream = cluster.nodes[0].listen.grpc.to_string();
    let mut edge = cluster.edge(0, &upstream, &run(&cluster, "operator create edge --role edge"));
    edge.start_ready();
    let flood = || fetch_from(&edge, &key, [7; 20]);
    let hides_from_other_team = || {
        let variables = [("MERIDIAN_ENDPOINTS", upstream.as_str()), ("MERIDIAN_TOKEN", other_team.as_str())];
        assert_eq!(
            meridian_with(&variables, &["limit", "show", "--output", "json"]).json()["traffic"]["sources"],
            json!([])
        );
        assert!(!meridian_with(&variables, &["status"]).ok().contains("refuse"));
    };

    let named = eventually("the loop is listed", SOON, || {
        flood();
        source(&cluster, Some(&id), "127.0.0.7").filter(|it| it["limits"] == json!(["key"]))
    });
    assert_eq!((&named["environment"], &named["key_label"]), (&json!("shop/live"), &json!("web")));
    assert!(named["nodes"][0].as_str().unwrap().starts_with("edge "), "{named}");
    let note = format!("with key {id} (web) of shop/live, most from 127.0.0.7; no light client is refused;");
    until("status names the source", || {
        flood();
        run(&cluster, "status").contains(&note)
    });
    hides_from_other_team();
    edge.wait_says("limits refuse requests");

    run(&cluster, &format!("key revoke {id}"));
    until("the loop is listed without its key", || {
        flood();
        source(&cluster, None, "127.0.0.7").is_some()
    });
    hides_from_other_team();

    edge.kill();
    cluster.nodes[2].kill();
    until("the silent are named", || {
        let shown = cluster.nodes[0].meridian(&["limit", "show"]).ok();
        shown.contains("NOT COUNTED: node 3 in r3 does not answer")
            && shown.contains("in r1 has not reported for")
    });
}

#[test]
fn refused_light_clients_are_failed_reads_and_lack_the_stop() {
    let cluster = ManualCluster::seeded(1, r#"{"cart": {"enabled": true}}"#);
    let node = &cluster.nodes[0];
    let (key, id) = scarce_key(&cluster);
    let refusals = |demand| {
        node.metric(&format!(r#"meridian_admission_refusals_total{{demand="{demand}",limit="key"}}"#))
    };
    let failed_reads = || node.metric(r#"meridian_slo_events_total{slo="reads",region="r1",outcome="bad"}"#);
    node.wait_counted(r#"meridian_slo_events_total{slo="freshness",region="r1",outcome="good"}"#);

    until("the quota holds", || fetch_from(node, &key, [7; 20]) < 10);
    // Each wave has new addresses, because a client that asks again and again is heavy.
    let mut newcomers = 10..10;
    until("status names the victims", || {
        fetch_from(node, &key, newcomers.end..newcomers.end + 30);
        newcomers.end += 30;
        run(&cluster, "status").contains("; light clients are refused")
    });
    assert!(refusals("light") > Some(0.0) && refusals("heavy") > Some(0.0));
    until("only light clients count as failed reads", || failed_reads() == refusals("light"));

    let stop = "flag stop shop/live cart --now --reason INC-812 --wait";
    let said = run(&cluster, stop);
    assert!(said.contains("pending: ") && said.contains("was refused by a limit"), "{said}");
    run(&cluster, &format!("limit clear --key {id}"));
    until("all clients are served", || {
        fetch_from(node, &key, newcomers.clone().chain([7])) > newcomers.len()
    });
    let said = run(&cluster, stop);
    assert!(!said.contains("missing") && said.contains("the kill switch was sent to"), "{said}");
}
