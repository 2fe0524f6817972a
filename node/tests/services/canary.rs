//! What canary keys read in a canary stage, in each protocol.

use meridian_model::Digest;
use meridian_proto::admin::change_rollout_request::Action;
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin::rollout_policy::Stage;
use meridian_proto::admin::{ChangeRolloutRequest, Role, RolloutPolicy, SetRolloutPolicyRequest};
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{IssueKeyRequest, KeyKind};
use meridian_proto::config::{Format, WatchConfigRequest, WatchConfigResponse};
use meridian_proto::flagd::SyncFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_proto::formats::CLIENT_REGION_METADATA;
use tonic::{Code, Streaming};

use crate::client::*;
use crate::daemon::{Answer, Cluster, Daemon, get, until};
use crate::edges::{EDGES, Edge};
use crate::node::{KEY, Node, bearing, is_silent, next, operator, write};
use crate::targets::{flag_set, project};

const WHOLE: &str = "secret-of-the-canary";
const BOUND: &str = "secret-of-the-bound-canary";

async fn set_stages(node: &impl GrpcServer, stages: &[&str]) -> Vec<String> {
    let stages = stages.iter().map(|&region| Stage { regions: vec![region.to_owned()] }).collect();
    let policy =
        Some(RolloutPolicy { name: "default".to_owned(), stages, bake_ms: 600_000, ..Default::default() });
    let request = SetRolloutPolicyRequest { policy, force: true, ..Default::default() };
    node.admin().set_rollout_policy(operator(request)).await.unwrap().into_inner().warnings
}

async fn add_canaries(node: &impl GrpcServer) {
    for (secret, targets) in [(WHOLE, vec![]), (BOUND, vec!["web".to_owned()])] {
        let mut request = IssueKeyRequest::default();
        request.base = Some(new_key(secret, None));
        request.targets = targets;
        request.set_kind(KeyKind::Canary);
        AdminServiceClient::new(node.channel()).issue_key(operator(request)).await.unwrap();
    }
    assert_eq!(set_stages(node, &["@canary"]).await, [""; 0]);
}

async fn change(node: &impl GrpcServer, action: Action) {
    let request = ChangeRolloutRequest {
        project: shop(),
        environment: live(),
        action: action.into(),
        reason: "why".to_owned(),
        ..Default::default()
    };
    node.admin().change_rollout(operator(request)).await.unwrap();
}

async fn ask(node: &Daemon, key: &str, path: &str, headers: &[(&str, &str)]) -> Answer {
    let bearer = format!("Bearer {key}");
    let path = if path.starts_with('/') {
        path.to_owned()
    } else {
        format!("/v1/projects/shop/environments/live/{path}")
    };
    get(node.listen.http, &path, &[&[("authorization", bearer.as_str())], headers].concat()).await
}

async fn version(node: &impl GrpcServer, key: &str) -> u64 {
    node.read(key).await.map_or(0, |read| read.release.unwrap().version)
}

#[tokio::test]
async fn canary_keys_get_the_head_from_members_until_the_rollout_ends() {
    let mut cluster = Cluster::start(&["a"], &[("http.shared_cache", "true")]).await;
    let node = cluster.leader_node().await;
    node.publish(Format::Statsig, &project(0, 0)).await;
    add_canaries(node).await;
    // An older client cannot remove the stage unawares.
    assert!(set_stages(node, &["elsewhere"]).await[0].contains("keeps the stage @canary"));
    let mut service = node.watch(KEY).await;
    next(&mut service).await.unwrap();
    let mut streams = Vec::new();
    for key in [WHOLE, BOUND] {
        let mut native = node.watch(key).await;
        next(&mut native).await.unwrap();
        streams.push((
            native,
            past_first(node.statsig().stream_config_spec(spec_request(key, None)).await).await,
        ));
    }

    node.publish(Format::Statsig, &project(1, 0)).await;
    for (native, statsig) in &mut streams {
        assert_eq!(next(native).await.unwrap().release.unwrap().version, 2);
        assert!(String::from_utf8_lossy(next(statsig).await.unwrap().spec.as_ref()).contains("salt-1"));
    }
    assert!(is_silent(&mut service).await);
    for key in [WHOLE, BOUND] {
        for path in ["config", "versions/2", "/v2/download_config_specs"] {
            let answer = ask(node, key, path, &[]).await;
            assert!(
                answer.body.contains("salt-1") && answer.body.contains("theirs") == (key == WHOLE),
                "{answer:?}"
            );
            assert!(answer.header("cache-control").unwrap().starts_with("private"), "{answer:?}");
        }
        assert!(ask(node, key, "config?since=1&wait=10s", &[]).await.body.contains("salt-1"));
        assert_eq!(ask(node, key, "config", &[("meridian-at-least-version", "2")]).await.status, 200);
    }
    let answer = ask(node, KEY, "config", &[]).await;
    assert!(answer.body.contains("salt-0") && answer.header("cache-control").unwrap().starts_with("public"));
    assert_eq!(ask(node, KEY, "versions/2", &[]).await.status, 404);

    node.add_operator(EDGES, Role::Edge, &[]).await;
    let edge = Edge::start_in("a", &[node.listen.grpc], &[]);
    until("the edge serves", async || edge.version().await > 0).await;
    assert_eq!([version(&edge, WHOLE).await, version(&edge, BOUND).await], [1, 1]);
    edge.stop().await;

    // The next stage is another region's, and the canary keys do not go back.
    change(node, Action::Advance).await;
    drop((streams, service));
    cluster.nodes[0].stop().await;
    cluster.nodes[0].start();
    let node = cluster.leader_node().await;
    until("the node has its state", async || version(node, WHOLE).await == 2).await;
    assert_eq!([version(node, BOUND).await, version(node, KEY).await], [2, 1]);
    change(node, Action::Abort).await;
    assert_eq!(node.read(WHOLE).await.unwrap().document, project(0, 0));
    assert_eq!([version(node, BOUND).await, version(node, KEY).await], [3, 3]);
    cluster.stop().await;
}

