//! Shutdown of the gRPC listener.

use std::time::Duration;

use meridian_proto::config::{GetConfigRequest, WatchConfigRequest};
use meridian_testing::DEADLINE;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::client::*;
use crate::node::{KEY, Node, bearing, next};

#[tokio::test]
async fn shutdown_ends_streams_and_closes_listener() {
    let node = Node::start().await;
    let (mut config, mut statsig) = (node.config(), node.statsig());
    let mut watch =
        config.watch_config(bearing(WatchConfigRequest::default(), KEY)).await.unwrap().into_inner();
    let request = spec_request(KEY, None);
    let mut specs = statsig.stream_config_spec(request).await.unwrap().into_inner();
    let mut health = HealthClient::new(node.channel());
    let mut health = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    next(&mut watch).await.unwrap();
    next(&mut specs).await.unwrap();
    next(&mut health).await.unwrap();

    let began = Instant::now();
    node.tasks.stopping().cancel();
    assert_eq!(next(&mut watch).await.unwrap_err().code(), Code::Unavailable);
    assert_eq!(next(&mut specs).await.unwrap_err().code(), Code::Unavailable);
    // It may say first that the node does not serve any more.
    assert_eq!(end_of(&mut health).await.code(), Code::Unavailable);
    node.tasks.stop(DEADLINE).await;
    assert!(began.elapsed() < Duration::from_secs(4), "clients that let go do not hold it up");
    let late = config.get_config(bearing(GetConfigRequest::default(), KEY)).await.unwrap_err();
    // `Cancelled` means that the client had not yet noticed the closed connection.
    assert!(matches!(late.code(), Code::Unavailable | Code::Cancelled), "{late}");
    assert!(tokio::net::TcpStream::connect(node.address).await.is_err());
    node.stop().await;
}

#[tokio::test]
async fn unresponsive_client_delays_shutdown_for_bounded_time() {
    let node = Node::start().await;
    let mut client = tokio::net::TcpStream::connect(node.address).await.unwrap();
    // The preface and empty settings. From then on it never answers a ping.
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    client.read_exact(&mut [0; 9]).await.unwrap();
    let began = Instant::now();
    node.tasks.stopping().cancel();
    node.tasks.stop(DEADLINE).await;
    let held_up = began.elapsed();
    assert!((Duration::from_secs(4)..Duration::from_secs(8)).contains(&held_up), "{held_up:?}");
    node.stop().await;
}
