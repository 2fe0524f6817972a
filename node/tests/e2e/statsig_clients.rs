//! Statsig's `initialize`. `node/tests/sdk/initialize.py` compares its values with Server Core's.

mod sdks;

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use meridian_model::KeyHash;
use serde_json::{Value, json};

use super::support::{
    ManualCluster, Node, SOON, eventually, file, http_exchange, http_post_with, meridian, until,
};

const PROJECT: &str = include_str!("../../evaluation/tests/evaluation/statsig.json");

fn run(cluster: &ManualCluster, line: &str) -> String {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

/// Returns the warnings.
fn publish(cluster: &ManualCluster, project: &Value, options: &[&str]) -> String {
    let project = file(project.to_string());
    let line = ["publish", "shop/web", project.path().to_str().unwrap(), "--format", "statsig"];
    let published = cluster.meridian(&[&line, options].concat());
    assert_eq!(published.code, 0, "{published:#?}");
    published.stdout + &published.stderr
}

fn project() -> Value {
    serde_json::from_str(PROJECT).unwrap()
}

/// Returns a public key of `shop/web`.
fn prepare(cluster: &ManualCluster) -> String {
    cluster.seed_release("1");
    run(cluster, "env create shop/web");
    let testers = file("ann\n");
    run(cluster, &format!("list add shop/web testers {}", testers.path().display()));
    publish(cluster, &project(), &[]);
    run(cluster, "key create shop/web --public")
}

fn post(node: &Node, key: &str, headers: &[&str], body: &Value) -> (u16, Value) {
    let path = format!("/v1/initialize?k={key}");
    let (status, text) =
        http_post_with(&node.listen.http.to_string(), &path, headers, &body.to_string()).unwrap();
    (status, serde_json::from_str(&text).unwrap_or_default())
}

fn ask(node: &Node, key: &str, user: Value) -> Value {
    let (status, answer) = post(node, key, &[], &json!({"user": user, "hash": "none"}));
    assert_eq!(status, 200, "{answer}");
    answer
}

/// The request of a client that holds this answer.
fn again(answer: &Value) -> Value {
    json!({"user": {}, "hash": "none", "sinceTime": answer["time"], "full_checksum": answer["full_checksum"]})
}

fn gate<'a>(answer: &'a Value, name: &str) -> &'a Value {
    &answer["feature_gates"][name]["value"]
}

