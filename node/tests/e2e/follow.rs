//! `meridian follow`.

use std::fs;
use std::path::PathBuf;

use meridian_model::KeyHash;
use rustix::process::Signal;
use serde_json::json;

use crate::support::{Fixture, Process, SOON, is_alive, signal, until};

const FILE: &str = "it's a file.json";

/// Returns once it has version 1, which the file has too.
fn following(project: &str, options: &[&str]) -> (Fixture, Process) {
    let at = Fixture::staged(project, "json", "[1]");
    at.write(FILE, "[1]");
    let mut follow = start(&at, options);
    let result = if options.contains(&"--keep-edits") { "applied" } else { "unchanged" };
    assert_eq!(follow.json_line(), json!({"version": 1, "result": result}));
    (at, follow)
}

fn start(at: &Fixture, options: &[&str]) -> Process {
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
    let state_home = at.path("home");
    Process::start_with(
        &[("XDG_STATE_HOME", state_home.to_str().unwrap())],
        [&line, options, &["--output", "json"]].concat(),
    )
}

fn publish_now(at: &Fixture, document: &str) {
    at.cluster.publish(&at.environment, "json", document, &["--now", "--reason", "test"]).ok();
}

/// A command that records its file in `seen`, waits while `hold` exists, and fails on a 9.
const HELD: &str = r#"cd "$(dirname {})"; ! grep -q 9 {}; s=$?; cat {} >> seen; while [ -e hold ]; do sleep 0.05; done; exit $s"#;

/// `FILE.previous` and its like stand for the copies in the state directory.
fn path(at: &Fixture, name: &str) -> PathBuf {
    let Some(copy) = name.strip_prefix(&format!("{FILE}.")) else { return at.path(name) };
    fs::read_dir(at.path("home/meridian/follow")).unwrap().next().unwrap().unwrap().path().join(copy)
}

fn read(at: &Fixture, name: &str) -> String {
    fs::read_to_string(path(at, name)).unwrap_or_default()
}

