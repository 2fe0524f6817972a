//! Public keys, OFREP and Unleash's frontend API on nodes, edges and agents. `node/tests/sdk` has the real SDKs.

mod faults;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use aws_lc_rs::hmac;
use meridian_model::KeyHash;
use serde_json::{Value, json};

use super::support::{ManualCluster, Node, OPERATOR_TOKEN, SOON, file, http_exchange, meridian_with, until};

const FLAGS: &str = "/ofrep/v1/evaluate/flags";

/// Stands in rules, which a public key must not read.
const TESTER: &str = "tester@shop.example";

fn run(cluster: &ManualCluster, line: &str) -> String {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>()).ok().trim().to_owned()
}

fn publish(cluster: &ManualCluster, format: &str, document: &Value) {
    let file = file(document.to_string());
    run(cluster, &format!("publish shop/flags {} --format {format}", file.path().display()));
}

/// One node that logs all it can, with the environment `shop/flags` and a public key of it.
fn cluster() -> (ManualCluster, String) {
    let settings = [
        ("MERIDIAN_LOG__LEVEL", "info,meridian=trace"),
        ("MERIDIAN_TELEMETRY__ONE_IN", "1"),
        ("MERIDIAN_TELEMETRY__LOG_REQUESTS", "true"),
    ];
    let cluster = ManualCluster::new(1).start_with(&settings);
    cluster.seed_release("1");
    run(&cluster, "env create shop/flags");
    let key = run(&cluster, "key create shop/flags --public");
    (cluster, key)
}

fn flag_set() -> Value {
    let flag = |set: &str, targeting: Value| {
        json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
            "targeting": targeting, "metadata": {"flagSetId": set}})
    };
    let for_tester = json!({"if": [{"==": [{"var": "email"}, TESTER]}, "on", null]});
    json!({"flags": {"web/new": flag("web", for_tester), "broken": flag("app", json!({"var": "email"}))}})
}

fn features(count: usize) -> Value {
    let tester = json!({"contextName": "email", "operator": "IN", "values": [TESTER]});
    let strategy = json!({"name": "default", "constraints": [tester]});
    let feature = |n| json!({"name": format!("f{n}"), "enabled": true, "strategies": [strategy]});
    json!({"version": 2, "features": (0..count).map(feature).collect::<Vec<_>>()})
}

struct Answer {
    status: u16,
    head: String,
    /// Null if it is not JSON.
    body: Value,
}

impl Answer {
    fn tag(&self) -> String {
        format!("if-none-match: {}", self.head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap())
    }
}

fn ask(node: &Node, what: &str, key: &str, header: &str, body: &str) -> Answer {
    let headers =
        [&*format!("authorization: Bearer {key}"), &format!("content-length: {}", body.len()), header];
    let headers = headers.into_iter().filter(|header| !header.is_empty()).collect::<Vec<_>>();
    let text = http_exchange(&node.listen.http.to_string(), what, &headers, body).unwrap();
    assert!(!text.contains(TESTER) && !text.contains(key), "{what}: {text}");
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let body = serde_json::from_str(body).unwrap_or_default();
    Answer { status: head[9..12].parse().unwrap(), head: head.to_owned(), body }
}