#[test]
fn browsers_and_phones_get_values_and_no_rules() {
    let cluster = ManualCluster::new(1).start_with(&[
        ("MERIDIAN_COUNTRIES__HEADER", "cf-ipcountry"),
        ("MERIDIAN_NETWORK__HTTP__FORWARDED_FROM", "127.0.0.1/32"),
    ]);
    let key = prepare(&cluster);
    let node = &cluster.nodes[0];
    let address = node.listen.http.to_string();
    assert!(
        key.starts_with("client-") && run(&cluster, "key create shop/live --public").starts_with("public-")
    );
    assert_eq!(
        http_post_with(&address, &format!("/v1/download_config_specs?k={key}"), &[], "").unwrap().0,
        403
    );

    let ann = ask(node, &key, json!({"userID": "ann", "email": "ann@shop.example"}));
    assert_eq!([gate(&ann, "checkout"), gate(&ann, "testers")], [true, true]);
    assert_eq!(ann["layer_configs"]["cart"]["allocated_experiment_name"], "price");
    assert!(!["segment:staff", "shop.example"].iter().any(|secret| ann.to_string().contains(secret)));
    let removed = file("ann\n");
    run(&cluster, &format!("list remove shop/web testers {} --accept removed", removed.path().display()));
    assert_eq!(gate(&ask(node, &key, json!({"userID": "ann"})), "testers"), false);

    // The body of a browser is reversed base64 of Latin-1.
    let latin_1 =
        r#"{"user":{"custom":{"city":"Zürich"}},"hash":"djb2"}"#.chars().map(|c| c as u8).collect::<Vec<_>>();
    let encoded = BASE64_STANDARD.encode(latin_1).chars().rev().collect::<String>();
    let length = format!("content-length: {}", encoded.len());
    let sent =
        http_exchange(&address, &format!("POST /v1/initialize?k={key}&se=1"), &[&length], &encoded).unwrap();
    assert!(sent.contains("cache-control: private, no-store"), "{sent}");
    let zurich: Value = serde_json::from_str(sent.split_once("\r\n\r\n").unwrap().1).unwrap();
    assert_eq!(gate(&zurich, "4218735539"), false, "`germany` needs no country there");

    // Statsig's SDK for Android sends its key in a header, and describes the phone in its metadata.
    let metadata =
        json!({"stableID": "d-1", "appVersion": "2.1", "deviceOS": "Android", "systemVersion": "34"});
    let phone = json!({"user": {}, "statsigMetadata": metadata, "sinceTime": null, "hash": "none"});
    let headers = [&format!("STATSIG-API-KEY: {key}"), "User-Agent: Dalvik/2.1.0", "cf-ipcountry: DE"];
    let (_, answer) = post(node, "", &headers, &phone);
    assert_eq!([gate(&answer, "phones"), gate(&answer, "germany")], [true, true]);
    assert_eq!(gate(&ask(node, &key, json!({})), "germany"), &Value::Null, "a country is not guessed");
    assert!(node.metric("meridian_evaluation_left_out_total") > Some(0.0));
    let halves =
        (0..40).map(|id| json!({"hash": "none", "statsigMetadata": {"stableID": format!("d-{id}")}}));
    let on = halves.filter(|body| gate(&post(node, &key, &[], body).1, "checkout") == true).count();
    assert!((8..32).contains(&on), "{on} of 40 anonymous visitors are in the half");

    let web = ask(node, &run(&cluster, "key create shop/web --public --target web"), json!({}));
    assert!(web["feature_gates"].as_object().unwrap().keys().eq(["checkout", "invoice"]));
    assert!(gate(&web, "invoice") == true && !web.to_string().contains("billing"), "{web}");
    assert_eq!(web["feature_gates"]["invoice"]["secondary_exposures"][0]["gate"], "holdout");

    let held = ask(node, &key, json!({}));
    assert_eq!(post(node, &key, &[], &again(&held)).0, 204);
    for (body, status) in
        [(json!({"user": "ann@x"}), 400), (json!({"user": {"email": "x".repeat(40_000)}}), 413)]
    {
        let (found, refusal) = post(node, &key, &[], &body);
        assert_eq!((found, &refusal["status"]), (status, &status.into()));
        assert!(!refusal.to_string().contains("ann@x"));
    }
    run(&cluster, "limit set shop --rate 1 --burst 1");
    until("an overload gets a status that these SDKs repeat", || {
        let status = post(node, &key, &[], &again(&held)).0;
        assert_ne!(status, 429);
        status == 503
    });
}

#[test]
fn publish_names_what_browsers_may_not_get() {
    let cluster = ManualCluster::new(1).start();
    let key = prepare(&cluster);
    let mut project = project();
    project["condition_map"]["mail"]["targetValue"] = "(?<=@)shop".into();
    let warnings = publish(&cluster, &project, &[]);
    assert!(warnings.contains("may not get gate/checkout, because a pattern"), "{warnings}");
    assert!(warnings.contains("gate/germany, because a rule asks for a country"), "{warnings}");
    assert!(run(&cluster, "flag list shop/web").contains("FAULT"));
    let (_, answer) = post(&cluster.nodes[0], &key, &["cf-ipcountry: DE"], &json!({"hash": "none"}));
    assert_eq!([gate(&answer, "checkout"), gate(&answer, "germany")], [&Value::Null; 2]);
    assert_eq!(gate(&answer, "billing"), true);
    run(&cluster, "flag stop shop/web checkout");
    assert_eq!(gate(&ask(&cluster.nodes[0], &key, json!({})), "checkout"), false);
}

