//! The routes beside the poll, as users and Unleash Edge ask for them.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use super::{cluster, document, publish, run};
use crate::support::stand_in::StandIn;
use crate::support::{Node, OPERATOR_TOKEN, file, http_exchange, until};

/// The status and the body. Null stands for no body.
fn ask(node: &Node, what: &str, key: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let headers = [&*format!("authorization: {key}"), &format!("content-length: {}", body.len())];
    let text = http_exchange(&node.listen.http.to_string(), what, &headers, &body).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
}

#[test]
fn unleash_routes_ignore_empty_segments_and_keep_to_the_target() {
    let (cluster, _) = cluster();
    publish(&cluster, &document(&["web", "app"]), "");
    let key = run(&cluster, "key create shop/flags --target web");
    let mut edge = cluster.edge(0, &cluster.endpoints(), &run(&cluster, "operator create edge --role edge"));
    let mut agent = cluster.agent(1, &cluster.endpoints(), &key);
    edge.start_ready();
    agent.start_ready();
    for node in [&cluster.nodes[0], &edge, &agent] {
        for (what, status, place, expected) in [
            ("GET /api/frontend/?userId=ann", 200, "/toggles/0/name", json!("web")),
            ("GET //api//client/features", 200, "/features/0/name", json!("web")),
            ("GET /api/client/features/", 200, "/features/0/name", json!("web")),
            ("GET /api/client/features/web", 200, "/strategies/0/constraints/0/values", json!(["ann"])),
            ("GET /api/client/features/we", 404, "/name", json!("NotFoundError")),
            ("GET /api/client/features/app", 404, "/name", json!("NotFoundError")),
            ("GET /api/frontend/features/web?userId=ann", 200, "/enabled", json!(true)),
            ("POST /api/proxy/features/web", 200, "/enabled", json!(false)),
            ("GET /api/frontend/features/app", 404, "/name", json!("NotFoundError")),
            ("POST /api/frontend//client/register", 200, "", Value::Null),
        ] {
            let (given, body) = ask(node, what, &key, &Value::Null);
            assert_eq!((given, body.pointer(place)), (status, Some(&expected)), "{what}: {body}");
        }
        let tokens = json!({"tokens": ["*:production.unknown", OPERATOR_TOKEN, key]});
        let valid = json!({"token": key, "type": "client", "projects": ["web"], "environment": "shop/flags"});
        until("the node has caught up, and knows only the key", || {
            ask(node, "POST /edge/validate", "", &tokens) == (200, json!({"tokens": [valid]}))
        });
    }
}

#[test]
fn unleash_edge_learns_the_rights_of_tokens_or_gets_503() {
    let (mut cluster, _) = cluster();
    let token = "web:production.0123456789abcdef0123456789abcdef";
    run(&cluster, &format!("key create shop/flags --public --import {token}"));
    let mut edge = cluster.edge(0, &cluster.endpoints(), &run(&cluster, "operator create edge --role edge"));
    edge.start_ready();
    cluster.nodes[0].kill();
    let validate = |tokens: Value| ask(&edge, "POST /edge/validate", "", &json!({"tokens": tokens}));
    let valid = json!({"token": token, "type": "frontend", "projects": ["web"], "environment": "production"});
    assert_eq!(validate(json!([token])), (200, json!({"tokens": [valid]})));
    for (tokens, status) in
        [(json!([token, "new"]), 503), (json!(token), 400), (vec![token; 501].into(), 413)]
    {
        let (given, body) = validate(tokens);
        assert!(given == status && !body.to_string().contains(token), "{given} {body}");
    }
}

