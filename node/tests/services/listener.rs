//! The gRPC listener: unready nodes, garbage, size bounds, reflection and metrics.

use meridian_proto::admin::{ClusterStatusRequest, CreateProjectRequest, ListProjectsRequest};
use meridian_proto::config::{Format, GetConfigRequest, WatchConfigRequest};
use meridian_proto::flagd::SyncFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_testing::DEADLINE;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_stream::StreamExt as _;
use tonic::Code;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::client::*;
use crate::daemon::until;
use crate::node::{KEY, Node, OPERATOR, bearing, operator};

#[tokio::test]
async fn unready_node_answers_unavailable() {
    let node = Node::of_cluster(3, &[OPERATOR]).await;
    for credential in [KEY, OPERATOR] {
        assert_eq!(node.reads(credential).await, Err(Code::Unavailable));
    }
    let watch = node.config().watch_config(bearing(WatchConfigRequest::default(), KEY)).await.unwrap_err();
    assert_eq!(watch.code(), Code::Unavailable);
    let request = spec_request(KEY, None);
    assert_eq!(node.statsig().stream_config_spec(request).await.unwrap_err().code(), Code::Unavailable);
    let request = SyncFlagsRequest { selector: KEY.to_owned(), ..Default::default() };
    let sync = FlagSyncServiceClient::new(node.channel()).sync_flags(request).await.unwrap_err();
    assert_eq!(sync.code(), Code::Unavailable);
    let mut admin = node.admin();
    let list = admin.list_projects(operator(ListProjectsRequest {})).await.unwrap_err();
    assert_eq!(list.code(), Code::Unavailable);
    let request = CreateProjectRequest { project: shop(), ..Default::default() };
    assert_eq!(admin.create_project(operator(request)).await.unwrap_err().code(), Code::Unavailable);
    let status = admin.cluster_status(operator(ClusterStatusRequest {})).await.unwrap().into_inner();
    assert_eq!((status.cluster_id.as_str(), status.answered_by), ("test", 1));
    node.stop().await;
}

#[tokio::test]
async fn missing_operator_config_is_explained() {
    let node = Node::of_cluster(1, &[]).await;
    node.is_ready().await;
    let refused = node.admin().list_projects(operator(ListProjectsRequest {})).await.unwrap_err();
    assert_refused(&refused, Code::PermissionDenied, "auth.operator_token_sha256");
    node.stop().await;
}

#[tokio::test]
async fn garbage_on_port_does_not_affect_reads() {
    let node = Node::serving("1").await;
    for garbage in [
        &[0xff; 4_096][..],
        b"GET / HTTP/1.1\r\nhost: x\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff",
    ] {
        let mut socket = tokio::net::TcpStream::connect(node.address).await.unwrap();
        socket.write_all(garbage).await.unwrap();
        socket.shutdown().await.unwrap();
        let mut said = Vec::new();
        // The read may end with a reset.
        let end = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut said)).await;
        assert!(end.is_ok(), "the connection is closed");
    }
    assert_eq!(node.read(KEY).await.unwrap().document, "1");
    node.stop().await;
}

#[tokio::test]
async fn oversized_request_is_refused() {
    let node = Node::start().await;
    let huge = "x".repeat(10 << 20);
    let request = GetConfigRequest { project: huge.clone(), ..Default::default() };
    let fetch = node.config().get_config(bearing(request, KEY)).await.unwrap_err();
    assert_eq!(fetch.code(), Code::OutOfRange, "{fetch}");
    let request = CreateProjectRequest { project: huge.clone(), ..Default::default() };
    let create = node.admin().create_project(operator(request)).await.unwrap_err();
    assert_eq!(create.code(), Code::OutOfRange, "{create}");
    let request = CreateProjectRequest { project: huge[..1_000_000].to_owned(), ..Default::default() };
    let create = node.admin().create_project(operator(request)).await.unwrap_err();
    assert_eq!(create.code(), Code::InvalidArgument, "{create}");
    assert!(create.message().len() < 500);
    node.stop().await;
}

#[tokio::test]
async fn largest_document_fits_default_client() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let document = format!("\"{}\"", "x".repeat(meridian_model::bounds::MAX_DOCUMENT_BYTES - 2));
    let release = node.publish(Format::Json, &document).await;
    // A default gRPC client accepts 4 MiB.
    assert_eq!(node.read(KEY).await.unwrap().document, document);
    let request = meridian_proto::admin::GetReleaseRequest {
        project: shop(),
        environment: live(),
        version: release.version,
    };
    assert_eq!(admin.get_release(operator(request)).await.unwrap().into_inner().document, document);
    node.stop().await;
}

#[tokio::test]
async fn reflection_lists_all_services() {
    let node = Node::start().await;
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let answers = ServerReflectionClient::new(node.channel())
        .server_reflection_info(tokio_stream::once(request))
        .await
        .unwrap()
        .into_inner();
    let answers: Vec<_> = answers.collect().await;
    let Some(MessageResponse::ListServicesResponse(list)) =
        answers[0].as_ref().unwrap().message_response.clone()
    else {
        panic!("no list: {answers:?}");
    };
    let mut names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    names.sort();
    assert_eq!(
        names,
        [
            "flagd.sync.v1.FlagSyncService",
            "grpc.health.v1.Health",
            "grpc.reflection.v1.ServerReflection",
            "grpc.reflection.v1alpha.ServerReflection",
            "meridian.admin.v1.AdminService",
            "meridian.admin.v2.AdminService",
            "meridian.admin.v2.SignInService",
            "meridian.config.v1.ConfigService",
            "meridian.config.v1.WatchService",
            "meridian.relay.v1.AgentService",
            "meridian.relay.v1.RelayService",
            "statsig_forward_proxy.StatsigForwardProxy",
        ]
    );
    node.stop().await;
}

#[tokio::test]
async fn calls_and_streams_are_counted() {
    let node = Node::start().await;
    let mut client = node.config();
    let watch = client.watch_config(bearing(WatchConfigRequest::default(), KEY)).await.unwrap();
    client.get_config(bearing(GetConfigRequest::default(), KEY)).await.unwrap_err();
    let shows = async |name: &str, value: f64| until(name, async || node.scraped(name) == Some(value)).await;
    let calls = |method: &str, code: &str| {
        format!(
            r#"meridian_grpc_calls_total{{method="meridian.config.v1.ConfigService/{method}",code="{code}"}}"#
        )
    };
    shows("meridian_grpc_streams", 1.0).await;
    shows(&calls("GetConfig", "NOT_FOUND"), 1.0).await;
    // The server may finish a call after the client does.
    drop(watch);
    shows("meridian_grpc_streams", 0.0).await;
    shows(&calls("WatchConfig", "CANCELLED"), 1.0).await;
    node.stop().await;
}
