//! Keys that are bound to a target application.

use std::net::SocketAddr;

use aws_lc_rs::hmac;
use meridian::commands::bundle::{self, Command};
use meridian_client::Client;
use meridian_client::bundle::Bundle;
use meridian_client::subscription::Source;
use meridian_model::{Digest, KeyHash};
use meridian_proto::admin::*;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::config::{Demand, Format, GetConfigRequest, WatchConfigRequest};
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_proto::flagd::{FetchAllFlagsRequest, SyncFlagsRequest};
use meridian_proto::statsig::ConfigSpecRequest;
use meridian_testing::DEADLINE;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::client::*;
use crate::daemon::{Answer, Cluster, get, until};
use crate::edges::{EDGES, Edge};
use crate::node::{
    KEY, Node, accepting_all, bearing, create_list, next, operator, publish, refusal, rollback, write,
    write_document,
};

const WEB: &str = "secret-of-the-web-shop";
const LIVE: &str = "/v1/projects/shop/environments/live";

/// The gate `ours` is for `web` and asks `shared`. The gate `theirs` is for another application. Each number
/// changes one of them.
pub(crate) fn project(ours: u8, theirs: u8) -> String {
    let gate = |salt: String, condition: &str, targets: &[&str]| {
        let rule = json!({"name": "r", "id": "r", "idType": "userID", "passPercentage": 100, "returnValue": true, "conditions": [condition]});
        json!({"type": "feature_gate", "entity": "feature_gate", "salt": salt, "enabled": true, "idType": "userID",
            "defaultValue": false, "rules": [rule], "targetAppIDs": targets})
    };
    let listed = |list| json!({"type": "unit_id", "operator": "in_segment_list", "targetValue": list, "idType": "userID"});
    // Large enough for a patch.
    let noise: String = (0..100).map(|n| Digest::of(&[n]).to_hex()).collect();
    json!({
        "feature_gates": {
            "ours": gate(format!("salt-{ours}"), "a", &["web"]),
            "shared": gate(noise, "b", &[]),
            "theirs": gate(theirs.to_string(), "c", &["backoffice"]),
        },
        "condition_map": {"a": {"type": "pass_gate", "targetValue": "shared", "idType": "userID"}, "b": listed("ours"), "c": listed("theirs")},
        "dynamic_configs": {}, "layer_configs": {}, "experiment_to_layer": {},
    })
    .to_string()
}

pub(crate) fn flag_set(ours: u8, theirs: u8) -> String {
    let flag = |n, app| json!({"state": "ENABLED", "variants": {"v": format!("salt-{n}")}, "defaultVariant": "v", "metadata": {"flagSetId": app}});
    json!({"flags": {"ours": flag(ours, "web"), "theirs": flag(theirs, "backoffice")}}).to_string()
}

async fn bind(node: &impl GrpcServer, key: CreateKeyRequest) -> Result<CreateBoundKeyResponse, Status> {
    let request = CreateBoundKeyRequest { key: Some(key), targets: vec!["web".to_owned()] };
    Ok(node.admin().create_bound_key(operator(request)).await?.into_inner())
}

/// A node with version 1 of the project, and the key [`WEB`].
async fn start() -> Node {
    let node = Node::start().await;
    node.publish(Format::Statsig, &project(0, 0)).await;
    bind_with_history(&node).await;
    node
}

async fn bind_with_history(node: &Node) {
    let mut request = meridian_proto::admin_v2::IssueKeyRequest::default();
    (request.base, request.targets, request.history) =
        (Some(new_key(WEB, None)), vec!["web".to_owned()], true);
    assert_eq!(node.admin_v2().issue_key(operator(request)).await.unwrap().into_inner().warnings, []);
}

async fn fetch(http: SocketAddr, path: &str) -> Answer {
    get(http, path, &[("authorization", &format!("Bearer {WEB}"))]).await
}

async fn events(http: SocketAddr) -> reqwest::Response {
    let request = reqwest::Client::builder()
        .no_proxy()
        .build()
        .unwrap()
        .get(format!("http://{http}{LIVE}/config/stream"));
    request.bearer_auth(WEB).timeout(DEADLINE).send().await.unwrap()
}

async fn next_event(events: &mut reqwest::Response) -> String {
    let mut text = Vec::new();
    while !text.ends_with(b"\n\n") {
        text.extend(events.chunk().await.unwrap().unwrap());
    }
    String::from_utf8(text).unwrap()
}

#[track_caller]
fn assert_payload(bytes: impl AsRef<[u8]>) {
    let text = String::from_utf8_lossy(bytes.as_ref());
    assert!(text.contains("\"ours\"") && !text.contains("theirs"), "{text}");
}

