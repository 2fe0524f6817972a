//! `meridian flag unused`, and the record of use behind it.

use serde_json::{Value, json};

use crate::support::agent::key;
use crate::support::{Fixture, ManualCluster, http_get_with, http_post_with, until};

fn evaluate(address: &str, key: &str, path: &str) -> u16 {
    let bearer = format!("authorization: Bearer {key}");
    http_post_with(
        address,
        &format!("/ofrep/v1/evaluate/flags{path}"),
        &[&bearer],
        r#"{"context":{"targetingKey":"u"}}"#,
    )
    .unwrap()
    .0
}

fn of_flag(report: &Value, name: &str) -> Value {
    let mut flags = report["flags"].as_array().unwrap().iter();
    flags.find(|flag| flag["id"].as_str().unwrap().ends_with(name)).unwrap().clone()
}

#[test]
fn flag_is_not_seen_only_while_every_key_reports() {
    let at = Fixture::empty("unused-keys");
    for line in ["flag create ENV cart --format flagd --share 50", "flag create ENV old --share 100"] {
        at.run(line).ok();
    }
    let judged =
        |name: &str, period: &str| of_flag(&at.admin.json(&format!("flag unused ENV --for {period}")), name);
    let has_no_evidence = |period: &str, why: &str| {
        let old = judged("old", period);
        assert!(
            old["verdict"] == "no_evidence" && old["why"].as_str().unwrap().contains(why),
            "{why}: {old}"
        );
    };
    has_no_evidence("1s", "no SDK key");
    let (address, key) =
        (&at.cluster.http["solo"], at.run("key create ENV --label web").ok().trim().to_owned());
    has_no_evidence("1s", "web");
    at.run("flag delete ENV old --dry-run").says(&["no evidence whether SDKs still ask"]);

    assert_eq!([evaluate(address, &key, "/cart"), evaluate(address, &key, "/typo")], [200, 404]);
    assert_eq!(judged("cart", "30d")["verdict"], "used");
    at.run("flag list ENV").says(&["LAST USE"]);
    has_no_evidence("30d", "the first report is from");
    until("the record covers the period", || judged("old", "1s")["verdict"] == "not_seen");
    let steady = |name, period| judged(name, period)["only_value"].take();
    assert_eq!(
        [steady("old", "1s"), steady("old", "30d"), steady("cart", "1s")],
        [json!("everybody"), Value::Null, Value::Null]
    );

    let public = at.run("key create ENV --public --label page").ok().trim().to_owned();
    evaluate(address, &public, "/old");
    has_no_evidence("1s", "for browsers");
    at.run("key revoke ENV page").ok();
    evaluate(address, &key, "");
    has_no_evidence("1s", "fetches all flags");
}

#[test]
fn dropped_report_is_no_evidence_and_a_used_flag_keeps_its_dependency() {
    let at = Fixture::empty("unused-reports");
    let feature = |name: &str| json!({"name": name, "enabled": true, "strategies": [{"name": "default"}]});
    let mut child = feature("child");
    child["dependencies"] = json!([{"feature": "parent"}]);
    let features = json!({"version": 2, "features": [child, feature("parent"), feature("old")]});
    at.admin.with_file("publish ENV FILE --format unleash", &features).ok();
    let key = format!("authorization: {}", at.cluster.key(&at.environment));
    let report = |toggles: Value| {
        let report = json!({"appName": "shop", "bucket": {"toggles": toggles}}).to_string();
        http_post_with(&at.cluster.http["solo"], "/api/client/metrics", &[&key], &report).unwrap();
    };
    let judged = |name| of_flag(&at.admin.json("flag unused ENV --for 1s"), name);
    report(json!({"child": {"yes": 1, "no": 0}}));
    assert_eq!(judged("parent")["why"], "feature/child refers to it");
    until("the record covers the period", || judged("old")["verdict"] == "not_seen");
    report((0..10_001).map(|number| (format!("n{number}"), json!({"yes": 1, "no": 0}))).collect());
    assert!(judged("old")["why"].as_str().unwrap().contains("a report was dropped"));
}

