//! gRPC-Web, as a browser speaks it.

use meridian_proto::config::{Format, GetConfigResponse};
use prost::Message as _;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, ORIGIN};
use reqwest::{Client, Method, RequestBuilder, StatusCode};

use crate::client::*;
use crate::node::{KEY, Node};

const WEB: &str = "application/grpc-web+proto";

fn call(node: &Node, method: &str, key: &str, message: &[u8]) -> RequestBuilder {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let framed = [&[0], &length[..], message].concat();
    Client::new()
        .post(format!("http://{}/meridian.config.v1.ConfigService/{method}", node.address))
        .header(CONTENT_TYPE, WEB)
        .header(ORIGIN, "https://example.org")
        .header(AUTHORIZATION, format!("Bearer {key}"))
        .body(framed)
}

/// Whether CORS exposes the response to every origin.
fn is_shown(headers: &HeaderMap) -> bool {
    let shown =
        ["access-control-allow-origin", "access-control-expose-headers"].map(|name| headers.get(name));
    shown.into_iter().all(|value| value.is_some_and(|value| value == "*"))
}

/// Splits off the first frame: its flag, its payload and the remaining bytes.
fn unframe(bytes: &[u8]) -> (u8, &[u8], &[u8]) {
    let (head, rest) = bytes.split_first_chunk::<5>().unwrap();
    let length = u32::from_be_bytes(head[1..].try_into().unwrap()) as usize;
    (head[0], &rest[..length], &rest[length..])
}

#[tokio::test]
async fn grpc_web_fetches_and_watches() {
    let node = Node::start().await;
    let asked = node.publish(Format::Json, "[1]").await;
    let answer = call(&node, "GetConfig", KEY, &[]).send().await.unwrap();
    assert!(answer.status() == StatusCode::OK && is_shown(answer.headers()), "{answer:?}");
    assert_eq!(answer.headers()[CONTENT_TYPE], WEB);
    let body = answer.bytes().await.unwrap();
    let (flag, message, rest) = unframe(&body);
    let config = GetConfigResponse::decode(message).unwrap();
    assert_eq!((flag, config.document, config.release), (0, "[1]".into(), Some(asked)));
    let (flag, trailers, rest) = unframe(rest);
    assert!(flag == 0x80 && rest.is_empty());
    assert!(String::from_utf8_lossy(trailers).contains("grpc-status:0"), "{trailers:?}");

    let mut stream = call(&node, "WatchConfig", KEY, &[]).send().await.unwrap();
    for document in ["[1]", "[2]"] {
        let chunk = stream.chunk().await.unwrap().unwrap();
        assert!(String::from_utf8_lossy(&chunk).contains(document), "{chunk:?}");
        node.publish(Format::Json, "[2]").await;
    }
    node.stop().await;
}

#[tokio::test]
async fn grpc_web_refusals_have_cors_headers() {
    let node = Node::start().await;
    let refused = call(&node, "GetConfig", "nobody", &[]).send().await.unwrap();
    assert!(is_shown(refused.headers()), "{refused:?}");
    assert_eq!(refused.headers()["grpc-status"], "7");
    let not_utf8 = [0x0a, 1, 0xff];
    let refused = call(&node, "GetConfig", KEY, &not_utf8).send().await.unwrap();
    assert!(refused.headers()["grpc-message"].to_str().unwrap().contains("UTF-8"), "{refused:?}");

    let url = format!("http://{}/meridian.config.v1.ConfigService/GetConfig", node.address);
    let before = Client::new()
        .request(Method::OPTIONS, &url)
        .header(ORIGIN, "https://example.org")
        .header("access-control-request-method", "POST")
        .header("access-control-request-headers", "authorization,x-grpc-web");
    let may = before.send().await.unwrap();
    assert_eq!(may.headers()["access-control-allow-headers"], "authorization,x-grpc-web");
    assert_eq!(may.headers()["access-control-allow-methods"], "POST");

    // No browser asks like this.
    for (method, content_type) in
        [(Method::GET, ""), (Method::POST, "application/grpc"), (Method::POST, "text/plain")]
    {
        let request = Client::new().request(method, &url).header(CONTENT_TYPE, content_type);
        assert_eq!(request.send().await.unwrap().status(), StatusCode::BAD_REQUEST, "{content_type}");
    }
    node.stop().await;
}
