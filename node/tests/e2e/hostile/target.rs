//! The node under test, and a well-behaved client.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{GetConfigRequest, WatchConfigRequest};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::transport::Endpoint;

use crate::support::{ManualCluster, SOON, bearer, eventually};

/// A separate address, so that the per-address limits of the attack do not apply.
const BYSTANDER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));

const SEND_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Target {
    cluster: ManualCluster,
    pub(crate) key: String,
    /// How long the bystander waits for each answer.
    pub(crate) response_timeout: Duration,
}

impl Target {
    /// Starts a single node that serves this document.
    pub(crate) fn start(settings: &[(&str, &str)], document: &str) -> Self {
        let target = Self::start_bare(settings);
        target.cluster.seed_release(document);
        let key = target.cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
        Self { key, ..target }
    }

    pub(crate) fn start_bare(settings: &[(&str, &str)]) -> Self {
        // No timeout ends a connection, unless the test shortens it.
        let common = [
            ("MERIDIAN_NETWORK__HEADER_TIMEOUT_MS", "600000"),
            ("MERIDIAN_NETWORK__HANDSHAKE_TIMEOUT_MS", "600000"),
            ("MERIDIAN_LOG__LEVEL", "info"),
        ];
        Self {
            cluster: ManualCluster::new(1).start_with(&[&common, settings].concat()),
            key: String::new(),
            response_timeout: SOON,
        }
    }

    pub(crate) fn grpc(&self) -> SocketAddr {
        self.cluster.nodes[0].listen.grpc
    }

    pub(crate) fn http(&self) -> SocketAddr {
        self.cluster.nodes[0].listen.http
    }

    pub(crate) fn metric(&self, name: &str) -> u64 {
        self.cluster.nodes[0].metric(name).unwrap_or_default() as u64
    }

    pub(crate) fn refused(&self, listener: &str, reason: &str) -> u64 {
        let labels = format!("{{listener=\"{listener}\",reason=\"{reason}\"}}");
        self.metric(&format!("meridian_listener_refused_total{labels}"))
    }

    pub(crate) fn wait_refused(&self, listener: &str, reason: &str, at_least: u64) {
        eventually(&format!("{at_least} turned away from {listener} for {reason}"), SOON, || {
            (self.refused(listener, reason) >= at_least).then_some(())
        });
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        self.metric("process_resident_memory_bytes")
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn threads(&self) -> Vec<String> {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.cluster.nodes[0].pid())).unwrap();
        // A thread may exit while the list is read.
        let names = tasks.filter_map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).ok());
        names.map(|name| name.trim_end().to_owned()).collect()
    }

    pub(crate) fn end(mut self) -> String {
        self.cluster.nodes[0].kill_and_read()
    }

    /// Starts a client that watches its config and fetches it in a loop.
    pub(crate) async fn bystander(&self) -> Bystander {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.grpc())).unwrap();
        let channel = endpoint.local_address(Some(BYSTANDER)).connect_lazy();
        let mut client = ConfigServiceClient::new(channel);
        let key = self.key.clone();
        let watch = client.watch_config(bearer(&key, WatchConfigRequest::default())).await;
        let mut watch = watch.unwrap().into_inner();
        watch.message().await.unwrap().expect("the config");
        let enough = CancellationToken::new();
        let asked = enough.clone();
        let patience = self.response_timeout;
        let reading = tokio::spawn(async move {
            let mut served = 0_u64;
            let mut slowest = Duration::ZERO;
            loop {
                let began = Instant::now();
                let request = bearer(&key, GetConfigRequest::default());
                let answer = tokio::time::timeout(patience, client.get_config(request)).await;
                answer.expect("an answer in time").expect("a config");
                slowest = slowest.max(began.elapsed());
                served += 1;
                // Fetches of a large document would otherwise take a whole core.
                let pause = SEND_INTERVAL.max(4 * began.elapsed());
                if asked.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                    return (served, slowest);
                }
            }
        });
        let watching = tokio::spawn(async move { watch.message().await });
        Bystander { enough, reading, watching }
    }
}

pub(crate) struct Bystander {
    enough: CancellationToken,
    reading: JoinHandle<(u64, Duration)>,
    watching: JoinHandle<Result<Option<meridian_proto::config::WatchConfigResponse>, tonic::Status>>,
}

impl Bystander {
    /// Asserts that all calls succeeded and that the stream is still open.
    pub(crate) async fn was_served(self) {
        assert!(!self.watching.is_finished(), "the stream ended: {:?}", self.watching.await);
        self.watching.abort();
        self.enough.cancel();
        let (served, slowest) = self.reading.await.unwrap();
        println!("bystander: {served} answers, the slowest after {slowest:?}");
    }
}

/// Raises this process's file descriptor limit to the maximum.
pub(crate) fn open_many_files() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
}

/// Connects from `127.0.0.<last>`.
pub(crate) async fn connect_from(last: u8, address: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from(([127, 0, 0, last], 0))).unwrap();
    socket.connect(address).await.unwrap()
}
