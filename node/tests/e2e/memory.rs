//! What running processes hold of their releases, and a budget that is too small.

use serde_json::{Value, json};

use super::support::{ManualCluster, Node, file, http_get_with, until};

fn document(number: usize, bytes: usize) -> String {
    json!({"cart": true, "number": number, "text": "x".repeat(bytes)}).to_string()
}

fn new_key(cluster: &ManualCluster, environment: &str) -> String {
    cluster.meridian(&["key", "create", &format!("shop/{environment}")]).ok().trim().to_owned()
}

fn download(server: &Node, environment: &str, key: &str) -> String {
    let path = format!("/v1/projects/shop/environments/{environment}/config");
    let authorization = format!("authorization: Bearer {key}");
    let (status, body) = http_get_with(&server.listen.http.to_string(), &path, &[&authorization]).unwrap();
    assert_eq!(status, 200, "{body}");
    body
}

#[test]
fn node_and_agent_hold_only_what_they_serve() {
    const BYTES: usize = 50_000;
    let cluster = ManualCluster::seeded(1, &document(0, BYTES));
    let key = new_key(&cluster, "live");
    let node = &cluster.nodes[0];
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    agent.start_ready();
    let copies = |server: &Node, metric| server.metric(metric).unwrap() as usize / BYTES;
    let held = |server| {
        ["meridian_render_cache_bytes", r#"meridian_object_cache_bytes{cache="indexes"}"#]
            .map(|metric| copies(server, metric))
    };
    for number in 1..4 {
        let document = document(number, BYTES);
        cluster.publish(&document).ok();
        for server in [node, &agent] {
            until("the release is served", || download(server, "live", &key) == document);
        }
        assert_eq!(held(node), [1, 1]);
        assert_eq!(held(&agent), [1, 0]);
    }
    cluster.meridian(&["env", "delete", "shop/live", "--force", "--reason", "test"]).ok();
    assert_eq!(held(node), [0, 0]);
}

#[test]
fn node_serves_and_stops_documents_over_its_budget_and_doctor_warns() {
    let cluster = ManualCluster::new(1).start_with(&[("MERIDIAN_LIMITS__CACHE_BYTES", "1048576")]);
    let node = &cluster.nodes[0];
    let warns = || cluster.meridian(&["doctor"]).stdout.contains("limits.cache_bytes");
    assert!(!warns());
    cluster.meridian(&["project", "create", "shop"]).ok();
    let environments = [(1, "live"), (2, "test")].map(|(number, name)| {
        let at = format!("shop/{name}");
        let document = document(number, 1_100_000);
        cluster.meridian(&["env", "create", &at]).ok();
        cluster
            .meridian(&["publish", &at, file(&document).path().to_str().unwrap(), "--format", "json"])
            .ok();
        (name, new_key(&cluster, name), document)
    });
    for (name, key, document) in environments.iter().cycle().take(4) {
        assert!(download(node, name, key) == *document);
    }
    assert!(node.metric("meridian_render_cache_bytes").unwrap() < 2e6);

    cluster.meridian(&["flag", "stop", "shop/live", "cart", "--now", "--reason", "test"]).ok();
    let (name, key, _) = &environments[0];
    assert_eq!(serde_json::from_str::<Value>(&download(node, name, key)).unwrap()["cart"], false);
    until("doctor warns", warns);
}
