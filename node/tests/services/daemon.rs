//! Complete nodes as `meridian serve` runs them, in this process, and a minimal HTTP client.

use std::fmt::{Display, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use meridian::server::{self, Listeners, Stop};
use meridian_client::{Accept, Client, PublishOptions};
use meridian_proto::admin::{
    ClusterStatusRequest, ClusterStatusResponse, CreateEnvironmentRequest, CreateProjectRequest,
};
use meridian_proto::config::{Format, Release};
use meridian_serve::config::{self, Config, Listen, Sources};
use meridian_testing::{DEADLINE, Port, Timers};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::client::*;
use crate::node::{KEY, OPERATOR, operator, publish};

/// A slow machine must not make a node shed requests, count as stale or end a stream.
pub(crate) const PATIENT_SETTINGS: [(&str, &str); 5] = [
    ("limits.shed_fetches_after_ms", "0"),
    ("limits.shed_streams_after_ms", "0"),
    ("limits.floor_grace_ms", "120000"),
    ("freshness.degraded_after_ms", "120000"),
    ("freshness.bound_ms", "120000"),
];

thread_local! {
    /// Why a node of this thread's test has failed.
    static FAILURE: watch::Sender<Option<String>> = watch::Sender::default();
}

/// The system chooses each port on loopback.
pub(crate) const FREE_PORTS: Listen = {
    let any = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
    Listen { grpc: any, peer: any, http: any, admin: any, sdk_grpc: None, console: None }
};

pub(crate) struct Daemon {
    config: Config,
    pub(crate) listen: Listen,
    running: Option<Running>,
    _data_dir: tempfile::TempDir,
    _ports: [Port; 4],
}

pub(crate) struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<()>,
}

impl Running {
    /// Spawns a server, which gets its stop signal as argument.
    pub(crate) fn spawn<F>(run: impl FnOnce(BoxFuture<'static, Stop>) -> F) -> Self
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        let (stop, stopped) = oneshot::channel();
        let signal = Box::pin(async {
            // A failed test drops the sender, which must not start a shutdown.
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
            Stop::ForNow
        });
        Self { stop, ended: supervise(run(signal)) }
    }

    pub(crate) async fn stop(self) {
        let _ = self.stop.send(());
        self.ended.await.unwrap();
    }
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
pub(crate) fn set_clock() {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        meridian_testing::skip_stalls();
    }
}

/// Nodes 1, 2, … of one cluster, one per region, with `shop/live` and its key.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Daemon>,
}

impl Cluster {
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
        set_clock();
        let ports = Vec::from_iter(regions.iter().map(|_| [(); 4].map(|()| Port::reserve())));
        let founders = String::from_iter(ports.iter().enumerate().map(|(index, [grpc, peer, ..])| {
            founder(index + 1, regions[index], peer.address(), advertised(grpc.address()))
        }));
        let nodes = ports.into_iter().enumerate().map(|(index, ports)| {
            let data_dir = tempfile::tempdir().unwrap();
            let config =
                configuration(data_dir.path(), index + 1, regions[index], &founders, timers, settings);
            let [grpc, peer, http, admin] = ports.each_ref().map(Port::address);
            let listen = Listen { grpc, peer, http, admin, ..FREE_PORTS };
            let mut node = Daemon { config, listen, running: None, _data_dir: data_dir, _ports: ports };
            node.start();
            node
        });
        let cluster = Self { nodes: nodes.collect() };
        cluster.set_up().await;
        cluster
    }

    /// A started cluster with this JSON document as version 1.
    pub(crate) async fn serving(regions: &[&str], document: &str) -> Self {
        let cluster = Self::start(regions, &[]).await;
        cluster.publish(Format::Json, document).await;
        cluster
    }

    /// Waits until all running nodes follow a leader, and returns its index in `nodes`.
    pub(crate) async fn leader(&self) -> usize {
        let mut leader = 0;
        until("a leader that all follow", async || {
            for (index, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.running.is_some()) {
                let Some(status) = node.status().await else { return false };
                if status.nodes.iter().any(|shown| shown.is_leader && shown.id == index as u64 + 1) {
                    leader = index;
                }
                if !status.nodes.iter().any(|shown| shown.is_leader && shown.healthy) {
                    return false;
                }
            }
            true
        })
        .await;
        leader
    }

    pub(crate) async fn leader_node(&self) -> &Daemon {
        &self.nodes[self.leader().await]
    }

    /// Retries through elections.
    fn client(&self) -> Client {
        let running = self.nodes.iter().filter(|node| node.running.is_some());
        Client::new(patient(OPERATOR, running.map(|node| node.listen.grpc))).unwrap()
    }

    async fn set_up(&self) {
        self.leader().await;
        let client = self.client();
        client.create_project(CreateProjectRequest { project: shop(), ..Default::default() }).await.unwrap();
        let request = CreateEnvironmentRequest { project: shop(), environment: live(), ..Default::default() };
        client.create_environment(request).await.unwrap();
        let key = client.create_key(new_key(KEY, None)).await.unwrap();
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
        let options = PublishOptions::accepting(&[Accept::Format, Accept::Emptied]);
        self.client().publish_with(publish(format, document), options).await.unwrap().release
    }

    pub(crate) async fn stop(mut self) {
        futures::future::join_all(self.nodes.iter_mut().map(Daemon::stop)).await;
    }
}

pub(crate) fn founder(node_id: usize, region: &str, peer: SocketAddr, grpc: impl Display) -> String {
    format!(
        "[[founders]]\nnode_id={node_id}\nregion=\"{region}\"\nzone=\"z\"\npeer=\"{peer}\"\ngrpc=\"{grpc}\"\n"
    )
}

/// Writes and loads the configuration of one founder.
pub(crate) fn configuration(
    directory: &Path,
    node_id: usize,
    region: &str,
    founders: &str,
    timers: Timers,
    settings: &[(&str, &str)],
) -> Config {
    let (path, hash) = (directory.to_str().unwrap(), hex::encode(Sha256::digest(OPERATOR)));
    let Timers { heartbeat_interval_ms, election_timeout_min_ms, election_timeout_max_ms } = timers;
    let text = format!(
        "cluster_id=\"test\"\nnode_id={node_id}\nregion=\"{region}\"\nzone=\"z\"\ndata_dir=\"{path}/data\"\n\
         insecure=true\n[auth]\noperator_token_sha256=[\"{hash}\"]\n\
         [raft]\nheartbeat_interval_ms={heartbeat_interval_ms}\nelection_timeout_min_ms={election_timeout_min_ms}\n\
         election_timeout_max_ms={election_timeout_max_ms}\n{founders}"
    );
    let file = directory.join("node.toml");
    std::fs::write(&file, text).unwrap();
    let flags = PATIENT_SETTINGS
        .iter()
        .chain(settings)
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    config::load(Sources { file, environment: Vec::new(), flags }).unwrap().config
}

impl GrpcServer for Daemon {
    fn grpc_address(&self) -> SocketAddr {
        self.listen.grpc
    }
}

impl Daemon {
    pub(crate) fn start(&mut self) {
        let listeners = Listeners::bind(&self.listen).unwrap();
        self.running = Some(Running::spawn(|stop| server::run(self.config.clone(), listeners, stop)));
    }

    pub(crate) async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop().await;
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
