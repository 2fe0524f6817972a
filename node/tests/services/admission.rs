//! Rejections under overload, and the isolation of other clients from them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use meridian_proto::admin::{
    ListLimitsRequest, ListProjectsRequest, PublishRequest, Quota, SetLimitRequest, set_limit_request::Target,
};
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{Format, GetConfigRequest, WatchConfigRequest, WatchConfigResponse};
use meridian_serve::config::Limits;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_types::StatusExt as _;

use crate::client::*;
use crate::daemon::{Cluster, until};
use crate::node::{KEY, Node, OPERATOR, bearing, is_silent, limits, next, operator, publish};

/// A second key of `shop/live`.
const OTHER_KEY: &str = "another-abcdefghijklmnop";

const BLOG_KEY: &str = "of-the-blog-abcdefghijkl";

fn fetch(key: &str) -> Request<GetConfigRequest> {
    bearing(GetConfigRequest::default(), key)
}

fn watch(key: &str, since_version: u64) -> Request<WatchConfigRequest> {
    bearing(WatchConfigRequest { since_version, ..Default::default() }, key)
}

/// A node with a second key, and a second project with its own.
async fn two_tenants(limits: &Limits) -> Node {
    let node = Node::limited(limits).await;
    node.add_key(new_key(OTHER_KEY, None)).await;
    node.add_tenant("blog", BLOG_KEY).await;
    let request = PublishRequest { project: "blog".to_owned(), ..publish(Format::Json, &quoted(64 << 10)) };
    node.admin().publish(operator(request)).await.unwrap();
    node.publish(Format::Json, "{}").await;
    node
}

/// A document of about this size.
fn quoted(bytes: usize) -> String {
    format!("\"{}\"", "x".repeat(bytes))
}

/// Returns the reason and delay of a rejection, after checking that its details and metadata agree.
fn limit(refused: &Status) -> (String, Duration) {
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    let retry_after = refused.get_details_retry_info().unwrap().retry_delay.unwrap();
    let pushback = refused.metadata().get("grpc-retry-pushback-ms").unwrap().to_str().unwrap();
    assert_eq!(pushback.parse(), Ok(retry_after.as_nanos().div_ceil(1_000_000)));
    let why = refused.get_details_error_info().unwrap();
    assert_eq!(why.domain, "meridian");
    (why.reason, retry_after)
}

pub(crate) fn scraped(node: &Node, name: &str) -> f64 {
    node.scraped(name).unwrap_or_else(|| panic!("there is no {name}"))
}

