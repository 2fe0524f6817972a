//! A node that is out of streams or connections still takes light clients and operators.

use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{Format, GetConfigRequest, WatchConfigRequest, WatchConfigResponse};
use meridian_serve::config::Limits;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};
use tonic_types::StatusExt as _;

use crate::client::*;
use crate::node::{KEY, Node, bearing, limits, next, operator, publish};

const OTHER_KEY: &str = "another-abcdefghijklmnop";

type Stream = Streaming<WatchConfigResponse>;

async fn start(limits: Limits) -> Node {
    let node = Node::limited(&limits).await;
    node.add_key(new_key(OTHER_KEY, None)).await;
    node.publish(Format::Json, "{}").await;
    node
}

/// A new connection from `127.0.0.<host>`.
fn channel(node: &Node, host: u8) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.address)).unwrap();
    endpoint.local_address(Some([127, 0, 0, host].into())).connect_lazy()
}

async fn watch(node: &Node, key: &str, host: u8) -> Result<Stream, Status> {
    let mut client = ConfigServiceClient::new(channel(node, host));
    let mut stream = client.watch_config(bearing(WatchConfigRequest::default(), key)).await?.into_inner();
    next(&mut stream).await?;
    Ok(stream)
}

/// Opens streams from one address, each on its own connection, until the node refuses one.
async fn leak(node: &Node, host: u8) -> (Vec<Stream>, Status) {
    let mut leaked = Vec::new();
    loop {
        match watch(node, KEY, host).await {
            Ok(stream) => leaked.push(stream),
            Err(refused) => return (leaked, refused),
        }
    }
}

/// Clients reopen such a stream, and do not blame the node.
async fn assert_displaced(stream: &mut Stream) {
    let end = end_of(stream).await;
    assert_refused(&end, Code::Unavailable, "to a client that holds fewer");
    assert_eq!(end.get_details_error_info().unwrap().reason, "STREAM_AGE");
}

#[tokio::test]
async fn process_that_leaks_streams_keeps_no_client_out() {
    let node = start(Limits { streams_per_key: 4, ..limits() }).await;
    let (mut leaked, refused) = leak(&node, 9).await;
    assert_refused(&refused, Code::ResourceExhausted, "with this sdk key");
    let mut light = watch(&node, KEY, 10).await.unwrap();
    assert_displaced(&mut leaked[0]).await;
    assert!(leak(&node, 9).await.0.is_empty());
    node.publish(Format::Json, "[]").await;
    assert_eq!(next(&mut light).await.unwrap().document, "[]");
    assert_eq!(node.scraped("meridian_config_streams_displaced_total"), Some(1.0));
    node.stop().await;
}

#[tokio::test]
async fn process_that_leaks_connections_keeps_no_client_out() {
    const HOST: u8 = 9;
    for limits in [Limits { connections: 32, ..limits() }, Limits { connections_per_peer: 32, ..limits() }] {
        let node = start(limits).await;
        let (mut leaked, refused) = leak(&node, HOST).await;
        assert_refused(&refused, Code::ResourceExhausted, "too many connections are open");

        // All the others come from the address of the leak.
        let fetch = bearing(GetConfigRequest::default(), KEY);
        ConfigServiceClient::new(channel(&node, HOST)).get_config(fetch).await.unwrap();
        let mut light = watch(&node, OTHER_KEY, HOST).await.unwrap();
        let change = operator(publish(Format::Json, "[]"));
        AdminServiceClient::new(channel(&node, HOST)).publish(change).await.unwrap();
        assert_eq!(next(&mut light).await.unwrap().document, "[]");
        assert_displaced(&mut leaked[0]).await;
        node.stop().await;
    }
}

#[tokio::test]
async fn fullness_shows_the_connections() {
    let node = start(Limits { connections: 32, ..limits() }).await;
    let fullness = || node.scraped("meridian_fullness").unwrap();
    assert!(fullness() < 0.5);
    let _leaked = leak(&node, 9).await;
    assert!(fullness() > 0.9);
    node.stop().await;
}
