//! `meridian follow`.

use std::fs;

use serde_json::json;

use crate::support::{Process, SOON, Staged, is_alive, until};

const FILE: &str = "it's a file.json";

/// Returns once it has version 1, which the file has too.
fn following(project: &str, options: &[&str]) -> (Staged, Process) {
    let at = Staged::new(project, "json", "[1]");
    at.write(FILE, "[1]");
    let (key, path) = (at.cluster.key(&at.environment), at.path(FILE));
    let line = [
        "follow",
        &at.environment,
        path.to_str().unwrap(),
        "--token",
        &key,
        "--endpoints",
        at.cluster.solo(),
    ];
    let mut follow = Process::start([&line, options, &["--output", "json"]].concat());
    assert_eq!(follow.json_line(), json!({"version": 1, "result": "unchanged"}));
    (at, follow)
}

fn read(at: &Staged, name: &str) -> String {
    fs::read_to_string(at.path(name)).unwrap_or_default()
}

#[test]
fn follow_failed_check_reverts_rollout() {
    let (at, mut follow) = following("judged", &["--check", "! grep 3 {}"]);
    at.cluster.publish(&at.environment, "json", "[2]", &["--now", "--reason", "seed"]).ok();
    assert_eq!(follow.json_line(), json!({"version": 2, "result": "applied"}));
    let waited = at.cluster.publish(&at.environment, "json", "[3]", &["--wait", "--wait-for", "60s"]);
    assert!(
        waited.code == 13 && waited.stderr.contains("rejected") && waited.stderr.contains("[3]"),
        "{waited:?}"
    );
    assert_eq!([read(&at, FILE), read(&at, &format!("{FILE}.previous"))], ["[2]", "[1]"]);
    // A rollback that reacts to the same fault must not go back a second version.
    at.run("rollback ENV --output json").fails(4, &["rollout-moved"]);
    assert_eq!(at.served(), json!([2]));
    assert!(follow.stop(SOON).success());
}

#[test]
fn follow_that_fails_with_old_file_or_operator_token_reverts_nothing() {
    let (at, mut sick) = following("sick", &["--check", "false {}"]);
    let path = at.path("other.json");
    let line = ["follow", &at.environment, path.to_str().unwrap(), "--check", "grep 1 {}"];
    let variables =
        [("MERIDIAN_ENDPOINTS", at.cluster.solo()), ("MERIDIAN_TOKEN", &at.cluster.operator_token)];
    let mut operator = Process::start_with(&variables, line);
    assert!(operator.line().unwrap().ends_with("has version 1"));
    at.cluster.publish(&at.environment, "json", "[2]", &[]).ok();
    assert!(sick.json_line()["reason"].as_str().unwrap().ends_with("it fails with the old file too"));
    assert!(operator.line().unwrap().starts_with("rejected version 2"));
    until("the node has the rejection", || {
        at.run("rollout wait ENV --wait-for 1s").stdout.contains("rejected version 2")
    });
    at.says("rollout status ENV", 0, &["0 of 1", "tested nothing"]);
    assert_eq!(at.served(), json!([2]));
    sick.kill();
    operator.kill();
}

#[test]
fn follow_failed_write_holds_rollout_until_it_succeeds() {
    let (at, mut follow) = following("unwritable", &[]);
    let obstacle = at.path(&format!("{FILE}.previous"));
    fs::create_dir(&obstacle).unwrap();
    at.cluster.publish(&at.environment, "json", "[2]", &[]).ok();
    let status = || at.run("rollout status ENV").ok();
    until("the rollout is held", || {
        status().contains("have not confirmed version 2; one says \"cannot write")
    });
    fs::remove_dir(&obstacle).unwrap();
    until("the client confirms", || !status().contains("held: 1 of 1"));
    assert_eq!(follow.json_line(), json!({"version": 2, "result": "applied"}));
    follow.kill();
}

#[test]
fn follow_failed_reload_restores_old_file() {
    let (at, mut follow) = following("reloaded", &["--reload", "cat {} >> {}.seen; ! grep 2 {}"]);
    at.cluster.publish(&at.environment, "json", "[2]", &[]).ok();
    assert_eq!(follow.json_line()["reason"], "the reload failed: [2]");
    assert_eq!([read(&at, FILE), read(&at, &format!("{FILE}.seen"))], ["[1]", "[2][1]"]);
    follow.kill();
}

#[test]
fn follow_endless_check_is_killed_with_its_children() {
    let check = r#"sleep 600 & echo $! > "$(dirname {})/pid"; wait"#;
    let (at, mut follow) = following("endless", &["--check", check, "--check-timeout", "3s"]);
    at.cluster.publish(&at.environment, "json", "[2]", &[]).ok();
    assert!(follow.json_line()["reason"].as_str().unwrap().contains("did not end"));
    let child = read(&at, "pid").trim().parse().unwrap();
    until("the child has ended", || !is_alive(child));
    assert_eq!(read(&at, FILE), "[1]");
    follow.kill();
}