fn tester_with_half_an_emoji() -> String {
    user(TESTER).replace("}}", r#","title":"Sale \ud83d"}}"#)
}

fn user(email: &str) -> String {
    json!({"context": {"targetingKey": "7", "email": email}}).to_string()
}

/// The lines of a stream, without the empty ones.
fn events(node: &Node, path: &str) -> impl Iterator<Item = String> + use<> {
    let mut socket = TcpStream::connect(node.listen.http).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    // HTTP/1.0 has no chunks.
    write!(socket, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().contains(" 200 "));
    lines.skip_while(|line| !line.is_empty()).filter(|line| !line.is_empty() && line != ":")
}

#[test]
fn public_key_reads_no_rules() {
    let (cluster, key) = cluster();
    publish(&cluster, "unleash", &features(1));
    let id = KeyHash::of(&key).id();
    let rotated = run(&cluster, &format!("key rotate {id}"));
    // The first key is older than the first release, which might have been a Statsig project.
    assert!(key.starts_with("client-") && rotated.starts_with("public-"));
    run(&cluster, "key create shop/flags --public --import proxy-123");
    assert_ne!(cluster.meridian(&["key", "create", "shop/flags", "--import", "proxy-456"]).code, 0);
    assert_eq!(
        run(&cluster, "key list shop/flags").lines().filter(|line| line.ends_with("public")).count(),
        3
    );
    let ids = file("ann\n");
    run(&cluster, &format!("list set shop/flags staff {}", ids.path().display()));
    let token = run(&cluster, "operator create edge --role edge");
    let mut edge = cluster.edge(0, &cluster.endpoints(), &token);
    edge.start_ready();

    let config = "/v1/projects/shop/environments/flags";
    for (node, key) in [(&cluster.nodes[0], &*rotated), (&edge, "proxy-123")] {
        for what in [
            &*format!("GET {config}/config"),
            &format!("GET {config}/config/stream"),
            &format!("GET {config}/versions/1"),
            &format!("GET /v2/download_config_specs/{key}.json"),
            &format!("GET /v1/get_id_lists/{key}.json"),
            "GET /api/client/features",
            "GET /api/client/features/f0",
            "GET /api//client/features/",
            "POST /api/client/metrics/bulk",
            "GET /api/client/streaming",
            "POST /api/client/metrics",
        ] {
            let Answer { status, body, .. } = ask(node, what, key, "", "");
            assert!(status == 403 && body["error"].to_string().contains("public key"), "{what}: {body}");
        }
        // The holder of a key can sign the address of a list.
        let hash = KeyHash::of(key);
        let signature = hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &hash.0), b"staff"));
        let list = format!("GET /v1/download_id_list_file/staff/1/{}/{signature}", hash.id());
        assert_eq!(ask(node, &list, key, "", "").status, 403);
        let variables = [("MERIDIAN_TOKEN", key), ("MERIDIAN_ENDPOINTS", &node.listen.grpc.to_string())];
        let by_grpc = meridian_with(&variables, &["get", "shop/flags"]);
        assert!(by_grpc.code != 0 && by_grpc.stderr.contains("public key"), "{}", by_grpc.stderr);
        assert_eq!(ask(node, "POST /api/frontend", key, "", &user(TESTER)).body["toggles"][0]["name"], "f0");
    }
}

