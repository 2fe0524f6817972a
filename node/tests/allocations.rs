//! Counts the allocations of a fetch from memory, compared with a bare tonic server, and those of an unchanged poll.
//!
//! This is a separate binary, because the counting allocator is global.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::body::Body;
use axum::http::request::Builder;
use axum::http::{Request, Version};
use bytes::Bytes;
use futures::FutureExt as _;
use http_body_util::BodyExt as _;
use meridian_proto::config::config_service_server::{ConfigService, ConfigServiceServer};
use meridian_proto::config::*;
use meridian_serve::grpc::{Backend, Metrics, Services};
use meridian_serve::http;
use meridian_serve::http::heads::Heads;
use meridian_serve::listener::{Handler, Origin};
use prometheus_client::registry::Registry;
use prost::Message as _;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Response, Status};
use tonic_health::server::HealthReporter;

mod builder;
// Uses a part of the `services` harness.
#[allow(dead_code)]
#[path = "services/client.rs"]
mod client;
#[allow(dead_code)]
#[path = "services/daemon.rs"]
mod daemon;
#[allow(dead_code)]
#[path = "services/node.rs"]
mod node;

use client::GrpcServer as _;
use node::{KEY, Node};

/// How many fewer allocations a fetch must make than a bare server.
const MIN_SAVED: u64 = 12;

const FROM: Origin = Origin {
    address: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1),
    is_local: true,
    certified: false,
    is_forwarded: false,
};

/// Returns a fixed response.
struct Bare(GetConfigResponse);

#[tonic::async_trait]
impl ConfigService for Bare {
    async fn get_config(
        &self,
        _: tonic::Request<GetConfigRequest>,
    ) -> Result<Response<GetConfigResponse>, Status> {
        Ok(Response::new(self.0.clone()))
    }

    async fn report_config(
        &self,
        _: tonic::Request<ReportConfigRequest>,
    ) -> Result<Response<ReportConfigResponse>, Status> {
        Ok(Response::new(ReportConfigResponse {}))
    }

    type WatchConfigStream = futures::stream::Empty<Result<WatchConfigResponse, Status>>;

    async fn watch_config(
        &self,
        _: tonic::Request<WatchConfigRequest>,
    ) -> Result<Response<Self::WatchConfigStream>, Status> {
        Ok(Response::new(futures::stream::empty()))
    }
}

fn framed(message: &impl prost::Message) -> Bytes {
    let length = u32::try_from(message.encoded_len()).unwrap().to_be_bytes();
    [&[0][..], &length, &message.encode_to_vec()].concat().into()
}

fn request(message: &GetConfigRequest) -> Request<Body> {
    Builder::new()
        .method("POST")
        .version(Version::HTTP_2)
        .uri("/meridian.config.v1.ConfigService/GetConfig")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("authorization", format!("Bearer {KEY}"))
        .body(framed(message).into())
        .unwrap()
}

/// Counts the allocations of one response, which must be ready at once.
fn count(service: &impl Handler, message: &GetConfigRequest) -> (u64, GetConfigResponse) {
    let request = request(message);
    let mut answer = None;
    let counted = allocation_counter::measure(|| {
        let response = service.handle(FROM, request).now_or_never().expect("it does not wait");
        answer = response.into_body().collect().now_or_never();
    });
    let Some(Ok(answer)) = answer else { panic!("nor does its body") };
    let answer = answer.to_bytes();
    (counted.count_total, GetConfigResponse::decode(&answer[5..]).unwrap())
}

