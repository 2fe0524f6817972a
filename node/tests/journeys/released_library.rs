//! The released API of the daemon's library. A compile error here also breaks programs that embed it.

#![allow(deprecated)]

use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use axum::Router;
use axum::routing::{get, post};
use bytes::Bytes;
use meridian::admission::{Admission, Class};
use meridian::auth::{Holder, Operator};
use meridian::config::{self, EventSink, Limits, SinkFormat, Sources};
use meridian::console::Session;
use meridian::events::batch::Batch;
use meridian::events::forward;
use meridian::grpc::Backend;
use meridian::grpc::bodies::{Admitted, Authorize, Bodies};
use meridian::grpc::operators_only::OperatorsOnly;
use meridian::reads::evaluations::Evaluations;
use meridian::reads::streams::Streams;
use meridian::server::{Frontend, Listeners};
use meridian_model::{EnvironmentRef, KeyHash};
use meridian_proto::admin::{ListReferencesRequest, ListReferencesResponse};
use meridian_proto::admin_v2::{
    CompareObjectsRequest, CompareObjectsResponse, DescribeObjectsRequest, DescribeObjectsResponse,
    HistoryRequest, HistoryResponse, TryUserRequest, TryUserResponse,
};
use meridian_proto::raft::refused_often::Who;
use meridian_ratelimit::{Limit, Quota};
use meridian_testing::DEADLINE;
use tonic::service::Interceptor as _;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use crate::support::{ManualCluster, OPERATOR_TOKEN, until};

const PEER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

#[test]
fn console_session_keeps_its_queries() {
    fn is_query<Request, Response>(_: impl AsyncFn(&Session, Request) -> Result<Response, Status>) {}

    is_query::<DescribeObjectsRequest, DescribeObjectsResponse>(Session::describe_objects);
    is_query::<ListReferencesRequest, ListReferencesResponse>(Session::references);
    is_query::<HistoryRequest, HistoryResponse>(Session::history);
    is_query::<CompareObjectsRequest, CompareObjectsResponse>(Session::compare_objects);
    is_query::<TryUserRequest, TryUserResponse>(Session::try_user);
}

#[test]
fn types_keep_their_names_and_traits() {
    let _: fn(&Bodies, (), Authorize) -> Admitted<()> = Bodies::guard;
    let _: fn() -> Evaluations = Evaluations::default;
    let _: fn(&forward::Outbox) -> &dyn std::fmt::Debug = |outbox| outbox;
}

/// The clock of these tests stands still, so the quota never refills.
fn one_request() -> Option<Quota> {
    Some(Quota::new(0.1, 1).unwrap())
}

#[tokio::test(start_paused = true)]
async fn enter_refuses_reads_beyond_the_total_and_under_pressure() {
    let admission = Admission::new(&Limits { total: one_request(), ..Limits::default() });
    admission.enter(PEER, Class::Fetch).unwrap();
    assert_eq!(admission.enter(PEER, Class::Fetch).unwrap_err().limit, Limit::Total);
    (0..100).for_each(|_| admission.note_lateness(Duration::from_secs(1)));
    assert_eq!(admission.enter(PEER, Class::Fetch).unwrap_err().limit, Limit::Pressure);
    admission.enter(PEER, Class::Operators).unwrap();
    assert_eq!(admission.refused_by_node(), 2);
}

#[tokio::test(start_paused = true)]
async fn admit_charges_the_key_and_no_address() {
    let admission = Admission::new(&Limits { key: one_request(), peer: one_request(), ..Limits::default() });
    let shop = "shop".parse().unwrap();
    let key = KeyHash::of("heavy");
    admission.admit(&shop, &key).unwrap();
    assert_eq!(admission.admit(&shop, &key).unwrap_err().limit, Limit::Key);
    admission.admit(&shop, &KeyHash::of("light")).unwrap();
    let refused = Vec::from_iter(admission.refused_most().into_iter().filter_map(|it| it.who));
    assert_eq!(refused, [Who::Key(key.id().to_string())]);
    assert_eq!(admission.refused_by_node(), 0);
}

#[tokio::test(start_paused = true)]
async fn http_layer_answers_429_beyond_the_limit() {
    let admission = Admission::new(&Limits { peer: one_request(), ..Limits::default() });
    let router: Router = Router::new().route("/", get(async || "served")).layer(admission.http_layer());
    for status in [200, 429] {
        let request = axum::http::Request::new(axum::body::Body::empty());
        assert_eq!(router.clone().oneshot(request).await.unwrap().status(), status);
    }
}

#[test]
fn streams_open_up_to_both_limits() {
    let admission = Admission::new(&Limits { streams: 3, streams_per_key: 2, ..Limits::default() });
    let streams = Streams::register(admission, &mut Default::default());
    let holder = |secret: &str| Holder::Key(KeyHash::of(secret));
    let permits = ["a", "a"].map(|secret| streams.open(holder(secret)).unwrap());
    assert_eq!(streams.open(holder("a")).unwrap_err().limit, Limit::KeyStreams);
    let _last = streams.open(holder("b")).unwrap();
    assert_eq!(streams.open(holder("c")).unwrap_err().limit, Limit::Streams);
    assert_eq!(streams.refused_by_node(), 1);
    assert_eq!(streams.held_by(&holder("a")), 2);
    drop(permits);
    assert_eq!(streams.held_by(&holder("a")), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_only_passes_only_a_known_token() {
    let cluster = ManualCluster::new(1);
    let sources =
        Sources { file: cluster.nodes[0].config.clone(), environment: Vec::new(), flags: Vec::new() };
    let config = config::load(sources).unwrap().config;
    let listeners = Listeners::bind(&config.listen).unwrap();
    let handle = meridian_replication::start(config.replication(), listeners.peer).unwrap();
    let backend = Backend::Member(handle.clone());
    let access = Frontend::new(&config, None).unwrap().0.access(&config, &backend);
    access.health.running(backend.replica(), Some(handle.clone()), config.freshness);
    let mut guard = OperatorsOnly(access);

    assert_eq!(guard.call(tonic::Request::new(())).unwrap_err().code(), Code::Unauthenticated);
    let mut call = |token: &str| {
        let mut request = tonic::Request::new(());
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        guard.call(request).map_err(|status| status.code())
    };
    until("the node is ready, and denies a stranger", || {
        call("unknown").unwrap_err() == Code::PermissionDenied
    });
    assert!(call(OPERATOR_TOKEN).unwrap().extensions().get::<Operator>().is_some());
    handle.stop().await;
}

#[tokio::test]
async fn outbox_brings_a_batch_to_the_sink() {
    let (sender, mut bodies) = tokio::sync::mpsc::unbounded_channel();
    let take = move |body: Bytes| async move { sender.send(body).unwrap() };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().route("/", post(take))).into_future());

    let spool = tempfile::tempdir().unwrap();
    let sink = EventSink { url, format: SinkFormat::Lines, token: None };
    let (outbox, ended) = forward::spawn(sink, Default::default(), spool.path(), Default::default()).unwrap();
    let batch = Batch::read(br#"{"events":[{"eventName":"bought"}]}"#).unwrap();
    outbox.put(&EnvironmentRef::parse("shop", "live").unwrap(), &batch, Some("sdk-1"));

    let body = tokio::time::timeout(DEADLINE, bodies.recv()).await.unwrap().unwrap();
    let mut line = String::new();
    flate2::read::GzDecoder::new(&body[..]).read_to_string(&mut line).unwrap();
    assert!(["shop", "sdk-1", "bought"].iter().all(|word| line.contains(word)), "{line}");
    drop(outbox);
    ended.await.unwrap();
}
