//! SDK events: ingestion, tailing from any node, bad input and forwarding.

use std::io::{Read as _, Write as _};
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use meridian_proto::admin::live_event::Kind;
use meridian_proto::admin::{
    EventPosition, GetLastUseRequest, LiveEvent, TailEventsRequest, TailEventsResponse,
};
use meridian_proto::config::{Format, GetConfigRequest};
use meridian_proto::relay::SendEventsRequest;
use meridian_proto::relay::agent_service_client::AgentServiceClient;
use serde_json::json;
use tonic::{Code, Streaming};

use crate::client::*;
use crate::daemon::{self, Answer, Cluster, Daemon, post};
use crate::node::{KEY, OPERATOR, bearing, next, operator};

const PATH: &str = "/v1/log_event";

/// As statsig-python-core sends it, shortened.
fn sent(user: &str) -> Vec<u8> {
    let exposure = json!({
        "eventName": "statsig::gate_exposure", "value": null, "user": { "userID": user }, "time": 1797508700948_u64,
        "metadata": { "gate": "checkout", "ruleID": "2Tf", "gateValue": "true", "reason": "Network" },
    });
    let own = json!({ "eventName": "bought", "value": 12.5, "user": { "userID": user }, "time": 1797508700948_u64 });
    let sdk = json!({ "sdkType": "statsig-server-core-python", "sessionID": format!("sdk of {user}") });
    json!({ "events": [exposure, own], "statsigMetadata": sdk }).to_string().into_bytes()
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

async fn send(node: &Daemon, encoding: &str, body: &[u8]) -> Answer {
    post(node.listen.http, PATH, &[("statsig-api-key", KEY), ("content-encoding", encoding)], body).await
}

async fn tail(node: &Daemon, after: Vec<EventPosition>) -> Streaming<TailEventsResponse> {
    let request = TailEventsRequest { project: shop(), after };
    node.admin().tail_events(operator(request)).await.unwrap().into_inner()
}

/// Returns all messages up to the first matching event.
async fn until(
    stream: &mut Streaming<TailEventsResponse>,
    is_it: impl Fn(&LiveEvent) -> bool,
) -> Vec<TailEventsResponse> {
    let mut seen = Vec::new();
    loop {
        seen.push(next(stream).await.unwrap());
        if seen.last().unwrap().events.iter().any(&is_it) {
            return seen;
        }
    }
}

#[tokio::test]
async fn events_service_levels_and_last_use_survive_restart() {
    let mut cluster = Cluster::serving(&["a"], "{}").await;
    let node = &mut cluster.nodes[0];
    let good_reads = async |node: &Daemon| Some(node.status().await?.nodes[0].answers?.good);
    let last_use = async |node: &Daemon| {
        let ids = vec![meridian_model::KeyHash::of(KEY).id().to_string()];
        let response = node.admin().get_last_use(operator(GetLastUseRequest { ids })).await.ok()?;
        response.into_inner().last_used_at_ms.into_values().next()
    };
    assert_eq!(last_use(node).await, None);
    assert_eq!(send(node, "identity", &sent("ada")).await.status, 202);
    daemon::until("a read is counted", async || {
        node.fetch(&[]).await.status == 200
            && good_reads(node).await > Some(0)
            && last_use(node).await.is_some()
    })
    .await;
    let (reads, used) = (good_reads(node).await, last_use(node).await.unwrap());
    let before = next(&mut tail(node, Vec::new()).await).await.unwrap();

    node.stop().await;
    node.start();
    daemon::until("the counters are restored", async || {
        good_reads(node).await >= reads && last_use(node).await == Some(used)
    })
    .await;
    let after = next(&mut tail(node, Vec::new()).await).await.unwrap();
    assert_eq!((after.events, after.counts), (before.events, before.counts));
    assert_eq!(next(&mut tail(node, before.next).await).await.unwrap().events, []);
    cluster.stop().await;
}

#[tokio::test]
async fn tail_shows_events_of_all_nodes() {
    let cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    let [first, second, third] = &cluster.nodes[..] else { panic!("three nodes") };
    let answer = send(first, "gzip", &gzip(&sent("ada"))).await;
    assert_eq!((answer.status, answer.json()), (202, json!({ "success": true })));
    let zstd = zstd::stream::encode_all(&*sent("ada"), 3).unwrap();
    assert_eq!(send(second, "zstd", &zstd).await.status, 202);
    assert_eq!(send(second, "identity", &sent("bob")).await.status, 202);

    let mut stream = tail(third, Vec::new()).await;
    let begin = next(&mut stream).await.unwrap();
    let told: Vec<_> =
        begin.events.iter().map(|event| (event.node, event.kind(), event.name.as_str())).collect();
    let sent = |node| [(node, Kind::Exposure, "checkout"), (node, Kind::Custom, "bought")];
    let changes = ["create-project", "create-environment", "create-key"].map(|name| (0, Kind::Change, name));
    assert_eq!(told, [&changes[..], &sent(1), &sent(2), &sent(2)].concat());
    let exposure = &begin.events[3];
    assert_eq!(
        (exposure.environment.as_str(), exposure.who.as_str(), exposure.detail.as_str()),
        ("live", "ada", "gate, true, rule 2Tf")
    );
    let counts = begin.counts.unwrap();
    let names: Vec<_> = counts.names.iter().map(|named| (named.name.as_str(), named.count)).collect();
    assert_eq!(names, [("bought", 3), ("statsig::gate_exposure", 3)]);
    assert_eq!((counts.users, counts.sdk_instances, counts.missing_nodes), (2, 2, vec![]));

    // A client comes to one node, and an operator to another.
    let mut watch = first.watch(KEY).await;
    let came = until(&mut stream, |event| event.kind() == Kind::Connect && event.node == 1).await;
    cluster.publish(Format::Json, "1").await;
    next(&mut watch).await.unwrap();
    let published = until(&mut stream, |event| event.name == "publish" && event.detail == "version 1").await;
    // A key that asks for another project is rejected.
    let request = GetConfigRequest { project: "blog".to_owned(), ..Default::default() };
    let refused = second.config().get_config(bearing(request, KEY)).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    let refused = until(&mut stream, |event| event.kind() == Kind::Reject && event.node == 2).await;

    // Resuming on another node repeats no event.
    let seen = [came, published, refused].concat();
    assert_eq!(seen.iter().flat_map(|message| &message.events).count(), 3);
    drop(stream);
    let mut stream = tail(first, seen.last().unwrap().next.clone()).await;
    assert_eq!(next(&mut stream).await.unwrap().events, []);
    assert_eq!(send(third, "identity", &self::sent("cy")).await.status, 202);
    let more = until(&mut stream, |event| event.who == "cy").await;
    assert_eq!(more.iter().flat_map(|message| &message.events).count(), 2);
    cluster.stop().await;
}

#[tokio::test]
async fn event_counts_list_unreachable_node() {
    let mut cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    assert_eq!(send(&cluster.nodes[0], "identity", &sent("ada")).await.status, 202);
    cluster.nodes[1].stop().await;
    let begin = next(&mut tail(&cluster.nodes[2], Vec::new()).await).await.unwrap();
    let counts = begin.counts.unwrap();
    assert_eq!((counts.users, counts.missing_nodes), (1, vec![2]));
    cluster.stop().await;
}

#[tokio::test]
async fn client_sdk_sends_key_and_coding_in_query() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    let mut request = meridian_proto::admin_v2::IssueKeyRequest::default();
    (request.base, request.no_history) = (Some(new_key("client-of+the/web&shop=1", None)), true);
    request.set_kind(meridian_proto::admin_v2::KeyKind::Job);
    node.admin_v2().issue_key(operator(request)).await.unwrap();
    let query = "k=client-of%2Bthe%2Fweb%26shop%3D1&st=js-on-device-eval-client&sv=3.33.5&ec=2";
    let specs = daemon::get(node.listen.http, &format!("/v1/download_config_specs?{query}"), &[]).await;
    assert_eq!(specs.json()["has_updates"], true);
    for (query, body, status) in [
        (query.to_owned(), sent("ada"), 202),
        (format!("{query}&gz=1"), gzip(&sent("bo")), 202),
        (format!("{query}&gz=1"), sent("cy"), 400),
        ("k=client-of-a-stranger".to_owned(), sent("cy"), 403),
        ("ec=2".to_owned(), sent("cy"), 401),
    ] {
        let text = [("content-type", "text/plain;charset=UTF-8")];
        let answer = post(node.listen.http, &format!("/v1/rgstr?{query}"), &text, &body).await;
        assert_eq!(answer.status, status, "{query}: {answer:?}");
    }
    let begin = next(&mut tail(node, Vec::new()).await).await.unwrap();
    assert_eq!(begin.counts.unwrap().users, 2);
    cluster.stop().await;
}

