//! The law of capacity: whatever one client sends, or stops sending, light clients and operators are served.
//!
//! A real node has TLS, little capacity and timeouts of minutes, so only the fair rule can free capacity. From a seed,
//! a heavy client fills it with requests that stop at random bytes. Light clients have the same keys, at other addresses.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use fastrand::Rng;
use futures::FutureExt as _;
use hyper_util::rt::TokioIo;
use meridian_proto::admin::{CreateKeyRequest, PublishRequest};
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::{IssueKeyRequest, KeyKind};
use meridian_proto::config::{Format, WatchConfigRequest};
use meridian_serve::config::Limits;
use meridian_serve::fault_injection::{self, Bug};
use meridian_testing::DEADLINE;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::client::{GrpcServer, new_key};
use crate::node::{KEY, Node, OPERATOR, bearing, limits, next, operator, publish};

const PAGE: &str = "client-shop-abcdefghijklmnop";
const OTHER_PAGE: &str = "client-bank-abcdefghijklmnop";
const OTHER_KEY: &str = "secret-bank-abcdefghijklmnop";

const CONNECTIONS: usize = 64;

/// More than any capacity pool of the node holds.
const WAVE: usize = CONNECTIONS + 8;

const HEAVY_HOST: u8 = 100;

const EVENTS: &str = "/v1/log_event";
const EVALUATE: &str = "/ofrep/v1/evaluate/flags";

/// The method, the path and the key. The path of a gRPC call has a dot.
type Route = [&'static str; 3];

const ROUTES: [Route; 20] = [
    ["POST", "/v1/rgstr", PAGE],
    ["POST", EVENTS, PAGE],
    ["POST", EVENTS, KEY],
    ["POST", EVALUATE, PAGE],
    ["POST", EVALUATE, "unknown"],
    ["POST", "/v1/initialize", PAGE],
    ["POST", "/v1/get_id_lists", KEY],
    ["POST", "/api/frontend", PAGE],
    ["POST", "/api/frontend/client/metrics", PAGE],
    ["POST", "/api/client/metrics", KEY],
    ["GET", "/v1/projects/shop/environments/live/config", KEY],
    ["GET", "/v1/projects/shop/environments/live/config/stream", KEY],
    ["POST", "/meridian.config.v1.ConfigService/GetConfig", "unknown"],
    ["POST", "/meridian.config.v1.ConfigService/WatchConfig", KEY],
    ["POST", "/meridian.relay.v1.AgentService/SendEvents", KEY],
    ["POST", "/meridian.admin.v2.SignInService/SignIn", "unknown"],
    ["POST", "/flagd.sync.v1.FlagSyncService/SyncFlags", KEY],
    ["POST", "/statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec", KEY],
    ["POST", "/grpc.health.v1.Health/Watch", "unknown"],
    ["POST", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "unknown"],
];

#[derive(Clone, Copy, Debug)]
enum Layer {
    Handshake,
    Http1,
    Http1Chunked,
    Http2,
}

#[derive(Clone, Copy, Debug)]
struct Wave {
    layer: Layer,
    route: Route,
    padding_bytes: usize,
    /// The client sends all, and then reads nothing.
    is_whole: bool,
}

/// A client at `127.0.0.<host>`.
#[derive(Clone)]
struct Host {
    host: u8,
    grpc: SocketAddr,
    http: SocketAddr,
    tls: Arc<ClientConfig>,
}

fn name() -> ServerName<'static> {
    "localhost".try_into().unwrap()
}

fn is_grpc([_, path, _]: Route) -> bool {
    path.contains('.')
}

/// An empty message, or JSON that is both a batch and a context.
fn body(route: Route, padding_bytes: usize) -> Vec<u8> {
    let context = json!({ "targetingKey": "ann", "padding": "x".repeat(padding_bytes) });
    match route {
        _ if is_grpc(route) => vec![0; 5],
        ["GET", ..] => Vec::new(),
        _ => json!({ "events": [{ "eventName": "seen" }], "context": context }).to_string().into(),
    }
}

fn http1(route: Route, padding_bytes: usize, layer: Layer) -> Vec<u8> {
    let [method, path, key] = route;
    let body = body(route, padding_bytes);
    let content = if is_grpc(route) { "grpc-web" } else { "json" };
    let (framing, end) = match layer {
        Layer::Http1Chunked => {
            (format!("transfer-encoding: chunked\r\n\r\n{:x}", body.len()), "\r\n0\r\n\r\n")
        }
        _ => (format!("content-length: {}\r\n", body.len()), ""),
    };
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: node\r\nauthorization: Bearer {key}\r\nstatsig-api-key: {key}\r\n\
         content-type: application/{content}\r\n{framing}\r\n"
    );
    [head.as_bytes(), &body, end.as_bytes()].concat()
}

