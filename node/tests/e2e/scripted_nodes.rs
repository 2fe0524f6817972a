//! The operator's commands against scripted nodes: exact output, exit codes, closed pipes and Ctrl-C.

#[allow(dead_code)]
#[path = "../../client/tests/cluster/fake.rs"]
mod fake;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use fake::{Act, Node, closed_port, limited, refused, stale};
use meridian_client::Endpoint;
use meridian_ctl::exit;
use tonic::{Code, Status};

use crate::support::{LAPSE, command, patience};

/// `meridian LINE` at this endpoint.
fn meridian(endpoint: &Endpoint, line: &str) -> Command {
    let mut command = command();
    command.env("MERIDIAN_ENDPOINTS", endpoint.to_string()).env("MERIDIAN_TOKEN", "t");
    command.args(line.split(' ')).envs(patience());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs the command to its end and asserts its exit code.
#[track_caller]
fn exits_with(code: u8, endpoint: &Endpoint, line: &str) -> Output {
    let output = meridian(endpoint, line).spawn().unwrap().wait_with_output().unwrap();
    assert_exit(&output, code);
    output
}

/// Starts a command that ends only at its deadline. A test starts all of them first, so that their deadlines overlap.
fn start_lapsing(endpoint: &Endpoint, line: &str) -> Child {
    meridian(endpoint, line).args(["--deadline", LAPSE]).stdin(Stdio::null()).spawn().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

#[track_caller]
fn assert_exit(output: &Output, code: u8) {
    assert_eq!(output.status.code(), Some(code.into()), "stderr: {}", text(&output.stderr));
}

#[tokio::test]
async fn get_prints_the_document_alone() {
    let node = Node::start(Act::Serve).await;
    node.serves(1, vec![b'x'; 5 << 20]);
    let output = exits_with(exit::OK, &node.endpoint, "get shop/live");
    assert_eq!(output.stdout, vec![b'x'; 5 << 20]);
    assert_eq!(text(&output.stderr), "hint: to publish a changed copy, add --expect-version 1\n");
}

#[tokio::test]
async fn closed_pipe_exits_with_success() {
    let node = Node::start(Act::Serve).await;
    node.serves(1, vec![b'x'; 5 << 20]);
    for line in ["get shop/live", "get shop/live --output json"] {
        let mut child = meridian(&node.endpoint, line).spawn().unwrap();
        let mut first = [0; 10];
        let mut stdout = child.stdout.take().unwrap();
        stdout.read_exact(&mut first).unwrap();
        drop(stdout);
        let output = child.wait_with_output().unwrap();
        assert_exit(&output, exit::OK);
        assert!(!text(&output.stderr).contains("error"), "{}", text(&output.stderr));
    }
}

#[tokio::test]
async fn each_failure_has_its_exit_code() {
    let publish = "publish shop/live - --format json";
    let mut running = Vec::new();
    for (act, line, code) in [
        (Act::Serve, "get shop", exit::USAGE),
        (Act::Say(Status::not_found("no such environment")), "get shop/live", exit::NOT_FOUND),
        (Act::Say(Status::unauthenticated("no token")), "status", exit::NOT_ALLOWED),
        (Act::Say(Status::permission_denied("not yours")), "status", exit::NOT_ALLOWED),
        (Act::Say(Status::already_exists("shop exists")), "project create shop", exit::FAILED),
        (Act::Follow(None), publish, exit::UNAVAILABLE),
        (Act::Hang, publish, exit::OUTCOME_UNKNOWN),
        (Act::Serve, "publish shop/live absent.json --format json", exit::FAILED),
        (Act::Serve, publish, exit::OK),
        (Act::Say(stale(4)), "get shop/live --max-staleness 1s", exit::STALE),
        (Act::Hang, "member promote 4 5", exit::OUTCOME_UNKNOWN),
        (Act::Hang, "leader transfer", exit::OUTCOME_UNKNOWN),
        (Act::Hang, "placement set a,b", exit::UNAVAILABLE),
        // The scripted status has no nodes, so none leads and none is drained.
        (Act::Serve, "leader show", exit::UNHEALTHY),
        (Act::Serve, "drain 1 --timeout 400ms", exit::NOT_IN_TIME),
        (Act::Serve, "drain 1 --no-wait", exit::OK),
        (Act::Serve, "placement set a,b", exit::OK),
        (Act::Serve, "member remove 4 --dry-run", exit::OK),
        (Act::Serve, "journal", exit::OK),
        (Act::Serve, "outcome 00000000-0000-4000-8000-000000000001", exit::OK),
        (Act::Serve, "whoami", exit::OK),
        (Act::Serve, "operator list", exit::OK),
        (Act::Serve, "operator revoke 9f86d081884c7d65", exit::OK),
        (Act::Say(refused(Code::NotFound, "unknown-operator")), "operator rotate", exit::NOT_FOUND),
        (Act::Hang, "operator create ci --role reader", exit::OUTCOME_UNKNOWN),
        (Act::Hang, "key rotate 9f86d081884c7d65", exit::OUTCOME_UNKNOWN),
        (Act::Serve, "limit set shop --rate 5 --burst 5", exit::OK),
        (Act::Serve, "limit clear --key 9f86d081884c7d65", exit::OK),
        (Act::Serve, "limit show shop", exit::OK),
        (Act::Say(limited("LIMIT_KEY", Duration::from_secs(60))), "limit show --deadline 50s", exit::BUSY),
    ] {
        let lapses = [exit::UNAVAILABLE, exit::OUTCOME_UNKNOWN, exit::STALE].contains(&code);
        let node = Node::start(act).await;
        let child = if lapses {
            start_lapsing(&node.endpoint, line)
        } else {
            meridian(&node.endpoint, line).stdin(Stdio::null()).spawn().unwrap()
        };
        running.push((node, child, code));
    }
    for (_node, child, code) in running {
        let output = child.wait_with_output().unwrap();
        assert_exit(&output, code);
        assert_eq!(text(&output.stderr).contains("error: "), code != exit::OK, "{}", text(&output.stderr));
        assert_eq!(output.stdout.is_empty(), code != exit::OK, "{}", text(&output.stdout));
    }
    let output = exits_with(exit::UNAVAILABLE, &closed_port().await, "project list");
    assert!(text(&output.stderr).contains("\nhint: "), "{}", text(&output.stderr));
}

#[tokio::test]
async fn json_error_is_one_line() {
    let node = Node::start(Act::Say(Status::not_found("no such environment"))).await;
    let output = exits_with(exit::NOT_FOUND, &node.endpoint, "get shop/live --output json");
    let error: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(error["error"]["code"], "not_found");
    assert_eq!(error["error"]["message"], "no such environment");
    assert_eq!(text(&output.stderr).lines().count(), 1);
}

#[tokio::test]
async fn status_unhealthy_sets_exit_code() {
    let node = Node::start(Act::Serve).await;
    for (line, code) in [
        ("status", exit::OK),
        ("status --check", exit::UNHEALTHY),
        ("status --wait healthy --timeout 500ms", exit::NOT_IN_TIME),
    ] {
        let output = exits_with(code, &node.endpoint, line);
        assert!(text(&output.stdout).contains("answered by node"), "{}", text(&output.stdout));
        assert!(output.stderr.is_empty(), "{}", text(&output.stderr));
    }
    node.will(Act::Say(Status::permission_denied("not yours")));
    exits_with(exit::NOT_ALLOWED, &node.endpoint, "status --wait healthy --timeout 20s");
    let closed_port = closed_port().await;
    let output = exits_with(exit::UNAVAILABLE, &closed_port, "status");
    assert!(text(&output.stderr).contains(&closed_port.to_string()), "{}", text(&output.stderr));
}

#[tokio::test]
async fn unknown_outcome_hints_at_lookup() {
    let node = Node::start(Act::Hang).await;
    let output = exits_with(
        exit::OUTCOME_UNKNOWN,
        &node.endpoint,
        &format!("project create shop --output json --deadline {LAPSE}"),
    );
    let error: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
    let id = error["error"]["request_id"].as_str().unwrap();
    let hint = error["error"]["hint"].as_str().unwrap();
    assert!(hint.contains(&format!("`meridian outcome {id}`")), "{hint}");
}

#[tokio::test]
async fn publish_reads_stdin() {
    let node = Node::start(Act::Serve).await;
    let mut child =
        meridian(&node.endpoint, "publish shop/live - --format json --output json").spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"{}").unwrap();
    let output = child.wait_with_output().unwrap();
    assert_exit(&output, exit::OK);
    let published: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(published["version"], 1);
    assert_eq!(node.asked().len(), 1);
}

#[tokio::test]
async fn new_secret_is_printed_once_on_stdout() {
    let mut unanswered = Vec::new();
    for (line, start) in [
        ("key create shop/live --label web --expires 90d", "secret-"),
        ("key rotate 9f86d081884c7d65 --overlap 1w", "secret-"),
        ("operator create ci --role publisher --project shop,web --expires 90d", "op-"),
        ("operator rotate", "op-"),
    ] {
        let node = Node::start(Act::Serve).await;
        let shown = exits_with(exit::OK, &node.endpoint, line);
        let secret = text(&shown.stdout).strip_suffix('\n').unwrap();
        assert!(secret.starts_with(start) && secret.len() == start.len() + 32, "{line}: {secret}");
        let note = text(&shown.stderr);
        assert!(note.contains("shown this once") && !note.contains(secret), "{note}");
        assert!(node.asked().iter().any(|asked| !asked.request_id.is_empty()), "{line}");

        let json = exits_with(exit::OK, &node.endpoint, &format!("{line} --output json"));
        let json: serde_json::Value = serde_json::from_slice(&json.stdout).unwrap();
        let wanted = json.get("secret").or(json.get("token")).and_then(|wanted| wanted.as_str()).unwrap();
        assert!(wanted.starts_with(start) && wanted != secret, "{line}: made anew");

        node.will(Act::Hang);
        unanswered.push((start_lapsing(&node.endpoint, line), node));
    }
    for (child, _node) in unanswered {
        let lost = child.wait_with_output().unwrap();
        assert_exit(&lost, exit::OUTCOME_UNKNOWN);
        assert!(text(&lost.stderr).contains("is lost"), "{}", text(&lost.stderr));
    }
}

#[tokio::test]
async fn busy_error_reports_retry_after() {
    let node = Node::start(Act::Say(limited("LIMIT_PROJECT", Duration::from_secs(60)))).await;
    let shown = exits_with(exit::BUSY, &node.endpoint, "get shop/live --output json --deadline 50s");
    let error: serde_json::Value = serde_json::from_slice(&shown.stderr).unwrap();
    let wait = error["error"]["retry_after_ms"].as_u64().unwrap();
    assert!((50_000..=60_001).contains(&wait), "{error}");
    assert_eq!(node.asked().len(), 1);
}

#[tokio::test]
async fn tls_flags_are_files() {
    let node = Node::start(Act::Serve).await;
    for (line, code, wanted) in [
        ("status --ca absent.pem", exit::USAGE, "CA certificate cannot be used: cannot read absent.pem"),
        ("status --ca Cargo.toml", exit::USAGE, "it holds no certificate"),
        ("status --client-key Cargo.toml", exit::USAGE, "--client-certificate"),
        ("status --client-certificate Cargo.toml", exit::USAGE, "--client-key"),
        ("status --server-name a/b", exit::USAGE, "neither a DNS name nor an IP address"),
        ("status --server-name node.test", exit::UNAVAILABLE, "does not speak TLS at this port"),
    ] {
        let shown = exits_with(code, &node.endpoint, line);
        assert!(text(&shown.stderr).contains(wanted), "{line}: {}", text(&shown.stderr));
    }
    let unset = ["MERIDIAN_CA", "MERIDIAN_CLIENT_CERTIFICATE", "MERIDIAN_CLIENT_KEY", "MERIDIAN_SERVER_NAME"];
    let mut command = meridian(&node.endpoint, "status");
    let shown = command.envs(unset.map(|name| (name, ""))).spawn().unwrap().wait_with_output().unwrap();
    assert_exit(&shown, exit::OK);
}

#[tokio::test]
async fn watch_counts_and_reconnects() {
    let node = Node::start(Act::Serve).await;
    node.pushes(&[1, 2]);
    node.pushes(&[2, 3]);
    let output = exits_with(exit::OK, &node.endpoint, "watch shop/live --count 3 --output json");
    let lines =
        text(&output.stdout).lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    assert_eq!(lines.map(|line| line["version"].as_u64().unwrap()).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(node.since(), [0, 2]);
}

#[tokio::test]
async fn watch_interrupted_exits_with_success() {
    let node = Node::start(Act::Serve).await;
    let _stream = node.pushes(&[1]);
    let mut child: Child = meridian(&node.endpoint, "watch shop/live").spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("version 1 "), "{line}");
    let interrupted = Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap();
    assert!(interrupted.success());
    assert_exit(&child.wait_with_output().unwrap(), exit::OK);
}

#[tokio::test]
async fn watch_without_nodes_is_unavailable() {
    let output =
        exits_with(exit::UNAVAILABLE, &closed_port().await, &format!("watch shop/live --deadline {LAPSE}"));
    assert!(text(&output.stderr).contains("cannot connect"), "{}", text(&output.stderr));
}