#[tokio::test]
async fn tail_shows_only_requested_project() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    let nowhere = TailEventsRequest { project: "nowhere".to_owned(), ..Default::default() };
    let refused = node.admin().tail_events(operator(nowhere)).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotFound, "{refused}");
    // The events of one project are not in another one.
    node.add_project("blog").await;
    assert_eq!(send(node, "identity", &sent("ada")).await.status, 202);
    let blog = TailEventsRequest { project: "blog".to_owned(), ..Default::default() };
    let mut stream = node.admin().tail_events(operator(blog)).await.unwrap().into_inner();
    let begin = next(&mut stream).await.unwrap();
    assert_eq!(begin.events.len(), 1, "{begin:?}");
    assert_eq!(begin.counts.unwrap().since_ms, 0);
    cluster.stop().await;
}

/// Posts a bad batch. Checks the status, the message and the counters, and that reads keep working.
async fn check(headers: &[(&str, &str)], body: &[u8], status: u16, told: &str) {
    let cluster = Cluster::serving(&["a"], "1").await;
    let node = &cluster.nodes[0];
    let bad = post(node.listen.http, PATH, headers, body);
    let mut bad = std::pin::pin!(bad);
    let answer = loop {
        tokio::select! {
            biased;
            answer = &mut bad => break answer,
            fetched = node.fetch(&[]) => assert_eq!((fetched.status, fetched.body.as_str()), (200, "1")),
        }
    };
    assert_eq!(answer.status, status, "{answer:?}");
    let error = answer.json();
    assert!(error["error"].as_str().unwrap().contains(told), "{error}");
    assert!(!error["hint"].as_str().unwrap().is_empty());
    assert_eq!(node.fetch(&[]).await.status, 200);
    let metrics = node.probe("/metrics").await.body;
    let counted = format!("meridian_events_batches_total{{status=\"{status}\"}} 1");
    assert!(metrics.contains(&counted), "{counted} is not in {metrics}");
    assert!(metrics.contains("meridian_events_received_total 0"));
    cluster.stop().await;
}

