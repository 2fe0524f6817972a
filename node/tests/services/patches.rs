//! Patches and zstd compression of documents.

use bytes::Bytes;
use futures::future::join_all;
use meridian_client::{Client, Config, Event, Watch};
use meridian_model::Digest;
use meridian_proto::config::{Format, GetConfigRequest, GetConfigResponse, WatchConfigRequest};
use meridian_testing::DEADLINE;
use prost::Message as _;
use serde_json::{Map, Value, json};
use tonic::Code;
use tonic::codec::CompressionEncoding;
use zstd::zstd_safe::DCtx;

use crate::admission::scraped;
use crate::client::*;
use crate::node::{KEY, Node, bearing, next};

/// A typical Statsig project of 430 KB that compresses to a fifth. `passes` changes one gate.
fn project(passes: u32) -> String {
    const GATES: u32 = 900;
    let mut random = fastrand::Rng::with_seed(7);
    let mut id = || format!("{:016x}", random.u64(..));
    let gate = |n: u32| {
        let rule = json!({
            "name": id(), "id": id(), "salt": id(), "idType": "userID", "conditions": ["everyone"],
            "returnValue": true, "passPercentage": if n == GATES / 2 { passes } else { n % 100 },
        });
        let gate = json!({
            "type": "feature_gate", "entity": "feature_gate", "salt": id(), "enabled": true, "defaultValue": false,
            "idType": "userID", "rules": [rule], "version": n, "isActive": true, "forwardAllExposures": false,
            "hasSharedParams": false, "explicitParameters": [], "targetAppIDs": [id()],
        });
        (format!("gate_{n}"), gate)
    };
    let gates: Map<String, Value> = (0..GATES).map(gate).collect();
    let project = json!({
        "feature_gates": gates, "dynamic_configs": {}, "layer_configs": {}, "experiment_to_layer": {},
        "condition_map": {"everyone": {"type": "public", "idType": "userID"}},
    });
    project.to_string()
}

fn since(since_version: u64, takes_patch: bool) -> GetConfigRequest {
    GetConfigRequest { since_version, takes_patch, ..Default::default() }
}

fn apply(old: &str, answer: &GetConfigResponse) -> Bytes {
    let mut document = Vec::with_capacity(answer.release.as_ref().unwrap().size_bytes as usize);
    let mut context = DCtx::create();
    context.ref_prefix(old.as_bytes()).unwrap();
    context.decompress(&mut document, &answer.patch[..]).unwrap();
    document.into()
}

#[tokio::test]
async fn small_change_is_sent_as_patch() {
    let node = Node::start().await;
    let (old, new) = (project(10), project(20));
    for document in [&old, &new] {
        node.publish(Format::Statsig, document).await;
    }
    let mut client = node.config();
    let mut get = async |request| client.get_config(bearing(request, KEY)).await.unwrap().into_inner();

    let whole = get(since(1, false)).await;
    assert_eq!(
        (&whole.document[..], whole.patch.len()),
        (new.as_bytes(), 0),
        "for clients that know of no patches"
    );
    assert_eq!(get(since(0, true)).await.document, whole.document, "there is nothing to patch");
    let counted = scraped(&node, "meridian_admission_deliveries_total{outcome=\"admitted\"}");
    let patched = get(since(1, true)).await;
    assert_eq!((apply(&old, &patched), patched.document.len()), (whole.document.clone(), 0));
    assert_eq!(patched.release, whole.release);
    let (whole, patched) = (whole.encoded_len(), patched.encoded_len());
    assert!(patched * 50 < whole, "{patched} bytes instead of {whole}");
    let counted_now = scraped(&node, "meridian_admission_deliveries_total{outcome=\"admitted\"}");
    assert_eq!(counted_now, counted, "the budget counts what is sent, and this is too little");

    // Small documents and unrelated ones are sent whole.
    node.publish(Format::Json, "{}").await;
    assert_eq!(get(since(2, true)).await.document, "{}");
    node.publish(Format::Statsig, &new).await;
    assert_eq!(get(since(3, true)).await.document, new);
    assert_eq!(get(since(2, true)).await.document.len(), 0, "the same document again");
    node.stop().await;
}

