//! Wrong wall clocks, and the way back from an expiry.

use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{env, fs};

use meridian_testing::skip;

use super::support::{CommandOutput, ManualCluster, Node, SOON, eventually, meridian_with, until};

const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/faketime/libfaketimeMT.so.1",
];

#[test]
fn clock_jump_affects_neither_freshness_nor_order() {
    let given = env::var("FAKETIME_LIBRARY").ok();
    let known = LIBRARIES.into_iter().find(|path| Path::new(path).exists()).map(str::to_owned);
    let Some(library) = given.or(known) else {
        skip("libfaketime is not installed (Debian: apt-get install libfaketime)");
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let offset = directory.path().join("offset");
    let jump = |by: &str| {
        let next = offset.with_extension("next");
        fs::write(&next, by).and_then(|()| fs::rename(next, &offset)).unwrap();
    };
    jump("+0");
    let variables = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_TIMESTAMP_FILE", offset.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        // Only the wall clock jumps.
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];

    let mut cluster = ManualCluster::new(3);
    let (jumping, others) = cluster.nodes.split_first_mut().unwrap();
    jumping.start_with(&variables);
    others.iter_mut().for_each(Node::start);
    cluster.nodes.iter().for_each(Node::wait_ready);
    cluster.seed_release("0");

    let secrets = key_and_token(&cluster).map(|(_, secret)| secret);

    cluster.wait_equal();
    let mut version = 1;
    let mut publish_and_read = || {
        version += 1;
        cluster.publish(&version.to_string()).ok();
        for (node, secret) in cluster.nodes.iter().zip(secrets.iter().cycle()) {
            let line = ["get", "shop/live", "--linearizable", "--output", "json"];
            let told = with_secret(node, secret, &line).json();
            assert_eq!(told["version"], version, "node {}", node.id);
        }
    };
    let now_ms = || UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let began_ms = now_ms();
    for by in ["+400d", "-365d"] {
        jump("+0");
        cluster.transfer_leadership(1);
        jump(by);
        let jumped_ms = now_ms();
        publish_and_read();
        until("the leader hands over", || cluster.leader() != 0);
        until("three seconds are committed", || {
            publish_and_read();
            cluster.status()[1]["fresh_as_of"].as_u64() > Some(jumped_ms + 3_000)
        });
    }
    let history = cluster.meridian(&["history", "shop/live", "--output", "json"]).json();
    let releases = history["releases"].as_array().unwrap().iter().filter(|release| release["version"] != 1);
    let times = releases.map(|release| release["time_ms"].as_u64().unwrap());
    let times: Vec<u64> = [now_ms() + 5_000].into_iter().chain(times).chain([began_ms - 5_000]).collect();
    assert!(times.is_sorted_by(|newer, older| newer > older), "{times:?}");
    let expired = cluster.meridian(&["expired", "list", "--output", "json"]).json();
    assert_eq!(expired["expired"], serde_json::json!([]));
}

#[test]
fn expired_key_and_token_work_again_when_reinstated() {
    let cluster = ManualCluster::new(1).start();
    let node = &cluster.nodes[0];
    cluster.meridian(&["expired", "reinstate", "0123456789abcdef"]).fails(3, &["meridian expired list"]);
    cluster.seed_release("1");
    let [(key_id, key), (token_id, token)] = key_and_token(&cluster);
    cluster.meridian(&["key", "rotate", &key_id, "--overlap", "1s"]).ok();
    cluster.meridian(&["operator", "rotate", &token_id, "--overlap", "1s"]).ok();
    let expired = eventually("both expire", SOON, || {
        let listed = cluster.meridian(&["expired", "list", "--output", "json"]).json();
        listed["expired"].as_array().filter(|expired| expired.len() == 2).cloned()
    });
    cluster.meridian(&["project", "create", "blog"]).ok();
    let [stranger, brief] = [["--project", "blog"], ["--expires", "10m"]].map(|[flag, value]| {
        cluster.meridian(&["operator", "create", "ann", "--role", "admin", flag, value]).ok()
    });
    for (row, secret) in expired.iter().zip(&[key, token]) {
        let id = row["id"].as_str().unwrap();
        let reinstate = ["expired", "reinstate", id, "--expires", "1h"];
        assert_ne!(with_secret(node, secret, &["get", "shop/live"]).code, 0);
        assert!(!with_secret(node, &stranger, &["expired", "list"]).ok().contains(id));
        assert_ne!(with_secret(node, &stranger, &reinstate).code, 0);
        if row["kind"] == "token" {
            assert!(with_secret(node, &brief, &reinstate).stderr.contains("longer validity"));
        }
        cluster.meridian(&reinstate[..3]).fails(1, &["is over", "--expires"]);
        cluster.meridian(&reinstate).ok();
        assert_eq!(with_secret(node, secret, &["get", "shop/live"]).ok(), "1");
    }
}

/// The ids and secrets of a new key and a new token, both valid for 90 days.
fn key_and_token(cluster: &ManualCluster) -> [(String, String); 2] {
    let create = |line: &[&str], secret: &str| {
        let created = cluster.meridian(&[line, &["--expires", "90d", "--output", "json"]].concat()).json();
        ["id", secret].map(|field| created[field].as_str().unwrap().to_owned()).into()
    };
    [
        create(&["key", "create", "shop/live"], "secret"),
        create(&["operator", "create", "ci", "--role", "reader"], "token"),
    ]
}

fn with_secret(node: &Node, secret: &str, line: &[&str]) -> CommandOutput {
    meridian_with(
        &[("MERIDIAN_ENDPOINTS", &node.listen.grpc.to_string()), ("MERIDIAN_TOKEN", secret.trim())],
        line,
    )
}
