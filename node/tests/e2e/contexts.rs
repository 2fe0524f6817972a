//! Contexts, token files, and the ban on plaintext.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Cluster, CommandOutput, Process, file, meridian_with, shared};

/// A user with a configuration directory of its own.
struct User(TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run_with(&self, variables: &[(&str, &str)], line: &[&str]) -> CommandOutput {
        meridian_with(&[&[("XDG_CONFIG_HOME", self.0.path().to_str().unwrap())], variables].concat(), line)
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.run_with(&[], &line.split_whitespace().collect::<Vec<_>>())
    }

    fn set(&self, name: &str, cluster: &Cluster, option: &str, value: &str) {
        self.run_with(&[], &["context", "set", name, "--endpoints", &url(cluster), option, value]).ok();
    }
}

fn url(cluster: &Cluster) -> String {
    format!("http://{}", cluster.solo().trim_start_matches("http://"))
}

fn reader(name: &str) -> Value {
    shared().meridian(&["operator", "create", name, "--role", "reader", "--output", "json"]).json()
}

fn token(operator: &Value) -> &str {
    operator["token"].as_str().unwrap()
}

#[test]
fn context_is_stored_selected_and_removed() {
    let user = User::new();
    let ann = reader("context-ann");
    user.set("prod", shared(), "--token", token(&ann));
    let stored = user.path("meridian/contexts/prod.token");
    assert_eq!(fs::metadata(&stored).unwrap().permissions().mode() & 0o777, 0o600);
    let listed = user.run("context list --output json").json();
    assert_eq!(listed["contexts"][0]["selected"], false);
    assert_eq!(listed["contexts"][0]["endpoints"], json!([url(shared())]));
    assert!(!listed.to_string().contains(token(&ann)));
    user.run("whoami --context prod").says(&["context-ann"]);
    user.run_with(&[("MERIDIAN_CONTEXT", "prod")], &["whoami"]).says(&["context-ann"]);

    user.run("context use prod").ok();
    user.run_with(&[("MERIDIAN_CONTEXT", "")], &["whoami"]).says(&["context-ann"]);
    user.run("health").says(&["is ready"]);
    let bob = reader("context-bob");
    user.run_with(&[("MERIDIAN_TOKEN", token(&bob))], &["whoami"]).says(&["context-bob"]);
    let saved = file(format!("\u{feff}{}\r\n", token(&bob)));
    let line = ["whoami", "--token-file", saved.path().to_str().unwrap()];
    user.run_with(&[("MERIDIAN_TOKEN", token(&ann))], &line).says(&["context-bob"]);

    user.run("context remove prod").ok();
    assert!(!stored.exists() && !user.path("meridian/selected-context").exists());
    user.run("whoami --context prod").fails(1, &["no context prod", "meridian context list"]);
}

#[test]
fn context_token_stays_with_its_endpoints() {
    let user = User::new();
    let other = Cluster::start(&["--regions", "solo"]);
    // The other cluster would accept this token, so a command that sends it there succeeds.
    user.set("prod", shared(), "--token", &other.operator_token);
    user.run("context use prod").ok();
    user.run(&format!("whoami --endpoints {}", url(&other))).fails(6, &["send an operator token"]);
    user.run_with(&[("MERIDIAN_ENDPOINTS", &url(&other))], &["whoami"]).fails(6, &["send an operator token"]);
    user.run(&format!("whoami --context prod --endpoints {}", url(&other)))
        .fails(6, &["not in context prod"]);

    // The same node is not its own without TLS.
    let secure = url(&other).replace("http://", "https://");
    user.run(&format!("context set tls --endpoints {secure} --token {}", other.operator_token)).ok();
    user.run(&format!("whoami --context tls --endpoints {}", url(&other))).fails(6, &["not in context tls"]);

    user.set("other", &other, "--token", &other.operator_token);
    user.run(&format!("whoami --context other --endpoints {}", url(&other))).says(&["admin"]);
    let cache = user.path("cache");
    user.run(&format!("agent --context other --base-port 0 --cache-dir {}", cache.display()))
        .fails(2, &["MERIDIAN_SDK_KEY"]);
}

#[test]
fn unusable_context_names_the_cause() {
    let user = User::new();
    user.run("context set prod").fails(2, &["--endpoints"]);
    user.run(&format!("context set ../prod --endpoints {}", url(shared())))
        .fails(2, &["cannot name a context"]);
    let bare = url(shared()).replace("http://", "");
    user.run(&format!("context set prod --endpoints {bare}")).fails(1, &["has no scheme"]);
    user.run("context use prod").fails(1, &["no context prod"]);
    let inner = format!("'{}' whoami --context prod", env!("CARGO_BIN_EXE_meridian"));
    for (command, cause) in
        [("exit 3", "status: 3"), ("true", "no token"), (&inner, "inside a token command")]
    {
        user.set("prod", shared(), "--token-command", command);
        user.run("whoami --context prod").fails(6, &[cause]);
    }
    user.run("context use prod").ok();
    fs::write(user.path("meridian/contexts/prod.toml"), "token = \"op-secret\"\n").unwrap();
    let said = user.run("whoami").fails(1, &["prod.toml", "unknown field `token`"]);
    assert!(!said.contains("op-secret"), "{said}");
    user.run("context list").ok();
    user.run("context remove prod").ok();
}

#[test]
fn waiting_commands_take_a_new_token() {
    let cluster = shared();
    let environment = cluster.environment("context-renewal");
    let publish = |content: &str| {
        let document = file(content);
        cluster
            .meridian(&["publish", &environment, document.path().to_str().unwrap(), "--format", "json"])
            .ok();
    };
    publish(r#"{"n":1}"#);
    let user = User::new();
    let old = reader("context-old");
    let path = user.path("token");
    fs::write(&path, token(&old)).unwrap();
    user.set("file", cluster, "--token-file", path.to_str().unwrap());
    user.set("command", cluster, "--token-command", &format!("cat '{}'", path.display()));
    let home = [("XDG_CONFIG_HOME", user.0.path().to_str().unwrap())];
    let mut watches = ["file", "command"].map(|name| {
        Process::start_with(&home, ["watch", &environment, "--context", name, "--output", "json"])
    });
    let mut audit = Process::start_with(&home, ["audit", "tail", "--follow", "--context", "file"]);
    audit.line().unwrap();
    for watch in &mut watches {
        assert_eq!(watch.json_line()["version"], 1);
    }

    let new = reader("context-new");
    fs::write(&path, token(&new)).unwrap();
    cluster.meridian(&["operator", "revoke", old["id"].as_str().unwrap()]).ok();
    publish(r#"{"n":2}"#);
    for watch in &mut watches {
        assert_eq!(watch.json_line()["version"], 2);
    }
    cluster.environment("context-later");
    while !audit.line().unwrap().contains("context-later") {}

    // The source has no further token.
    cluster.meridian(&["operator", "revoke", new["id"].as_str().unwrap()]).ok();
    for watch in watches {
        assert_eq!(watch.finish().0, 6);
    }
}

#[test]
fn require_tls_sends_no_plaintext() {
    let cluster = shared();
    let bare = url(cluster).replace("http://", "");
    let run = |endpoint: &str, required: &str| {
        let variables = [("MERIDIAN_TOKEN", &*cluster.operator_token), ("MERIDIAN_REQUIRE_TLS", required)];
        meridian_with(&variables, &["whoami", "--endpoints", endpoint])
    };
    run(&bare, "").ok();
    run(&bare, "0").ok();
    run(&bare, "1").fails(7, &[]);
    run(&url(cluster), "true").fails(1, &["--require-tls forbids"]);
}