#[test]
fn ofrep_answers_errors_and_events() {
    let (mut cluster, key) = cluster();
    let node = &cluster.nodes[0];
    let all = format!("POST {FLAGS}");
    let empty = ask(node, &all, &key, "", "");
    assert_eq!((empty.status, &empty.body["flags"]), (200, &json!([])));
    let path = empty.body["eventStreams"][0]["endpoint"]["requestUri"].as_str().unwrap();
    let event = |version: u32| format!(r#"data: {{"type":"refetchEvaluation","etag":"{version}"}}"#);
    let mut stream = events(node, path);
    assert!(stream.next().unwrap().starts_with("retry: "));
    assert_eq!(stream.next(), Some(event(0)));
    publish(&cluster, "flagd", &flag_set());
    assert_eq!(stream.next(), Some(event(1)));

    let expected = json!({"key": "web/new", "value": true, "reason": "TARGETING_MATCH", "variant": "on",
        "metadata": {"flagSetId": "web"}});
    for name in ["web/new", "web%2Fnew"] {
        assert_eq!(ask(node, &format!("{all}/{name}"), &key, "", &user(TESTER)).body, expected);
    }
    let first = ask(node, &format!("{all}?flagConfigEtag=1"), &key, "", &user(TESTER));
    assert_eq!(
        (&first.body["flags"][0]["errorCode"], &first.body["flags"][1]),
        (&json!("GENERAL"), &expected)
    );
    assert_eq!(ask(node, &all, &key, &first.tag(), &user(TESTER)).status, 304);
    assert_eq!(ask(node, &all, &key, &first.tag(), &tester_with_half_an_emoji()).status, 304);
    assert_eq!(ask(node, &all, &key, &first.tag(), &user("private")).body["flags"][1]["value"], false);
    assert_eq!(ask(node, &format!("{all}?flagConfigEtag=2"), &key, "", "").status, 412, "the node lags");

    let of_json = run(&cluster, "key create shop/live --public");
    for (name, key, body, status, code) in [
        ("absent", &key, user("private"), 404, "FLAG_NOT_FOUND"),
        ("broken", &key, user("private"), 400, "GENERAL"),
        ("web/new", &key, r#"{"context":"private"}"#.to_owned(), 400, "INVALID_CONTEXT"),
        ("web/new", &key, "[".repeat(10_000), 400, "INVALID_CONTEXT"),
        ("web/new", &key, user(&"private".repeat(150_000)), 400, "INVALID_CONTEXT"),
        ("web/new", &of_json, user("private"), 400, "GENERAL"),
    ] {
        let refused = ask(node, &format!("{all}/{name}"), key, "", &body);
        let body = &refused.body;
        assert_eq!((refused.status, &body["key"], &body["errorCode"]), (status, &json!(name), &json!(code)));
        assert!(body["errorDetails"].is_string() && !body.to_string().contains("private"), "{body}");
    }
    for wrong in ["public-of-another-cluster", OPERATOR_TOKEN] {
        assert_eq!(ask(node, &all, wrong, "", "").status, 403);
    }

    let bound = run(&cluster, "key create shop/flags --public --target web");
    assert_eq!(ask(node, &all, &bound, "", &user(TESTER)).body["flags"], json!([expected]));
    let of_service = run(&cluster, "key create shop/flags");
    let mut agent = cluster.agent(0, &cluster.endpoints(), &of_service);
    agent.start_ready();
    assert_eq!(ask(&agent, &format!("{all}/web/new"), &of_service, "", &user(TESTER)).body, expected);

    let is_refused = |path: &str| events(node, path).last().unwrap().starts_with("retry: ");
    assert!(is_refused(&format!("{path}0")));
    run(&cluster, &format!("key revoke {}", KeyHash::of(&key).id()));
    assert_eq!(stream.next(), None);
    assert!(is_refused(path));

    let metrics = node.http("/metrics").unwrap().1;
    let log = cluster.nodes[0].kill_and_read();
    assert!(log.contains("ofrep_flag") && !(log + &metrics).contains("private"));
}

#[test]
fn frontend_api_follows_the_user_and_takes_metrics() {
    let (mut cluster, key) = cluster();
    let node = &cluster.nodes[0];
    assert_eq!(
        ask(node, "GET /api/frontend", &key, "", "").status,
        400,
        "SDKs keep their flags without a release"
    );
    // The second is too large for the thread of a request.
    for count in [1, 300] {
        publish(&cluster, "unleash", &features(count));
        let other = ask(node, "GET /api/proxy?properties%5Bemail%5D=private", &key, "", "");
        assert_eq!(other.body, json!({"toggles": []}));
        let tester = format!("GET /api/frontend?userId=7&properties%5Bemail%5D={TESTER}");
        let first = ask(node, &tester, &key, &other.tag(), "");
        let variant =
            json!({"name": "disabled", "enabled": false, "featureEnabled": true, "feature_enabled": true});
        let toggles = first.body["toggles"].as_array().unwrap();
        let expected = json!({"name": "f0", "enabled": true, "variant": variant, "impressionData": false});
        assert_eq!((toggles.len(), &toggles[0]), (count, &expected));
        assert_eq!(ask(node, "POST /api/frontend", &key, &first.tag(), &user(TESTER)).status, 304);
        assert_eq!(
            ask(node, "POST /api/frontend", &key, &first.tag(), &tester_with_half_an_emoji()).status,
            304
        );
        let packed = ask(node, &tester, &key, "accept-encoding: gzip", "");
        assert_eq!((packed.head.contains("content-encoding: gzip"), packed.tag()), (count > 1, first.tag()));
    }
    for (body, status) in [(user(&"private".repeat(150_000)), 413), ("<private>".to_owned(), 400)] {
        assert_eq!(ask(node, "POST /api/frontend", &key, "", &body).status, status);
    }

    let report = r#"{"appName":"page","bucket":{"toggles":{"f0":{"yes":3,"no":1}}}}"#;
    assert_eq!(ask(node, "POST /api/frontend/client/metrics", &key, "", report).status, 202);
    until("the report is among the events", || run(&cluster, "events tail shop").contains("3 yes, 1 no"));
    let log = cluster.nodes[0].kill_and_read();
    assert!(log.contains("unleash_frontend") && !log.contains("private"));
}

#[test]
fn ofrep_fits_a_proxy_and_each_provider() {
    let (cluster, key) = cluster();
    let flag = json!({"state": "DISABLED", "variants": {"on": true}, "defaultVariant": "on",
        "metadata": {"share": 0.5, "team": 7}});
    publish(&cluster, "flagd", &json!({"flags": {"a//b": flag}}));
    let post =
        |path: &str, header: &str| ask(&cluster.nodes[0], &format!("POST {path}"), &key, header, "").body;
    for (prefix, expected) in
        [("/flags/", "/flags"), ("/a, /b", "/a/b"), ("//host", "/host"), (r"/\host", "")]
    {
        let answer = post(&format!("/{FLAGS}"), &format!("x-forwarded-prefix: {prefix}"));
        let path = answer["eventStreams"][0]["endpoint"]["requestUri"].as_str().unwrap();
        assert!(path.starts_with(&format!("{expected}/ofrep/v1/events/")), "{path}");
    }
    let for_kotlin = json!({"key": "a//b", "reason": "DISABLED", "metadata": {"share": "0.5", "team": 7}});
    for agent in ["ktor-client", "Ktor client"] {
        assert_eq!(post(FLAGS, &format!("user-agent: {agent}")), json!({"flags": [for_kotlin]}));
    }
    assert_eq!(post(FLAGS, "")["flags"][0]["metadata"], flag["metadata"]);
    assert_eq!(post(&format!("{FLAGS}/a//b"), "").get("variant"), Some(&Value::Null));
}
