//! `meridian audit`: the records in text and JSON, and the detection of a changed byte.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use serde_json::{Value, json};

use super::support::{CommandOutput, ManualCluster, Node, OPERATOR_TOKEN, file, meridian, meridian_with};

/// The message of a refused publish, which a snapshot holds only in the audit record.
const REFUSED_MESSAGE: &str = "a message that only the audit keeps";

/// Publishes to `shop/live` with this token.
fn publish(cluster: &ManualCluster, token: &str, message: &str, more: &[&str]) -> CommandOutput {
    let document = file("1");
    let path = document.path().to_str().unwrap();
    let line = ["publish", "shop/live", path, "--format", "json", "--message", message];
    run_as(cluster, token, &[&line, more].concat())
}

fn run_as(cluster: &ManualCluster, token: &str, line: &[&str]) -> CommandOutput {
    let endpoint = cluster.nodes[0].listen.grpc.to_string();
    meridian_with(&[("MERIDIAN_ENDPOINTS", &endpoint), ("MERIDIAN_TOKEN", token)], line)
}

fn records(tail: &str) -> Vec<Value> {
    tail.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn audit_tail_shows_actor_and_outcome_of_each_change() {
    let cluster = ManualCluster::new(1).start();
    // The cluster raises its state version with its first project.
    cluster.meridian(&["project", "create", "first"]).ok();
    cluster.meridian(&["project", "create", "shop"]).ok();
    cluster.meridian(&["env", "create", "shop/live"]).ok();
    let ann = ["operator", "create", "ann", "--role", "publisher", "--project", "shop"];
    let ann = cluster.meridian(&ann).ok().trim().to_owned();
    publish(&cluster, &ann, "the first", &[]).ok();
    publish(&cluster, &ann, REFUSED_MESSAGE, &["--expect-version", "7"]).fails(4, &["version 1, not 7"]);
    cluster.meridian(&["key", "create", "shop/live", "--label", "web"]).ok();
    cluster.meridian(&["limit", "set", "shop", "--rate", "500", "--burst", "1000"]).ok();

    let conflict = "shop/live is at version 1, not 7: somebody else published; look at it and try again";
    let digest = "sha256 6b86b273ff34fce19d6b804eff5a3f5747ada4eaa22f1d49c01e52ddb7875b4b";
    // Actor, action, project, versions before and after, and outcome; then the text that follows the actor.
    let expected = [
        (json!(["operator", "create-project", "shop", null, null, "done"]), "create-project shop - done"),
        (
            json!(["operator", "create-environment", "shop", null, null, "done"]),
            "create-environment shop/live - done",
        ),
        (
            json!(["operator", "create-operator", "shop", null, null, "done"]),
            "create-operator ID - done (publisher in 1 project; ann (",
        ),
        (
            json!(["ann", "publish", "shop", 0, 1, "done"]),
            &format!("publish shop/live 0->1 done ({digest}; the first)"),
        ),
        (
            json!(["ann", "publish", "shop", 1, 1, conflict]),
            &format!("publish shop/live 1 {conflict} ({digest}; {REFUSED_MESSAGE})"),
        ),
        (json!(["operator", "create-key", "shop", null, null, "done"]), "create-key ID - done ("),
        (
            json!(["operator", "set-limit", "shop", null, null, "done"]),
            "set-limit project shop - done (500 requests per second, 1000 at once)",
        ),
    ];
    let tail = ["audit", "tail", "--limit", "7"];
    let text = cluster.meridian(&tail).ok();
    let shown = records(&cluster.meridian(&[&tail[..], &["--output", "json"]].concat()).ok());
    assert_eq!((text.lines().count(), shown.len()), (1 + expected.len(), expected.len()), "{text}");
    for ((line, record), (fields, deed)) in text.lines().skip(1).zip(&shown).zip(&expected) {
        let actor = record["actor"].as_str().unwrap();
        // An actor is a name followed by an id: `operator-1f2e3d4c`, `ann (9f86d081884c7d65)`.
        let name = actor.split(['-', ' ']).next();
        let rest =
            ["action", "project", "before_version", "after_version", "outcome"].map(|name| &record[name]);
        assert_eq!(&json!([name, rest[0], rest[1], rest[2], rest[3], rest[4]]), fields, "{record}");

        let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
        let deed = deed.replace("ID", record["subject"].as_str().unwrap());
        let origin = record["origin"].as_str().unwrap();
        assert!(origin.starts_with("127.0.0.1"), "{record}");
        assert!(line.starts_with(&format!("{} ", record["sequence"])), "{line}");
        assert!(line.contains(&format!(" UTC {actor} from {origin} {deed}")), "{deed:?} is not told: {line}");
    }

    // A publisher sees only the records of its projects, and may not verify.
    let hers = records(&run_as(&cluster, &ann, &["audit", "tail", "--output", "json"]).ok());
    assert!(hers.iter().all(|record| record["project"] == "shop"), "{hers:?}");
    assert_eq!(hers.last(), shown.last());
    run_as(&cluster, &ann, &["audit", "verify"]).fails(6, &["ann"]);
    // The printed hash equals the hash of the chain on disk.
    let verified = cluster.meridian(&["audit", "verify", "--output", "json"]).json();
    assert_eq!((&verified["holds"], &verified["nodes"][0]["hash"]), (&json!(true), &shown[6]["hash"]));
}

/// Makes the node write a snapshot, and changes one byte of the refused publish's record in it.
fn tamper(node: &Node) {
    let backups = tempfile::tempdir().unwrap();
    node.meridian(&["backup", backups.path().join("backup").to_str().unwrap()]).ok();
    let path = fs::read_dir(node.data_dir.join("group-1/snapshots")).unwrap().next().unwrap().unwrap().path();
    let bytes = fs::read(&path).unwrap();
    let message = REFUSED_MESSAGE.as_bytes();
    let at = bytes.windows(message.len()).position(|text| text == message).unwrap();
    File::options().write(true).open(path).unwrap().write_all_at(b"A", at as u64).unwrap();
}

#[test]
fn audit_verify_finds_a_changed_byte_and_restart_heals_it() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let refused = publish(&cluster, OPERATOR_TOKEN, REFUSED_MESSAGE, &["--expect-version", "7"]);
    refused.fails(4, &["version 1, not 7"]);
    cluster.publish("2").ok();
    cluster.wait_equal();
    let written = cluster.meridian(&["audit", "tail", "--output", "json"]).ok();
    let changed = records(&written).into_iter().find(|record| record["outcome"] != "done").unwrap();
    let changed = &changed["sequence"];

    let check = |cluster: &ManualCluster, code: i32, parts: &[&str]| {
        let ran = cluster.meridian(&["audit", "verify"]);
        assert_eq!(ran.code, code, "{ran:#?}");
        for part in parts {
            assert!(ran.stdout.contains(part), "{part:?} is not told: {ran:#?}");
        }
    };
    check(&cluster, 0, &["the same on all 3 nodes"]);

    // While it runs.
    tamper(&cluster.nodes[1]);
    let found = format!("node 2: record {changed} was changed");
    check(
        &cluster,
        10,
        &["node 1: records 1 to", &found, "node 3: records 1 to", "NOT as they were written"],
    );

    // While it is stopped.
    assert!(cluster.nodes[1].stop().success());
    check(&cluster, 7, &["node 2: could not be asked", "the others agree"]);
    let data_dir = cluster.nodes[1].data_dir.to_str().unwrap().to_owned();
    let verify_stopped = || meridian(&["audit", "verify", "--data-dir", &data_dir]);
    let ran = verify_stopped();
    assert!(ran.stdout.starts_with("node 2, catalog: records 1 to"), "{ran:#?}");
    assert_eq!(
        (ran.code, ran.stdout.contains(&format!(".snapshot: record {changed} "))),
        (10, true),
        "{ran:#?}"
    );

    // The start sets the snapshot aside and replays the log.
    cluster.nodes[1].start_ready();
    check(&cluster, 0, &["the same on all 3 nodes"]);
    assert_eq!(
        cluster.nodes[1].meridian(&["audit", "tail", "--output", "json"]).ok()[..written.len()],
        written
    );
    assert!(cluster.nodes[1].stop().success());
    verify_stopped().ok();
}

#[test]
fn audit_follow_misses_no_record_across_restart() {
    let mut cluster = ManualCluster::new(1).start();
    cluster.meridian(&["project", "create", "before"]).ok();
    let mut follower = cluster.spawn(&["audit", "tail", "--follow", "--output", "json"]);
    let mut followed = Vec::new();
    let mut follow_until = |project: &str| {
        while followed.last().is_none_or(|record: &Value| record["project"] != project) {
            followed.extend(records(&follower.line().unwrap()));
        }
    };
    follow_until("before");
    assert!(cluster.nodes[0].stop().success());
    cluster.nodes[0].start_ready();
    cluster.meridian(&["project", "create", "after"]).ok();
    follow_until("after");
    assert_eq!(followed, records(&cluster.meridian(&["audit", "tail", "--output", "json"]).ok()));
}