#[tokio::test]
async fn hot_key_is_rejected_without_affecting_others() {
    let quota = |rate, burst| meridian_ratelimit::Quota::new(rate, burst).ok();
    let limits = Limits { key: quota(0.001, 20), project: quota(100.0, 60), ..limits() };
    let node = two_tenants(&limits).await;
    let mut client = node.config();
    let mut served = 0;
    let refused = loop {
        match client.get_config(fetch(KEY)).await {
            Ok(_) => served += 1,
            Err(refused) => break refused,
        }
    };
    assert_eq!(served, 20);
    let (reason, retry_after) = limit(&refused);
    assert_eq!(reason, "LIMIT_KEY");
    assert!((100..=2_000).contains(&retry_after.as_secs()), "one comes free in 1,000 s: {retry_after:?}");
    for _ in 0..100 {
        let again = client.get_config(fetch(KEY)).await.unwrap_err();
        assert_eq!(limit(&again).0, "LIMIT_KEY");
    }
    let stream = client.watch_config(watch(KEY, 0)).await.unwrap_err();
    assert_eq!(limit(&stream).0, "LIMIT_KEY");
    let request = spec_request(KEY, None);
    // The key in the message is charged, even if the metadata has another one.
    for request in [Request::new(request.clone()), bearing(request, OTHER_KEY)] {
        let statsig = node.statsig().get_config_spec(request).await.unwrap_err();
        assert_eq!(limit(&statsig).0, "LIMIT_KEY");
    }

    for _ in 0..15 {
        client.get_config(fetch(OTHER_KEY)).await.unwrap();
        client.get_config(fetch(BLOG_KEY)).await.unwrap();
    }
    node.read(OPERATOR).await.unwrap();
    let refused = scraped(&node, r#"meridian_admission_decisions_total{limit="key",outcome="refused"}"#);
    assert_eq!(refused, 104.0);
    assert_eq!(scraped(&node, r#"meridian_admission_given_back_total{limit="project"}"#), 104.0);
    node.stop().await;
}

#[tokio::test]
async fn light_key_waits_for_the_quota_that_another_has_used_up() {
    let limits = Limits { project: meridian_ratelimit::Quota::new(1.0, 10).ok(), ..limits() };
    let node = two_tenants(&limits).await;
    let mut client = node.config();
    while client.get_config(fetch(KEY)).await.is_ok() {}
    client.get_config(fetch(OTHER_KEY)).await.unwrap();
    node.stop().await;
}

#[tokio::test]
async fn unknown_keys_charge_peer_and_are_not_tracked() {
    let limits = Limits { peer: meridian_ratelimit::Quota::new(0.01, 300).ok(), ..limits() };
    let node = Node::limited(&limits).await;
    let tracked_keys =
        |limit: &str| scraped(&node, &format!("meridian_admission_remembered{{limit=\"{limit}\"}}"));
    let mut client = node.config();
    let mut unknown = 0;
    let (refused, took) = loop {
        let began = Instant::now();
        let status = client.get_config(fetch(&format!("bogus-key-number-{unknown}"))).await.unwrap_err();
        match status.code() {
            Code::PermissionDenied => unknown += 1,
            _ => break (status, began.elapsed()),
        }
    };
    assert!((290..=305).contains(&unknown), "{unknown}");
    assert_eq!(limit(&refused).0, "LIMIT_PEER");
    assert!(took >= Duration::from_secs(1), "guessing stays slow: {took:?}");
    let guess = node.admin().list_projects(bearing(ListProjectsRequest {}, "a-guess")).await.unwrap_err();
    assert_eq!(limit(&guess).0, "LIMIT_PEER");
    node.admin().list_projects(operator(ListProjectsRequest {})).await.unwrap();
    assert_eq!(["peer", "project", "key"].map(tracked_keys), [2.0, 0.0, 0.0], "the address, and its token");
    node.stop().await;
}

#[tokio::test]
async fn overloaded_node_serves_operators_and_health_checks() {
    let node = two_tenants(&Limits::default()).await;
    let mut client = node.config();
    // Reported repeatedly, because the node also reports its real lateness.
    let (lateness, admission) = (Arc::new(AtomicU64::new(0)), node.access.admission.clone());
    let late = |ms: u64| {
        lateness.store(ms, Relaxed);
        (0..100).for_each(|_| admission.note_lateness(Duration::from_millis(ms)));
    };
    let (said, admission) = (lateness.clone(), admission.clone());
    let _says_so = AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let late = Duration::from_millis(said.load(Relaxed));
            (0..10).for_each(|_| admission.note_lateness(late));
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }));

    late(150);
    let refused = loop {
        if let Err(refused) = client.get_config(fetch(KEY)).await {
            break refused;
        }
    };
    let (reason, retry_after) = limit(&refused);
    assert_eq!(reason, "LIMIT_PRESSURE");
    client.get_config(fetch(OTHER_KEY)).await.expect("a light client is served");
    assert!((500..=2_000).contains(&retry_after.as_millis()), "{retry_after:?}");
    let mut stream = client.watch_config(watch(KEY, 0)).await.unwrap().into_inner();
    assert_eq!(next(&mut stream).await.unwrap().document, "{}", "streams go on for longer");

    late(300);
    let refused = loop {
        if let Err(refused) = client.watch_config(watch(KEY, 0)).await {
            break refused;
        }
    };
    assert_eq!(limit(&refused).0, "LIMIT_PRESSURE");
    node.admin().list_projects(operator(ListProjectsRequest {})).await.unwrap();
    HealthClient::new(node.channel()).check(HealthCheckRequest::default()).await.unwrap();
    node.publish(Format::Json, "[]").await;
    assert_eq!(next(&mut stream).await.unwrap().document, "[]", "open streams are not shed");

    late(0);
    client.get_config(fetch(KEY)).await.unwrap();
    assert_eq!(scraped(&node, r#"meridian_admission_shed_total{class="fetch"}"#), 1.0);
    assert_eq!(scraped(&node, r#"meridian_admission_shed_total{class="stream"}"#), 1.0);
    node.stop().await;
}

#[tokio::test]
async fn stream_past_cap_gets_retry_delay() {
    let limits = Limits { streams: 3, streams_per_key: 2, ..limits() };
    let node = two_tenants(&limits).await;
    let mut client = node.config();
    let open = async |key| node.config().watch_config(watch(key, 0)).await;
    let first = open(KEY).await.unwrap();
    let _second = open(KEY).await.unwrap();
    let by_key = open(KEY).await.unwrap_err();
    let _third = open(BLOG_KEY).await.unwrap();
    let by_node = open(BLOG_KEY).await.unwrap_err();
    for (refused, text) in [(by_key, "with this sdk key"), (by_node, "on this node")] {
        let (reason, retry_after) = limit(&refused);
        assert_eq!(reason, "LIMIT_STREAMS");
        assert!((5..=20).contains(&retry_after.as_secs()), "{retry_after:?}");
        assert!(refused.message().contains(text), "{refused}");
    }
    client.get_config(fetch(KEY)).await.unwrap();
    drop(first);
    until("there is room again", async || open(KEY).await.is_ok()).await;
    node.stop().await;
}

#[tokio::test]
async fn aged_stream_ends_and_resumes_without_document() {
    let limits = Limits { stream_age: Duration::from_secs(1), ..limits() };
    let node = Node::limited(&limits).await;
    node.publish(Format::Json, "{}").await;
    let began = Instant::now();
    let mut stream = node.config().watch_config(watch(KEY, 0)).await.unwrap().into_inner();
    assert_eq!(next(&mut stream).await.unwrap().document, "{}");
    let aged = next(&mut stream).await.unwrap_err();
    assert_eq!(
        (aged.code(), aged.message()),
        (Code::Unavailable, "this stream has reached its age: open it again")
    );
    assert_eq!(aged.get_details_error_info().unwrap().reason, "STREAM_AGE");
    assert!(began.elapsed() >= Duration::from_millis(750), "{:?}", began.elapsed());
    let mut again = node.config().watch_config(watch(KEY, 1)).await.unwrap().into_inner();
    let first = next(&mut again).await.unwrap();
    assert_eq!((first.not_modified, first.document.len()), (true, 0));
    node.stop().await;
}

/// A client with a flow control window of 64 KiB.
async fn slow(node: &Node) -> ConfigServiceClient<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address)).unwrap();
    let channel = endpoint.initial_stream_window_size(65_535).initial_connection_window_size(65_535);
    ConfigServiceClient::new(channel.connect().await.unwrap()).max_decoding_message_size(8 << 20)
}

async fn unread(node: &Node, key: &str) -> Streaming<WatchConfigResponse> {
    slow(node).await.watch_config(watch(key, 0)).await.unwrap().into_inner()
}

#[tokio::test]
async fn byte_budget_delays_only_full_documents() {
    let limits = Limits { delivery_bytes: 4 << 20, delivery_queue: 2, ..limits() };
    let node = two_tenants(&limits).await;
    node.add_key(new_key("revoked-abcdefghijklmnop", None)).await;
    let document = quoted(3 << 20);
    let version = node.publish(Format::Json, &document).await.version;
    let gauge = |name: &str| scraped(&node, &format!("meridian_admission_delivery_{name}"));

    let copy = node.access.admission.deliver_copy(&"shop".parse().unwrap(), 3 << 20).await.unwrap();
    assert!(gauge("held_bytes") > 3e6);
    let mut in_line = unread(&node, "revoked-abcdefghijklmnop").await;
    let mut waiting = node.config().max_decoding_message_size(8 << 20);
    let waiting = tokio::spawn(async move { waiting.get_config(fetch(OTHER_KEY)).await });
    until("two wait", async || gauge("waiting") == 2.0).await;
    let refused = node.config().get_config(fetch(KEY)).await.unwrap_err();
    assert_eq!(limit(&refused).0, "LIMIT_DELIVERIES");

    // Up-to-date clients and other tenants are served at once.
    let request = GetConfigRequest { since_version: version, ..Default::default() };
    assert!(node.config().get_config(bearing(request, KEY)).await.unwrap().into_inner().not_modified);
    let blog = node.config().get_config(fetch(BLOG_KEY)).await.unwrap().into_inner();
    assert!(blog.document.len() > 64 << 10);

    // Revocation ends a queued stream and frees its slot.
    node.revoke("revoked-abcdefghijklmnop").await;
    assert_eq!(next(&mut in_line).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(gauge("waiting"), 1.0);
    assert!(!waiting.is_finished());

    // A disconnect also frees the slot.
    let gone = unread(&node, OTHER_KEY).await;
    until("it waits", async || gauge("waiting") == 2.0).await;
    drop(gone);
    until("it left", async || gauge("waiting") == 1.0).await;

    drop(copy);
    let answer = waiting.await.unwrap().unwrap().into_inner();
    assert_eq!(answer.document.len(), document.len());
    until("all is given back", async || gauge("held_bytes") == 0.0).await;
    node.stop().await;
}

#[tokio::test]
async fn healthy_client_does_not_wait_for_hung_ones() {
    let limits = Limits { delivery_bytes: 4 << 20, ..limits() };
    let node = two_tenants(&limits).await;
    let mut hung = Vec::new();
    // Each document takes the whole share of the project.
    for size_bytes in [3 << 20, 7 << 19] {
        let document = quoted(size_bytes);
        node.publish(Format::Json, &document).await;
        for _ in 0..3 {
            hung.push(unread(&node, KEY).await);
        }
        let mut healthy = node.config().max_decoding_message_size(8 << 20);
        assert_eq!(
            healthy.get_config(fetch(OTHER_KEY)).await.unwrap().into_inner().document.len(),
            document.len()
        );
    }
    assert_eq!(scraped(&node, "meridian_config_streams"), 6.0, "the node has not had to end a hung stream");
    drop(hung);
    node.stop().await;
}

#[tokio::test]
async fn idle_stream_holds_no_budget() {
    let limits = Limits { delivery_bytes: 4 << 20, ..limits() };
    let node = two_tenants(&limits).await;
    let document = quoted(1 << 20);
    node.publish(Format::Json, &document).await;
    let mut stream = node.config().watch_config(watch(KEY, 0)).await.unwrap().into_inner();
    assert_eq!(next(&mut stream).await.unwrap().document.len(), document.len());
    assert!(is_silent(&mut stream).await);
    assert_eq!(scraped(&node, "meridian_admission_delivery_held_bytes"), 0.0);
    assert_eq!(scraped(&node, r#"meridian_admission_deliveries_total{outcome="admitted"}"#), 1.0);
    node.stop().await;
}

#[tokio::test]
async fn quota_applies_on_every_node_and_protocol() {
    let cluster = Cluster::serving(&["us-east", "eu-west", "ap-south"], "{}").await;
    for node in &cluster.nodes {
        until("it is served", async || node.fetch(&[]).await.status == 200).await;
    }
    let set = async |quota| {
        let target = Target::Project("shop".to_owned());
        let request = SetLimitRequest { target: Some(target), quota, ..Default::default() };
        cluster.leader_node().await.admin().set_limit(operator(request)).await.unwrap();
    };
    set(Some(Quota { requests_per_second: 0.1, burst: 1 })).await;
    for node in &cluster.nodes {
        until("the node has the quota", async || {
            let listed = node.admin().list_limits(operator(ListLimitsRequest {})).await.unwrap();
            !listed.into_inner().limits.is_empty()
        })
        .await;
    }
    let since = Instant::now();
    for node in &cluster.nodes {
        until("it is refused", async || node.fetch(&[]).await.status == 429).await;
    }
    assert!(since.elapsed() < Duration::from_secs(2), "{:?}", since.elapsed());
    for node in &cluster.nodes {
        let refused = node.fetch(&[]).await;
        assert_eq!(refused.header("ratelimit-policy"), Some(r#""project";q=1;w=10"#));
        let seconds: u64 = refused.header("retry-after").unwrap().parse().unwrap();
        assert_eq!(refused.header("ratelimit"), Some(format!("\"project\";r=0;t={seconds}").as_str()));
        assert!(refused.json()["error"].as_str().unwrap().starts_with("too many requests for this project"));
        let over_grpc = node.config().get_config(fetch(KEY)).await.unwrap_err();
        assert_eq!(limit(&over_grpc).0, "LIMIT_PROJECT");
    }
    set(None).await;
    for node in &cluster.nodes {
        until("it is served again", async || node.fetch(&[]).await.status == 200).await;
    }
    cluster.stop().await;
}