#[tokio::test]
async fn flagd_stream_of_a_canary_key_gets_the_head_and_its_abort() {
    let node = Node::start().await;
    node.publish(Format::Flagd, &flag_set(0, 0)).await;
    add_canaries(&node).await;
    let mut client = FlagSyncServiceClient::new(node.channel());
    let mut stream = past_first(client.sync_flags(bearing(SyncFlagsRequest::default(), BOUND)).await).await;
    let mut has = async |salt| {
        String::from_utf8_lossy(next(&mut stream).await.unwrap().flag_configuration.as_ref()).contains(salt)
    };
    node.publish(Format::Flagd, &flag_set(1, 0)).await;
    assert!(has("salt-1").await);
    change(&node, Action::Abort).await;
    assert!(has("salt-0").await);
    drop(stream);
    node.stop().await;
}

/// The streams share one thread here, so each of them meets the message that was encoded for the one before it.
#[tokio::test]
async fn each_stream_of_one_fan_out_gets_its_own_document() {
    let node = Node::start().await;
    node.publish(Format::Statsig, &project(0, 0)).await;
    add_canaries(&node).await;
    set_stages(&node, &["@canary", node.handle.catalog().region().as_str(), "later"]).await;
    let readers = [(KEY, None), (WHOLE, None), (BOUND, None), (KEY, Some("later"))];
    let mut streams = Vec::new();
    for (key, home) in readers.repeat(5) {
        let message = WatchConfigRequest { project: shop(), environment: live(), ..Default::default() };
        let mut request = bearing(message, key);
        if let Some(home) = home {
            request.metadata_mut().insert(CLIENT_REGION_METADATA, home.parse().unwrap());
        }
        streams.push((key, home, past_first(node.config().watch_config(request).await).await));
    }
    node.publish(Format::Statsig, &project(1, 0)).await;
    for (_, _, stream) in streams.iter_mut().filter(|(key, ..)| *key != KEY) {
        assert_eq!(next(stream).await.unwrap().release.unwrap().version, 2);
    }

    // A switch makes one version for those that have the rollout and one for the others, and wakes all streams at once.
    let switch = async |is_on| {
        node.submit(write(What::change("ours", Change::Enabled(is_on))).now("why")).await.unwrap();
    };
    let expect = async |stream: &mut Streaming<WatchConfigResponse>, key, version: u64| {
        let message = next(stream).await.unwrap();
        let (release, text) = (message.release.unwrap(), String::from_utf8_lossy(&message.document));
        assert_eq!(
            (release.version, release.digest),
            (version, Digest::of(&message.document).to_hex()),
            "{key}"
        );
        assert_eq!(text.contains("salt-1"), version.is_multiple_of(2), "{key}");
        assert_eq!(text.contains("theirs\":"), key != BOUND, "{key}");
    };
    switch(false).await;
    for (key, _, stream) in &mut streams {
        expect(stream, *key, if *key == KEY { 3 } else { 4 }).await;
    }
    change(&node, Action::Advance).await;
    for (key, _, stream) in streams.iter_mut().filter(|(key, home, _)| *key == KEY && home.is_none()) {
        expect(stream, *key, 4).await;
    }

    node.revoke(WHOLE).await;
    switch(true).await;
    for (key, home, stream) in &mut streams {
        match *key {
            WHOLE => assert_eq!(next(stream).await.unwrap_err().code(), Code::PermissionDenied),
            key => expect(stream, key, if home.is_some() { 5 } else { 6 }).await,
        }
    }
    drop(streams);
    node.stop().await;
}
