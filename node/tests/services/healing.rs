//! Clients that fail to apply events, or whose rules read the clock, catch up without a further publish.
//!
//! The node's streams run on the test's clock, so a test can skip their waits.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_proto::config::Format;
use reqwest::{Client, Response};
use serde_json::{Value, json};
use tokio::time::advance;

use crate::client::*;
use crate::http::hear;
use crate::node::{KEY, Node};

const FEATURES: usize = 12;
const RELEASES: usize = 12;
const SDKS: usize = 30;

/// Whether each feature is on.
type Flags = BTreeMap<String, bool>;

/// Like Unleash's SDK for Python, it keeps the id of an event that it fails to apply.
struct Sdk {
    stream: Response,
    last_id: String,
    flags: Flags,
}

impl Sdk {
    async fn start(node: &Node, http: &Client) -> Self {
        let mut sdk =
            Self { stream: open(node, http, "").await, last_id: String::new(), flags: Flags::new() };
        let events = sdk.receive().await;
        sdk.apply(&events);
        sdk
    }

    async fn reconnect(&mut self, node: &Node, http: &Client) {
        self.stream = open(node, http, &self.last_id).await;
        assert!(hear(&mut self.stream, ":\n\n").await.starts_with("retry: "));
    }

    async fn receive(&mut self) -> Vec<Value> {
        let text = hear(&mut self.stream, "}\n\n").await;
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).unwrap().to_owned();
        self.last_id = field("id: ");
        serde_json::from_str::<Value>(&field("data: ")).unwrap()["events"].as_array().unwrap().clone()
    }

    fn apply(&mut self, events: &[Value]) {
        let flag = |it: &Value| (it["name"].as_str().unwrap().to_owned(), it["enabled"] == true);
        for event in events {
            match event["type"].as_str().unwrap() {
                "hydration" => self.flags = event["features"].as_array().unwrap().iter().map(flag).collect(),
                "feature-updated" => self.flags.extend([flag(&event["feature"])]),
                _ => self.flags.retain(|name, _| event["featureName"] != *name),
            }
        }
    }
}

async fn open(node: &Node, http: &Client, last_id: &str) -> Response {
    let request = http.get(format!("http://{}/api/client/streaming", node.http));
    request.header("authorization", KEY).header("last-event-id", last_id).send().await.unwrap()
}

/// A node keeps a base for deltas only if the document is large, also when compressed.
fn document(flags: &Flags) -> String {
    let mut random = fastrand::Rng::with_seed(0);
    let noise: String = (0..9_000).map(|_| random.alphanumeric()).collect();
    let features =
        flags.iter().map(|(name, is_on)| json!({"name": name, "enabled": is_on, "strategies": []}));
    let segments = [json!({"id": 1, "name": noise, "constraints": []})];
    json!({"version": 2, "features": features.collect::<Vec<_>>(), "segments": segments}).to_string()
}

#[tokio::test]
async fn unleash_sdks_that_miss_events_converge_without_a_publish() {
    let seed = std::env::var("CI_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = fastrand::Rng::with_seed(seed);
    let node = Node::start().await;
    let http = Client::new();
    let mut flags: Flags = (0..FEATURES).map(|number| (format!("f{number}"), true)).collect();
    node.publish_unleash(document(&flags)).await;
    let mut sdks = Vec::new();
    for _ in 0..SDKS {
        sdks.push(Sdk::start(&node, &http).await);
    }
    let mut changed = Vec::new();
    for _ in 0..RELEASES {
        let name = format!("f{}", random.usize(..FEATURES));
        match flags.remove(&name) {
            Some(_) if random.u8(..5) == 0 => {}
            was_on => flags.extend([(name.clone(), was_on != Some(true))]),
        }
        changed.push(name);
        node.publish_unleash(document(&flags)).await;
        for sdk in &mut sdks {
            let events = sdk.receive().await;
            if random.bool() {
                sdk.apply(&events);
                for name in changed.iter().rev().take(4).filter(|name| flags.get(*name) == Some(&false)) {
                    assert_eq!(sdk.flags.get(name), Some(&false), "seed {seed}: the stop of {name}");
                }
            }
            if random.u8(..10) == 0 {
                sdk.reconnect(&node, &http).await;
            }
        }
    }
    assert!(sdks.iter().any(|sdk| sdk.flags != flags), "seed {seed}: no fault had an effect");

    advance(Duration::from_secs(300)).await;
    for sdk in &mut sdks {
        let events = sdk.receive().await;
        sdk.apply(&events);
        assert_eq!(sdk.flags, flags, "seed {seed}");
    }
    advance(Duration::from_secs(300)).await;
    for sdk in &mut sdks {
        assert!(!hear(&mut sdk.stream, "\n\n").await.contains("data"), "seed {seed}: one refresh suffices");
    }
    node.stop().await;
}

#[tokio::test]
async fn page_asks_again_every_20_s_while_a_rule_reads_the_clock() {
    let node = Node::start().await;
    let sale = json!({
        "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
        "targeting": {"if": [{"<": [{"var": "$flagd.timestamp"}, 2_000_000_000]}, "on", "off"]},
    });
    node.publish(Format::Flagd, &json!({"flags": {"sale": sale}}).to_string()).await;
    let http = Client::new();
    let evaluation = http.post(format!("http://{}/ofrep/v1/evaluate/flags", node.http)).bearer_auth(KEY);
    let answer: Value =
        serde_json::from_slice(&evaluation.send().await.unwrap().bytes().await.unwrap()).unwrap();
    let path = answer["eventStreams"][0]["endpoint"]["requestUri"].as_str().unwrap();
    let mut stream = http.get(format!("http://{}{path}", node.http)).send().await.unwrap();
    for _ in 0..6 {
        assert!(hear(&mut stream, "\n\n").await.contains("refetchEvaluation"));
        advance(Duration::from_secs(20)).await;
    }
    node.stop().await;
}
