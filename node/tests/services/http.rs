//! Configs over HTTP: content codings, ETags, versions, long polling and server-sent events.

use std::time::{Duration, Instant};

use axum::http::Version as Protocol;
use meridian_model::{Mutation, RequestId};
use meridian_proto::config::Format;
use meridian_serve::config::Limits;
use meridian_testing::DEADLINE;
use reqwest::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CACHE_CONTROL, CONTENT_LENGTH, ETAG, IF_NONE_MATCH, VARY,
};
use reqwest::{Client, RequestBuilder, Response, StatusCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::client::*;
use crate::daemon::until;
use crate::node::{KEY, Node, limits, operator};

pub(crate) fn get(node: &Node, path: &str) -> RequestBuilder {
    let url = format!("http://{}/v1/projects/shop/environments/live/{path}", node.http);
    Client::new().get(url).header(AUTHORIZATION, format!("Bearer {KEY}")).timeout(DEADLINE)
}

async fn fetch(node: &Node, path: &str) -> Response {
    get(node, path).send().await.unwrap()
}

fn header<'a>(answer: &'a Response, name: &str) -> &'a str {
    answer.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

#[track_caller]
fn assert_uncached(answer: &Response, status: StatusCode) {
    assert_eq!((answer.status(), header(answer, "cache-control")), (status, "no-store"));
}

async fn error(answer: Response) -> String {
    let body: serde_json::Value = serde_json::from_slice(&answer.bytes().await.unwrap()).unwrap();
    format!("{}; {}", body["error"].as_str().unwrap(), body["hint"].as_str().unwrap())
}

/// Waits until the node counts `count` streams, including long polls.
async fn has_streams(node: &Node, count: usize) {
    let has_them = async || node.scraped("meridian_grpc_streams") == Some(count as f64);
    until(&format!("{count} streams"), has_them).await;
}

pub(crate) fn unpacked(coding: &str, body: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    match coding {
        "gzip" => std::io::Read::read_to_end(&mut flate2::read::GzDecoder::new(body), &mut plain).unwrap(),
        "zstd" => return zstd::decode_all(body).unwrap(),
        "" => return body.to_vec(),
        other => panic!("unexpected coding {other}"),
    };
    plain
}

#[tokio::test]
async fn each_coding_has_own_etag() {
    let node = Node::start().await;
    let document = format!("[{}1]", "1234567,".repeat(10_000));
    node.publish(Format::Json, &document).await;
    let mut tags = Vec::new();
    for (accepts, coding) in
        [("", ""), ("br", ""), ("gzip;q=0.5, identity;q=0.1", "gzip"), ("gzip, deflate, br, zstd", "zstd")]
    {
        let ask = || get(&node, "config").header(ACCEPT_ENCODING, accepts);
        let answer = ask().send().await.unwrap();
        assert_eq!((answer.status(), header(&answer, "content-encoding")), (StatusCode::OK, coding));
        assert_eq!(header(&answer, "vary"), "accept-encoding, authorization");
        assert_eq!(header(&answer, "cache-control"), "private, max-age=0, stale-if-error=86400");
        assert_eq!(header(&answer, "meridian-version"), "1");
        let tag = header(&answer, "etag").to_owned();
        let length: usize = header(&answer, "content-length").parse().unwrap();
        let body = answer.bytes().await.unwrap();
        let plain = unpacked(coding, &body);
        assert!(plain == document.as_bytes() && length == body.len(), "{accepts:?}");

        let answer = ask().header(IF_NONE_MATCH, &tag).send().await.unwrap();
        assert_eq!((answer.status(), header(&answer, "etag")), (StatusCode::NOT_MODIFIED, tag.as_str()));
        assert_eq!(header(&answer, "cache-control"), "private, max-age=0, stale-if-error=86400");
        assert!(!answer.headers().contains_key(CONTENT_LENGTH) && answer.bytes().await.unwrap().is_empty());
        tags.push(tag);
    }
    tags.dedup();
    assert_eq!(tags.len(), 3, "{tags:?}");
    for broken in ["\"", "W/", "no-quotes", "\"some-other\", ,", "\u{7f}"] {
        let Ok(broken) = reqwest::header::HeaderValue::from_bytes(broken.as_bytes()) else { continue };
        assert_eq!(get(&node, "config").header(IF_NONE_MATCH, broken).send().await.unwrap().status(), 200);
    }
    let refused = get(&node, "config").header(ACCEPT_ENCODING, "br, *;q=0").send().await.unwrap();
    assert_uncached(&refused, StatusCode::NOT_ACCEPTABLE);
    assert!(error(refused).await.ends_with("accept identity, gzip or zstd"));
    node.stop().await;
}

