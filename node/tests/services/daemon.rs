//! Runs the builder's nodes in this process, as `meridian serve` and `meridian edge` do, and has a minimal HTTP client.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use meridian::server::{self, Listeners, Stop, edge};
use meridian_client::{Accept, Client};
use meridian_proto::admin::{
    ClusterStatusRequest, ClusterStatusResponse, CreateEnvironmentRequest, CreateProjectRequest,
};
use meridian_proto::config::{Format, Release};
use meridian_serve::config::{self, Sources};
use meridian_testing::{DEADLINE, Timers};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::builder;
use crate::builder::ports::Addresses;
use crate::client::*;
use crate::node::{KEY, OPERATOR, operator, write_document};

/// A slow machine must not make a node count as stale or end a stream.
const PATIENT_SETTINGS: [(&str, &str); 3] = [
    ("limits.floor_grace_ms", "120000"),
    ("freshness.degraded_after_ms", "120000"),
    ("freshness.bound_ms", "120000"),
];

/// The default, which the builder shortens.
const DRAIN_WINDOW: (&str, &str) = ("drain.window_ms", "10000");

thread_local! {
    /// Why a node of this thread's test has failed.
    static FAILURE: watch::Sender<Option<String>> = watch::Sender::default();
}

/// Once started, it has `shop/live` and its key.
pub(crate) type Cluster = builder::Cluster<Running>;

pub(crate) type Daemon = builder::Node<Running>;

pub(crate) struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<()>,
}

/// Spawns a task whose error or panic ends each [`until`] of this test.
pub(crate) fn supervise(task: impl Future<Output = anyhow::Result<()>> + Send + 'static) -> JoinHandle<()> {
    let failure = FAILURE.with(Clone::clone);
    let task = AssertUnwindSafe(task.boxed()).catch_unwind();
    tokio::spawn(async move {
        if let Err(error) = task.await.unwrap_or_else(|_| Err(anyhow::anyhow!("it has panicked"))) {
            failure.send_replace(Some(format!("{error:#}")));
            panic!("a node has failed: {error:#}");
        }
    })
}

/// A test with several threads keeps the real clock, because tokio cannot pause its runtime.
fn set_clock() {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        meridian_testing::skip_stalls();
    }
}

impl Cluster {
    /// Has no nodes yet, and addresses for this many.
    pub(crate) fn with_addresses(nodes: usize) -> Self {
        set_clock();
        Self::empty("test", Addresses::held(nodes))
    }

    /// Starts a node per region, each with these settings, and waits for a leader.
    pub(crate) async fn start(regions: &[&str], settings: &[(&str, &str)]) -> Self {
        Self::found(regions, Timers::NO_ELECTIONS, settings, |grpc| grpc.to_string()).await
    }

    /// Like [`Self::start`], for a test that waits for an election or for the end of a lease.
    pub(crate) async fn with_elections(regions: &[&str], settings: &[(&str, &str)]) -> Self {
        Self::found(regions, Timers::ELECTIONS, settings, |grpc| grpc.to_string()).await
    }

    /// Like [`Self::start`]. Each node advertises another address for its gRPC port.
    pub(crate) async fn advertising(regions: &[&str], advertised: impl Fn(SocketAddr) -> String) -> Self {
        Self::found(regions, Timers::NO_ELECTIONS, &[], advertised).await
    }

    async fn found(
        regions: &[&str],
        timers: Timers,
        settings: &[(&str, &str)],
        advertised: impl Fn(SocketAddr) -> String,
    ) -> Self {
        let mut cluster = Self::with_addresses(regions.len()).with_founders(regions, advertised);
        for node in &mut cluster.nodes {
            node.timers = timers;
            node.set(settings);
            node.start();
        }
        cluster.set_up().await;
        cluster
    }

    /// A started cluster with this JSON document as version 1.
    pub(crate) async fn serving(regions: &[&str], document: &str) -> Self {
        let cluster = Self::start(regions, &[]).await;
        cluster.publish(Format::Json, document).await;
        cluster
    }

