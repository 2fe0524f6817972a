//! A node to talk to: a cluster of one, its gRPC listener, and clients of each contract.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use meridian::config::{Limits, Listen};
use meridian::grpc::Backend;
use meridian::http::console;
use meridian::observability::metrics::{self, Metrics};
use meridian::reads::access::Access;
use meridian::server::supervisor::Supervisor;
use meridian::server::{Frontend, Listeners};
use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_proto::admin::{
    CreateEnvironmentRequest, CreateKeyRequest, CreateProjectRequest, PublishRequest,
};
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{Format, Release};
use meridian_proto::statsig::statsig_forward_proxy_client::StatsigForwardProxyClient;
use meridian_replication::Handle;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

use crate::daemon::{configuration, founder};

pub(crate) const OPERATOR: &str = "operator-token";
pub(crate) const KEY: &str = "secret-abcdefghijklmnop";

/// How long anything may take here.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// What `meridian serve` puts before its readers, with its parts at hand.
pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    /// Of the listener for configs over HTTP.
    pub(crate) http: SocketAddr,
    pub(crate) access: Arc<Access>,
    pub(crate) handle: Handle,
    pub(crate) tasks: Supervisor,
    metrics: Metrics,
    _data_dir: tempfile::TempDir,
}

impl Node {
    /// A node that leads, with `shop/live` and its key.
    pub(crate) async fn start() -> Self {
        Self::limited(&Limits::default()).await
    }

    /// The same with bounds of its own.
    pub(crate) async fn limited(limits: &Limits) -> Self {
        let node = Self::with(1, &[OPERATOR], limits).await;
        node.is_ready().await;
        let mut admin = node.admin();
        let project = || "shop".to_owned();
        let request = CreateProjectRequest { project: project(), ..Default::default() };
        admin.create_project(operator(request)).await.unwrap();
        let environment = || "live".to_owned();
        let request =
            CreateEnvironmentRequest { project: project(), environment: environment(), ..Default::default() };
        admin.create_environment(operator(request)).await.unwrap();
        let request = CreateKeyRequest {
            project: project(),
            environment: environment(),
            secret: KEY.to_owned(),
            ..Default::default()
        };
        admin.create_key(operator(request)).await.unwrap();
        node
    }

    /// One of `founders` nodes; the others are not there.
    pub(crate) async fn of_cluster(founders: u16, operators: &[&str]) -> Self {
        Self::with(founders, operators, &Limits::default()).await
    }

    async fn with(founders: u16, operators: &[&str], limits: &Limits) -> Self {
        let data_dir = tempfile::tempdir().unwrap();
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let bound = Listeners::bind(&Listen { grpc: any, peer: any, http: any, admin: any }).unwrap();
        let (address, http) = (bound.grpc.local_addr().unwrap(), bound.http.local_addr().unwrap());
        let own = founder(1, "here", bound.peer.local_addr().unwrap(), address);
        let nowhere = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let others = (2..=founders).map(|id| founder(id.into(), "here", nowhere(id), nowhere(id + 100)));
        let all = own + &others.collect::<String>();
        let mut config = configuration(data_dir.path(), 1, "here", &all, &[]);
        config.operator_token_hashes = operators.iter().map(|token| Sha256::digest(token).into()).collect();
        config.limits = limits.clone();

        let (front, metrics) = Frontend::new(&config, None).unwrap();
        let handle = meridian_replication::start(config.replication(), bound.peer).unwrap();
        let state = Backend::Member(handle.clone());
        let access = front.access(&config, &state);
        access.health.running(state.replica(), state.member().cloned(), config.freshness);
        let tasks = Supervisor::default();
        let console = console::Source::default();
        front.start_listeners(&config, state, &access, (bound.grpc, bound.http), &console, &tasks).unwrap();
        Self { address, http, access, handle, tasks, metrics, _data_dir: data_dir }
    }

    /// A value as it is scraped, if there is one.
    pub(crate) fn scraped(&self, name: &str) -> Option<f64> {
        let text = self.metrics.text(metrics::Format::OpenMetrics);
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map(|value| value.parse().unwrap())
    }

    /// Waits until it leads and serves.
    pub(crate) async fn is_ready(&self) {
        self.until(|handle| handle.status().leader == Some(1) && handle.readiness().is_ready()).await;
    }

    async fn until(&self, condition: impl Fn(&Handle) -> bool) {
        let holds = async {
            while !condition(&self.handle) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(PATIENCE, holds).await.expect("the node comes up");
    }

    pub(crate) fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.address)).unwrap().connect_lazy()
    }

    pub(crate) fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel())
    }

    pub(crate) fn config(&self) -> ConfigServiceClient<Channel> {
        ConfigServiceClient::new(self.channel())
    }

    pub(crate) fn statsig(&self) -> StatsigForwardProxyClient<Channel> {
        StatsigForwardProxyClient::new(self.channel())
    }

    /// In whatever format the environment was before.
    pub(crate) async fn publish(&self, format: Format, document: &str) -> Release {
        let request = accepting_format(operator(publish(format, document)));
        let answer = self.admin().publish(request).await.unwrap();
        answer.into_inner().release.unwrap()
    }

    pub(crate) async fn stop(self) {
        self.tasks.stopping().cancel();
        self.handle.stop().await;
    }
}

pub(crate) fn publish(format: Format, document: &str) -> PublishRequest {
    PublishRequest {
        project: "shop".to_owned(),
        environment: "live".to_owned(),
        format: format.into(),
        document: document.to_owned().into(),
        ..Default::default()
    }
}

pub(crate) fn operator<T>(message: T) -> Request<T> {
    bearing(message, OPERATOR)
}

pub(crate) fn accepting_format(mut request: Request<PublishRequest>) -> Request<PublishRequest> {
    request.metadata_mut().insert("meridian-accept", "format".parse().unwrap());
    request
}

pub(crate) fn bearing<T>(message: T, credential: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {credential}").parse().unwrap());
    request
}

/// The next message of a stream, or how it ended.
pub(crate) async fn next<T>(stream: &mut Streaming<T>) -> Result<T, Status> {
    let message = tokio::time::timeout(PATIENCE, stream.message()).await.expect("a message or an end");
    message.transpose().expect("a stream never ends with OK")
}

/// Whether nothing more comes for now: what would come is already under way when this is asked.
pub(crate) async fn is_silent<T>(stream: &mut Streaming<T>) -> bool {
    let silence = tokio::time::sleep(Duration::from_millis(200));
    let (message, silence) = (std::pin::pin!(stream.message()), std::pin::pin!(silence));
    matches!(futures::future::select(message, silence).await, Either::Right(_))
}

/// Why a change was refused.
pub(crate) fn refusal(status: &Status) -> meridian_proto::admin::Refusal {
    let details = tonic_types::Status::decode(status.details()).unwrap().details;
    meridian_proto::admin::Refusal::decode(details[0].value.as_slice()).unwrap()
}
