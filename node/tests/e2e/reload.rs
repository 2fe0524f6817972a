//! SIGHUP reloads a part of the configuration, and never ends a process.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use rustix::process::Signal;

use super::support::{ManualCluster, Node, OPERATOR_TOKEN, signal, until};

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
        let log = node.kill_and_read();
        assert!(log.contains("limits.tracked_keys has changed"), "{log}");
        assert!(!log.contains("per_s has changed") && !log.contains("deny has changed"), "{log}");
    }
}
