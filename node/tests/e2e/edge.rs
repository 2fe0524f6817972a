//! `meridian edge`: serves with and without an upstream, and never overstates its freshness.

use std::fs;

use serde_json::Value;

use super::support::{
    CommandOutput, LAPSE, ManualCluster, Node, Process, SOON, Staleness, eventually, meridian_with,
};

/// Reads `shop/live` from this edge alone, with an SDK key.
fn read(edge: &Node, key: &str, demands: &[&str]) -> CommandOutput {
    let endpoint = edge.listen.grpc.to_string();
    let line = [&["get", "shop/live", "--output", "json"], demands].concat();
    meridian_with(&[("MERIDIAN_ENDPOINTS", &endpoint), ("MERIDIAN_TOKEN", key)], &line)
}

/// Waits until the edge serves this version with this degraded state.
fn serves(edge: &Node, key: &str, version: u64, is_degraded: bool) -> Value {
    eventually(&format!("version {version}, degraded: {is_degraded}"), SOON, || {
        let ran = read(edge, key, &[]);
        let shown: Value = serde_json::from_str(&ran.stdout).ok()?;
        let is_so = shown["version"] == version && (shown["degraded"] != "") == is_degraded;
        is_so.then_some(shown)
    })
}

/// Watches `shop/live` at the first available edge.
fn watch_from(edges: &[&Node], key: &str, since: u64) -> Process {
    let endpoints: Vec<_> = edges.iter().map(|edge| edge.listen.grpc.to_string()).collect();
    Process::start_with(
        &[("MERIDIAN_ENDPOINTS", &endpoints.join(",")), ("MERIDIAN_TOKEN", key)],
        ["watch", "shop/live", "--output", "json", "--since", &since.to_string()],
    )
}

fn token(cluster: &ManualCluster, role: &str) -> String {
    cluster.meridian(&["operator", "create", role, "--role", role]).ok().trim().to_owned()
}

#[test]
fn edge_serves_without_upstream_and_catches_up() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    let token = token(&cluster, "edge");
    let regions: Vec<_> =
        cluster.nodes.iter().map(|node| format!("r{}={}", node.id, node.listen.grpc)).collect();
    let mut near = cluster.edge(0, &regions.join(","), &token);
    let mut far = cluster.edge(1, &near.listen.grpc.to_string(), &token);
    far.staleness = Staleness::AfterFiveSeconds;

    // The far edge reports that it waits for the near one.
    far.start();
    let waits = far.wait_unready("no copy of the state");
    assert!(read(&far, &key, &["--deadline", "1s"]).code == 7, "{waits:?}");
    near.start();
    far.wait_ready();
    let of_region = cluster.nodes[0].meridian(&["get", "shop/live", "--output", "json"]).json();
    let of_edge = serves(&far, &key, 1, false);
    assert_eq!((&of_edge["region"], &of_edge["node"]), (&"r1".into(), &0.into()));
    for what in ["version", "digest", "document"] {
        assert_eq!(of_edge[what], of_region[what]);
    }
    read(&far, &key, &["--linearizable"]).ok();
    let mut watch = watch_from(&[&far, &near], &key, 0);
    assert_eq!(watch.json_line()["version"], 1);
    cluster.publish("2").ok();
    assert_eq!(watch.json_line()["version"], 2);

    // All upstreams die. The edge keeps serving and reports its staleness.
    cluster.nodes.iter_mut().for_each(Node::kill);
    near.kill();
    let old = serves(&far, &key, 2, true);
    let staleness_ms = old["staleness_ms"].as_u64().expect("the edge has had an upstream");
    assert!(staleness_ms >= 5_000, "{old}");
    read(&far, &key, &["--max-staleness", "1s", "--deadline", LAPSE]).fails(9, &["version 2"]);
    eventually("health says so too", SOON, || far.http("/freshz").filter(|(status, _)| *status == 503));
    assert!(far.is_ready(), "a stale edge stays ready");

    // After a restart the edge serves from its disk, with unknown staleness.
    far.kill();
    far.start_ready();
    let alone = serves(&far, &key, 2, true);
    assert_eq!((&alone["document"], &alone["staleness_ms"]), (&2.into(), &Value::Null), "{alone}");
    read(&far, &key, &["--max-staleness", "1h", "--deadline", LAPSE]).fails(9, &["version 2"]);

    // The cluster moves on. The far edge still has no upstream and stays degraded.
    let cluster = cluster.with_elections().start();
    cluster.publish("3").ok();
    assert_eq!(serves(&far, &key, 2, true)["staleness_ms"], Value::Null);
    near.start();
    serves(&near, &key, 3, false);
    serves(&far, &key, 3, false);
    eventually("it is fresh again", SOON, || far.http("/freshz").filter(|(status, _)| *status == 200));
    assert_eq!(watch.json_line()["version"], 3);

    // A graceful stop moves the watcher to the other edge without a gap.
    watch.kill();
    let mut watch = watch_from(&[&far, &near], &key, 3);
    far.wait_counted("meridian_grpc_streams");
    assert_eq!(far.stop().code(), Some(0));
    cluster.publish("4").ok();
    assert_eq!(watch.json_line()["version"], 4);
    assert_eq!(near.stop().code(), Some(0));
}

#[test]
fn edge_with_unusable_upstream_reports_reason() {
    let cluster = ManualCluster::seeded(1, "1");
    let [edge, reader] = ["edge", "reader"].map(|role| token(&cluster, role));
    let Node { listen, .. } = &cluster.nodes[0];
    let upstream = listen.grpc.to_string();
    // The address of a node that is never started.
    let silent = cluster.joiner(1, "r1", "learner", "none").listen.grpc.to_string();
    for (upstream, token, cluster_id, says) in [
        (&upstream, "op-that-was-never-made", "acme", "this operator token is not known"),
        (&upstream, &reader, "acme", "`meridian operator create NAME --role edge`"),
        (&upstream, &edge, "other", "it serves cluster \"acme\", and this edge belongs to \"other\""),
        (&listen.http.to_string(), &edge, "acme", &listen.http.to_string()),
        (&silent, &edge, "acme", &silent),
    ] {
        let mut follower = cluster.edge(0, upstream, token);
        let text = fs::read_to_string(&follower.config).unwrap();
        fs::write(&follower.config, text.replace("\"acme\"", &format!("\"{cluster_id}\""))).unwrap();
        follower.start();
        follower.wait_unready(says);
        // The log escapes quotes.
        follower.wait_says(says.split('"').next().unwrap());
        let log = follower.kill_and_read().replace("\\\"", "\"");
        assert!(log.contains(says) && !log.contains(token), "{log}");
    }

    for (upstream, token, says) in [
        ("ftp://10.0.0.1", edge.as_str(), "upstream.endpoints"),
        ("http://10.0.0.1:7400", &edge, "write https://"),
        (&upstream, "too-short", "upstream.token"),
    ] {
        let (code, said) = cluster.edge(0, upstream, token).run_to_exit();
        assert_eq!(code, 2, "{said}");
        assert!(said.contains(says) && !said.contains(&edge), "{said}");
    }
    let mut follower = cluster.edge(0, &upstream, &edge);
    follower.start_ready();
    assert_eq!(follower.stop().code(), Some(0));
}