#[tokio::test]
async fn response_without_content_has_no_length() {
    let node = Node::serving("[1]").await;
    let tag = header(&fetch(&node, "config").await, "etag").to_owned();
    let http2 =
        tonic::transport::Endpoint::from_shared(format!("http://{}", node.http)).unwrap().connect_lazy();
    for method in ["GET", "HEAD"] {
        for (path, tag, status) in
            [("config", &*tag, 304), ("versions/1", &tag, 304), ("config?since=1", "", 204)]
        {
            let mut request = get(&node, path).header(IF_NONE_MATCH, tag).build().unwrap();
            *request.method_mut() = method.parse().unwrap();
            let same = axum::http::Request::builder().method(method).uri(request.url().as_str());
            let mut same = same.body(Body::empty()).unwrap();
            *same.headers_mut() = request.headers().clone();
            let first = Client::new().execute(request).await.unwrap();
            let second = http2.clone().oneshot(same).await.unwrap();
            for (answered, headers) in
                [(first.status(), first.headers()), (second.status(), second.headers())]
            {
                assert_eq!(answered, status, "{method} {path}");
                let has_length =
                    headers.contains_key(CONTENT_LENGTH) || headers.contains_key("transfer-encoding");
                assert!(!has_length, "{method} {path}: {headers:?}");
            }
        }
    }
    node.stop().await;
}

#[tokio::test]
async fn http2_works_with_prior_knowledge() {
    let node = Node::serving("[1]").await;
    // A gRPC channel uses HTTP/2 with prior knowledge.
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{}", node.http)).unwrap();
    let request =
        axum::http::Request::get(format!("http://{}/v1/projects/shop/environments/live/config", node.http));
    let request = request.header("authorization", format!("Bearer {KEY}")).body(Body::empty()).unwrap();
    let answer = channel.connect_lazy().oneshot(request).await.unwrap();
    assert_eq!((answer.version(), answer.status()), (Protocol::HTTP_2, StatusCode::OK));
    let body = http_body_util::BodyExt::collect(answer.into_body()).await.unwrap().to_bytes();
    assert_eq!(body, "[1]");
    let answer = fetch(&node, "config").await;
    assert_eq!((answer.version(), answer.bytes().await.unwrap().as_ref()), (Protocol::HTTP_11, &b"[1]"[..]));
    node.stop().await;
}

#[tokio::test]
async fn version_url_is_immutable_and_respects_pointer() {
    let node = Node::start().await;
    for document in ["[1]", "[2]", "[3]"] {
        node.publish(Format::Json, document).await;
    }
    node.revoke(KEY).await;
    let mut request = meridian_proto::admin_v2::IssueKeyRequest::default();
    (request.base, request.history) = (Some(new_key(KEY, None)), true);
    node.admin_v2().issue_key(operator(request)).await.unwrap();
    let answer = fetch(&node, "versions/1").await;
    assert_eq!(answer.headers()[CACHE_CONTROL], "private, max-age=31536000, immutable");
    assert_eq!(answer.headers()[VARY], "accept-encoding, authorization");
    assert_eq!(header(&answer, "meridian-version"), "1");
    assert!(!answer.headers().contains_key("meridian-staleness-ms"), "it would be a lie in a year");
    let tag = answer.headers()[ETAG].clone();
    assert_eq!(answer.bytes().await.unwrap(), "[1]");
    let again = get(&node, "versions/1").header(IF_NONE_MATCH, tag).send().await.unwrap();
    assert_eq!(again.status(), StatusCode::NOT_MODIFIED);

    // A version ahead of the region's pointer looks like one that does not exist.
    let environment = meridian_model::EnvironmentRef::parse("shop", "live").unwrap();
    let back = Mutation::MovePointer { environment, version: 2, regions: Vec::new() };
    let asked = (RequestId([7; 16]), "test".to_owned(), String::new());
    node.handle.propose(asked.0, asked.1, asked.2, back, DEADLINE).await.unwrap();
    assert_eq!(fetch(&node, "versions/2").await.bytes().await.unwrap(), "[2]");
    for version in ["3", "4", "0", "-1", "latest", "99999999999999999999"] {
        let answer = fetch(&node, &format!("versions/{version}")).await;
        assert_uncached(&answer, StatusCode::NOT_FOUND);
        let said = error(answer).await;
        assert!(said.starts_with(&format!("there is no version {version:?} of shop/live")), "{said}");
    }
    node.stop().await;
}

