//! Streams in gzip. `node/tests/sdk/gzip_streams.py` has the real clients.

use std::io::Write as _;

use bytes::{Buf as _, Bytes, BytesMut};
use flate2::write::GzDecoder;
use meridian_proto::config::{Format, WatchConfigRequest, WatchConfigResponse};
use meridian_proto::flagd::SyncFlagsRequest;
use meridian_testing::DEADLINE;
use prost::Message;
use serde_json::{Value, json};

use crate::client::*;
use crate::daemon::until;
use crate::http::unpacked;
use crate::node::{KEY, Node};

const STATSIG: &str = "statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec";
const FLAGD: &str = "flagd.sync.v1.FlagSyncService/SyncFlags";

/// The first message of a call, as it is on the wire.
struct Received {
    /// Empty if the message is not compressed.
    coding: String,
    bytes: Bytes,
}

impl Received {
    fn plain(&self) -> Vec<u8> {
        unpacked(&self.coding, &self.bytes)
    }
}

async fn receive(node: &Node, method: &str, request: &impl Message, offered: &str) -> Received {
    let socket = tokio::net::TcpStream::connect(node.address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let head = axum::http::Request::post(format!("http://{}/{method}", node.address))
        .header("content-type", "application/grpc")
        .header("authorization", format!("Bearer {KEY}"))
        .header("grpc-accept-encoding", offered);
    let (response, mut sender) = client.send_request(head.body(()).unwrap(), false).unwrap();
    let length = u32::try_from(request.encoded_len()).unwrap().to_be_bytes();
    sender.send_data([&[0][..], &length, &request.encode_to_vec()].concat().into(), true).unwrap();
    let (head, mut body) = response.await.unwrap().into_parts();
    let mut bytes = BytesMut::new();
    while bytes.len() < 5 || bytes.len() < 5 + (&bytes[1..]).get_u32() as usize {
        let data = body.data().await.expect("a message comes").unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        bytes.extend(data);
    }
    let coding = if bytes[0] == 1 { head.headers["grpc-encoding"].to_str().unwrap() } else { "" };
    Received { coding: coding.to_owned(), bytes: bytes.split_off(5).freeze() }
}

/// Asks again, because a node sends plain messages until the compression is done.
async fn receive_gzip(node: &Node, method: &str, request: &impl Message) -> Received {
    until("gzip comes", async || receive(node, method, request, "gzip").await.coding == "gzip").await;
    receive(node, method, request, "identity, deflate, gzip").await
}

async fn assert_gzip_equals_plain(node: &Node, method: &str, request: &impl Message) {
    let plain = receive(node, method, request, "identity,deflate,br").await;
    let packed = receive_gzip(node, method, request).await;
    assert_eq!((&*plain.coding, &*packed.coding), ("", "gzip"));
    assert!(packed.plain() == plain.bytes);
    assert!(4 * packed.bytes.len() < plain.bytes.len(), "{} of {}", packed.bytes.len(), plain.bytes.len());
}

fn names() -> impl Iterator<Item = String> {
    (0..500).map(|number| format!("flag-{number}"))
}

#[tokio::test]
async fn statsig_streams_and_polls_share_one_compression() {
    let node = Node::start().await;
    let gate = json!({"type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true,
        "defaultValue": false, "idType": "userID", "rules": []});
    let mut project: Value = serde_json::from_str(crate::statsig::PROJECT).unwrap();
    project["feature_gates"] = names().map(|name| (name, gate.clone())).collect();
    node.publish(Format::Statsig, &project.to_string()).await;
    let request = spec_request(KEY, None);
    assert_gzip_equals_plain(&node, STATSIG, &request).await;

    let (_, made) = node.access.renderings.counts();
    for offered in ["gzip,gzip", "zstd,snappy,gzip", "gzip,x-made-up"] {
        assert_eq!(receive(&node, STATSIG, &request, offered).await.coding, "gzip");
    }
    let poll =
        reqwest::Client::new().get(format!("http://{}/v2/download_config_specs/{KEY}.json", node.http));
    let polled = poll.header("accept-encoding", "gzip").send().await.unwrap();
    assert_eq!(polled.headers()["content-encoding"], "gzip");
    assert_eq!(node.access.renderings.counts().1, made);
    node.stop().await;
}

#[tokio::test]
async fn flagd_and_native_streams_come_in_gzip() {
    let node = Node::start().await;
    let flag = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"});
    let flags: Value = names().map(|name| (name, flag.clone())).collect();
    let document = json!({"flags": flags, "metadata": {"flagSetId": "web"}}).to_string();
    node.publish(Format::Flagd, &document).await;
    for selector in ["", "flagSetId=web"] {
        let request = SyncFlagsRequest { selector: selector.to_owned(), ..Default::default() };
        assert_gzip_equals_plain(&node, FLAGD, &request).await;
    }
    let watch = "meridian.config.v1.ConfigService/WatchConfig";
    let native = receive_gzip(&node, watch, &WatchConfigRequest::default()).await;
    assert_eq!(WatchConfigResponse::decode(&*native.plain()).unwrap().document, document);
    assert_eq!(receive(&node, watch, &WatchConfigRequest::default(), "gzip,zstd").await.coding, "zstd");
    node.stop().await;
}

#[tokio::test]
async fn unleash_stream_in_gzip_shows_each_event_and_ends_whole() {
    let node = Node::start().await;
    let document = |first: &str| {
        let names = std::iter::once(first.to_owned()).chain(names());
        let features = names.map(|name| json!({"name": name, "enabled": true, "strategies": []}));
        json!({"version": 2, "features": features.collect::<Vec<_>>()}).to_string()
    };
    node.publish_unleash(document("first")).await;
    let request = reqwest::Client::new().get(format!("http://{}/api/client/streaming", node.http));
    let request = request.header("authorization", KEY).header("accept-encoding", "gzip").timeout(DEADLINE);
    let mut stream = request.send().await.unwrap();
    assert_eq!(stream.headers()["content-encoding"], "gzip");
    let mut decoder = GzDecoder::new(Vec::new());
    let mut next_event = async || {
        while !decoder.get_ref().ends_with(b"\n\n") {
            decoder.write_all(&stream.chunk().await.unwrap().unwrap()).unwrap();
            decoder.flush().unwrap();
        }
        String::from_utf8(std::mem::take(decoder.get_mut())).unwrap()
    };
    let connected = next_event().await;
    assert!(connected.starts_with("retry: "));
    assert!(connected.contains("\nevent: unleash-connected\n") && connected.contains(r#""first""#));
    node.publish_unleash(document("second")).await;
    let updated = next_event().await;
    assert!(updated.starts_with("event: unleash-updated\n") && updated.contains(r#""second""#));

    node.revoke(KEY).await;
    decoder.write_all(&stream.bytes().await.unwrap()).unwrap();
    assert_eq!(decoder.finish().expect("the checksum is right"), b"");
    node.stop().await;
}