#[tokio::test]
async fn a_fetch_from_memory_waits_for_nothing_and_allocates_little() {
    let node = Node::start().await;
    let document = format!("\"{}\"", "x".repeat(100_000));
    node.publish(Format::Json, &document).await;
    let ours = meridian_control::admin::service(
        Services {
            state: Backend::Member(node.handle.clone()),
            access: node.access.clone(),
            health: HealthReporter::new(),
            foreign: Vec::new(),
            metrics: Metrics::register(&mut Registry::default(), true),
            stopping: CancellationToken::new(),
        },
        None,
    );
    let ours = ours.unwrap();
    // Renders the document, and creates the metric series.
    let first = ours.handle(FROM, request(&GetConfigRequest::default())).await;
    let Ok(first) = first.into_body().collect().await else { panic!("it is answered") };
    let first = first.to_bytes();
    let bare = Bare(GetConfigResponse::decode(&first[5..]).unwrap());
    let bare = Routes::new(ConfigServiceServer::new(bare)).prepare().into_axum_router();
    for (since_version, document_bytes) in [(0, document.len()), (1, 0)] {
        let message = GetConfigRequest { since_version, ..GetConfigRequest::default() };
        let (ours, answer) = count(&ours, &message);
        assert_eq!(answer.document.len(), document_bytes);
        let (bare, _) = count(&bare, &message);
        assert!(
            ours + MIN_SAVED <= bare,
            "since {since_version}: {ours} allocations, {bare} in a bare server"
        );
    }
    node.stop().await;
}

/// The handler's future, the copy of the headers, and the parsed names and ETag.
const MAX_POLL_ALLOCATIONS: u64 = 7;

#[tokio::test]
async fn an_unchanged_poll_waits_for_nothing_and_allocates_little() {
    let node = Node::start().await;
    node.publish(Format::Json, "{}").await;
    let context = http::Context {
        access: node.access.clone(),
        heads: Heads::new(&Default::default()),
        metrics: http::Metrics::register(&mut Registry::default(), true),
        is_tls: false,
    };
    let routes = http::routes::Routes::new(context, meridian_serve::protocols::http_routes()).unwrap();
    let service = http::routes::Service::new(routes, axum::Router::new(), None);
    let poll = || {
        let request = Request::get("/v1/projects/shop/environments/live/config")
            .header("authorization", format!("Bearer {KEY}"))
            .header("if-none-match", "*");
        let request = request.body(Body::empty()).unwrap();
        let counted = allocation_counter::measure(|| {
            let response = service.handle(FROM, request).now_or_never().expect("it does not wait");
            assert_eq!(response.status(), 304);
        });
        counted.count_total
    };
    // A poll that meets a new millisecond of staleness also rewrites the stamp.
    let fewest = (0..1_000).map(|_| poll()).min().unwrap();
    assert!(fewest <= MAX_POLL_ALLOCATIONS, "{fewest} allocations");
    node.stop().await;
}

/// Each size has four times the gates, and a shared condition of four times the length. Work for each use of the
/// condition would grow sixteenfold.
#[test]
fn objects_with_shared_condition_take_linear_memory() {
    use meridian_flags::edits::{Change, edit};
    use meridian_flags::formats;
    use serde_json::{Value, json};

    let allocated = [25, 100, 400].map(|gates| {
        let mut random = fastrand::Rng::with_seed(gates as u64);
        let specs = (0..gates).map(|gate| {
            (gate.to_string(), json!({"rules": [{"conditions": vec!["c"; random.usize(1..8)]}]}))
        });
        let condition = json!({"type": "pass_gate", "targetValue": "x".repeat(1_000 * gates)});
        let project =
            json!({"feature_gates": specs.collect::<Value>(), "condition_map": {"c": condition}}).to_string();
        let work = || {
            let index =
                std::sync::Arc::new(formats::index(meridian_model::Format::Statsig, project.into()).unwrap());
            for change in
                [Change::AsIn(index.clone()), Change::Merge(r#"{"salt":""}"#.into()), Change::Delete]
            {
                let changes: Vec<_> =
                    index.objects().iter().map(|gate| (gate.id.clone(), change.clone())).collect();
                edit(&index, &changes).unwrap();
            }
        };
        allocation_counter::measure(work).bytes_total
    });
    assert!(allocated.windows(2).all(|pair| pair[1] < 5 * pair[0]), "{allocated:?}");
}
