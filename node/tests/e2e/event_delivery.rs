//! An acknowledged event arrives, or is counted as lost.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{Read as _, Write as _};
use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode, Uri};
use bytes::Bytes;
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use super::support::{ManualCluster, Node, file, gates, http_post_with, until};

/// A sink at `/sink`, and Statsig at `/v1`.
struct Receiver {
    url: String,
    state: Arc<Mutex<Received>>,
    _runtime: tokio::runtime::Runtime,
}

#[derive(Default)]
struct Received {
    is_down: bool,
    lines: Vec<Value>,
    batches: Vec<Value>,
}

impl Receiver {
    fn start() -> Self {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<Received>>::default();
        let shared = state.clone();
        let take = async move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let mut text = String::new();
            GzDecoder::new(&*body).read_to_string(&mut text).unwrap();
            let mut received = shared.lock().unwrap();
            match uri.path() {
                _ if received.is_down => return StatusCode::BAD_GATEWAY,
                "/sink" => received.lines.extend(text.lines().map(|line| line.parse::<Value>().unwrap())),
                "/v1/log_event" if headers["statsig-api-key"] == "secret-at-statsig" => {
                    received.batches.push(text.parse().unwrap());
                }
                _ => return StatusCode::NOT_FOUND,
            }
            StatusCode::ACCEPTED
        };
        runtime.spawn(axum::serve(listener, axum::Router::new().fallback(take)).into_future());
        Self { url, state, _runtime: runtime }
    }

    fn names_in_sink(&self) -> BTreeSet<String> {
        let received = self.state.lock().unwrap();
        received.lines.iter().map(|line| line["event"]["eventName"].as_str().unwrap().to_owned()).collect()
    }

    fn events_at_statsig(&self) -> usize {
        self.state.lock().unwrap().batches.iter().map(|batch| batch["events"].as_array().unwrap().len()).sum()
    }
}

fn configure(node: &Node, text: &str) {
    writeln!(OpenOptions::new().append(true).open(&node.config).unwrap(), "\n{text}").unwrap();
}