#[tokio::test]
async fn long_poll_waits_for_newer_release() {
    let node = Node::start().await;
    // A poll without a version waits for the first release.
    let (answer, _) = tokio::join!(fetch(&node, "config?wait=20s"), async {
        has_streams(&node, 1).await;
        node.publish(Format::Json, "[1]").await
    });
    let tag = answer.headers()[ETAG].clone();
    assert_eq!(answer.headers()[CACHE_CONTROL], "no-store");
    assert_eq!(answer.bytes().await.unwrap(), "[1]");
    assert_eq!(fetch(&node, "config?since=0&wait=20s").await.bytes().await.unwrap(), "[1]");

    let began = Instant::now();
    let by_version = fetch(&node, "config?since=1&wait=200ms").await;
    assert_eq!((by_version.status(), header(&by_version, "meridian-version")), (StatusCode::NO_CONTENT, "1"));
    let by_tag = get(&node, "config?wait=200ms").header(IF_NONE_MATCH, &tag).send().await.unwrap();
    assert_eq!(by_tag.status(), StatusCode::NOT_MODIFIED);
    assert!(began.elapsed() >= Duration::from_millis(400));
    assert_eq!(fetch(&node, "config?since=1").await.status(), StatusCode::NO_CONTENT);

    let by_version = async { fetch(&node, "config?since=1&wait=20s").await.bytes().await.unwrap() };
    let by_tag = async { get(&node, "config?wait=20s").header(IF_NONE_MATCH, tag).send().await.unwrap() };
    let (by_version, by_tag, _) = tokio::join!(by_version, by_tag, async {
        has_streams(&node, 2).await;
        node.publish(Format::Json, "[2]").await
    });
    assert_eq!((by_version, by_tag.bytes().await.unwrap()), ("[2]".into(), "[2]".into()));
    has_streams(&node, 0).await;
    node.stop().await;
}

#[tokio::test]
async fn invalid_poll_parameter_is_refused_with_reason() {
    let node = Node::serving("[1]").await;
    for (path, says) in [
        ("config?since=2", "there was never a version 2 of shop/live: the newest is 1"),
        ("config?since=18446744073709551615&wait=30s", "there was never a version 18446744073709551615"),
        ("config?since=-1", "since is \"-1\""),
        ("config?since=1&wait=1h", "wait is \"1h\": write seconds, such as 30s"),
        ("config?since=1&wait=86400s", "wait is 86400 s: 60 s at most"),
        ("config/stream?since=x", "since is \"x\""),
    ] {
        let answer = fetch(&node, path).await;
        assert_uncached(&answer, StatusCode::BAD_REQUEST);
        let said = error(answer).await;
        assert!(said.starts_with(says), "{path}: {said}");
    }
    let answer = get(&node, "config/stream").header("last-event-id", "x").send().await.unwrap();
    assert!(error(answer).await.starts_with("last-event-id is \"x\""));
    node.stop().await;
}

#[tokio::test]
async fn abandoned_long_polls_free_their_slots() {
    const CLIENTS: usize = 500;
    let limits = Limits { streams: CLIENTS, peer: None, ..limits() };
    let node = Node::limited(&limits).await;
    node.publish(Format::Json, "[1]").await;
    let request = format!(
        "GET /v1/projects/shop/environments/live/config?since=1&wait=60s HTTP/1.1\r\nhost: x\r\n\
         authorization: Bearer {KEY}\r\n\r\n"
    );
    for _ in 0..2 {
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            let mut client = tokio::net::TcpStream::connect(node.http).await.unwrap();
            client.write_all(request.as_bytes()).await.unwrap();
            clients.push(client);
        }
        has_streams(&node, CLIENTS).await;
        let refused = fetch(&node, "config?since=1&wait=60s").await;
        assert_eq!(refused.status(), StatusCode::TOO_MANY_REQUESTS);
        assert!(refused.headers().contains_key("retry-after"));
        assert_eq!(fetch(&node, "config").await.status(), StatusCode::OK, "a plain fetch needs no slot");
        drop(clients);
        has_streams(&node, 0).await;
    }
    node.stop().await;
}

