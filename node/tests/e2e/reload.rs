//! SIGHUP reloads credentials and a part of the configuration, and never ends a process.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use meridian_model::KeyHash;
use rustix::process::Signal;

use super::support::{
    ManualCluster, Node, OPERATOR_TOKEN, SOON, file, http_get_with, meridian_with, signal, until,
};

/// The response of the HTTP listener. Empty if the node closes the connection.
fn response(node: &Node) -> String {
    let (mut stream, mut text) = (TcpStream::connect(node.listen.http).unwrap(), String::new());
    let request = b"GET /v1/projects/shop/environments/live/config HTTP/1.0\r\n\r\n";
    let _ = stream.write_all(request).and_then(|()| stream.read_to_string(&mut text));
    text
}

#[test]
fn hangup_reloads_lists_and_limits_of_node_and_edge() {
    let mut cluster = ManualCluster::new(1).start();
    let mut edge = cluster.edge(0, &cluster.endpoints(), OPERATOR_TOKEN);
    edge.start_ready();
    for node in [&mut edge, &mut cluster.nodes[0]] {
        let original = fs::read_to_string(&node.config).unwrap();
        let reload = |more: &str| {
            fs::write(&node.config, format!("{original}{more}")).unwrap();
            signal(node.pid(), Signal::HUP);
        };
        reload("[network.http]\ndeny = ['127.0.0.0/8']\n");
        until("the address is denied", || response(node).is_empty());
        reload("[network.http]\ndeny = 'nonsense'\n");
        assert!(node.is_ready() && response(node).is_empty());
        reload("[limits]\npeer_per_s = 1\npeer_burst = 1\ntracked_keys = 2000\n");
        until("the address is limited", || response(node).contains(" 429 "));
        node.wait_says("limits.tracked_keys has changed");
        let log = node.kill_and_read();
        assert!(!log.contains("per_s has changed") && !log.contains("deny has changed"), "{log}");
    }
}

#[test]
fn denied_client_behind_a_proxy_loses_its_stream() {
    let cluster = ManualCluster::seeded(1, "1");
    let node = &cluster.nodes[0];
    let original = fs::read_to_string(&node.config).unwrap();
    let reload = |deny: &str| {
        let lists = format!("[network.http]\nforwarded_from = ['127.0.0.1']\ndeny = [{deny}]\n");
        fs::write(&node.config, format!("{original}{lists}")).unwrap();
        signal(node.pid(), Signal::HUP);
    };
    let open = |client: &str| {
        let mut stream = TcpStream::connect(node.listen.http).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        let headers = format!("authorization: Bearer {OPERATOR_TOKEN}\r\nx-forwarded-for: {client}");
        write!(stream, "GET /v1/projects/shop/environments/live/config/stream HTTP/1.0\r\n{headers}\r\n\r\n")
            .unwrap();
        BufReader::new(stream).lines().map(Result::unwrap)
    };
    reload("'192.0.2.9'");
    until("the node trusts the proxy", || open("192.0.2.9").next().unwrap().contains(" 403 "));
    let [mut denied, mut other] = ["192.0.2.1", "192.0.2.2"].map(open);
    assert!(denied.any(|line| line == "id: 1") && other.any(|line| line == "id: 1"));

    reload("'192.0.2.1'");
    let began = Instant::now();
    denied.for_each(|_| assert!(began.elapsed() < SOON, "the stream goes on"));
    cluster.publish("2").ok();
    assert!(other.any(|line| line == "id: 2"));
}

fn wait_serves(server: &Node, key: &str, document: &str) {
    let (address, authorization) = (server.listen.http.to_string(), format!("authorization: Bearer {key}"));
    let served = || http_get_with(&address, "/v1/projects/shop/environments/live/config", &[&authorization]);
    until(&format!("{address} serves {document}"), || served() == Some((200, document.to_owned())));
}

#[test]
fn edge_and_agent_read_their_credential_again_on_hangup_and_after_a_refusal() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let run = |line: &[&str]| cluster.meridian(line).ok().trim().to_owned();
    let id = |secret: &str| KeyHash::of(secret).id().to_string();
    let mut token = run(&["operator", "create", "edge", "--role", "edge"]);
    let mut key = run(&["key", "create", "shop/live"]);
    let (token_file, key_file) = (file(&token), file(&key));
    let mut edge = cluster.edge(0, &cluster.endpoints(), "TOKEN");
    let setting = format!("token_file = {:?}", token_file.path());
    fs::write(&edge.config, fs::read_to_string(&edge.config).unwrap().replace("token = \"TOKEN\"", &setting))
        .unwrap();
    edge.start_ready();
    let mut agent = cluster.agent(1, &cluster.endpoints(), "");
    agent.arguments.push(format!("--token-file={}", key_file.path().display()));
    agent.start_ready();

    for (document, is_hangup) in [("2", true), ("3", false)] {
        let (old_token, old_key) = (id(&token), id(&key));
        token = run(&["operator", "rotate", &old_token, "--overlap", "1h"]);
        key = run(&["key", "rotate", &old_key, "--overlap", "1h"]);
        fs::write(token_file.path(), &token).unwrap();
        fs::write(key_file.path(), &key).unwrap();
        if is_hangup {
            for server in [&edge, &agent] {
                signal(server.pid(), Signal::HUP);
                server.wait_says("the token is reloaded");
            }
        }
        run(&["operator", "revoke", &old_token]);
        run(&["key", "revoke", &old_key]);
        cluster.publish(document).ok();
        wait_serves(&edge, &key, document);
        wait_serves(&agent, &key, document);
    }

    cluster.nodes[0].kill();
    agent.kill();
    agent.start();
    wait_serves(&agent, &key, "3");
}

#[test]
fn new_token_names_the_expiry_that_it_inherits() {
    let cluster = ManualCluster::seeded(1, "1");
    let admin = cluster.meridian(&["operator", "create", "ann", "--role", "admin", "--expires", "90d"]);
    assert!(!admin.stderr.contains("expires"), "{admin:?}");
    let variables = [("MERIDIAN_ENDPOINTS", &*cluster.endpoints()), ("MERIDIAN_TOKEN", admin.stdout.trim())];
    for line in [&["operator", "create", "edge", "--role", "edge"][..], &["operator", "rotate"]] {
        let made = meridian_with(&variables, line);
        assert!(made.code == 0 && made.stderr.contains("it expires in 90"), "{made:?}");
    }
}
