//! Old releases as patches, shorter histories, and changes that travel as patches.

use std::fs;

use meridian_ctl::exit;
use serde_json::json;

use super::support::{ManualCluster, Node, file, http_get_with, until};

fn run(cluster: &ManualCluster, line: &str) -> String {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

/// About 40 KB that hardly compress.
fn noise(seed: u64) -> String {
    let mut random = fastrand::Rng::with_seed(seed);
    std::iter::repeat_with(|| random.alphanumeric()).take(40_000).collect::<String>()
}

fn document(version: u64) -> String {
    json!({"version": version, "noise": noise(1)}).to_string()
}

#[test]
fn old_releases_are_stored_as_patches() {
    let mut cluster = ManualCluster::seeded(1, &document(1));
    for version in 2..=20 {
        cluster.publish(&document(version)).ok();
    }
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    run(&cluster, &format!("backup {}", backup.display()));
    let size_bytes = fs::read(backup).unwrap().len();
    assert!(size_bytes < 2 * document(1).len(), "{size_bytes}");

    cluster.nodes[0].kill();
    cluster.nodes[0].start_ready();
    for version in 1..=20 {
        assert!(
            run(&cluster, &format!("get shop/live --version {version}")) == document(version),
            "{version}"
        );
    }
    run(&cluster, "rollback shop/live --to 1");
    cluster.nodes[0].wait_serves(&document(1));
}

#[test]
fn admin_shortens_a_history() {
    let cluster = ManualCluster::seeded(1, "1");
    let versions = || run(&cluster, "history shop/live --output json").matches(r#""digest""#).count();
    for document in ["2", "3", "4"] {
        cluster.publish(document).ok();
    }
    let publisher = run(&cluster, "operator create ci --role publisher");
    let keep = |count| ["env", "set", "shop/live", "--keep-releases", count];
    cluster
        .meridian(&[&keep("2")[..], &["--token", &publisher]].concat())
        .fails(exit::NOT_ALLOWED.into(), &["admin"]);
    cluster.meridian(&keep("1")).fails(1, &["keeps 2 to 1000 versions"]);
    assert_eq!(versions(), 4);

    cluster.meridian(&keep("2")).says(&["keeps its newest 2 versions"]);
    cluster.publish("5").ok();
    assert_eq!(versions(), 2);
    run(&cluster, "rollback shop/live");
    cluster.meridian(&keep("1000")).ok();
    cluster.publish("7").ok();
    assert_eq!(versions(), 3);
}

#[test]
fn edges_and_agents_get_a_change_as_a_patch() {
    let cluster = ManualCluster::seeded(1, "1");
    run(&cluster, "env create shop/flags");
    let feature = |name, seed| json!({"name": name, "project": name, "enabled": true, "strategies": [], "description": noise(seed)});
    let features =
        file(json!({"version": 2, "features": [feature("web", 1), feature("app", 2)]}).to_string());
    run(&cluster, &format!("publish shop/flags {} --format unleash", features.path().display()));
    let whole = run(&cluster, "key create shop/flags");
    let bound = run(&cluster, "key create shop/flags --target web");
    let token = run(&cluster, "operator create edge --role edge");
    let mut edge = cluster.edge(0, &cluster.endpoints(), &token);
    edge.start_ready();
    let mut agent = cluster.agent(1, &format!("http://{}", edge.listen.grpc), &bound);
    agent.start_ready();

    let received = |node: &Node| node.metric("meridian_edge_received_bytes_total").unwrap();
    let before = [received(&edge), received(&agent)];
    run(&cluster, "flag disable shop/flags web");
    let served = |node: &Node, key: &str| {
        let path = "/v1/projects/shop/environments/flags/config";
        http_get_with(&node.listen.http.to_string(), path, &[&format!("authorization: Bearer {key}")])
            .unwrap()
            .1
    };
    for ((node, key), before) in [(&edge, &whole), (&agent, &bound)].into_iter().zip(before) {
        until("it serves what the node serves", || served(node, key) == served(&cluster.nodes[0], key));
        assert!(received(node) - before < 4_000.0, "{} bytes", received(node) - before);
    }
}

#[test]
fn key_without_history_reads_only_the_served_release_also_after_a_rotation_and_a_restart() {
    let mut cluster = ManualCluster::seeded(1, r#"{"password":"made-up"}"#);
    cluster.publish(r#"{"password":"","banner":"Sale"}"#).ok();
    let run = |line: &str| cluster.meridian(&line.split(' ').collect::<Vec<_>>());
    let of_server = run("key create shop/live --history").ok();
    let of_page = run("key create shop/live --job --no-history --output json").json();
    let rotated = run(&format!("key rotate {}", of_page["id"].as_str().unwrap())).ok();

    let node = &mut cluster.nodes[0];
    node.kill();
    node.start_ready();
    let statuses = |key: &str| {
        [1, 2].map(|version| {
            let path = format!("/v1/projects/shop/environments/live/versions/{version}");
            let bearer = format!("authorization: Bearer {}", key.trim());
            http_get_with(&node.listen.http.to_string(), &path, &[&bearer]).unwrap().0
        })
    };
    assert_eq!(statuses(&of_server), [200, 200]);
    assert_eq!(statuses(of_page["secret"].as_str().unwrap()), [403, 200]);
    assert_eq!(statuses(&rotated), [403, 200]);
}
