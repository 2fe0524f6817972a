//! `/objects` and `/rollout` on the admin port.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{
    Cluster, Fixture, LAPSE, SOON, eventually, http_exchange, http_get_with, http_post_with, shared, signal,
    until,
};

/// An admin port, and the header with a token.
pub(crate) struct Port<'a>(&'a str, String);

impl<'a> Port<'a> {
    pub(crate) fn new(address: &'a str, token: &str) -> Self {
        Self(address, format!("authorization: Bearer {}", token.trim()))
    }

    #[track_caller]
    pub(crate) fn get(&self, path: &str, status: u16) -> Value {
        expect(http_get_with(self.0, path, &[&self.1]), status)
    }

    #[track_caller]
    pub(crate) fn post(&self, path: &str, body: &str, status: u16) -> Value {
        expect(http_post_with(self.0, path, &[&self.1], body), status)
    }
}

#[track_caller]
fn expect(answer: Option<(u16, String)>, expected: u16) -> Value {
    let (status, body) = answer.unwrap();
    assert_eq!(status, expected, "{body}");
    serde_json::from_str(&body).unwrap()
}

#[test]
fn admin_routes_with_mutual_tls_answer_alike_on_every_node() {
    const OBJECTS: &str = "/objects/demo/production";
    const ROLLOUT: &str = "/rollout/demo/production";
    let cluster = Cluster::start(&["--tls", "mutual"]);
    let token = cluster.meridian(&["operator", "create", "ann", "--role", "publisher"]).ok();
    let ports: Vec<_> = cluster.admin.values().map(|address| Port::new(address, &token)).collect();
    let off =
        r#"{"enabled": {"gate/checkout": false}, "request_id": "67e55044-10b1-426f-9247-bb680e5fe0c8"}"#;
    for port in &ports {
        until("the node knows the token", || http_get_with(port.0, OBJECTS, &[&port.1]).unwrap().0 == 200);
        let dry_run = Port::new(port.0, "").post(&format!("{OBJECTS}?dry_run"), off, 200);
        assert!(dry_run["diff"].as_str().unwrap().contains(r#""enabled": false"#), "{dry_run}");
    }
    assert_eq!(cluster.version("demo/production"), 1);
    for port in &ports {
        let release = &port.post(OBJECTS, off, 200)["release"];
        assert!(
            release["version"] == 2 && release["author"].as_str().unwrap().starts_with("ann"),
            "{release}"
        );
        assert_eq!(
            port.get(&format!("{OBJECTS}?id=gate%2Fcheckout&version=2"), 200)["object"]["enabled"],
            false
        );
        for (body, status, reason) in [
            (r#"{"enabled": {"gate/none": true}}"#, 404, "unknown-object"),
            (r#"{"enabled": {"checkout": true}, "based_on_version": 1}"#, 409, "object-conflict"),
            (r#"{"put": {"gate/checkout": {}}}"#, 400, "invalid-document"),
        ] {
            assert_eq!(port.post(OBJECTS, body, status)["reason"], reason);
        }
    }

    cluster.meridian(&["rollout", "policy", "set", "default", "--stages", "eu-west", "--bake", "10m"]).ok();
    let webhook = format!("{ROLLOUT}?action=abort");
    let alert = |status| {
        let summary = format!("errors\u{1b}doubled{}", "!".repeat(2_000));
        let alert = json!({ "status": status, "labels": { "alertname": "Cart" }, "annotations": { "summary": summary } });
        json!({ "version": "4", "status": status, "alerts": [alert] }).to_string()
    };
    for port in &ports {
        port.post(OBJECTS, r#"{"enabled": {"checkout": true}, "again": true}"#, 200);
        assert_eq!(port.post(&webhook, &alert("resolved"), 200)["ignored"], "the alert is resolved");
        let no_data = alert("firing").replace("Cart", "DatasourceNoData");
        assert!(port.post(&webhook, &no_data, 200)["ignored"].as_str().unwrap().contains("no data"));
        let pause = r#"{"action": "pause", "reason": "look"}"#;
        assert_eq!(port.post(ROLLOUT, pause, 200)["rollout"]["state"], "paused");
        let refused = port.post(OBJECTS, r#"{"merge": {"gate/checkout": {"salt": "other"}}}"#, 409);
        assert_eq!(refused["remedies"], json!(["wait", "replace", "now"]), "{refused}");
        let fact = refused["fact"].as_str().unwrap();
        assert!(
            fact.ends_with("(look)") && refused["error"].as_str().unwrap().starts_with(fact),
            "{refused}"
        );
        let rollout = &port.post(&webhook, &alert("firing"), 200)["rollout"];
        assert_eq!(rollout["state"], "aborted");
        assert!(rollout["reason"].as_str().unwrap().starts_with("alert Cart: errors doubled!"), "{rollout}");
        assert_eq!(port.post(&webhook, &alert("firing"), 200)["ignored"], "no rollout is running");
        assert_eq!(port.post(ROLLOUT, pause, 409)["reason"], "rollout-moved");
        assert!(port.post(&format!("{ROLLOUT}?action=pause&reason=x"), "text", 200)["ignored"].is_string());
    }
}

#[test]
fn history_has_the_message_of_the_operator_apart() {
    let at = Fixture::staged("routes-message", "json", r#"{"a": 1}"#);
    let port = Port::new(&at.cluster.admin["solo"], &at.cluster.operator_token);
    port.post(
        &format!("/objects/{}", at.environment),
        r#"{"put": {"entry/a": 2}, "message": "INC-8: slow"}"#,
        200,
    );
    let newest = &port.get(&format!("/history/{}", at.environment), 200)["entries"][0];
    assert_eq!(newest["operator_message"], "INC-8: slow");
    assert_ne!(newest["message"], newest["operator_message"]);
}

#[test]
fn page_sees_what_a_rollout_carries_and_withdraws_a_queued_change() {
    let at = Fixture::staged("routes-queue", "json", r#"{"a": 1, "b": 1}"#);
    let port = Port::new(&at.cluster.admin["solo"], &at.cluster.operator_token);
    let [objects, rollout, queue] =
        ["objects", "console/rollout", "console/queue"].map(|route| format!("/{route}/{}", at.environment));
    assert_eq!(port.get(&rollout, 200), Value::Null);
    let arrival = format!("/console/arrival/{}", at.environment);
    let arrived = json!({ "verdict": "reached", "unconfirmed": null, "clients": null, "is_counting": false });
    assert_eq!(port.get(&format!("{arrival}?version=1"), 200), arrived);
    port.get(&arrival, 400);
    port.post(&objects, r#"{"put": {"entry/a": 2}}"#, 200);
    assert_eq!(port.get(&rollout, 200)["carries"], json!(["entry/a"]));
    let undo = port.post(&objects, r#"{"as_in_version": {"entry/a": 1}, "queue": true}"#, 409);
    assert_eq!(undo["remedies"], json!(["abort"]));

    port.post(&objects, r#"{"put": {"entry/b": 7}, "queue": true}"#, 200);
    let (project, _) = at.environment.split_once('/').unwrap();
    let pending = port.get(&format!("/console/pending/{project}"), 200);
    let number = &pending["environments"][0]["queue"][0]["number"];
    let preview = format!("{queue}?number={number}");
    let queued = port.get(&preview, 200);
    assert!(queued["outcome"]["diff"].as_str().unwrap().ends_with("-1\n+7\n"), "{queued}");
    let withdraw =
        json!({ "action": { "remove": number }, "request_id": "77e55044-10b1-426f-9247-bb680e5fe0c8" });
    for _ in 0..2 {
        port.post(&queue, &withdraw.to_string(), 200);
    }
    assert_eq!(port.get(&preview, 409)["reason"], "queue-dropped");
}

#[test]
fn page_settles_a_change_whose_answer_it_has_lost() {
    let at = Fixture::staged("routes-outcome", "json", r#"{"a": 1}"#);
    let port = Port::new(&at.cluster.admin["solo"], &at.cluster.operator_token);
    let objects = format!("/objects/{}", at.environment);
    let [arrived, delayed] = ["5a1c7e52-0b0e-4d1c-9d55-0c6f0e6b0001", "5a1c7e52-0b0e-4d1c-9d55-0c6f0e6b0002"];
    let change =
        |id: &str| json!({ "put": { "entry/a": id }, "now_reason": "a test", "request_id": id }).to_string();
    let settle = |id: &str| port.post("/console/outcome", &json!({ "request_id": id }).to_string(), 200);
    port.post(&objects, &change(arrived), 200);
    assert_eq!(settle(arrived), json!({ "is_done": true, "version": 2 }));
    assert_eq!(settle(delayed), json!({ "is_done": false, "version": null }));
    port.post(&objects, &change(delayed), 409);
}

#[test]
fn refusal_without_a_majority_names_the_quorum_and_no_leader() {
    for survivor_leads in [false, true] {
        let cluster = Cluster::with_elections(&[]);
        let survivor = eventually("a node has this role", SOON, || {
            cluster.admin.keys().find(|region| cluster.node(region)["is_leader"] == survivor_leads)
        });
        let port = Port::new(&cluster.admin[survivor], &cluster.operator_token);
        let is_lost = || port.get("/console/issuers", 200)["quorum_lost"] == true;
        until("the node has its quorum", || !is_lost());
        for (_, pid) in cluster.pids.iter().filter(|(region, _)| *region != survivor) {
            signal(*pid, Signal::KILL);
        }
        until("the sign-in page knows", is_lost);

        let abort = port.post("/rollout/demo/production", r#"{"action": "abort", "reason": "errors"}"#, 503);
        let id = "87e55044-10b1-426f-9247-bb680e5fe0c8";
        let stop =
            ["flag", "disable", "demo/production", "checkout", "--deadline", LAPSE, "--request-id", id];
        // The deadline can end an attempt. The manual says to repeat such a command with its request id.
        let stop = eventually("the stop is refused", SOON, || {
            Some(cluster.meridian(&stop)).filter(|ran| ran.code != 8)
        });
        let stop = stop.fails(7, &["meridian help quorum-lost"]);
        assert_eq!(abort["quorum_lost"], true, "{abort}");
        for text in [abort["error"].as_str().unwrap(), &stop] {
            assert!(text.contains("quorum lost: node") && text.contains("reaches 1 of 3 voters"), "{text}");
            assert!(!text.contains("lead") && !text.contains("os error"), "{text}");
        }
    }
}

#[test]
fn runbook_is_a_page_for_browsers_and_text_for_others() {
    let get = |accept| http_get_with(&shared().admin["solo"], "/runbooks/quorum-lost.md", &[accept]).unwrap();
    assert_eq!(get("accept: text/html").0, 303);
    assert!(get("accept: */*").1.starts_with("# "));
}

#[test]
fn webhook_aborts_whatever_its_body_is() {
    let at = Fixture::staged("routes-brake", "json", "{}");
    let port = Port::new(&at.cluster.admin["solo"], &at.cluster.operator_token);
    let webhook = format!("/rollout/{}?action=abort", at.environment);
    let publish = |number: usize| {
        at.cluster.publish(&at.environment, "json", json!({ "n": number }).to_string(), &[]).ok();
    };
    let long = json!({ "reason": "𝄞".repeat(2_000) }).to_string();
    let cases: [(&str, &[u8], usize, &str); 10] = [
        ("", b"", 0, "webhook"),
        ("", br#"{"text": "errors doubled"}"#, 0, "webhook"),
        ("&reason=monitor", br#"{"version": 1, "state": "alerting"}"#, 0, "monitor"),
        ("&reason=%20", br#"{"reason": "\u0000a\u001bb"}"#, 0, "a b"),
        ("&reason=a%07b", br#"{"reason": " "}"#, 0, "a b"),
        ("", long.as_bytes(), 0, &"𝄞".repeat(200)),
        ("", b"{\"reason\": \"caf\xe9\"}", 0, "caf\u{fffd}"),
        ("", b"\x1f\x8b\xff\xfe", 0, "webhook"),
        ("", &vec![b'['; 3 << 20], 0, "webhook"),
        ("", b"the rest never comes", 1, "webhook"),
    ];
    for (number, (query, body, missing_bytes, reason)) in cases.into_iter().enumerate() {
        publish(number);
        let length = body.len() + missing_bytes;
        let head = format!(
            "POST {webhook}{query} HTTP/1.1\r\nhost: localhost\r\n{}\r\ncontent-length: {length}\r\n\r\n",
            port.1
        );
        let mut connection = TcpStream::connect(port.0).unwrap();
        connection.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        let answer: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        let rollout = &answer["rollout"];
        assert!(rollout["state"] == "aborted" && rollout["reason"] == reason, "case {number}: {response}");
    }

    publish(10);
    assert_eq!(port.post(&format!("{webhook}&version=2"), "", 409)["reason"], "rollout-moved");
    let running = at.cluster.version(&at.environment);
    assert_eq!(port.post(&format!("{webhook}&version={running}"), "", 200)["rollout"]["state"], "aborted");
}

#[test]
fn admin_routes_check_role_and_size_before_the_body() {
    let cluster = shared();
    let environment = cluster.environment("routes-roles");
    let create = |role, project| {
        cluster.meridian(&["operator", "create", "routes", "--role", role, "--project", project]).ok()
    };
    for (token, status) in [
        (String::new(), 401),
        (cluster.key(&environment), 401),
        (create("reader", "routes-roles"), 403),
        (create("publisher", "demo"), 403),
        (create("publisher", "routes-roles"), 413),
    ] {
        let port = Port::new(&cluster.admin["solo"], &token);
        for route in ["objects", "rollout"] {
            let headers = [port.1.as_str(), "content-length: 5000000", "expect: 100-continue"];
            let response =
                http_exchange(port.0, &format!("POST /{route}/{environment}"), &headers, "").unwrap();
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        }
    }
}

#[test]
fn admin_routes_keep_texts_and_refuse_mistakes() {
    let cluster = shared();
    let environment = cluster.environment("routes-texts");
    let port = Port::new(&cluster.admin["solo"], &cluster.operator_token);
    let [objects, rollout] = ["objects", "rollout"].map(|route| format!("/{route}/{environment}"));
    let first = r#"{"format": "json", "put": {"entry/z": {"b": 123456789012345678901, "a": 1.0}, "entry/..": {"enabled": true}}}"#;
    port.post(&objects, &format!("\u{feff}{first}"), 200);
    let stored: String = cluster.meridian(&["get", &environment]).ok().split_whitespace().collect();
    assert_eq!(stored, r#"{"z":{"b":123456789012345678901,"a":1.0},"..":{"enabled":true}}"#);
    assert_eq!(port.get(&format!("{objects}?after=entry%2F.."), 200)["objects"][0]["id"], "entry/z");

    let off = r#"{"enabled": {"..": false}}"#;
    for (path, body, named) in [
        (&format!("{objects}?dryrun"), off, "dryrun"),
        (&format!("{objects}?dry_run=false"), off, "dry_run"),
        (&objects, r#"{"enabled": {"..": false}, "dry_run": true}"#, "dry_run"),
        (&objects, r#"{"enabled": {"..": true, "..": false}}"#, "twice"),
        (&objects, "enabled=false", "JSON"),
        (&format!("{rollout}?action=advance&reason=x"), "", "abort, pause or pass"),
        (&rollout, r#"{"action": "stop", "reason": "x"}"#, "action"),
        (&rollout, r#"{"action": "abort", "reason": " "}"#, "reason"),
    ] {
        let error = &port.post(path, body, 400)["error"];
        assert!(error.as_str().unwrap().contains(named), "{error}");
    }
    assert_eq!(cluster.version(&environment), 1);
}