#[test]
fn follow_failed_check_reverts_rollout() {
    let (at, mut follow) = following("judged", &["--check", "! grep 3 {}"]);
    at.cluster.publish(&at.environment, "json", "[2]", &["--now", "--reason", "seed"]).ok();
    assert_eq!(follow.json_line(), json!({"version": 2, "result": "applied"}));
    let waited = at.cluster.publish(&at.environment, "json", "[3]", &["--wait", "--wait-for", "2m"]);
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
fn follow_with_a_kept_edit_does_not_count_and_still_reverts_a_bad_version() {
    let (at, mut follow) = following("differs", &["--keep-edits", "--check", "! grep 3 {}"]);
    let wait = || at.run("rollout wait ENV --version 1 --until clients:100% --wait-for 1s");
    for (content, code) in [("[7]", 11), ("[ 1 ]", 0), ("[8]", 11)] {
        at.write(FILE, content);
        signal(follow.pid(), Signal::HUP);
        until(content, || wait().code == code);
    }
    assert!(wait().stdout.contains("--keep-edits"));
    let waited = at.cluster.publish(&at.environment, "json", "[3]", &["--wait", "--wait-for", "2m"]);
    assert!(waited.code == 13 && waited.stderr.contains("rejected"), "{waited:?}");
    follow.kill();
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
    at.says("rollout status ENV", 0, &["0 of 2", "no evidence yet"]);
    assert_eq!(at.served(), json!([2]));
    sick.kill();
    operator.kill();
}

#[test]
fn follow_failed_write_holds_rollout_until_it_succeeds() {
    let (at, mut follow) = following("unwritable", &[]);
    let obstacle = path(&at, &format!("{FILE}.previous"));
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
    let (at, mut follow) =
        following("reloaded", &["--reload", r#"cat {} >> "$(dirname {})/seen"; ! grep 2 {}"#]);
    at.cluster.publish(&at.environment, "json", "[2]", &[]).ok();
    assert_eq!(follow.json_line()["reason"], "the reload failed: [2]");
    assert_eq!([read(&at, FILE), read(&at, "seen")], ["[1]", "[2][1]"]);
    follow.kill();
}

#[test]
fn follow_applies_and_confirms_a_version_when_its_service_is_back() {
    let (at, mut follow) = following("healed", &["--reload", r#"! test -e "$(dirname {})/down""#]);
    at.write("down", "");
    publish_now(&at, "[2]");
    assert!(follow.json_line()["reason"].as_str().unwrap().ends_with("it fails with the old file too"));
    let wait = "rollout wait ENV --version 2 --until clients:100% --wait-for 1s";
    until("the node has the rejection", || at.run(wait).stdout.contains("rejected version 2"));
    fs::remove_file(at.path("down")).unwrap();
    assert_eq!(follow.json_line(), json!({"version": 2, "result": "applied"}));
    assert_eq!(read(&at, FILE), "[2]");
    until("the node counts the client", || at.run(wait).code == 0);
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

#[test]
fn follow_skips_versions_that_came_during_check_or_reload() {
    for (project, option) in [("skips-reload", "--reload"), ("skips-check", "--check")] {
        let (at, mut follow) = following(project, &[option, HELD]);
        at.write("hold", "");
        publish_now(&at, "[2]");
        until("the command runs", || read(&at, "seen") == "[2]");
        publish_now(&at, "[3]");
        publish_now(&at, "[4]");
        // The node pushes version 4 long before this read has started.
        assert_eq!(at.served(), json!([4]));
        fs::remove_file(at.path("hold")).unwrap();
        if option == "--reload" {
            assert_eq!(follow.json_line(), json!({"version": 2, "result": "applied"}));
        }
        assert_eq!(follow.json_line(), json!({"version": 4, "result": "applied"}));
        assert_eq!(read(&at, "seen"), "[2][4]");
    }
}

#[test]
fn follow_killed_during_reload_judges_version_after_restart() {
    let (at, mut follow) = following("killed", &["--reload", HELD]);
    at.write("hold", "");
    publish_now(&at, "[9]");
    until("the reload runs", || read(&at, "seen") == "[9]");
    follow.kill();
    fs::remove_file(at.path("hold")).unwrap();

    let mut follow = start(&at, &["--reload", HELD]);
    assert_eq!(follow.json_line()["reason"], "the reload failed with exit status: 1");
    assert_eq!([read(&at, FILE), read(&at, "seen")], ["[1]", "[9][9][1]"]);
    publish_now(&at, "[1]");
    assert_eq!(follow.json_line(), json!({"version": 3, "result": "unchanged"}));
}

#[test]
fn follow_restores_deleted_or_edited_file_and_reloads() {
    let (at, mut follow) = following("repaired", &["--reload", HELD]);
    fs::remove_file(at.path(FILE)).unwrap();
    until("the program has it again", || read(&at, "seen") == "[1]");
    at.write(FILE, "by hand");
    signal(follow.pid(), Signal::HUP);
    until("the program has it again", || read(&at, "seen") == "[1][1]");
    assert_eq!([read(&at, FILE), read(&at, &format!("{FILE}.edited"))], ["[1]", "by hand"]);
    assert!(follow.stop(SOON).success());

    let mut follow = start(&at, &["--keep-edits"]);
    follow.json_line();
    at.write(FILE, "by hand");
    signal(follow.pid(), Signal::HUP);
    follow.wait_says("stays so until the next version");
    assert_eq!(read(&at, FILE), "by hand");
    assert!(follow.stop(SOON).success());
}

#[test]
fn follow_reports_and_repeats_a_failed_reload_of_the_restored_file() {
    let (at, mut follow) = following("unloaded", &["--reload", r#"test ! -e "$(dirname {})/down""#]);
    at.write("down", "");
    at.write(FILE, "by hand");
    signal(follow.pid(), Signal::HUP);
    assert_eq!(follow.json_line()["result"], "rejected");
    fs::remove_file(at.path("down")).unwrap();
    assert_eq!(follow.json_line(), json!({"version": 1, "result": "applied"}));
    assert!(follow.stop(SOON).success());
}

#[test]
fn follow_keeps_what_a_reload_leaves_and_does_not_count() {
    let (at, mut follow) = following("disturbed", &["--reload", HELD]);
    at.write("hold", "");
    publish_now(&at, "[2]");
    until("the reload runs", || read(&at, "seen") == "[2]");
    at.write(FILE, "by hand");
    fs::remove_file(at.path("hold")).unwrap();
    assert_eq!(follow.json_line()["difference"], "the file had other content after the reload");
    assert_eq!(at.run("rollout wait ENV --until clients:100% --wait-for 1s").code, 11);
    assert_eq!([read(&at, FILE), read(&at, "seen")], ["by hand", "[2]"]);
    publish_now(&at, "[3]");
    assert_eq!(follow.json_line(), json!({"version": 3, "result": "applied"}));
    assert_eq!([read(&at, FILE), read(&at, &format!("{FILE}.edited"))], ["[3]", "by hand"]);
    follow.kill();
}

#[test]
fn follow_leaves_nothing_beside_the_file() {
    let (at, mut follow) = following("stateful", &[]);
    publish_now(&at, "[2]");
    assert_eq!(follow.json_line()["result"], "applied");
    assert!(follow.stop(SOON).success());
    let beside =
        || fs::read_dir(at.path("")).unwrap().filter(|it| it.as_ref().unwrap().path().is_file()).count();
    assert_eq!(beside(), 1);

    let refused = start(&at, &["--state-dir", at.path(FILE).join("state").to_str().unwrap()]).finish();
    assert!(refused.0 == 1 && refused.1.contains("cannot use the state directory"), "{refused:?}");
    assert_eq!((read(&at, FILE), beside()), ("[2]".to_owned(), 1));

    let check = r#"grep -v 8 {} || { echo "error: 8 is too many"; echo test failed; false; }"#;
    let state = at.path("state");
    let options = ["--state-dir", state.to_str().unwrap(), "--check", check, "--reload", "! grep 9 {}"];
    let mut follow = start(&at, &options);
    assert_eq!(follow.json_line(), json!({"version": 2, "result": "unchanged"}));
    for (document, reason) in [
        ("[3]", json!(null)),
        ("[8]", json!("the check failed: error: 8 is too many")),
        ("[9]", json!("the reload failed: [9]")),
    ] {
        publish_now(&at, document);
        assert_eq!(follow.json_line()["reason"], reason);
        assert_eq!((read(&at, FILE), beside()), ("[3]".to_owned(), 1));
    }
    follow.wait_says("the check says: test failed");
    follow.kill();
}

#[test]
fn follow_check_without_a_path_judges_the_installed_file() {
    let at = Fixture::staged("installed", "json", "[9]");
    let (file, loaded) = (at.path(FILE), at.path("loaded"));
    let check = format!("! grep 9 {file:?}");
    let reload = format!("cat {file:?} >> {loaded:?}");
    let mut follow = start(&at, &["--check", &check, "--reload", &reload]);
    assert_eq!(follow.json_line()["result"], "rejected");
    assert!(!file.exists());
    for (document, result, left) in
        [("[1]", "applied", "[1]"), ("[99]", "rejected", "[1]"), ("[2]", "applied", "[2]")]
    {
        publish_now(&at, document);
        let report =
            std::iter::repeat_with(|| follow.json_line()).find(|report| report["version"] != 1).unwrap();
        assert_eq!((&report["result"], read(&at, FILE).as_str()), (&json!(result), left), "{report}");
    }
    assert_eq!(read(&at, "loaded"), "[1][2]");
    follow.kill();
}

#[test]
fn follow_keeps_an_edit_until_the_next_version_wherever_it_restarts() {
    let options = ["--keep-edits", "--reload", r#"cp {} "$(dirname {})/loaded""#];
    let (at, mut follow) = following("edited", &options);
    let mut version = 1;
    let mut expected = "[1]".to_owned();
    let mut is_running = true;
    // An edit (e), a publish (p) and both come before and during each time without the command, from ( to ).
    // An edit may also be the next document (n).
    let events = ["", "e", "p", "ep", "np"];
    let lives = events.iter().flat_map(|before| events.map(|during| format!("{before}({during})")));
    let steps: String = lives.collect();
    for (index, step) in steps.char_indices() {
        match step {
            'e' => {
                expected = format!("edit {index}");
                at.write(FILE, &expected);
            }
            'n' => {
                at.write(FILE, format!("[{}]", version + 1));
            }
            'p' => {
                version += 1;
                expected = format!("[{version}]");
                publish_now(&at, &expected);
            }
            '(' => {
                follow.kill();
                is_running = false;
            }
            _ => {
                follow = start(&at, &options);
                is_running = true;
            }
        }
        if is_running && matches!(step, 'p' | ')') {
            assert_eq!(follow.json_line()["version"], version);
            assert_eq!(read(&at, FILE), expected, "after {}", &steps[..=index]);
            assert_eq!(read(&at, "loaded"), format!("[{version}]"), "after {}", &steps[..=index]);
        }
    }
    follow.kill();
}

#[test]
fn follow_judges_a_published_edit_against_the_last_version() {
    for (command, left) in [("--check", "[9]"), ("--reload", "[1]")] {
        let (at, mut follow) = following(&format!("edit{}", &command[1..]), &["--keep-edits", command, HELD]);
        at.write(FILE, "[9]");
        publish_now(&at, "[9]");
        assert_eq!(follow.json_line()["result"], "rejected");
        assert_eq!([read(&at, "seen"), read(&at, FILE)], ["[1][9][1]", left], "{command}");
        follow.kill();
    }
}

#[test]
fn follow_names_the_copy_of_an_edit_from_before_its_first_start() {
    let at = Fixture::staged("first-edit", "json", "[1]");
    at.write(FILE, "by hand");
    let mut follow = start(&at, &["--keep-edits"]);
    let edited = format!("{FILE}.edited");
    follow.wait_says("/edited");
    assert_eq!(follow.json_line()["version"], 1);
    publish_now(&at, "[2]");
    assert_eq!(follow.json_line()["version"], 2);
    assert_eq!([read(&at, FILE), read(&at, &edited)], ["[2]", "by hand"]);
    follow.kill();
}

#[test]
fn follow_reloads_a_rollback_although_an_edit_has_restored_the_file() {
    let (at, mut follow) = following("edited-back", &["--keep-edits", "--reload", HELD]);
    at.write(FILE, "[5]");
    publish_now(&at, "[9]");
    assert_eq!(follow.json_line()["result"], "rejected");
    at.write(FILE, "[1]");
    at.run("rollback ENV --to 1").ok();
    assert_eq!(follow.json_line(), json!({"version": 3, "result": "applied"}));
    assert_eq!(read(&at, "seen"), "[1][9][1][1]");
    assert_eq!(read(&at, &format!("{FILE}.edited")), "[5]");
    follow.kill();
}

#[test]
fn follow_goes_back_to_what_its_check_made_and_saves_what_a_failed_reload_wrote() {
    let reload = "! grep -q 9 {} || { printf + >> {}; false; }";
    let (at, mut follow) =
        following("rewritten", &["--keep-edits", "--check", "printf ! >> {}", "--reload", reload]);
    publish_now(&at, "[9]");
    assert_eq!(follow.json_line()["result"], "rejected");
    let files = ["", ".edited-during-reload"].map(|suffix| read(&at, &format!("{FILE}{suffix}")));
    assert_eq!(files, ["[1]!", "[9]!+"]);
    follow.kill();
}

#[test]
fn follow_leaves_an_edit_from_before_its_start_if_the_old_file_fails_the_check_too() {
    let (at, mut follow) = following("outgrown", &[]);
    assert!(follow.stop(SOON).success());
    at.write(FILE, "by hand");
    let mut follow = start(&at, &["--check", "grep -q hand {}"]);
    assert!(follow.json_line()["reason"].as_str().unwrap().ends_with("it fails with the old file too"));
    assert_eq!(read(&at, FILE), "by hand");
    follow.kill();
}

#[test]
fn follow_takes_the_document_of_a_new_key_without_a_publish() {
    let at = Fixture::empty("rekeyed");
    at.run("flag create ENV banner --format unleash --target web").ok();
    at.run("flag create ENV refund --target till").ok();
    let mut key = at.run("key create ENV --target web").ok();
    at.write("key", &key);
    let [path, key_path] = [FILE, "key"].map(|name| at.path(name).display().to_string());
    let line = ["follow", &at.environment, &path, "--token-file", &key_path];
    let mut follow = Process::start_with(&[("MERIDIAN_ENDPOINTS", at.cluster.solo())], line);
    let flags = || ["banner", "refund"].map(|flag| read(&at, FILE).contains(flag));
    until("the file has the first target", || flags() == [true, false]);

    let old_id = KeyHash::of(key.trim()).id();
    key = at.run("key create ENV --target till").ok();
    at.write("key", &key);
    at.run(&format!("key revoke {old_id}")).ok();
    until("the file has the second target", || flags() == [false, true]);
    follow.kill();
}

#[test]
fn follow_leaves_program_of_its_reload_running() {
    let daemon = r#"cd "$(dirname {})"; while [ -e hold ]; do echo up; printf . >> seen; sleep 0.05; done &"#;
    let (at, mut follow) = following("outlived", &["--reload", daemon]);
    at.write("hold", "");
    publish_now(&at, "[2]");
    assert_eq!(follow.json_line()["result"], "applied");
    assert!(follow.stop(SOON).success());
    let before = read(&at, "seen").len();
    until("the program goes on writing", || read(&at, "seen").len() > before + 5);
}