#[test]
fn client_does_not_go_back_to_an_older_release() {
    let mut cluster = ManualCluster::new(1).start();
    let key = prepare(&cluster);
    let token = run(&cluster, "operator create edge --role edge");
    let mut edge = cluster.edge(0, &cluster.endpoints(), &token);
    fs::write(&edge.config, fs::read_to_string(&edge.config).unwrap().replace("\"r1\"", "\"late\"")).unwrap();
    edge.start_ready();
    let node = &cluster.nodes[0];

    // A cache from Statsig, or from before a restore, is newer than any release.
    let future_ms = 4_000_000_000_000_u64;
    let foreign = json!({"hash": "none", "sinceTime": future_ms, "full_checksum": "theirs"});
    let (status, answer) = post(&edge, &key, &[], &foreign);
    assert_eq!((status, gate(&answer, "billing"), &answer["time"]), (200, &json!(true), &json!(future_ms)));

    let policy = ["rollout", "policy", "set", "default", "--stages", "r1", "--bake", "1h"];
    cluster.meridian(&policy).ok();
    let mut project = project();
    project["feature_gates"]["regulars"]["defaultValue"] = true.into();
    publish(&cluster, &project, &[]);
    let early = ask(node, &key, json!({}));
    assert_eq!(gate(&early, "regulars"), true);
    assert_eq!(post(&edge, &key, &[], &again(&early)).0, 204, "the rollout has not reached the edge");
    assert_eq!(gate(&ask(&edge, &key, json!({})), "regulars"), false);
    run(&cluster, "flag stop shop/web billing --now --reason drill");
    for held in [again(&early), foreign] {
        until("the stop arrives at the edge", || gate(&post(&edge, &key, &[], &held).1, "billing") == false);
    }

    edge.stop();
    run(&cluster, "flag stop shop/web invoice --now --reason drill");
    let stopped = ask(node, &key, json!({}));
    cluster.nodes[0].kill();
    edge.start();
    until("the edge serves its copy", || {
        let body = json!({"hash": "none"}).to_string();
        http_post_with(&edge.listen.http.to_string(), &format!("/v1/initialize?k={key}"), &[], &body)
            .is_some_and(|(status, _)| status == 200)
    });
    assert_eq!(post(&edge, &key, &[], &again(&stopped)).0, 204, "the edge is stale");
    let changed_user = json!({"sinceTime": 0, "partialUserMatchSinceTime": stopped["time"]});
    assert_eq!(post(&edge, &key, &[], &changed_user).0, 503);
}

#[test]
fn client_of_a_lost_release_follows_a_restored_cluster() {
    let mut cluster = ManualCluster::new(1).start();
    let key = prepare(&cluster);
    let files = tempfile::tempdir().unwrap();
    let backup = files.path().join("backup").to_str().unwrap().to_owned();
    cluster.meridian(&["backup", &backup]).ok();
    let mut project = project();
    project["feature_gates"]["regulars"]["defaultValue"] = true.into();
    publish(&cluster, &project, &[]);
    let lost = ask(&cluster.nodes[0], &key, json!({}));
    assert_eq!(gate(&lost, "regulars"), true);

    let node = &mut cluster.nodes[0];
    node.kill();
    fs::remove_dir_all(&node.data_dir).unwrap();
    meridian(&["restore", &backup, "--config", node.config.to_str().unwrap()]).ok();
    node.start_ready();
    let node = &cluster.nodes[0];
    let restored = eventually("the client gets the restored release", SOON, || {
        let (status, answer) = post(node, &key, &[], &again(&lost));
        (status == 200).then_some(answer)
    });
    assert_eq!(gate(&restored, "regulars"), false);
    assert!(restored["time"].as_u64() >= lost["time"].as_u64(), "an SDK ignores an older answer");
    run(&cluster, "reconcile --waive --yes");
    run(&cluster, "flag stop shop/web billing");
    assert_eq!(gate(&post(node, &key, &[], &again(&restored)).1, "billing"), false);
}

