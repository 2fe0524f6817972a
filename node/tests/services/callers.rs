//! What one caller can hold of a node: request bodies, unread responses, and streams without a credential.

use std::time::Duration;

use bytes::Bytes;
use futures::future::select_all;
use h2::SendStream;
use h2::client::ResponseFuture;
use meridian_proto::admin::{GetReleaseRequest, ObjectChange, PublishRequest, Role};
use meridian_proto::admin_v2::Objects;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::config::Format;
use meridian_serve::config::Limits;
use prost::Message as _;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::client::*;
use crate::daemon::until;
use crate::node::{Node, OPERATOR, bearing, limits, next, publish, write};

/// Sends the head of a dry run on a connection of its own.
async fn open(node: &Node, method: &str, token: &str) -> (ResponseFuture, SendStream<Bytes>) {
    let socket = tokio::net::TcpStream::connect(node.address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request =
        axum::http::Request::post(format!("http://{}/meridian.admin.v1.AdminService/{method}", node.address))
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {token}"))
            .header("meridian-dry-run", "true");
    client.send_request(request.body(()).unwrap(), false).unwrap()
}

/// Declares a dry run of 4 MiB, and sends nothing of it.
async fn begin(node: &Node, method: &str, token: &str) -> (ResponseFuture, SendStream<Bytes>) {
    let (response, mut body) = open(node, method, token).await;
    body.send_data(Bytes::from_static(&[0, 0, 0x40, 0, 0]), false).unwrap();
    (response, body)
}

/// Begins `count` calls. Returns the first refusal, and what keeps the others open.
async fn first_refusal(
    node: &Node,
    method: &str,
    token: &str,
    count: usize,
) -> (Status, Vec<SendStream<Bytes>>) {
    let begun = futures::future::join_all((0..count).map(|_| begin(node, method, token))).await;
    let (responses, bodies): (Vec<_>, _) = begun.into_iter().unzip();
    (Status::from_header_map(select_all(responses).await.0.unwrap().headers()).unwrap(), bodies)
}

#[tokio::test]
async fn role_and_size_are_refused_before_body() {
    let node = Node::start().await;
    for (role, method, code, says) in [
        (Role::Edge, "Publish", Code::PermissionDenied, "is an edge"),
        (Role::Reader, "ChangeRollout", Code::PermissionDenied, "takes a publisher"),
        (Role::Admin, "CreateKey", Code::OutOfRange, "4194304 bytes"),
    ] {
        let token = format!("token-for-calling-{method}");
        node.add_operator(&token, role, &["shop"]).await;
        assert_refused(&first_refusal(&node, method, &token, 1).await.0, code, says);
    }
    node.stop().await;
}

#[tokio::test]
async fn unfinished_dry_runs_hold_only_their_share() {
    let node = Node::start().await;
    let [ann, bob, eve] = ["token-of-reader-ann", "token-of-reader-bob", "token-of-reader-eve"];
    for token in [ann, bob, eve] {
        node.add_operator(token, Role::Reader, &["shop"]).await;
    }
    let mut open = Vec::new();
    for (token, count, holder) in
        [(ann, 3, ann), (bob, 3, bob), (eve, 1, "project shop"), (OPERATOR, 3, "operator-")]
    {
        let (refused, bodies) = first_refusal(&node, "Publish", token, count).await;
        assert_refused(&refused, Code::ResourceExhausted, holder);
        open.push(bodies);
    }
    let large = format!("\"{}\"", "x".repeat(100_000));
    assert_eq!(node.publish(Format::Json, &large).await.version, 1);
    let dry_run = |document: &str| {
        bearing(PublishRequest { validate_only: true, ..publish(Format::Json, document) }, eve)
    };
    node.admin().publish(dry_run("1")).await.expect("small calls have their own lane");
    drop(open);
    until("the share is free", async || node.admin().publish(dry_run(&large)).await.is_ok()).await;
    node.stop().await;
}

#[tokio::test]
async fn unread_responses_hold_only_their_share() {
    let node = Node::start().await;
    let [ann, bob] = ["token-of-reader-ann", "token-of-reader-bob"];
    for token in [ann, bob] {
        node.add_operator(token, Role::Reader, &["shop"]).await;
    }
    node.publish(Format::Json, &format!("\"{}\"", "x".repeat(1_000_000))).await;
    let PublishRequest { project, environment, .. } = publish(Format::Json, "");
    let asked = GetReleaseRequest { project, environment, version: 1 };
    let get = async |token| {
        let (response, mut body) = open(&node, "GetRelease", token).await;
        let framed = [&[0, 0, 0, 0, asked.encoded_len() as u8][..], &asked.encode_to_vec()].concat();
        body.send_data(framed.into(), true).unwrap();
        let response = response.await.unwrap();
        assert_eq!(response.headers().get("grpc-status"), None);
        response
    };
    let unread = [get(ann).await, get(ann).await];
    let mut third = Box::pin(get(ann));
    tokio::select! {
        _ = &mut third => panic!("a third response was made"),
        _ = async { for _ in 0..5 { get(bob).await; } } => drop(unread),
    }
    third.await;
    node.stop().await;
}

#[tokio::test]
async fn message_of_countless_items_is_refused_undecoded() {
    let node = Node::start().await;
    let mut objects = Objects::default();
    objects.changes = vec![ObjectChange::default(); 70_000];
    let refused = node.submit(write(What::Objects(objects))).await.unwrap_err();
    assert_refused(&refused, Code::OutOfRange, "more than 65536 items");
    node.stop().await;
}

#[tokio::test]
async fn health_watch_ends_with_its_age() {
    let node = Node::limited(&Limits { stream_age: Duration::from_millis(300), ..limits() }).await;
    let watch = HealthClient::new(node.channel()).watch(HealthCheckRequest::default()).await;
    let mut watch = watch.unwrap().into_inner();
    let ended = loop {
        if let Err(ended) = next(&mut watch).await {
            break ended;
        }
    };
    assert_eq!(tonic_types::StatusExt::get_details_error_info(&ended).unwrap().reason, "STREAM_AGE");
    node.stop().await;
}
