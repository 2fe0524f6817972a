//! Replays the requests of each of Statsig's client SDKs, against each condition of Statsig's manual.
//!
//! `sdks.json` has what the SDKs send, from their sources.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{ask, gate, post, prepare, project, publish, run};
use crate::support::{ManualCluster, Node, SOON, until};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    /// All SDKs send this user.
    user: Value,
    /// By the names in Statsig's manual. Each holds for that user.
    conditions: Map<String, Value>,
    sdks: Vec<Sdk>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sdk {
    name: String,
    version: String,
    initialize: Route,
    events: Vec<Route>,
    /// The members of `initialize` beside the user.
    body: Value,
    /// Conditions on what a node infers, as "type field operator target". `None` if the gate is left out.
    gets: BTreeMap<String, Option<bool>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Route {
    path: String,
    headers: Vec<String>,
    encoding: Option<Encoding>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Encoding {
    ReversedBase64,
    Gzip,
}

impl Route {
    fn send(&self, node: &Node, key: &str, body: &Value) -> Value {
        // Rust's strings cannot hold half an emoji.
        let json = body.to_string().replace("{half}", r"\ud83d");
        let body = match self.encoding {
            None => json.into_bytes(),
            Some(Encoding::ReversedBase64) => {
                let latin_1 = json.chars().map(|it| u8::try_from(it).unwrap()).collect::<Vec<_>>();
                BASE64_STANDARD.encode(latin_1).bytes().rev().collect()
            }
            Some(Encoding::Gzip) => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(json.as_bytes()).unwrap();
                encoder.finish().unwrap()
            }
        };
        let address = node.listen.http.to_string();
        let head = format!(
            "POST {} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {}\r\n{}\r\n\r\n",
            self.path,
            body.len(),
            self.headers.join("\r\n"),
        );
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        stream.write_all(&[head.replace("{key}", key).into_bytes(), body].concat()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 20"), "{head}{response}");
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn condition(words: &str) -> Value {
    let words = words.splitn(4, ' ').collect::<Vec<_>>();
    let target = if words[2].starts_with("version") { json!(words[3]) } else { json!([words[3]]) };
    json!({"type": words[0], "field": words[1], "operator": words[2], "targetValue": target})
}

/// Gives each condition a gate. Its rule's id is the condition's name if it holds, and has `not` before it otherwise, because
/// the names of gates are hashed.
fn project_with(conditions: Map<String, Value>) -> Value {
    let mut project = project();
    for (number, (name, mut condition)) in conditions.into_iter().enumerate() {
        let key = format!("c{number}");
        let rule = |id: &str, condition: &str| {
            json!({"name": id, "id": id, "salt": id, "idType": "userID", "passPercentage": 100,
                "conditions": [condition], "returnValue": true})
        };
        let mut gate = project["feature_gates"]["phones"].clone();
        gate["rules"] = json!([rule(&name, &key), rule(&format!("not {name}"), "all")]);
        condition.as_object_mut().unwrap().entry("idType").or_insert("userID".into());
        project["feature_gates"][&key] = gate;
        project["condition_map"][&key] = condition;
    }
    project
}

fn holds(answer: &Value, name: &str) -> Option<bool> {
    let has = |id: &str| answer["feature_gates"].as_object().unwrap().values().any(|it| it["rule_id"] == id);
    (has(name) || has(&format!("not {name}"))).then(|| has(name))
}

#[test]
fn each_sdk_gets_the_value_of_each_condition_or_none() {
    let table: Table = serde_json::from_str(&read("tests/e2e/statsig_clients/sdks.json")).unwrap();
    let manual = read("../docs/reference/special-cases.md");
    let cluster = ManualCluster::new(1).start();
    let key = prepare(&cluster);
    let node = &cluster.nodes[0];
    let inferred = table.sdks.iter().flat_map(|sdk| sdk.gets.keys()).map(|it| (it.clone(), condition(it)));
    publish(&cluster, &project_with(inferred.chain(table.conditions.clone()).collect()), &[]);

    for (number, Sdk { name, version, initialize, events, mut body, gets }) in
        table.sdks.into_iter().enumerate()
    {
        assert!(manual.contains(&format!("| {name} | {version} |")), "the manual lacks {name} {version}");
        body["user"] = table.user.clone();
        let answer = initialize.send(node, &key, &body);
        assert_eq!(answer["hash_used"], body["hash"].as_str().unwrap_or("sha256"), "{name}");
        for (condition, expected) in table.conditions.keys().map(|it| (it.clone(), Some(true))).chain(gets) {
            assert_eq!(holds(&answer, &condition), expected, "{name}: {condition}");
        }
        for (position, route) in events.iter().enumerate() {
            let event_name = format!("event-{number}-{position}");
            let event = json!({"eventName": event_name, "user": table.user, "time": 1_800_000_000_000_u64});
            let batch = json!({"events": [event], "statsigMetadata": body["statsigMetadata"]});
            assert_eq!(route.send(node, &key, &batch)["success"], true, "{name}");
            until("the node has the event", || run(&cluster, "events tail shop").contains(&event_name));
        }
    }

    let own = json!({"deviceOS": "iOS", "deviceModel": "iPad13,1", "browserName": "Chrome", "custom": {"os_version": "14"}});
    let phone = json!({"sdkType": "android-client", "systemVersion": "28", "deviceModel": "Pixel 8"});
    let (_, answer) = post(node, &key, &[], &json!({"user": own, "statsigMetadata": phone}));
    for condition in [
        "ua_based os_name any iOS",
        "ua_based os_version version_gte 14",
        "ua_based browser_name any Chrome",
        "user_field device_model any iPad13,1",
    ] {
        assert_eq!(holds(&answer, condition), Some(true), "the user's own value comes first: {condition}");
    }
}

#[test]
fn prefetched_users_get_their_own_values() {
    let cluster = ManualCluster::new(1).start();
    let key = prepare(&cluster);
    let node = &cluster.nodes[0];
    let prefetch =
        |users: Value| post(node, &key, &[], &json!({"user": null, "prefetchUsers": users, "hash": "none"}));
    let (_, answer) = prefetch(json!({"-17": {"userID": "ann"}, "\"": {"userID": "bo"}}));
    let mut alone = ask(node, &key, json!({"userID": "ann"}));
    alone.as_object_mut().unwrap().remove("full_checksum");
    let values = &answer["prefetched_user_values"];
    assert_eq!(values["-17"], alone);
    assert_eq!([gate(&values["-17"], "testers"), gate(&values["\""], "testers")], [true, false]);
    assert_eq!(prefetch((0..6).map(|key| (key.to_string(), json!({}))).collect()).0, 400);
}
