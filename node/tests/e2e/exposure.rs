//! A node that faces the internet offers no operator API there, and holds no certificate of a voter.

use std::path::Path;

use crate::support::{
    JOIN_TOKEN, LAPSE, ManualCluster, Node, OPERATOR_TOKEN, http_exchange, meridian, reserve_ports, until,
};

#[test]
fn sdk_listener_serves_reads_and_refuses_operators_and_edges() {
    let ports = reserve_ports(1);
    let public = ports.of_region(0).grpc.to_string();
    let cluster = ManualCluster::new(1).start_with(&[("MERIDIAN_LISTEN__SDK_GRPC", &public)]);
    cluster.seed_release("1");
    let ask = |line: &[&str]| cluster.meridian(&[line, &["--endpoints", &public]].concat());
    assert_eq!(ask(&["get", "shop/live"]).ok(), "1");
    until("the port reports ready", || ask(&["health"]).code == 0);
    ask(&["project", "create", "other", "--deadline", LAPSE]).fails(7, &["serves only SDKs", "listen.grpc"]);
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok();
    let mut edge = cluster.edge(0, &public, token.trim());
    edge.start();
    edge.wait_unready("serves only SDKs");
}

#[test]
fn http_read_with_consistency_requirement_is_not_cacheable() {
    let cluster = ManualCluster::seeded(1, "1");
    let (address, token) =
        (cluster.nodes[0].listen.http.to_string(), format!("authorization: Bearer {OPERATOR_TOKEN}"));
    for (header, cache_control) in [("accept: */*", "private"), ("meridian-at-least-version: 1", "no-store")]
    {
        let request = "GET /v1/projects/shop/environments/live/config";
        let response = http_exchange(&address, request, &[&token, header], "").unwrap();
        assert!(
            response.contains(" 200 ") && response.contains(&format!("cache-control: {cache_control}")),
            "{response}"
        );
    }
}

#[test]
fn hidden_names_need_a_token_that_may_read_them() {
    const HIDDEN: [(&str, &str); 1] = [("MERIDIAN_AUTH__HIDE_NAMES", "true")];
    let cluster = ManualCluster::new(1).start_with(&HIDDEN);
    cluster.seed_release("1");
    cluster.meridian(&["project", "create", "blog"]).ok();
    let create =
        |line: &[&str]| cluster.meridian(&[&["operator", "create"], line].concat()).ok().trim().to_owned();
    let of_shop = create(&["ann", "--role", "reader", "--project", "shop"]);
    let of_blog = create(&["bob", "--role", "admin", "--project", "blog"]);

    let admin = cluster.nodes[0].listen.admin.to_string();
    for request in ["GET /slo", "GET /metrics"] {
        let names_shop = |token: &str| {
            let header = format!("authorization: Bearer {token}");
            let headers = if token.is_empty() { "accept: */*" } else { &header };
            let response = http_exchange(&admin, request, &[headers], "").unwrap();
            assert!(response.contains(" 200 ") && response.contains("\"reads\""), "{response}");
            response.contains("shop")
        };
        until("the project is among the busiest", || {
            cluster.meridian(&["get", "shop/live"]).ok();
            names_shop(OPERATOR_TOKEN)
        });
        let named = [&of_shop, &of_blog, "unknown", ""].map(names_shop);
        assert_eq!(named, [true, false, false, false], "{request}");
    }
    assert!(cluster.meridian(&["slo", "--output", "json"]).ok().contains("shop"));

    let ann = cluster.meridian(&["whoami", "--token", &of_shop, "--output", "json"]).ok();
    let ann: serde_json::Value = serde_json::from_str(&ann).unwrap();
    let refused = cluster.meridian(&["operator", "revoke", ann["id"].as_str().unwrap(), "--token", &of_blog]);
    assert!(
        refused.stderr.contains("may not read") && !refused.stderr.contains("shop"),
        "{}",
        refused.stderr
    );

    let upstream = cluster.nodes[0].listen.grpc.to_string();
    let mut edge = cluster.edge(0, &upstream, &create(&["edge", "--role", "edge"]));
    edge.start_with(&HIDDEN);
    edge.wait_ready();
    let names_upstream = |token: &str| {
        let refused = edge.meridian(&["project", "list", "--token", token]);
        assert!(refused.stderr.contains("this is an edge"), "{}", refused.stderr);
        refused.stderr.contains(&upstream)
    };
    assert_eq!([&of_shop, "unknown"].map(names_upstream), [true, false]);
}

/// Starts a node that trusts both authorities, with a certificate from one of them.
fn start(node: &mut Node, directory: &Path, authority: &str) {
    let path = |file: &str| directory.join(file).display().to_string();
    let own = path(&format!("{authority}/node-{}", node.id));
    node.start_with(&[
        ("MERIDIAN_PEER_TLS__CERTIFICATE_FILE", &format!("{own}/peer.pem")),
        ("MERIDIAN_PEER_TLS__KEY_FILE", &format!("{own}/peer-key.pem")),
        ("MERIDIAN_PEER_TLS__CA_FILE", &path("voters/ca.pem")),
        ("MERIDIAN_PEER_TLS__LEARNER_CA_FILE", &path("learners/ca.pem")),
    ]);
}

#[test]
fn node_with_learner_certificate_serves_and_gets_no_vote() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for authority in ["voters", "learners"] {
        let into = format!("--dir={}", directory.join(authority).display());
        meridian(&["cert", "dev", &into, "--cluster-id=acme", "--node=1=a", "--node=2=b", "--node=3=c"]).ok();
    }
    let mut cluster = ManualCluster::new(1);
    start(&mut cluster.nodes[0], directory, "voters");
    cluster.nodes[0].wait_ready();
    cluster.seed_release("1");

    let mut learner = cluster.joiner(0, "r2", "learner", JOIN_TOKEN);
    start(&mut learner, directory, "learners");
    learner.wait_ready();
    learner.wait_serves("1");
    let promote = || cluster.meridian(&["member", "promote", "2", "--force"]);
    promote().fails(1, &["node 2", "learner_ca_file"]);

    let mut candidate = cluster.joiner(1, "r3", "voter", JOIN_TOKEN);
    start(&mut candidate, directory, "learners");
    let (code, said) = candidate.end();
    assert!(code == 2 && said.contains("role = \"learner\""), "{code}: {said}");

    learner.kill();
    start(&mut learner, directory, "voters");
    learner.wait_ready();
    cluster.wait_healthy();
    promote().ok();
}
