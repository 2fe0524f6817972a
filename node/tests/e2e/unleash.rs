//! Unleash's client API on nodes, edges and agents. `node/tests/sdk` has the real SDKs, and `node/tests/unleash` the
//! real server.

mod routes;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::support::{ManualCluster, Node, OPERATOR_TOKEN, SOON, file, http_exchange, http_post_with, until};

const FEATURES: &str = "/api/client/features";

fn document(names: &[&str]) -> String {
    let feature = |name: &&str| {
        let strategy = json!({"name": "default", "segments": [1]});
        json!({"name": name, "project": name, "enabled": true, "strategies": [strategy]})
    };
    let staff =
        json!({"id": 1, "constraints": [{"contextName": "userId", "operator": "IN", "values": ["ann"]}]});
    json!({"version": 2, "features": names.iter().map(feature).collect::<Vec<_>>(), "segments": [staff]})
        .to_string()
}

fn run(cluster: &ManualCluster, line: &str) -> String {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

fn publish(cluster: &ManualCluster, document: &str, options: &str) -> String {
    let file = file(document);
    run(cluster, format!("publish shop/flags {} --format unleash {options}", file.path().display()).trim())
}

/// One node with the environment `shop/flags`, and a key of it.
fn cluster() -> (ManualCluster, String) {
    let cluster = ManualCluster::seeded(1, "1");
    run(&cluster, "env create shop/flags");
    let key = run(&cluster, "key create shop/flags");
    (cluster, key)
}

struct Polled {
    status: u16,
    tag: String,
    body: String,
}

fn poll(node: &Node, query: &str, key: &str, tag: &str) -> Polled {
    poll_at(node, &format!("{FEATURES}{query}"), key, tag)
}

fn poll_at(node: &Node, target: &str, key: &str, tag: &str) -> Polled {
    let headers =
        [&*format!("authorization: {key}"), &format!("if-none-match: {tag}"), "unleash-client-spec: 5.2.0"];
    let text = http_exchange(&node.listen.http.to_string(), &format!("GET {target}"), &headers, "").unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap_or_default();
    Polled { status: head[9..12].parse().unwrap(), tag: tag.to_owned(), body: body.to_owned() }
}

/// The lines of a stream, without the empty ones.
fn stream(node: &Node, key: &str, last_id: &str) -> impl Iterator<Item = String> + use<> {
    let mut socket = TcpStream::connect(node.listen.http).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    // HTTP/1.0 has no chunks.
    write!(
        socket,
        "GET /api/client/streaming HTTP/1.0\r\nauthorization: {key}\r\nlast-event-id: {last_id}\r\n\r\n"
    )
    .unwrap();
    let lines = BufReader::new(socket).lines().map(Result::unwrap);
    let mut lines = lines.skip_while(|line| !line.is_empty()).filter(|line| !line.is_empty());
    assert!(lines.next().unwrap().starts_with("retry: "));
    lines
}

#[test]
fn unleash_poll_never_empties_or_takes_back_an_sdk() {
    let (mut cluster, key) = cluster();
    let node = &cluster.nodes[0];
    let of_json = run(&cluster, "key create shop/live");
    for (key, status, cause) in [
        (&*key, 400, "shop/flags has no published version"),
        (&of_json, 400, "has the format json"),
        ("", 401, "no sdk key"),
        ("*:production.of-another-server", 403, "meridian key create"),
        (OPERATOR_TOKEN, 403, "operator's token"),
    ] {
        let refused = poll(node, "", key, "");
        assert!(refused.status == status && refused.body.contains(cause), "{}", refused.body);
    }

    publish(&cluster, &document(&["web", "app"]), "");
    let first = poll(node, "", &key, r#""of another server""#);
    assert_eq!((first.status, &first.body), (200, &document(&["web", "app"])));
    for tag in [first.tag.clone(), format!("W/{}", first.tag)] {
        let unchanged = poll(node, "", &key, &tag);
        assert_eq!((unchanged.status, &unchanged.tag), (304, &first.tag));
    }
    assert!(!poll(node, "?project=app", &key, &first.tag).body.contains("web"));
    assert_eq!(
        poll(node, "?project=app", &key, &first.tag).status,
        200,
        "an ETag counts only for its filter"
    );
    let without_spec = [&*format!("authorization: Bearer {key}")];
    let old_sdk = http_exchange(&node.listen.http.to_string(), &format!("GET {FEATURES}"), &without_spec, "");
    assert_eq!(
        old_sdk.unwrap().matches(r#"["ann"]"#).count(),
        2,
        "each strategy has the segment's constraint"
    );

    let token = run(&cluster, "operator create edge --role edge");
    let mut edge = cluster.edge(0, &cluster.endpoints(), &token);
    edge.start_ready();
    assert_eq!(poll(&edge, "", &key, &first.tag).status, 304);
    edge.stop();
    run(&cluster, "flag disable shop/flags web");
    let second = poll(node, "", &key, &first.tag);
    assert!(second.status == 200 && second.body.contains(r#""enabled":false"#), "{}", second.body);
    cluster.nodes[0].kill();
    edge.start_ready();
    assert_eq!(poll(&edge, "", &key, "").body, first.body, "the edge lags");
    let kept = poll(&edge, "", &key, &second.tag);
    assert_eq!((kept.status, kept.tag), (304, second.tag));
}

#[test]
fn unleash_bound_key_streams_its_project_from_node_and_agent() {
    let (cluster, _) = cluster();
    publish(&cluster, &document(&["web", "app"]), "");
    let key = run(&cluster, "key create shop/flags --target web");
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();
    let next = |lines: &mut dyn Iterator<Item = String>, name: &str| {
        let mut fields = lines.skip_while(|line| line == ":");
        assert_eq!(fields.next().unwrap(), format!("event: {name}"));
        let id = fields.next().unwrap()["id: ".len()..].to_owned();
        let data: Value = serde_json::from_str(&fields.next().unwrap()["data: ".len()..]).unwrap();
        let features = data["events"][0]["features"].as_array().unwrap();
        assert_eq!((features.len(), &features[0]["name"]), (1, &json!("web")));
        (id, features[0]["enabled"] == true)
    };
    let mut streams = [&cluster.nodes[0], &agent].map(|node| stream(node, &key, ""));
    let [(id, is_on), (_, is_on_at_agent)] = streams.each_mut().map(|lines| next(lines, "unleash-connected"));
    assert!(is_on && is_on_at_agent);
    let mut resumed = stream(&agent, &key, &id);
    assert_eq!(resumed.next().unwrap(), ":");
    let tag = poll(&cluster.nodes[0], "", &key, "").tag;
    run(&cluster, "flag disable shop/flags app");
    assert_eq!(poll(&cluster.nodes[0], "", &key, &tag).status, 304, "another project has changed");
    run(&cluster, "flag disable shop/flags web");
    let [of_node, of_agent] = &mut streams;
    assert!(!next(of_node, "unleash-updated").1);
    // An agent passes on each version, also one that leaves its payload as it is.
    for lines in [of_agent, &mut resumed] {
        assert!((0..2).any(|_| !next(lines, "unleash-updated").1));
    }
}

#[test]
fn unleash_delta_has_the_changes_if_the_base_is_known() {
    let (cluster, key) = cluster();
    let mut large: Value = serde_json::from_str(&document(&["web", "app"])).unwrap();
    let noise = std::iter::repeat_with(fastrand::alphanumeric).take(9_000).collect::<String>();
    large["features"][1]["description"] = noise.into();
    publish(&cluster, &large.to_string(), "");
    let node = &cluster.nodes[0];
    let delta = |tag: &str| poll_at(node, "/api/client/delta", &key, tag);
    let types = |data: &str| {
        let events = serde_json::from_str::<Value>(data).unwrap()["events"].take();
        events
            .as_array()
            .unwrap()
            .iter()
            .map(|event| event["type"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let mut data = stream(node, &key, "").filter_map(|line| Some(types(line.strip_prefix("data: ")?)));
    let first = delta("");
    assert_eq!([types(&first.body), data.next().unwrap()], [["hydration"]; 2]);
    assert_eq!(delta(&first.tag).status, 304);

    run(&cluster, "flag disable shop/flags web");
    assert_eq!([types(&delta(&first.tag).body), data.next().unwrap()], [["feature-updated"]; 2]);
    large["features"][0]["enabled"] = false.into();
    large["segments"][0]["name"] = "staff".into();
    // Twice, because the first publish may spell the stopped feature in another way.
    publish(&cluster, &large.to_string(), "");
    data.next();
    large["segments"][0]["name"] = "team".into();
    publish(&cluster, &large.to_string(), "");
    assert_eq!(data.next().unwrap(), ["segment-updated", "feature-updated"], "the stop is repeated");
    large["features"][0]["enabled"] = true.into();
    for round in 0..5 {
        large["features"][0]["description"] = round.to_string().into();
        publish(&cluster, &large.to_string(), "");
    }
    assert_eq!(types(&delta(&first.tag).body), ["hydration"], "the node keeps only a few bases");
}

#[test]
fn unleash_metrics_from_an_agent_mark_features_as_in_use() {
    let (cluster, key) = cluster();
    publish(&cluster, &document(&["web", "app"]), "");
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();
    let post = |what: &str, body: &str| {
        let (address, path) = (agent.listen.http.to_string(), format!("/api/client/{what}"));
        http_post_with(&address, &path, &[&format!("authorization: {key}")], body).unwrap().0
    };
    assert_eq!(post("register", r#"{"appName":"shop"}"#), 202);
    assert_eq!(post("metrics", "<html>"), 400);
    assert_eq!(post("metrics", r#"{"appName":"shop","bucket":{"toggles":{"web":{"yes":3,"no":1}}}}"#), 202);
    until("the report is among the events", || run(&cluster, "events tail shop").contains("3 yes, 1 no"));
    let said = publish(&cluster, &document(&["app"]), "--validate-only --accept in-use --output json");
    assert!(said.contains("change/in-use") && said.contains("feature/web"), "{said}");
}

#[test]
fn unleash_file_in_git_applies_and_keeps_a_kill_switch() {
    let (cluster, _) = cluster();
    let directory = tempfile::tempdir().unwrap();
    let (root, path) = (directory.path().to_str().unwrap(), directory.path().join("shop/flags.unleash.json"));
    fs::create_dir(directory.path().join("shop")).unwrap();
    fs::write(&path, document(&["web"])).unwrap();
    run(&cluster, &format!("apply {root}"));
    run(&cluster, &format!("apply {root}"));
    let history = cluster.meridian(&["history", "shop/flags", "--output", "json"]).json();
    assert_eq!(
        (&history["releases"][0]["version"], &history["releases"][0]["format"]),
        (&json!(1), &json!("unleash"))
    );
    run(&cluster, "flag disable shop/flags web --now --reason outage");
    fs::write(&path, document(&["web", "app"])).unwrap();
    let stopped = cluster.meridian(&["apply", root]);
    assert!(stopped.ok().contains("feature/web: it stays off"));
}