async fn finish(mut stream: TlsStream<TcpStream>, rest: &[u8]) -> anyhow::Result<()> {
    stream.write_all(rest).await?;
    stream.flush().await?;
    let mut status = [0; 12];
    stream.read_exact(&mut status).await?;
    ensure!(status.starts_with(b"HTTP/1.1 2"), "{}", status.escape_ascii());
    Ok(())
}

async fn keep<T>(_held: T) {
    std::future::pending().await
}

impl Host {
    fn at(&self, host: u8) -> Self {
        Self { host, ..self.clone() }
    }

    async fn connect(&self, to: SocketAddr) -> std::io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, self.host], 0).into())?;
        socket.set_nodelay(true)?;
        socket.connect(to).await
    }

    async fn secure(&self, to: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
        TlsConnector::from(self.tls.clone()).connect(name(), self.connect(to).await?).await
    }

    /// Opens one connection of the wave, and leaves it to `held`.
    async fn stall(&self, wave: Wave, mut rng: Rng, held: &mut JoinSet<()>) -> anyhow::Result<()> {
        let Wave { layer, route, padding_bytes, is_whole } = wave;
        let to = if is_grpc(route) { self.grpc } else { self.http };
        let mut cut = |mut bytes: Vec<u8>| {
            bytes.truncate(if is_whole { bytes.len() } else { rng.usize(..=bytes.len()) });
            bytes
        };
        match layer {
            Layer::Handshake => {
                let mut hello = Vec::new();
                rustls::ClientConnection::new(self.tls.clone(), name())?.write_tls(&mut hello)?;
                let mut socket = self.connect(to).await?;
                socket.write_all(&cut(hello)).await?;
                held.spawn(keep(socket));
            }
            Layer::Http1 | Layer::Http1Chunked => {
                let mut stream = self.secure(to).await?;
                stream.write_all(&cut(http1(route, padding_bytes, layer))).await?;
                held.spawn(keep(stream));
            }
            Layer::Http2 => {
                let stream = self.secure(to).await?;
                let opening =
                    h2::client::Builder::new().initial_window_size(0).handshake::<_, bytes::Bytes>(stream);
                let (mut requests, connection) = opening.await?;
                held.spawn(connection.map(drop));
                let [method, path, key] = route;
                let body = body(route, padding_bytes);
                for _ in 0..WAVE {
                    let request = axum::http::Request::builder()
                        .method(method)
                        .uri(format!("https://node{path}"))
                        .header("authorization", format!("Bearer {key}"))
                        .header("statsig-api-key", key)
                        .header(
                            "content-type",
                            if is_grpc(route) { "application/grpc" } else { "application/json" },
                        );
                    requests = requests.ready().await?;
                    let (response, mut sending) = requests.send_request(request.body(())?, false)?;
                    sending.send_data(cut(body.clone()).into(), is_whole)?;
                    held.spawn(keep((response, sending)));
                }
            }
        }
        Ok(())
    }

    async fn play(&self, waves: &[Wave], mut rng: Rng) -> anyhow::Result<()> {
        // Two phones on slow links begin before the waves, and end after them.
        let batch = http1(["POST", EVENTS, PAGE], 0, Layer::Http1);
        let (begun, rest) = batch.split_at(rng.usize(..batch.len()));
        let mut uploading = self.at(2).secure(self.http).await?;
        uploading.write_all(begun).await?;
        let socket = self.at(3).connect(self.http).await?;
        let mut shaking = TlsConnector::from(self.tls.clone()).connect(name(), socket);
        assert!((&mut shaking).now_or_never().is_none());

        let mut held = JoinSet::new();
        let last_host = HEAVY_HOST + rng.u8(..2);
        for wave in waves {
            for _ in 0..if matches!(wave.layer, Layer::Http2) { 2 } else { WAVE } {
                // The node may refuse the heavy client.
                let _ = self.at(rng.u8(HEAVY_HOST..=last_host)).stall(*wave, rng.fork(), &mut held).await;
            }
            // Lets the wave arrive, and its bodies become slow. The law also holds for a wave that is still on its way.
            tokio::time::sleep(Duration::from_millis(30)).await;
            tokio::time::advance(Duration::from_millis(100)).await;
        }

        let routes =
            [[EVENTS, PAGE], [EVENTS, KEY], [EVENTS, OTHER_PAGE], [EVENTS, OTHER_KEY], [EVALUATE, PAGE]];
        for (host, [path, key]) in (10..).zip(routes) {
            // A context of this size takes a turn, and its answer takes capacity.
            let request = http1(["POST", path, key], 3_000, Layer::Http1);
            let served = async { finish(self.at(host).secure(self.http).await?, &request).await };
            served.await.with_context(|| format!("{path} with {key}"))?;
        }
        let watch = self.at(4).config().watch_config(bearing(WatchConfigRequest::default(), KEY)).await;
        next(&mut watch.context("a stream")?.into_inner()).await.context("a stream's document")?;
        let health = HealthClient::new(self.at(5).channel()).watch(HealthCheckRequest::default()).await;
        health.context("a health watch")?;
        let change = publish(Format::Json, &json!({ "n": rng.u32(..) }).to_string());
        let change = operator(PublishRequest { project: "bank".to_owned(), ..change });
        self.at(HEAVY_HOST).admin().publish(change).await.context("an operator at the heavy address")?;
        finish(uploading, rest).await.context("the slow upload")?;
        async { finish(shaking.await?, &batch).await }.await.context("the slow handshake")
    }
}