async fn assert_serves_payloads(server: &impl GrpcServer, http: SocketAddr) {
    until("version 2 is served", async || server.version().await == 2).await;
    assert_eq!(server.read(KEY).await.unwrap().document, project(1, 1));
    let read = server.read(WEB).await.unwrap();
    let release = read.release.unwrap();
    assert_payload(&read.document);
    assert_eq!(
        (release.digest, &*release.author, &*release.message),
        (Digest::of(&read.document).to_hex(), "", "")
    );
    assert_payload(next(&mut server.watch(WEB).await).await.unwrap().document);
    assert_payload(next_event(&mut events(http).await).await);
    for path in ["config", "config?since=1&wait=10s", "versions/2"] {
        assert_eq!(fetch(http, &format!("{LIVE}/{path}")).await.body, read.document, "{path}");
    }
    for version in [1, 2] {
        assert_payload(fetch(http, &format!("/v{version}/download_config_specs")).await.body);
        let request = ConfigSpecRequest { version: Some(version), ..spec_request(WEB, None) };
        assert_payload(server.statsig().get_config_spec(request.clone()).await.unwrap().into_inner().spec);
        let mut stream = server.statsig().stream_config_spec(request).await.unwrap().into_inner();
        assert_payload(next(&mut stream).await.unwrap().spec);
    }
    assert_payload(fetch(http, "/v1/get_id_lists").await.body);
    let (lists, hash) =
        (get(http, "/v1/get_id_lists", &[("statsig-api-key", KEY)]).await.json(), KeyHash::of(WEB));
    for (name, status) in [("ours", 200), ("theirs", 404)] {
        let signature = hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &hash.0), name.as_bytes()));
        let path = format!(
            "/v1/download_id_list_file/{name}/{}/{}/{signature}",
            lists[name]["fileID"].as_str().unwrap(),
            hash.id()
        );
        assert_eq!(get(http, &path, &[]).await.status, status, "{name}");
    }
}