#[tokio::test]
async fn zstd_is_sent_only_when_accepted() {
    let node = Node::start().await;
    let document = project(10);
    node.publish(Format::Statsig, &document).await;
    let request = || bearing(since(0, false), KEY);
    let sent = || scraped(&node, "meridian_grpc_sent_bytes_total");

    let before = sent();
    let plain = node.config().get_config(request()).await.unwrap();
    let plain_bytes = sent() - before;
    assert!(plain.metadata().get("grpc-encoding").is_none());
    let zstd = || node.config().accept_compressed(CompressionEncoding::Zstd);
    let before = sent();
    let packed = zstd().get_config(request()).await.unwrap();
    assert_eq!(packed.metadata().get("grpc-encoding").unwrap(), "zstd");
    assert_eq!(packed.get_ref().document, plain.get_ref().document);
    assert_eq!(packed.get_ref().release, plain.get_ref().release);
    let packed_bytes = sent() - before;
    assert!(packed_bytes * 3.0 < plain_bytes, "{packed_bytes} bytes instead of {plain_bytes}");

    // The client's size limit applies after decompression.
    let short = zstd().max_decoding_message_size(document.len() / 2);
    let refused = { short }.get_config(request()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    node.stop().await;
}

#[tokio::test]
async fn watchers_share_one_rendering_per_kind() {
    const WATCHERS: usize = 60;
    let node = Node::start().await;
    node.publish(Format::Statsig, &project(10)).await;
    let watch = async |n: usize| {
        let mut client = node.config();
        if n % 3 == 1 {
            client = client.accept_compressed(CompressionEncoding::Zstd);
        }
        let request = WatchConfigRequest { since_version: 1, takes_patch: n % 3 == 2, ..Default::default() };
        let mut stream = client.watch_config(bearing(request, KEY)).await.unwrap().into_inner();
        assert!(next(&mut stream).await.unwrap().not_modified);
        stream
    };
    let mut streams = join_all((0..WATCHERS).map(watch)).await;
    let (_, before) = node.access.renderings.counts();
    let new = project(20);
    node.publish(Format::Statsig, &new).await;
    let pushed = join_all(streams.iter_mut().map(next)).await;
    for (n, pushed) in pushed.into_iter().enumerate() {
        let pushed = pushed.unwrap();
        match n % 3 {
            2 => assert!(pushed.document.is_empty() && (1..1_000).contains(&pushed.patch.len())),
            _ => assert_eq!(pushed.document, new),
        }
    }
    // One decompression, and one integrity check of the compressed bytes.
    assert_eq!(node.access.renderings.counts().1 - before, 2);
    assert_eq!(node.access.renderings.patch_counts().made, 1);
    node.stop().await;
}

async fn pushed(watch: &mut Watch) -> Config {
    let next = async {
        loop {
            if let Event::Config(config) = watch.next().await.unwrap() {
                return config;
            }
        }
    };
    tokio::time::timeout(DEADLINE, next).await.expect("a config is pushed")
}

#[tokio::test]
async fn client_applies_patches_and_falls_back_on_mismatch() {
    let node = Node::start().await;
    let options = patient(KEY, [node.address]);
    let client = Client::new(options).unwrap();
    let reader = client.reader("", "");
    let mut watch = client.watch("", "", 0).patched(None);
    for passes in [10, 20, 30] {
        node.publish(Format::Statsig, &project(passes)).await;
        let read = reader.read().await.unwrap();
        assert_eq!(read.document, project(passes));
        assert_eq!(pushed(&mut watch).await.document, read.document);
    }
    assert_eq!((client.counts().patches, client.counts().misfits), (4, 0));

    // The client holds another document under the same version, as after a cluster was recreated.
    let held = reader.read().await.unwrap();
    let other = Config { document: project(99).replace("gate_", "flag_").into(), ..(*held).clone() };
    let mut watch = client.watch("", "", 0).patched(Some(&other));
    node.publish(Format::Statsig, &project(40)).await;
    let config = pushed(&mut watch).await;
    assert_eq!(config.document, project(40));
    assert_eq!(config.release.digest, Digest::of(&config.document).to_string());
    assert_eq!(client.counts().misfits, 1);
    node.stop().await;
}