    /// Waits for a leader and returns its index in `nodes`.
    pub(crate) async fn leader(&self) -> usize {
        let mut leader = None;
        until("all nodes name one leader", async || {
            leader = self.agreed_leader().await;
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    pub(crate) async fn leader_node(&self) -> &Daemon {
        &self.nodes[self.leader().await]
    }

    /// Retries through elections.
    fn client(&self) -> Client {
        Client::new(patient(OPERATOR, self.running().map(|node| node.listen.grpc))).unwrap()
    }

    async fn set_up(&self) {
        self.leader().await;
        let client = self.client();
        client.create_project(CreateProjectRequest { project: shop(), ..Default::default() }).await.unwrap();
        let request = CreateEnvironmentRequest { project: shop(), environment: live(), ..Default::default() };
        client.create_environment(request).await.unwrap();
        let mut request = meridian_proto::admin_v2::IssueKeyRequest::default();
        (request.base, request.history) = (Some(new_key(KEY, None)), true);
        let key = client.issue_key_with(request).await.unwrap().key.unwrap();
        for node in &self.nodes {
            let request = meridian_proto::admin::ListKeysRequest::default();
            until("the key is everywhere", async || {
                let listed = node.admin().list_keys(operator(request.clone())).await;
                listed.is_ok_and(|listed| listed.into_inner().keys.contains(&key))
            })
            .await;
        }
    }

    pub(crate) async fn publish(&self, format: Format, document: &str) -> Release {
        let accepted = [Accept::Format, Accept::Emptied, Accept::Fault].map(|it| it.as_str().to_owned());
        let request = write_document(format, document).with_options(|it| it.accept = accepted.into());
        self.client().write(request).await.unwrap().release.unwrap()
    }

    pub(crate) async fn stop(mut self) {
        futures::future::join_all(self.nodes.iter_mut().map(Daemon::stop)).await;
    }
}

impl GrpcServer for Daemon {
    fn grpc_address(&self) -> SocketAddr {
        self.listen.grpc
    }
}

impl Daemon {
    pub(crate) fn set(&mut self, settings: &[(&str, &str)]) {
        self.settings.extend(settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
    }

    pub(crate) fn sources(&self) -> Sources {
        let common = PATIENT_SETTINGS.into_iter().chain((self.id != 0).then_some(DRAIN_WINDOW));
        let common = common.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let flags = common.chain(self.settings.iter().cloned()).collect();
        Sources { file: self.config.clone(), environment: self.variables(), flags }
    }

    pub(crate) fn start(&mut self) {
        let (stop, stopped) = oneshot::channel();
        let signal = async {
            // A failed test drops the sender, which must not start a shutdown.
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
            Stop::ForNow
        };
        let ended = if self.id == 0 {
            let config = config::edge::load(self.sources()).unwrap().config;
            supervise(edge::run(config, edge::Listeners::bind(&self.listen).unwrap(), signal))
        } else {
            let config = config::load(self.sources()).unwrap().config;
            supervise(server::run(config, Listeners::bind(&self.listen).unwrap(), signal))
        };
        self.running = Some(Running { stop, ended });
    }

    pub(crate) async fn stop(&mut self) {
        if let Some(Running { stop, ended }) = self.running.take() {
            let _ = stop.send(());
            ended.await.unwrap();
            // The task of this listener ends a moment after the server.
            let is_closed = async || tokio::net::TcpStream::connect(self.listen.admin).await.is_err();
            until("the admin listener is closed", is_closed).await;
        }
    }

    pub(crate) async fn status(&self) -> Option<ClusterStatusResponse> {
        let answer = self.admin().cluster_status(operator(ClusterStatusRequest {})).await;
        answer.ok().map(tonic::Response::into_inner)
    }

    /// Sends a GET to the admin listener.
    pub(crate) async fn probe(&self, path: &str) -> Answer {
        get(self.listen.admin, path, &[]).await
    }

    /// The config over HTTP, with the key and these headers.
    pub(crate) async fn fetch(&self, headers: &[(&str, &str)]) -> Answer {
        let bearer = format!("Bearer {KEY}");
        let headers = [&[("authorization", bearer.as_str())], headers].concat();
        get(self.listen.http, "/v1/projects/shop/environments/live/config", &headers).await
    }
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    headers: String,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let named = |line: &'_ str| line.split_once(": ").is_some_and(|(key, _)| key == name);
        self.headers.lines().find(|line| named(line))?.split_once(": ").map(|(_, value)| value)
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

pub(crate) async fn get(address: SocketAddr, path: &str, headers: &[(&str, &str)]) -> Answer {
    ask(address, &format!("GET {path}"), headers, &[]).await
}

/// Sends the whole body before it reads the response.
pub(crate) async fn post(address: SocketAddr, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
    let length = body.len().to_string();
    let headers = [headers, &[("content-length", length.as_str())]].concat();
    ask(address, &format!("POST {path}"), &headers, body).await
}

/// Sends a request, its method and path given, and reads the answer to its end.
pub(crate) async fn ask(address: SocketAddr, what: &str, headers: &[(&str, &str)], body: &[u8]) -> Answer {
    let mut request = format!("{what} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n");
    for (name, value) in headers {
        write!(request, "{name}: {value}\r\n").unwrap();
    }
    let mut socket = tokio::net::TcpStream::connect(address).await.unwrap();
    socket.write_all(format!("{request}\r\n").as_bytes()).await.unwrap();
    socket.write_all(body).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let (first, headers) = head.split_once("\r\n").unwrap();
    let status = first.split(' ').nth(1).unwrap().parse().unwrap();
    Answer { status, headers: headers.to_owned(), body: body.to_owned() }
}

pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waited = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let mut failure = FAILURE.with(watch::Sender::subscribe);
    tokio::select! {
        () = waited => {}
        why = failure.wait_for(Option::is_some) => panic!("a node has failed before {what}: {:?}", *why.unwrap()),
        () = tokio::time::sleep(DEADLINE) => panic!("not within {DEADLINE:?}: {what}"),
    }
}

/// Whether the node at this admin address is not ready, or is gone.
pub(crate) async fn is_unavailable(admin: SocketAddr) -> bool {
    let Ok(mut socket) = tokio::net::TcpStream::connect(admin).await else { return true };
    let asked = socket.write_all(b"GET /readyz HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n").await;
    let mut answer = String::new();
    asked.is_err() || socket.read_to_string(&mut answer).await.is_err() || !answer.starts_with("HTTP/1.1 200")
}