#[tokio::test]
async fn bound_key_reads_only_its_payload_in_every_protocol() {
    let node = start().await;
    node.add_operator(EDGES, Role::Edge, &[]).await;
    let edge = Edge::start(&[node.address]);
    for name in ["ours", "theirs"] {
        node.submit(create_list(name)).await.unwrap();
    }
    let request = PublishRequest { message: "theirs".into(), ..publish(Format::Statsig, &project(1, 1)) };
    node.admin().publish(operator(request)).await.unwrap();
    futures::future::join_all((0..20).map(|_| node.reads(WEB))).await;
    assert_eq!(node.scraped(r#"meridian_object_answers_total{query="payload",from="made"}"#), Some(1.0));
    assert_serves_payloads(&node, node.http).await;
    assert_serves_payloads(&edge, edge.listen.http).await;
    let old = fetch(node.http, &format!("{LIVE}/versions/1")).await;
    assert_payload(&old.body);
    assert!(old.header("cache-control").unwrap().starts_with("private, max-age=0"));

    node.publish(Format::Flagd, &flag_set(0, 0)).await;
    until("the edge has the flags", async || edge.version().await == 3).await;
    for channel in [node.channel(), edge.channel()] {
        let request = FetchAllFlagsRequest { selector: WEB.into(), ..Default::default() };
        assert_payload(
            FlagSyncServiceClient::new(channel)
                .fetch_all_flags(request)
                .await
                .unwrap()
                .into_inner()
                .flag_configuration,
        );
    }
    let mut stream = edge.watch(WEB).await;
    node.revoke(WEB).await;
    assert_eq!(end_of(&mut stream).await.code(), Code::PermissionDenied);
    edge.stop().await;
    node.stop().await;
}

#[tokio::test]
async fn change_of_another_application_causes_no_push() {
    let node = start().await;
    let pushes =
        |result| node.scraped(&format!("meridian_target_pushes_total{{result=\"{result}\"}}")).unwrap();
    let first = node.read(WEB).await.unwrap();
    let request = WatchConfigRequest { takes_patch: true, ..Default::default() };
    let mut native = past_first(node.config().watch_config(bearing(request, WEB)).await).await;
    let mut statsig = past_first(node.statsig().stream_config_spec(spec_request(WEB, None)).await).await;
    let mut events = events(node.http).await;
    next_event(&mut events).await;

    node.publish(Format::Statsig, &project(0, 1)).await;
    until("the streams are spared", async || pushes("spared") == 3.0).await;
    let path = format!("/v2/download_config_specs?sinceTime={}", first.release.unwrap().time_ms);
    assert_eq!(fetch(node.http, &path).await.json(), json!({"has_updates": false}));
    assert_eq!(fetch(node.http, &format!("{LIVE}/config?since=1&wait=50ms")).await.status, 204);
    let is_spared = async |since_version, at_least_version| {
        let demand = Some(Demand { at_least_version, ..Default::default() });
        let request = GetConfigRequest { since_version, demand, ..Default::default() };
        node.config().get_config(bearing(request, WEB)).await.unwrap().into_inner().not_modified
    };
    assert_eq!((is_spared(1, 1).await, is_spared(1, 2).await), (true, false));

    node.publish(Format::Statsig, &project(1, 1)).await;
    let (patch, mut patched) = (next(&mut native).await.unwrap().patch, Vec::new());
    std::io::copy(&mut zstd::Decoder::with_ref_prefix(&patch[..], &first.document).unwrap(), &mut patched)
        .unwrap();
    assert_eq!(patched, node.read(WEB).await.unwrap().document);
    assert!(next(&mut statsig).await.unwrap().spec.contains("salt-1"));
    assert!(next_event(&mut events).await.starts_with("id: 3\n"));
    assert_eq!(pushes("sent"), 3.0);
    node.stop().await;
}

#[tokio::test]
async fn client_is_not_spared_after_unknown_or_undone_version() {
    let node = start().await;
    node.reads(WEB).await.unwrap();
    node.publish(Format::Statsig, &project(1, 0)).await;
    node.publish(Format::Statsig, &project(0, 0)).await;
    for (since, status) in [(1, 204), (2, 200)] {
        assert_eq!(fetch(node.http, &format!("{LIVE}/config?since={since}")).await.status, status);
    }
    node.publish(Format::Statsig, &project(2, 0)).await;
    node.reads(WEB).await.unwrap();
    node.publish(Format::Statsig, &project(0, 0)).await;
    assert_eq!(fetch(node.http, &format!("{LIVE}/config?since=3")).await.status, 200);
    node.stop().await;
}

#[tokio::test]
async fn flagd_stream_gets_only_changes_of_its_flag_set() {
    let node = start().await;
    node.publish(Format::Flagd, &flag_set(0, 0)).await;
    let request = SyncFlagsRequest { selector: WEB.into(), ..Default::default() };
    let mut stream = past_first(FlagSyncServiceClient::new(node.channel()).sync_flags(request).await).await;
    node.publish(Format::Flagd, &flag_set(0, 1)).await;
    until("it is spared", async || {
        node.scraped(r#"meridian_target_pushes_total{result="spared"}"#) == Some(1.0)
    })
    .await;
    node.publish(Format::Flagd, &flag_set(2, 1)).await;
    let flags = next(&mut stream).await.unwrap().flag_configuration;
    assert!(flags.contains("salt-2"));
    assert_payload(flags);
    node.stop().await;
}

#[tokio::test]
async fn targets_survive_rotation_expiry_and_reinstatement() {
    const NEXT: &str = "secret-of-the-next-year";
    let node = start().await;
    let id = KeyHash::of(WEB).id().to_string();
    let request =
        RotateKeyRequest { id: id.clone(), secret: NEXT.into(), overlap_ms: 1, ..Default::default() };
    node.admin().rotate_key(operator(request)).await.unwrap();
    until("the old key expires", async || node.reads(WEB).await == Err(Code::PermissionDenied)).await;
    let request = ReinstateRequest { id, valid_for_ms: Some(3_600_000), ..Default::default() };
    node.admin().reinstate(operator(request)).await.unwrap();
    let listed =
        node.admin().list_key_targets(operator(ListKeysRequest::default())).await.unwrap().into_inner();
    assert_eq!(listed.keys.iter().map(|key| key.targets.join(",")).collect::<Vec<_>>(), ["", "web", "web"]);
    for key in [WEB, NEXT] {
        assert_payload(node.read(key).await.unwrap().document);
    }
    node.stop().await;
}

#[tokio::test]
async fn change_reports_pulled_objects_empty_targets_and_reached_keys() {
    let node = Node::start().await;
    let rules = |warnings: Vec<Finding>| {
        warnings.into_iter().map(|it| it.rule).filter(|rule| rule.starts_with("target/")).collect::<Vec<_>>()
    };
    let warned = async |document: String| {
        rules(
            node.admin()
                .publish(operator(publish(Format::Statsig, &document)))
                .await
                .unwrap()
                .into_inner()
                .warnings,
        )
    };
    assert_eq!(warned(project(0, 0)).await, ["target/pulled-in"]);
    bind(&node, new_key(WEB, None)).await.unwrap();
    assert_eq!(warned(project(1, 0)).await, [""; 0]);

    let switch = write(What::change("shared", object_change::Change::Enabled(false)));
    let reached = node.submit(switch).await.unwrap().targets;
    assert_eq!(reached, ["web", ""].map(|name| Reached { name: name.into(), keys: 1 }));

    let untargeted = project(0, 0).replace("[\"web\"]", "[]");
    node.submit(rollback(0)).await.unwrap();
    assert_eq!(warned(untargeted).await, ["target/empty"]);
    let empty: Value = serde_json::from_slice(&node.read(WEB).await.unwrap().document).unwrap();
    assert_eq!(empty["feature_gates"], json!({}));
    assert_eq!(
        rules(bind(&node, new_key("secret-of-another-one", None)).await.unwrap().warnings),
        ["target/empty"]
    );
    node.stop().await;
}

#[tokio::test]
async fn document_without_index_never_reaches_bound_key() {
    let huge =
        (0..=meridian_model::bounds::MAX_OBJECTS).map(|n| (n.to_string(), 0)).collect::<Value>().to_string();
    let node = Node::serving(&huge).await;
    let assert_too_many = |status: Status| assert_eq!(refusal(&status).reason, "too-many-objects");
    assert_too_many(bind(&node, new_key(WEB, None)).await.unwrap_err());
    node.publish(Format::Statsig, &project(0, 0)).await;
    bind_with_history(&node).await;
    assert_too_many(node.submit(accepting_all(write_document(Format::Json, &huge))).await.unwrap_err());
    assert_too_many(node.submit(rollback(0)).await.unwrap_err());
    assert_eq!(fetch(node.http, &format!("{LIVE}/versions/1")).await.status, 503);
    node.stop().await;
}

#[tokio::test]
async fn bundle_of_bound_key_signs_payload() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("bundle-key.pem");
    let signer = bundle::run(Command::Key { file: file.clone(), new: true }, false).unwrap().parse().unwrap();
    let cluster = Cluster::start(&["a"], &[("bundle.key_file", file.to_str().unwrap())]).await;
    let node = &cluster.nodes[0];
    cluster.publish(Format::Statsig, &project(0, 0)).await;
    bind(node, new_key(WEB, None)).await.unwrap();
    let answer = fetch(node.listen.http, &format!("{LIVE}/bundle")).await;
    let config = Bundle::open(&answer.body.into(), &[signer]).unwrap().0.config;
    assert_payload(config.document);
    assert_eq!(Some(config.release), node.read(WEB).await.unwrap().release);
    cluster.stop().await;
}

#[tokio::test]
async fn subscription_replaces_cache_file_of_other_key() {
    let (node, directory) = (start().await, tempfile::tempdir().unwrap());
    for key in [KEY, WEB, KEY] {
        let options = patient(key, [node.address]);
        let builder = Client::new(options).unwrap().subscribe("shop", "live").wait(DEADLINE);
        let (subscription, source) = builder.cache_file(directory.path().join("cache")).init().await;
        let served = node.read(key).await.unwrap().release.unwrap();
        assert_eq!((source, subscription.status().digest), (Source::Live, served.digest));
    }
    node.stop().await;
}

#[tokio::test]
async fn rollout_neither_shows_nor_takes_back_payload_of_earlier_stage() {
    let node = start().await;
    node.add_operator(EDGES, Role::Edge, &[]).await;
    let canary = Edge::start(&[node.address]);
    let stages = vec![rollout_policy::Stage { regions: vec!["a".into()] }];
    let policy = RolloutPolicy { name: "default".into(), stages, bake_ms: 600_000, ..Default::default() };
    let request = SetRolloutPolicyRequest { policy: Some(policy), force: true, ..Default::default() };
    node.admin().set_rollout_policy(operator(request)).await.unwrap();
    node.publish(Format::Statsig, &project(1, 0)).await;
    until("the canary serves it", async || canary.version().await == 2).await;
    let (path, bearer) = (format!("{LIVE}/config"), format!("Bearer {WEB}"));
    let newer = fetch(canary.listen.http, &path).await;
    let headers = [("authorization", &*bearer), ("if-none-match", newer.header("etag").unwrap())];
    assert_eq!(get(node.http, &path, &headers).await.status, 304);
    assert!(newer.body.contains("salt-1") && fetch(node.http, &path).await.body.contains("salt-0"));
    assert_eq!(fetch(node.http, &format!("{LIVE}/versions/2")).await.status, 404);
    canary.stop().await;
    node.stop().await;
}