#[test]
fn unserved_route_of_each_vendor_names_what_differs() {
    let (cluster, key) = cluster();
    for (what, member, page) in [
        ("GET /api/frontend/all", "/details/0/message", "unleash"),
        ("POST /v1/check_gate", "/message", "from-statsig"),
        ("GET /ofrep/v1/configuration", "/errorDetails", "evaluation"),
        ("POST /flagd.evaluation.v1.Service/ResolveAll", "/message", "evaluation"),
    ] {
        let (status, body) = ask(&cluster.nodes[0], what, &key, &Value::Null);
        let text = format!(r#"no such path: see "What differs" in `meridian help {page}`"#);
        assert_eq!((status, body.pointer(member)), (404, Some(&text.into())), "{what}");
        assert!(run(&cluster, &format!("help {page}")).contains("## What differs"), "{page}");
    }
}

#[test]
fn unleash_context_is_read_as_by_its_server() {
    let (cluster, key) = cluster();
    let feature = |name: &str| {
        let constraint = json!({"contextName": name, "operator": "IN", "values": ["", "a,1"]});
        json!({"name": name, "enabled": true, "strategies": [{"name": "default", "constraints": [constraint]}]})
    };
    publish(
        &cluster,
        &json!({"version": 2, "features": [feature("userId"), feature("plan")]}).to_string(),
        "",
    );
    for (name, query, context, is_on) in [
        ("userId", "userId=", json!({"userId": ""}), false),
        (
            "userId",
            "userId=a,1&properties[userId]=b",
            json!({"userId": "a,1", "properties": {"userId": "b"}}),
            true,
        ),
        ("plan", "properties[plan]=b&plan=a,1", json!({"plan": "a,1", "properties": {"plan": "b"}}), false),
        ("plan", "plan=a&plan=1", json!({"properties": {"plan": ["a", 1]}}), true),
    ] {
        let path = format!("/api/frontend/features/{name}");
        for (what, body) in [(format!("GET {path}?{query}"), Value::Null), (format!("POST {path}"), context)]
        {
            assert_eq!(ask(&cluster.nodes[0], &what, &key, &body).1["enabled"], is_on, "{what} {body}");
        }
    }
}

#[test]
fn unleash_relay_sums_browsers_and_passes_on_the_reports_of_edge() {
    const BROWSERS: u64 = 100;
    let (cluster, key) = cluster();
    publish(&cluster, &document(&["web"]), "");
    let vendor = StandIn::default();
    vendor.serve("");
    let key_file = file("*:production.of-the-vendor");
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    let url = vendor.listen(Duration::ZERO);
    let relay = format!("environment = 'shop/flags'\nurl = '{url}/api'\nkey_file = {:?}", key_file.path());
    fs::write(&agent.config, format!("[[events.relay]]\n{relay}")).unwrap();
    agent.start_ready();

    let bulk = json!({"applications": [], "metrics": [{"appName": "shop", "featureName": "web", "yes": 7}]});
    let mut with_tokens = bulk.clone();
    with_tokens["seenTokens"] = json!([key]);
    assert_eq!(ask(&agent, "POST /api/client/metrics/bulk", &key, &with_tokens).0, 202);
    until("the report is among the events", || run(&cluster, "events tail shop").contains("7 yes, 0 no"));
    let report =
        json!({"appName": "page", "bucket": {"toggles": {"web": {"yes": 1}}}, "impactMetrics": [{}]});
    for _ in 0..BROWSERS {
        assert_eq!(ask(&agent, "POST /api/frontend/client/metrics", &key, &report).0, 202);
    }
    let sent = format!(r#"relayed_total{{result="Sent"}} {}"#, BROWSERS + 1);
    until("all reports are sent", || agent.http("/metrics").unwrap().1.contains(&sent));

    let bodies = vendor.bodies.lock().unwrap();
    let reports = bodies.iter().map(|body| serde_json::from_str::<Value>(body).unwrap());
    let (sums, others): (Vec<_>, Vec<_>) = reports.partition(|report| report["appName"] == "page");
    assert_eq!(others, [bulk]);
    assert!(sums.len() < 50, "{} requests", sums.len());
    let yes = sums.iter().filter_map(|sum| sum["bucket"]["toggles"]["web"]["yes"].as_u64());
    assert_eq!(yes.sum::<u64>(), BROWSERS);
    assert_eq!(sums.iter().flat_map(|sum| sum["impactMetrics"].as_array().unwrap()).count() as u64, BROWSERS);
}

#[test]
fn unleash_reports_that_lose_counts_are_counted() {
    let (cluster, key) = cluster();
    publish(&cluster, &document(&["web"]), "");
    let node = &cluster.nodes[0];
    let oversized = || node.metric("meridian_events_oversized_reports_total").unwrap();
    for (route, features, padding_bytes, expected) in [
        ("POST /api/client/metrics", 10_000, 0, 0.0),
        ("POST /api/client/metrics", 10_001, 0, 1.0),
        ("POST /api/client/metrics", 1, 1 << 20, 2.0),
        ("POST /api/frontend/client/metrics", 1, 64 << 10, 3.0),
    ] {
        let toggles = (0..features).map(|n| (format!("f{n}"), json!({"yes": 1}))).collect::<Value>();
        let report = json!({"bucket": {"toggles": toggles}, "padding": "x".repeat(padding_bytes)});
        assert_eq!(ask(node, route, &key, &report).0, 202);
        until(&format!("{expected} reports are counted"), || oversized() == expected);
    }
}