fn run(cluster: &ManualCluster, line: &str) -> String {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

fn send(node: &Node, key: &str, events: Vec<Value>) -> u16 {
    let count = format!("statsig-event-count: {}", events.len());
    let batch = json!({"events": events, "statsigMetadata": {"stableID": "device-1"}}).to_string();
    http_post_with(&node.listen.http.to_string(), &format!("/v1/rgstr?k={key}"), &[&count], &batch).unwrap().0
}

fn named(name: &str) -> Vec<Value> {
    vec![json!({"eventName": name, "user": {}})]
}

#[test]
fn relay_outlives_statsig_and_a_crash() {
    let receiver = Receiver::start();
    receiver.state.lock().unwrap().is_down = true;
    let key_file = file("secret-at-statsig\r\n");
    let cluster = ManualCluster::new(1);
    let relay = format!("url = \"{}/v1\"\nkey_file = {:?}", receiver.url, key_file.path());
    configure(
        &cluster.nodes[0],
        &format!("[[events.relay]]\nenvironment = \"shop/live\"\nvendor = \"statsig\"\n{relay}"),
    );
    let mut cluster = cluster.start();
    cluster.seed_release("1");
    let key = run(&cluster, "key create shop/live");
    let node = &mut cluster.nodes[0];

    let mut events =
        vec![json!({"eventName": "seen", "user": {"custom": {"notes": "x".repeat(2_000)}}}); 2_000];
    events[7] = json!({"eventName": "huge", "value": "y".repeat(2 << 20)});
    events[8] = json!({"name": "malformed"});
    assert_eq!(send(node, &key, events), 202);
    for reason in ["Oversized", "Malformed"] {
        assert_eq!(node.metric(&format!("meridian_events_dropped_total{{reason=\"{reason}\"}}")), Some(1.0));
    }
    node.kill();
    receiver.state.lock().unwrap().is_down = false;
    node.start_ready();
    until("Statsig has the events", || receiver.events_at_statsig() == 1_998);
    let received = receiver.state.lock().unwrap();
    assert!(received.batches.iter().all(|batch| batch["statsigMetadata"]["stableID"] == "device-1"));
}

#[test]
fn edges_and_agents_pass_events_up_and_spool_only_if_told() {
    let receiver = Receiver::start();
    let mut cluster = ManualCluster::seeded(1, "1");
    let key = run(&cluster, "key create shop/live");
    let public_key = run(&cluster, "key create shop/live --public");
    let token = run(&cluster, "operator create edge --role edge");
    let endpoints = cluster.endpoints();
    let mut edge = cluster.edge(0, &endpoints, &token);
    let mut agent = cluster.agent(1, &endpoints, &key);
    configure(&agent, "[events]\nspool = true");
    edge.start_ready();
    agent.start_ready();

    assert_eq!(send(&edge, &key, named("placeless")), 202);
    cluster.nodes[0].kill();
    assert_eq!(send(&edge, &key, named("placeless")), 202, "the cluster has no place, so it loses nothing");
    configure(&cluster.nodes[0], &format!("[events]\nsink_url = \"{}/sink\"", receiver.url));
    cluster.nodes[0].start_ready();
    until("the edge passes a visitor's event up", || {
        send(&edge, &public_key, named("visit"));
        receiver.names_in_sink().contains("visit")
    });
    let line = receiver.state.lock().unwrap().lines[0].clone();
    assert_eq!((&line["public_key"], &line["sdk_metadata"]["stableID"]), (&json!(true), &json!("device-1")));

    let large = vec![json!({"eventName": "large", "value": "x".repeat(600_000)}); 2];
    let expanding =
        json!({"events": vec![json!({"eventName": "a"}); 100], "user": {"a": "x".repeat(50_000)}});
    for door in [&cluster.nodes[0], &edge, &agent] {
        assert_eq!(send(door, &key, large.clone()), 202);
        let path = format!("/v1/rgstr?k={public_key}");
        let answer = http_post_with(&door.listen.http.to_string(), &path, &[], &expanding.to_string());
        assert_eq!(answer.unwrap().0, 413);
    }

    cluster.nodes[0].kill();
    assert_eq!(send(&edge, &key, [named("a"), named("b")].concat()), 503);
    assert_eq!(edge.metric(r#"meridian_events_refused_total{reason="Unavailable"}"#), Some(2.0));
    assert_eq!(send(&agent, &key, named("spooled")), 202);
    agent.kill();
    cluster.nodes[0].start_ready();

    run(&cluster, "env create shop/test");
    let other_key = run(&cluster, "key create shop/test");
    let document = file("1");
    run(&cluster, &format!("publish shop/test {} --format json", document.path().display()));
    let mut other = cluster.agent(1, &endpoints, &other_key);
    configure(&other, "[events]\nspool = true");
    other.start_ready();
    assert_eq!(send(&other, &other_key, named("tested")), 202);
    until("the events of another environment pass", || receiver.names_in_sink().contains("tested"));
    other.kill();

    agent.start_with(&[("MERIDIAN_EVENTS__SPOOL", "false")]);
    until("the agent's event arrives", || receiver.names_in_sink().contains("spooled"));
    for line in &receiver.state.lock().unwrap().lines {
        assert_eq!(line["environment"] == "test", line["event"]["eventName"] == "tested");
    }
}

#[test]
fn key_of_a_page_sends_as_a_client_side_sdk_on_each_route() {
    let receiver = Receiver::start();
    let cluster = ManualCluster::new(1);
    configure(&cluster.nodes[0], &format!("[events]\nsink_url = \"{}/sink\"", receiver.url));
    let cluster = cluster.start();
    cluster.seed_release("1");
    let node = &cluster.nodes[0];
    for (name, options) in [("page", "--job --no-history"), ("job", "--job"), ("server", "--no-history")] {
        let key = run(&cluster, &format!("key create shop/live {options}"));
        assert_eq!(send(node, &key, named(name)), 202);
        let counts =
            json!({"appName": "shop", "bucket": {"toggles": {name: {"yes": 1, "no": 0}}}}).to_string();
        let header = format!("authorization: {key}");
        let answer =
            http_post_with(&node.listen.http.to_string(), "/api/client/metrics", &[&header], &counts);
        assert_eq!(answer.unwrap().0, 202);
    }
    until("all events arrive", || receiver.names_in_sink().len() == 6);
    for line in &receiver.state.lock().unwrap().lines {
        let is_of_page = line["event"]["eventName"].as_str().unwrap().ends_with("page");
        assert_eq!(line["public_key"] == true, is_of_page, "{line}");
    }
}

#[test]
fn checks_without_exposures_are_a_use_unless_a_client_side_sdk_reports_them() {
    let cluster = ManualCluster::seeded(1, "1");
    run(&cluster, "env create shop/web");
    let publish = |names: &[&str]| {
        let document = file(gates(&names.iter().map(|name| (*name, true)).collect::<Vec<_>>()));
        let line = ["publish", "shop/web", document.path().to_str().unwrap(), "--format", "statsig"];
        let published = cluster.meridian(&line);
        published.stdout + &published.stderr
    };
    publish(&["kept", "also", "third", "server", "visitor"]);
    for (name, option) in [("server", "--label server"), ("visitor", "--public")] {
        let key = run(&cluster, &format!("key create shop/web {option}"));
        let checks = json!({name: 1_000}).to_string();
        let event = json!({"eventName": "statsig::non_exposed_checks", "metadata": {"checks": checks}});
        assert_eq!(send(&cluster.nodes[0], &key, vec![event]), 202);
    }
    run(&cluster, "rollout policy set default --stages r1 --bake 1h");
    let said = publish(&["kept", "also", "third"]);
    let in_use = said.lines().find(|line| line.contains("in-use")).expect(&said);
    assert!(
        in_use.contains("gate/server")
            && !said.lines().any(|it| it.contains("in-use") && it.contains("visitor")),
        "{said}"
    );
}
