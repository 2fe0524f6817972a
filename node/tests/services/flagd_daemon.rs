//! Replays what the `grpc` source of the flagd daemon 0.16.1 sends and reads, because CI lacks the daemon.
//! `node/tests/vendors` runs the real one where it is installed.

use std::collections::BTreeMap;

use meridian_proto::admin::CreateBoundKeyRequest;
use meridian_proto::config::Format;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_proto::flagd::{FetchAllFlagsRequest, SyncFlagsRequest, SyncFlagsResponse};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tonic::{Code, Request, Status, Streaming};

use crate::client::*;
use crate::node::{KEY, Node, bearing, next, operator};

const WEB: &str = "secret-of-the-web-shop";

/// The types that flagd declares. One member of another type makes it refuse the whole message.
#[derive(Deserialize)]
struct Definition {
    flags: BTreeMap<String, Flag>,
}

#[derive(Deserialize)]
struct Flag {
    #[serde(rename = "defaultVariant")]
    default_variant: String,
    #[serde(rename = "source")]
    _source: Option<String>,
    #[serde(rename = "variants")]
    _variants: Map<String, Value>,
    targeting: Option<Value>,
}

/// An entry of `--sources`. flagd sends the selector only in the message.
#[derive(Clone, Copy)]
struct Source {
    selector: &'static str,
    /// The key in `headers`, which the Operator cannot set.
    bearer: Option<&'static str>,
}

impl Source {
    fn request<T>(self, message: T) -> Request<T> {
        match self.bearer {
            Some(key) => bearing(message, key),
            None => Request::new(message),
        }
    }

    async fn sync(self, node: &Node) -> Result<Streaming<SyncFlagsResponse>, Status> {
        let message = SyncFlagsRequest { provider_id: "sidecar".into(), selector: self.selector.into() };
        Ok(FlagSyncServiceClient::new(node.channel()).sync_flags(self.request(message)).await?.into_inner())
    }

    async fn resync(self, node: &Node) -> String {
        let message = FetchAllFlagsRequest { provider_id: "sidecar".into(), selector: self.selector.into() };
        let answer = FlagSyncServiceClient::new(node.channel()).fetch_all_flags(self.request(message)).await;
        answer.unwrap().into_inner().flag_configuration
    }
}

/// The keys of the flags in a message, which all have this default.
fn keys(message: &str, chosen: &str) -> Vec<String> {
    let Definition { flags } = serde_json::from_str(message).unwrap();
    for flag in flags.values() {
        assert_eq!(flag.default_variant, chosen);
        assert_eq!(flag.targeting, Some(json!({"if": [{"var": "staff"}, "on", null]})));
    }
    flags.into_keys().collect()
}

fn document(chosen: &str) -> String {
    let flag = |key: &str, metadata: Value| {
        json!({
            "key": key, "state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": chosen,
            "targeting": {"if": [{"$ref": "staff"}, "on", null]}, "metadata": metadata, "source": 5,
        })
    };
    let flags = [
        flag("banner", json!({})),
        flag("fraud", json!({"flagSetId": 4711})),
        flag("payout", json!({"flagSetId": "back/office"})),
    ];
    json!({"metadata": {"flagSetId": "web"}, "flags": flags, "$evaluators": {"staff": {"var": "staff"}}})
        .to_string()
}

#[tokio::test]
async fn flagd_daemon_gets_the_flags_of_its_key_and_selector() {
    let node = Node::start().await;
    node.publish(Format::Flagd, &document("on")).await;
    let bound = CreateBoundKeyRequest { key: Some(new_key(WEB, None)), targets: vec!["web".to_owned()] };
    node.admin().create_bound_key(operator(bound)).await.unwrap();

    let all = ["banner", "fraud", "payout"];
    let mut streams = Vec::new();
    for (selector, bearer, expected) in [
        (KEY, None, &all[..]),
        (WEB, None, &["banner"]),
        ("", Some(KEY), &all),
        ("flagSetId=web", Some(KEY), &["banner"]),
        ("flagSetId=web", Some(WEB), &["banner"]),
        ("flagSetId=back/office", Some(KEY), &["payout"]),
        ("flagSetId=", Some(KEY), &["fraud"]),
        ("flagSetId=unknown", Some(KEY), &[]),
    ] {
        let source = Source { selector, bearer };
        let mut stream = source.sync(&node).await.unwrap();
        let first = next(&mut stream).await.unwrap().flag_configuration;
        assert_eq!(keys(&first, "on"), expected, "{selector}");
        assert_eq!(source.resync(&node).await, first, "{selector}");
        streams.push((stream, expected));
    }
    node.publish(Format::Flagd, &document("off")).await;
    for (stream, expected) in &mut streams {
        assert_eq!(keys(&next(stream).await.unwrap().flag_configuration, "off"), *expected);
    }

    let foreign = Source { selector: "flagSetId=back/office", bearer: Some(WEB) };
    assert_refused(&foreign.sync(&node).await.unwrap_err(), Code::PermissionDenied, "select one of web");
    node.stop().await;
}
