//! Tests the binary, from a directory outside the checkout. Building these tests also builds it for the scenarios of CI.
//! Tests that need root or the daemon print SKIPPED without them.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use meridian_testing::{Timers, skip};
use serde_json::Value;
use tempfile::TempDir;

const CHAOS: &str = env!("CARGO_BIN_EXE_meridian-chaos");

const CALM: &str = r#"
about = "No fault."
round_s = 8
regions = [{ name = "a", nodes = 1 }, { name = "b", nodes = 2 }]
load = { reads_per_s = 5, publishes_per_s = 1, watches = 0 }
faults = []
"#;

/// A user's directory.
struct Home(TempDir);

struct Ran {
    code: i32,
    /// stdout and stderr.
    said: String,
}

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    fn script(&self, name: &str, text: &str) {
        fs::set_permissions(self.write(name, text), fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn chaos(&self, words: &[&str]) -> Ran {
        let output = Command::new(CHAOS).args(words).current_dir(&self.0).output().unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        Ran { code: output.status.code().unwrap(), said }
    }

    /// Runs [`CALM`] with more lines, from another directory than the scenario's.
    fn run(&self, binary: &str, more: &str) -> Ran {
        self.write("own/calm.toml", &format!("{CALM}{more}"));
        self.chaos(&["run", "--binary", binary, "--scenario", "own/calm.toml", "--report", "out"])
    }
}

impl Ran {
    #[track_caller]
    fn expect(&self, code: i32, part: &str) {
        assert!(self.code == code && self.said.contains(part), "{}: {}", self.code, self.said);
    }

    fn is_skipped(&self) -> bool {
        let is_skipped = self.code == 2 && self.said.starts_with("SKIPPED: run:");
        if is_skipped {
            skip(self.said.trim_start_matches("SKIPPED: ").trim_end());
        }
        is_skipped
    }
}

/// `cargo test --workspace` builds it.
fn daemon() -> Option<String> {
    let daemon = Path::new(CHAOS).with_file_name("meridian");
    if !daemon.exists() {
        skip(&format!("{} is not built", daemon.display()));
    }
    daemon.exists().then(|| daemon.display().to_string())
}

#[test]
fn check_without_recording_is_inconclusive() {
    Home::new().chaos(&["check", "nothing"]).expect(2, "nothing/history.jsonl");
}

#[test]
fn scenarios_are_listed_and_copied_without_overwriting() {
    let home = Home::new();
    let listed: Vec<Value> = serde_json::from_str(&home.chaos(&["list", "--output", "json"]).said).unwrap();
    let text = home.chaos(&["list"]).said;
    let first: Vec<_> = text.lines().map_while(|line| line.split_whitespace().next()).collect();
    assert_eq!(first, ["kill-switch", "region-loss", "random", "ci"]);
    assert!(listed.iter().any(|row| row["name"] == "smoke"));
    assert!(listed.iter().all(|row| text.split_whitespace().any(|word| row["name"] == word)), "{text}");
    home.chaos(&["copy", "sdks", "own"]).expect(0, "--scenario own/sdks.toml");
    assert!(home.read("own/sdks/application.py").contains("class Statsig"));
    home.write("own/sdks.toml", "mine");
    home.chaos(&["copy", "sdks", "own"]).expect(64, "name another directory");
    assert_eq!(home.read("own/sdks.toml"), "mine");
}

#[test]
fn wrong_command_gives_64_and_replaces_earlier_reports() {
    for (words, said) in [
        (&["--scenario", "cl"][..], "or one of kill-switch, "),
        (&["--scenario", "none.toml"], "cannot read none.toml"),
        (&["--binary", "none"], "give --binary the path"),
        (&["--duration", "soon"], "write a number and s, m or h"),
        (&["--sed", "1"], "--seed"),
    ] {
        let home = Home::new();
        let reports =
            ["report.json", "report.html", "junit.xml", "summary.md"].map(|name| format!("out/{name}"));
        reports.iter().for_each(|name| _ = home.write(name, "PASS"));
        home.write("out/history.jsonl", "earlier");
        let chart = home.write("out/timeline.svg", "earlier");
        home.chaos(&[&["run"], words, &["--report", "out"]].concat()).expect(64, said);
        assert!(reports.iter().all(|name| home.read(name).contains(said)), "{words:?}");
        assert!(home.read("out/junit.xml").contains("errors=\"1\""));
        assert!(!chart.exists());
        assert_eq!(home.read("out/history.previous.jsonl"), "earlier");
        assert_eq!(home.chaos(&["check", "out"]).code, 2);
    }
    Home::new().chaos(&["--help"]).expect(0, "64 wrong command");
}

#[test]
fn unusable_application_or_document_is_refused_before_the_run() {
    let home = Home::new();
    home.write("own/plain", "#!/bin/sh\n");
    home.script("own/windows", "#!/bin/sh\r\n");
    let application = |command: &str| format!("applications = [{{ region = 'a', command = {command} }}]");
    for (more, said) in [
        (application("['no-such-program']"), "not on PATH, which sudo resets"),
        (application("'./none --fast'"), "own/none: write a path"),
        (application("['./plain']"), "chmod +x"),
        (application("['./windows']"), "Windows line ends"),
        ("document = 'none.json'".to_owned(), "own/none.json"),
        ("document = { file = 'plain', format = 'yaml' }".to_owned(), "json, statsig, flagd"),
        ("settings.data_dir = '/'".to_owned(), "because the harness"),
    ] {
        home.run("/bin/false", &more).expect(64, said);
    }
}

#[test]
fn unknown_setting_is_refused_in_the_words_of_the_daemon() {
    let Some(daemon) = daemon() else { return };
    Home::new().run(&daemon, "settings.limits.straems = 5").expect(64, "limits.straems (from ./calm.toml)");
}

#[test]
fn missing_sdks_skip_the_run_with_the_line_that_installs_them() {
    let home = Home::new();
    let ran = home.chaos(&["run", "--binary", "/bin/false", "--scenario", "sdks", "--python", "/bin/false"]);
    ran.expect(2, "pip install statsig-python-core==");
    assert!(home.read("target/chaos/sdks/junit.xml").contains("<error "));
}

#[test]
fn daemon_that_does_not_start_fails_the_run() {
    let home = Home::new();
    // Its exit code is that of a wrong configuration, but the settings are not the cause.
    home.script("broken", "#!/bin/sh\necho 'broken build' >&2\nexit 2\n");
    let ran = home.run("broken", "settings.limits.streams = 5");
    if ran.is_skipped() {
        return;
    }
    ran.expect(1, "broken build");
    fs::remove_file(home.0.path().join("out/junit.xml")).unwrap();
    home.chaos(&["check", "out"]).expect(1, "the cluster did not come up");
    assert!(home.read("out/junit.xml").contains("failures=\"1\""));
    assert!(home.read("out/summary.md").contains("broken build"));
}

#[test]
fn applications_get_the_document_and_are_judged_by_their_end() {
    let Some(daemon) = daemon() else { return };
    let home = Home::new();
    home.write("own/shop.json", r#"{"colour": "teal"}"#);
    let until_end = r#"until [ -e "$CHAOS_END_FILE" ]; do sleep 0.2; done"#;
    let get =
        format!(r#"MERIDIAN_DEADLINE=120s MERIDIAN_ATTEMPT_TIMEOUT=30s "{daemon}" get "$CHAOS_ENVIRONMENT""#);
    let Timers { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms } =
        Timers::NO_ELECTIONS;
    let more = format!(
        r#"
settings.raft.heartbeat_interval_ms = {heartbeat_interval_ms}
settings.raft.election_timeout_min_ms = {election_timeout_min_ms}
settings.raft.election_timeout_max_ms = {election_timeout_max_ms}
settings.limits.shed_fetches_after_ms = 0
settings.limits.streams = 77
document = "shop.json"
applications = [
    {{ region = "b", name = "reader", command = '{until_end}; getent ahosts "$CHAOS_HOST"; {get}' }},
    {{ region = "b", name = "observer", observes = true, command = 'until [ -e "$CHAOS_END_FILE" ]; do {get} | tr -d "\n"; echo; sleep 0.3; done' }},
    {{ region = "a", name = "early", command = "sleep 600 & echo bye" }},
    {{ region = "a", name = "missing", command = "no-such-program" }},
    {{ region = "a", name = "deaf", command = "trap '' TERM; setsid sleep 600 & sleep 600" }},
]"#
    );
    let ran = home.run(&daemon, &more);
    if ran.is_skipped() {
        return;
    }
    for part in [
        "kept        the application reader runs to the end",
        "kept        the application observer gets no wrong value",
        "kept        the application observer sees each change in time",
        "BROKEN      the application early runs to the end",
        "did not find a program",
        "the harness killed it",
    ] {
        ran.expect(1, part);
    }
    assert!(home.read("out/a-1.toml").contains("streams = 77"));
    let read = home.read("out/application.reader.log");
    assert!(
        [r#"{"colour": "teal"}"#, "10.77.0.3", "10.77.0.4"].iter().all(|part| read.contains(part)),
        "{read}"
    );
    // Otherwise the checks would expect deliveries from watches that have stopped.
    let history = home.read("out/history.jsonl");
    let mut events = history.lines().rev().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let [end, last] = ["end", "application_exit"].map(|kind| events.next().unwrap()[kind]["at_us"].as_u64());
    assert!(end.unwrap() < last.unwrap());
    // A process that is left would still have the scenario's directory as its own.
    let directories =
        fs::read_dir("/proc").unwrap().filter_map(|it| fs::read_link(it.ok()?.path().join("cwd")).ok());
    assert_eq!(directories.filter(|dir| dir.starts_with(&home.0)).count(), 0);
}
