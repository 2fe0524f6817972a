//! The OpenAPI description and the routes of the HTTP listener agree. `just suite openapi` also checks the bodies.

use std::collections::BTreeSet;

use meridian::commands::interface;
use meridian_testing::DEADLINE;
use reqwest::{Client, Method, StatusCode};
use serde_json::Value;

use crate::node::{KEY, Node};

const METHODS: [Method; 4] = [Method::GET, Method::POST, Method::PUT, Method::DELETE];

/// The described paths, as the node serves them without a credential.
async fn described(node: &Node) -> serde_json::Map<String, Value> {
    let answer = reqwest::get(format!("http://{}/openapi.json", node.http)).await.unwrap();
    assert_eq!(answer.headers()["content-type"], "application/json");
    let description: Value = serde_json::from_slice(&answer.bytes().await.unwrap()).unwrap();
    assert_references_resolve(&description, &description);
    description["paths"].as_object().unwrap().clone()
}

fn assert_references_resolve(root: &Value, part: &Value) {
    if let Some(reference) = part["$ref"].as_str() {
        assert!(root.pointer(&reference[1..]).is_some(), "{reference} leads nowhere");
    }
    let members = part.as_object().into_iter().flat_map(|object| object.values());
    for inner in members.chain(part.as_array().into_iter().flatten()) {
        assert_references_resolve(root, inner);
    }
}

fn operation<'a>(item: &'a Value, method: &Method) -> Option<&'a Value> {
    item.get(method.as_str().to_lowercase())
}

#[tokio::test]
async fn description_has_each_route_and_no_other() {
    let node = Node::start().await;
    let mut operations = BTreeSet::new();
    for (path, item) in described(&node).await {
        let methods = METHODS.iter().filter(|method| operation(&item, method).is_some());
        operations.extend(methods.map(|method| format!("{method} {path}")));
    }
    let mut routes = BTreeSet::new();
    for line in interface::lines(&clap::Command::new("meridian")) {
        match line.strip_prefix("route http ").and_then(|route| route.split_once(' ')) {
            // The next test shows that these routes refuse the other methods.
            Some(("any", path)) => routes.extend([format!("GET {path}"), format!("POST {path}")]),
            Some((method, path)) => routes.extend([format!("{method} {path}")]),
            None => {}
        }
    }
    let differences: Vec<_> = routes.symmetric_difference(&operations).collect();
    assert!(differences.is_empty(), "docs/reference/openapi.json and the routes differ in {differences:#?}");
    node.stop().await;
}

#[tokio::test]
async fn each_method_gets_described_status_or_405() {
    let node = Node::serving("[1]").await;
    for (path, item) in described(&node).await {
        let filled = path.split('/').map(|segment| match segment {
            "{project}" => "shop",
            "{environment}" => "live",
            "{file}" => KEY,
            other if other.starts_with('{') => "1",
            other => other,
        });
        let url = format!("http://{}{}", node.http, filled.collect::<Vec<_>>().join("/"));
        for method in METHODS {
            let request = Client::new().request(method.clone(), &url).bearer_auth(KEY).timeout(DEADLINE);
            let answer = request.send().await.unwrap();
            let status = answer.status();
            let context = format!("{method} {path}: {status}");
            assert_ne!(status, StatusCode::NOT_FOUND, "{context}");
            match operation(&item, &method) {
                Some(operation) => {
                    let names = [status.as_str().to_owned(), format!("{}XX", status.as_u16() / 100)];
                    assert_ne!(status, StatusCode::METHOD_NOT_ALLOWED, "{context}");
                    assert!(names.iter().any(|name| operation["responses"].get(name).is_some()), "{context}");
                }
                None => {
                    assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED, "{context}");
                    let allowed = answer.headers()["allow"].to_str().unwrap();
                    for other in METHODS {
                        assert_eq!(
                            allowed.contains(other.as_str()),
                            operation(&item, &other).is_some(),
                            "{context}"
                        );
                    }
                }
            }
            if !status.is_success() {
                assert_eq!(answer.headers()["cache-control"], "no-store", "{context}");
                let body: Value = serde_json::from_slice(&answer.bytes().await.unwrap()).expect(&context);
                assert!(body["error"].is_string() && body["hint"].is_string(), "{context}");
            }
        }
    }
    node.stop().await;
}