const PLAIN: &[(&str, &str)] = &[("statsig-api-key", KEY)];
const GZIP: &[(&str, &str)] = &[("statsig-api-key", KEY), ("content-encoding", "gzip")];

#[tokio::test]
async fn oversized_event_batch_is_refused() {
    check(PLAIN, &vec![b' '; 50_000_000], 413, "larger than 8388608 bytes").await;
}

#[tokio::test]
async fn broken_gzip_is_refused() {
    let whole = gzip(&sent("ada"));
    check(GZIP, &whole[..whole.len() / 2], 400, "cannot be opened as gzip").await;
}

#[tokio::test]
async fn gzip_bomb_is_refused() {
    check(GZIP, &gzip(&vec![b' '; 200 << 20]), 413, "larger than 67108864 bytes").await;
}

#[tokio::test]
async fn wrong_json_is_refused() {
    check(PLAIN, br#"{"events":[{"eventName":}]}"#, 400, "line 1 column 25").await;
}

#[tokio::test]
async fn event_batch_without_sdk_key_is_refused() {
    check(&[], &sent("ada"), 401, "no sdk key").await;
    check(&[("statsig-api-key", "secret-of-nobody-at-all")], &sent("ada"), 403, "not known").await;
    check(&[("statsig-api-key", OPERATOR)], &sent("ada"), 403, "operator").await;
}

#[tokio::test]
async fn malformed_event_is_dropped_alone() {
    let cluster = Cluster::serving(&["a"], "1").await;
    let node = &cluster.nodes[0];
    let batch = br#"{"events":[{"eventName":"a"},{"eventName":null},{"eventName":"b","value":NaN}]}"#;
    assert_eq!(send(node, "identity", batch).await.status, 202);
    let metrics = node.probe("/metrics").await.body;
    assert!(metrics.contains("meridian_events_received_total 2\n"));
    assert!(metrics.contains("meridian_events_dropped_total{reason=\"Malformed\"} 1\n"));
    cluster.stop().await;
}

#[tokio::test]
async fn event_names_past_bound_count_as_others() {
    let cluster = Cluster::serving(&["a"], "1").await;
    let node = &cluster.nodes[0];
    for batch in 0..5 {
        let events: Vec<_> = (0..10_000).map(|n| json!({ "eventName": format!("{batch}-{n}") })).collect();
        let body = json!({ "events": events }).to_string();
        let (answer, fetched) = tokio::join!(send(node, "identity", body.as_bytes()), node.fetch(&[]));
        assert_eq!((answer.status, fetched.status), (202, 200));
    }
    let counts = next(&mut tail(node, Vec::new()).await).await.unwrap().counts.unwrap();
    assert_eq!((counts.names.len(), counts.others), (200, 49_800));
    assert!(node.probe("/metrics").await.body.contains("meridian_events_received_total 50000"));
    cluster.stop().await;
}

const SINK_TOKEN: &str = "token-of-the-collector";

/// A collector for forwarded events.
struct Sink {
    url: String,
    status: Arc<AtomicU16>,
    /// The user id of each accepted event.
    taken: Arc<Mutex<Vec<String>>>,
}

impl Sink {
    async fn start() -> Self {
        let (status, taken) = (Arc::new(AtomicU16::new(503)), Arc::<Mutex<Vec<String>>>::default());
        let (answer, keep) = (status.clone(), taken.clone());
        let take = move |headers: HeaderMap, body: Bytes| {
            assert_eq!(headers["authorization"], format!("Bearer {SINK_TOKEN}"));
            assert_eq!(headers["content-encoding"], "gzip");
            let status = StatusCode::from_u16(answer.load(Relaxed)).unwrap();
            if status.is_success() {
                keep.lock().unwrap().extend(senders(&body));
            }
            std::future::ready(status)
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/events", listener.local_addr().unwrap());
        let router = axum::Router::new().route("/events", axum::routing::post(take));
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { url, status, taken }
    }
}

/// The user ids in a forwarded batch.
fn senders(packed: &[u8]) -> Vec<String> {
    let mut text = String::new();
    GzDecoder::new(packed).read_to_string(&mut text).unwrap();
    let sender = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!((&line["project"], &line["environment"]), (&json!("shop"), &json!("live")));
        line["event"]["user"]["userID"].as_str().unwrap().to_owned()
    };
    text.lines().map(sender).collect()
}

#[tokio::test]
async fn sink_gets_spooled_events_after_outage() {
    let sink = Sink::start().await;
    let settings = [("events.sink_url", sink.url.as_str()), ("events.sink_token", SINK_TOKEN)];
    let mut cluster = Cluster::start(&["a"], &settings).await;
    assert_eq!(send(&cluster.nodes[0], "gzip", &gzip(&sent("ada"))).await.status, 202);
    let spooled = async |node: &Daemon| {
        let metrics = node.probe("/metrics").await.body;
        !metrics.contains("meridian_events_spooled_bytes 0")
    };
    daemon::until("events wait on the disk", async || spooled(&cluster.nodes[0]).await).await;
    cluster.nodes[0].stop().await;
    cluster.nodes[0].start();
    cluster.leader().await;
    assert_eq!(send(&cluster.nodes[0], "identity", &sent("bob")).await.status, 202);
    sink.status.store(200, Relaxed);
    daemon::until("the sink has all", async || sink.taken.lock().unwrap().len() >= 4).await;
    assert_eq!(*sink.taken.lock().unwrap(), ["ada", "ada", "bob", "bob"]);
    daemon::until("nothing waits any more", async || !spooled(&cluster.nodes[0]).await).await;
    cluster.stop().await;
}

#[tokio::test]
async fn agent_sends_only_the_events_of_its_keys_environment() {
    let cluster = Cluster::serving(&["a"], "{}").await;
    let endpoint = tonic::transport::Endpoint::new(format!("http://{}", cluster.nodes[0].listen.grpc));
    let mut upstream = AgentServiceClient::new(endpoint.unwrap().connect_lazy());
    for (environment, code) in
        [(None, None), (Some("shop/live"), None), (Some("bank/live"), Some(Code::PermissionDenied))]
    {
        let environment = environment.map(str::to_owned);
        let batch = SendEventsRequest { body: sent("ada").into(), environment, ..Default::default() };
        assert_eq!(upstream.send_events(bearing(batch, KEY)).await.err().map(|status| status.code()), code);
    }
    drop(upstream);
    cluster.stop().await;
}

#[tokio::test]
async fn hanging_sink_blocks_no_request() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let cluster = Cluster::start(&["a"], &[("events.sink_url", url.as_str())]).await;
    cluster.publish(Format::Json, "1").await;
    let node = &cluster.nodes[0];
    let batch = sent("ada");
    for _ in 0..20 {
        let answers = async { tokio::join!(send(node, "identity", &batch), node.fetch(&[])) };
        let answers = tokio::time::timeout(std::time::Duration::from_secs(5), answers).await;
        let (sent, fetched) = answers.expect("no request waits for the sink");
        assert_eq!((sent.status, fetched.status), (202, 200));
    }
    cluster.stop().await;
}