#[test]
fn statsig_flag_may_be_in_pages_and_a_legacy_sdk_gives_no_evidence() {
    let at = Fixture::empty("unused-statsig");
    for line in ["flag create ENV cart --format statsig", "flag create ENV old"] {
        at.run(line).ok();
    }
    let key = format!("statsig-api-key: {}", at.cluster.key(&at.environment));
    let report = |sdk_type: &str| {
        let exposure = json!({"eventName": "statsig::gate_exposure", "metadata": {"gate": "cart"}});
        let batch = json!({"events": [exposure], "statsigMetadata": {"sdkType": sdk_type}}).to_string();
        http_post_with(&at.cluster.http["solo"], "/v1/log_event", &[&key], &batch).unwrap();
    };
    let judged = |name| of_flag(&at.admin.json("flag unused ENV --for 1s"), name);
    report("statsig-server-core-python");
    until("the record covers the period", || judged("old")["verdict"] != "no_evidence");
    assert_eq!(judged("old")["verdict"], "maybe_in_pages");
    report("py-server");
    assert_eq!([&judged("cart")["verdict"], &judged("old")["verdict"]], ["used", "no_evidence"]);
    assert!(judged("old")["why"].as_str().unwrap().contains("legacy SDK"));
}

#[test]
fn unleash_frontend_api_with_a_servers_key_counts_as_use() {
    let at = Fixture::empty("unused-frontend");
    for line in ["flag create ENV cart --format unleash", "flag create ENV old"] {
        at.run(line).ok();
    }
    let key = format!("authorization: {}", at.cluster.key(&at.environment));
    let ask = |path: &str| assert_eq!(http_get_with(&at.cluster.http["solo"], path, &[&key]).unwrap().0, 200);
    let judged = |name| of_flag(&at.admin.json("flag unused ENV --for 1s"), name);
    ask("/api/frontend/features/cart");
    assert_eq!(judged("cart")["verdict"], "used");
    until("the record covers the period", || judged("old")["verdict"] == "not_seen");
    ask("/api/frontend");
    assert!(judged("old")["why"].as_str().unwrap().contains("fetches all flags"));
}

#[test]
fn use_behind_an_agent_and_an_edge_outlasts_restarts_and_the_record_of_a_node() {
    let mut cluster = ManualCluster::new(3).with_elections().start();
    let run = |cluster: &ManualCluster, line: &str| cluster.meridian(&line.split(' ').collect::<Vec<_>>());
    cluster.wait_healthy();
    for line in [
        "project create shop",
        "env create shop/live",
        "flag create shop/live cart --format flagd",
        "flag create shop/live old",
    ] {
        run(&cluster, line).ok();
    }
    let (key, token) = (key(&cluster, &["shop/live"]), run(&cluster, "operator create far --role edge").ok());
    let mut edge = cluster.edge(0, &cluster.nodes[0].listen.grpc.to_string(), token.trim());
    edge.start_ready();
    let mut agent = cluster.agent(1, &edge.listen.grpc.to_string(), &key);
    agent.start_ready();
    until("the agent has the flag", || evaluate(&agent.listen.http.to_string(), &key, "/cart") == 200);
    let judged = |cluster: &ManualCluster, node: usize, name| {
        of_flag(
            &cluster.nodes[node]
                .meridian(&["flag", "unused", "shop/live", "--for", "1s", "--output", "json"])
                .json(),
            name,
        )
    };
    // A question merges the records, as each node does every ten minutes.
    until("the use has arrived", || judged(&cluster, 1, "old")["verdict"] == "not_seen");
    drop((agent, edge));

    cluster.nodes[0].stop();
    assert_eq!(judged(&cluster, 1, "old")["why"], "node 1 has not sent its record");
    std::fs::remove_dir_all(cluster.nodes[0].data_dir.join("counters")).unwrap();
    assert!(cluster.nodes[1..].iter_mut().all(|node| node.stop().success()));
    cluster.nodes.iter_mut().for_each(|node| node.start());
    cluster.nodes.iter().for_each(|node| node.wait_ready());
    until("the records are read", || judged(&cluster, 0, "old")["verdict"] == "not_seen");
    assert_eq!(judged(&cluster, 0, "cart")["verdict"], "used");
}