impl GrpcServer for Host {
    fn grpc_address(&self) -> SocketAddr {
        self.grpc
    }

    fn channel(&self) -> Channel {
        let host = self.clone();
        Endpoint::from_static("http://node").connect_with_connector_lazy(tower::service_fn(move |_| {
            let host = host.clone();
            async move { host.secure(host.grpc).await.map(TokioIo::new) }
        }))
    }
}

async fn start(files: &TempDir) -> (Node, Host) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let file = files.path().join("node.pem");
    std::fs::write(&file, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
    let settings = [
        ("tls.certificate_file", file.to_str().unwrap()),
        ("tls.key_file", file.to_str().unwrap()),
        ("network.handshake_timeout_ms", "600000"),
        ("network.header_timeout_ms", "600000"),
    ];
    let limits = Limits { connections: CONNECTIONS, streams: CONNECTIONS, ..limits() };
    let node = Node::with(1, &[OPERATOR], &limits, &settings).await;
    node.is_ready().await;
    let tls = meridian_client::Tls { ca_pem: Some(made.cert.pem().into()), ..Default::default() };
    let host = Host { host: 1, grpc: node.address, http: node.http, tls: Arc::new(tls.rustls().unwrap()) };
    for (project, key, page) in [("shop", KEY, PAGE), ("bank", OTHER_KEY, OTHER_PAGE)] {
        host.add_tenant(project, key).await;
        let mut request = IssueKeyRequest::default();
        request.base = Some(CreateKeyRequest { project: project.to_owned(), ..new_key(page, None) });
        request.set_kind(KeyKind::Public);
        AdminServiceClient::new(host.channel()).issue_key(operator(request)).await.unwrap();
    }
    let flag =
        json!({ "state": "ENABLED", "variants": { "long": "x".repeat(20_000) }, "defaultVariant": "long" });
    host.publish(Format::Flagd, &json!({ "flags": { "text": flag } }).to_string()).await;
    (node, host)
}

async fn first_breach(seeds: Range<u64>, bug: Option<Bug>) -> Option<String> {
    fault_injection::begin(bug);
    let files = tempfile::tempdir().unwrap();
    let (_node, host) = start(&files).await;
    for seed in seeds {
        let mut rng = Rng::with_seed(seed);
        let waves: Vec<_> = (0..rng.u8(1..=3))
            .map(|_| Wave {
                layer: rng
                    .choice([Layer::Handshake, Layer::Http1, Layer::Http1Chunked, Layer::Http2, Layer::Http2])
                    .unwrap(),
                route: rng.choice(ROUTES).unwrap(),
                padding_bytes: rng.choice([0, 3_000, 3_000, 30_000]).unwrap(),
                is_whole: rng.u8(..3) == 0,
            })
            .collect();
        let played = tokio::time::timeout(DEADLINE, host.play(&waves, rng)).await;
        if let Err(error) = played.unwrap_or_else(|late| Err(late.into())) {
            return Some(format!("seed {seed}: {error:#}, beside {waves:?}"));
        }
    }
    None
}

#[tokio::test]
async fn stalled_client_harms_no_light_client() {
    let number = |name, default: u64| std::env::var(name).map_or(default, |number| number.parse().unwrap());
    let first = number("CI_SEED", 0);
    assert_eq!(first_breach(first..first + number("MERIDIAN_TEST_SEQUENCES", 8), None).await, None);
}

#[tokio::test]
async fn law_of_capacity_notices_planted_bugs() {
    for bug in [Bug::RoomGoesInOrderOfArrival, Bug::LobbyGoesInOrderOfArrival] {
        assert!(first_breach(0..100, Some(bug)).await.is_some(), "{bug:?}");
    }
}