#[test]
fn store_has_the_values_of_flags_that_the_page_does_not_get() {
    let cluster = ManualCluster::new(1).start();
    prepare(&cluster);
    let key = run(&cluster, "key create shop/web --public --target web");
    let spec = |kind: &str, value: Value, targets: &[&str]| {
        json!({"type": kind, "entity": kind, "salt": "s", "enabled": true, "idType": "userID", "rules": [],
            "defaultValue": value, "targetAppIDs": targets})
    };
    let of_gate = |name: &str| json!({"ref_type": "gate", "param_type": "number", "gate_name": name, "pass_value": 1, "fail_value": 0});
    let of_config = |name: &str| json!({"ref_type": "dynamic_config", "param_type": "number", "config_name": "hidden-c", "param_name": name});
    let mut project = project();
    project["feature_gates"]["hidden-a"] = spec("feature_gate", json!(true), &["api"]);
    project["feature_gates"]["hidden-b"] = spec("feature_gate", json!(true), &[]);
    project["dynamic_configs"]["hidden-c"] =
        spec("dynamic_config", json!({"size": 9, "text": "hidden"}), &["api"]);
    project["param_stores"] = json!({"home": {"targetAppIDs": ["web"], "parameters": {
        "foreign": of_gate("hidden-a"),
        "untargeted": of_gate("hidden-b"),
        "size": of_config("size"),
        "mistyped": of_config("text"),
        "own": of_gate("checkout"),
    }}});
    publish(&cluster, &project, &[]);
    let values = || {
        let answer = ask(&cluster.nodes[0], &key, json!({"userID": "ann"}));
        assert!(!answer.to_string().contains("hidden"), "{answer}");
        let store = &answer["param_stores"]["home"];
        assert_eq!(store["own"]["gate_name"], "checkout");
        ["foreign", "untargeted", "size"].map(|name| store[name]["value"].clone())
    };
    assert_eq!(values(), [1, 1, 9]);
    run(&cluster, "flag stop shop/web hidden-a");
    assert_eq!(values(), [0, 1, 9]);
}

#[test]
fn agent_evaluates_for_the_public_keys_of_its_targets() {
    let cluster = ManualCluster::new(1).start();
    let unbound = prepare(&cluster);
    let [own, other] = [(); 2].map(|()| run(&cluster, "key create shop/web --target web"));
    let mut agent = cluster.agent(0, &cluster.endpoints(), &own);
    agent.start_ready();
    let created = cluster.meridian(&["key", "create", "shop/web", "--public", "--target", "web"]).ok();
    let public = created.trim();
    let status = |key: &str| post(&agent, key, &[], &json!({})).0;
    until("the agent knows the new key", || status(public) == 200);
    let values = |node| ask(node, public, json!({"userID": "ann"}))["feature_gates"].take();
    let names = |gates: Value| gates.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(values(&agent), values(&cluster.nodes[0]));
    assert_eq!(names(values(&agent)), ["checkout", "invoice"]);
    assert!([status(&unbound), status(&other)].iter().all(|status| [401, 403].contains(status)));

    let send = |path: &str, key: &str, body: &str| {
        let header = format!("statsig-api-key: {key}");
        http_post_with(&agent.listen.http.to_string(), path, &[&header], body).unwrap().0
    };
    assert_eq!(send("/v1/download_config_specs", public, ""), 403);
    let exposure = json!({"eventName": "statsig::gate_exposure", "metadata": {"gate": "checkout"}});
    let events = json!({"events": [exposure]}).to_string();
    assert_eq!(send("/v1/rgstr", public, &events), 202);
    until("the node has the exposure", || run(&cluster, "events tail shop").contains("checkout"));
    let is_in_use = || {
        let review = cluster.meridian(&["flag", "delete", "shop/web", "checkout", "--validate-only"]);
        (review.stdout + &review.stderr).contains("in-use")
    };
    assert!(!is_in_use(), "a visitor keeps a flag in use");
    assert_eq!(send("/v1/log_event", &own, &events), 202);
    until("a server's exposure counts", is_in_use);

    run(&cluster, &format!("key revoke {}", KeyHash::of(public).id()));
    until("the agent drops the revoked key", || status(public) != 200);
}