/// Reads until the stream contains `what`.
pub(crate) async fn hear(stream: &mut Response, what: &str) -> String {
    let mut said = String::new();
    let heard = async {
        while !said.contains(what) {
            let chunk = stream.chunk().await.unwrap();
            said.push_str(std::str::from_utf8(&chunk.expect("the stream goes on")).unwrap());
        }
    };
    tokio::time::timeout(DEADLINE, heard).await.unwrap_or_else(|_| panic!("never said: {what}"));
    said
}

#[tokio::test]
async fn sse_pushes_releases_and_resumes() {
    let node = Node::start().await;
    let mut stream = fetch(&node, "config/stream").await;
    assert_eq!(header(&stream, "content-type"), "text/event-stream");
    assert_eq!((header(&stream, "cache-control"), header(&stream, "x-accel-buffering")), ("no-store", "no"));
    let said = hear(&mut stream, "\n\n").await;
    assert!(said.starts_with("retry: ") && said.ends_with("\n: nothing is newer\n\n"), "{said}");
    node.publish(Format::Json, "[1,\n2]").await;
    assert_eq!(hear(&mut stream, "\n\n").await, "id: 1\ndata: [1,\ndata: 2]\n\n");
    node.publish(Format::Json, "[2]").await;
    assert_eq!(hear(&mut stream, "\n\n").await, "id: 2\ndata: [2]\n\n");

    // `last-event-id` overrides `since`, because a reconnecting client keeps its first URL.
    let resumed = async |last: &str| {
        let request = get(&node, "config/stream?since=0").header("last-event-id", last);
        let said = hear(&mut request.send().await.unwrap(), "\n\n").await;
        said.split_once('\n').unwrap().1.to_owned()
    };
    assert_eq!(resumed("1").await, "id: 2\ndata: [2]\n\n");
    assert_eq!(resumed("2").await, ": nothing is newer\n\n");

    node.access.health.service().drain(Duration::ZERO);
    let said = hear(&mut stream, "\n\n").await;
    assert!(said.starts_with("retry: "), "{said}");
    assert!(
        said.ends_with("event: end\ndata: {\"error\":\"this node is draining: another one may serve\"}\n\n")
    );
    assert_eq!(stream.chunk().await.unwrap(), None);
    assert_eq!(fetch(&node, "config/stream").await.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(fetch(&node, "config?since=2&wait=1s").await.status(), StatusCode::SERVICE_UNAVAILABLE);
    has_streams(&node, 0).await;
    node.stop().await;
}

#[tokio::test]
async fn key_revocation_ends_sse_and_long_poll() {
    let node = Node::start().await;
    let release = node.publish(Format::Json, "[1]").await;
    let mut stream = fetch(&node, "config/stream").await;
    hear(&mut stream, "data: [1]\n\n").await;
    let since = format!("config?since={}&wait=20s", release.version);
    let (waited, ()) = tokio::join!(fetch(&node, &since), async {
        has_streams(&node, 2).await;
        node.revoke(KEY).await;
    });
    assert_eq!(waited.status(), StatusCode::UNAUTHORIZED);
    assert!(hear(&mut stream, "\n\n").await.contains("this credential was revoked"));
    assert_eq!(stream.chunk().await.unwrap(), None);
    node.stop().await;
}

#[tokio::test]
async fn stalled_sse_client_is_disconnected() {
    const DOCUMENT_BYTES: usize = 3 << 20;
    let floor = meridian_ratelimit::min_throughput::MinThroughput {
        bytes_per_s: 1 << 20,
        grace: Duration::from_secs(1),
    };
    let node = Node::limited(&Limits { floor, ..limits() }).await;
    let mut client = tokio::net::TcpStream::connect(node.http).await.unwrap();
    let request = format!(
        "GET /v1/projects/shop/environments/live/config/stream HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {KEY}\r\n\r\n"
    );
    client.write_all(request.as_bytes()).await.unwrap();
    has_streams(&node, 1).await;
    for n in 0..4 {
        node.publish(Format::Json, &format!("\"{n}{}\"", "x".repeat(DOCUMENT_BYTES))).await;
    }
    has_streams(&node, 0).await;
    let mut got = Vec::new();
    // Reset, or closed.
    let _ = client.read_to_end(&mut got).await;
    assert!(got.len() < 4 * DOCUMENT_BYTES, "{} bytes were on their way", got.len());
    node.stop().await;
}
