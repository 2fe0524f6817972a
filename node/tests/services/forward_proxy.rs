//! Statsig's forward proxy 4.1.0 has no package, so these tests replay what its source sends and concludes.

use std::net::SocketAddr;

use axum::http::Request;
use http_body_util::BodyExt as _;
use meridian_proto::config::Format;
use serde_json::{Value, json};
use tonic::transport::Endpoint;
use tower::ServiceExt as _;

use crate::client::*;
use crate::daemon::{Cluster, post};
use crate::http::unpacked;
use crate::node::{KEY, operator, rollback};
use crate::statsig_http::gates;

#[derive(Debug, PartialEq)]
enum Conclusion {
    Project(Value),
    Unchanged,
    /// The proxy falls back to its backup cache. It has the text of the error.
    Error(String),
    /// The proxy skips its backup cache, and may drop its project.
    Unauthorized,
}

/// The proxy's poller for one key and version. It uses HTTP/2 with prior knowledge.
struct Poller {
    address: SocketAddr,
    path: String,
    since_time: u64,
}

impl Poller {
    fn new(cluster: &Cluster, version: u8, key: &str) -> Self {
        let path = format!("/v{version}/download_config_specs/{key}.json");
        Self { address: cluster.nodes[0].listen.http, path, since_time: 0 }
    }

    async fn poll(&mut self) -> Conclusion {
        let base = format!("http://{}", self.address);
        let since =
            if self.since_time > 0 { format!("sinceTime={}&", self.since_time) } else { String::new() };
        let request = Request::get(format!("{base}{}?{since}supports_proto=true", self.path))
            .header("x-sfp-version", "4.1.0")
            .header("statsig-supports-proto", "true")
            // The codings of an SDK, each unknown one as `plain_text`.
            .header("accept-encoding", "plain_text,plain_text,gzip,br,statsig-br");
        let channel = Endpoint::from_shared(base).unwrap().connect_lazy();
        let answer = channel.oneshot(request.body(tonic::body::Body::empty()).unwrap()).await.unwrap();
        let (head, body) = answer.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let header = |name| head.headers.get(name).map_or("", |value| value.to_str().unwrap());
        if !head.status.is_success() {
            let text = str::from_utf8(&body).unwrap();
            if text.contains("401") || text.contains("403") {
                return Conclusion::Unauthorized;
            }
            let json: Value = serde_json::from_str(text).unwrap();
            return Conclusion::Error(json["error"].as_str().unwrap().to_owned());
        }
        let time = header("x-since-time").parse().unwrap();
        if header("x-cache-hit") == "true" || time == self.since_time {
            return Conclusion::Unchanged;
        }
        self.since_time = time;
        // The proxy would pass on any other coding as plain text, and take another type for protobuf.
        assert!(["", "gzip"].contains(&header("content-encoding")), "{head:?}");
        assert_eq!(header("content-type"), "application/json");
        Conclusion::Project(serde_json::from_slice(&unpacked(header("content-encoding"), &body)).unwrap())
    }

    async fn gate_count(&mut self) -> usize {
        match self.poll().await {
            Conclusion::Project(project) => match &project["feature_gates"] {
                Value::Array(list) if self.path.starts_with("/v1") => list.len(),
                map => map.as_object().unwrap().len(),
            },
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn forward_proxy_follows_releases_and_rollback_until_revocation() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    let mut pollers = [1, 2].map(|version| Poller::new(&cluster, version, KEY));
    let mut expect = async |gates| {
        for poller in &mut pollers {
            assert_eq!(poller.gate_count().await, gates);
            assert_eq!(poller.poll().await, Conclusion::Unchanged);
        }
    };
    expect(0).await;
    for count in [200, 201] {
        cluster.publish(Format::Statsig, &gates(count)).await;
        expect(count).await;
    }
    node.submit(rollback(0)).await.unwrap();
    expect(200).await;

    // The proxy sends events without a content type, and gives the answer to its SDK.
    let events = json!({"events": [{"eventName": "bought", "user": {"userID": "ada"}}]}).to_string();
    let headers = [("statsig-api-key", KEY), ("statsig-event-count", "1")];
    let answer = post(node.listen.http, "/v1/log_event", &headers, events.as_bytes()).await;
    assert_eq!(answer.json(), json!({"success": true}));

    node.revoke(KEY).await;
    assert_eq!(pollers[1].poll().await, Conclusion::Unauthorized);
    cluster.stop().await;
}

#[tokio::test]
async fn forward_proxy_takes_no_other_error_for_a_refused_key() {
    const SECRET: &str = "secret-of-the-other-shop";
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    node.add_tenant("shop-401-403", SECRET).await;
    let mut publish = crate::node::publish(Format::Json, "{}");
    publish.project = "shop-401-403".to_owned();
    node.admin().publish(operator(publish)).await.unwrap();
    let conclusion = Poller::new(&cluster, 2, SECRET).poll().await;
    assert!(
        matches!(&conclusion, Conclusion::Error(text) if text.contains("shop-401-403")),
        "{conclusion:?}"
    );
    cluster.stop().await;
}

#[tokio::test]
async fn forward_proxy_takes_no_rate_limit_for_a_refused_key() {
    for [rate, burst] in
        [["limits.peer_per_s", "limits.peer_burst"], ["limits.key_per_s", "limits.key_burst"]]
    {
        let cluster = Cluster::start(&["a"], &[(rate, "1"), (burst, "401")]).await;
        let mut poller = Poller::new(&cluster, 2, KEY);
        let mut conclusion = Conclusion::Unchanged;
        for _ in 0..1_000 {
            conclusion = poller.poll().await;
            if !matches!(conclusion, Conclusion::Project(_) | Conclusion::Unchanged) {
                break;
            }
        }
        assert!(
            matches!(&conclusion, Conclusion::Error(text) if text.contains("burst 401")),
            "{rate}: {conclusion:?}"
        );
        cluster.stop().await;
    }
}
