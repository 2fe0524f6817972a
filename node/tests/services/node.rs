//! A single node whose internals tests can reach.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use meridian::server::supervisor::Supervisor;
use meridian::server::{Frontend, Listeners};
use meridian_control::http::console;
use meridian_proto::admin::PublishRequest;
use meridian_proto::admin_v2::WriteRequest;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::config::Format;
use meridian_replication::Handle;
use meridian_serve::config::{self, Limits};
use meridian_serve::grpc::Backend;
use meridian_serve::observability::metrics::{self, Metrics};
use meridian_serve::reads::access::Access;
use meridian_testing::DEADLINE;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tonic::{Request, Status, Streaming};

use crate::builder::OPERATOR_TOKEN;
use crate::client::*;
use crate::daemon::{Cluster, supervise, until};

pub(crate) const OPERATOR: &str = OPERATOR_TOKEN;
pub(crate) const KEY: &str = "secret-abcdefghijklmnop";

/// The default limits, under which a slow machine sheds no request and ends no stream.
pub(crate) fn limits() -> Limits {
    let mut limits = Limits { shed_fetches_after: None, shed_streams_after: None, ..Limits::default() };
    limits.floor.grace = DEADLINE;
    limits
}

/// The frontend of `meridian serve`, with access to its parts.
pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    pub(crate) http: SocketAddr,
    pub(crate) access: Arc<Access>,
    pub(crate) handle: Handle,
    pub(crate) tasks: Supervisor,
    metrics: Metrics,
    _cluster: Cluster,
}

impl Node {
    /// A node that leads, with `shop/live` and its key.
    pub(crate) async fn start() -> Self {
        Self::limited(&limits()).await
    }

    /// Like [`Self::start`], at state version 9, as a cluster is before `upgrade finish`.
    pub(crate) async fn upgraded() -> Self {
        let node = Self::of_cluster(1, &[OPERATOR]).await;
        node.is_ready().await;
        let first = meridian_model::Mutation::CreateProject { project: "first".parse().unwrap() };
        let id = meridian_model::RequestId([1; 16]);
        node.handle.propose(id, String::new(), String::new(), first, DEADLINE).await.unwrap();
        node.add_tenant("shop", KEY).await;
        node
    }

    /// A started node with this JSON document as version 1.
    pub(crate) async fn serving(document: &str) -> Self {
        let node = Self::start().await;
        node.publish(Format::Json, document).await;
        node
    }

    pub(crate) async fn limited(limits: &Limits) -> Self {
        let node = Self::with(1, &[OPERATOR], limits, &[]).await;
        node.is_ready().await;
        node.add_tenant("shop", KEY).await;
        node
    }

    /// Starts one of `founders` nodes. The others never start.
    pub(crate) async fn of_cluster(founders: usize, operators: &[&str]) -> Self {
        Self::with(founders, operators, &limits(), &[]).await
    }

    pub(crate) async fn with(
        founders: usize,
        operators: &[&str],
        limits: &Limits,
        settings: &[(&str, &str)],
    ) -> Self {
        let regions = vec!["here"; founders];
        let mut cluster = Cluster::with_addresses(founders).with_founders(&regions, |grpc| grpc.to_string());
        let node = &mut cluster.nodes[0];
        node.set(settings);
        let (address, http, bound) =
            (node.listen.grpc, node.listen.http, Listeners::bind(&node.listen).unwrap());
        let mut config = config::load(node.sources()).unwrap().config;
        config.operator_token_hashes = operators.iter().map(|token| Sha256::digest(token).into()).collect();
        config.limits = limits.clone();

        let (front, metrics) = Frontend::new(&config, None).unwrap();
        let handle = meridian_replication::start(config.replication(), bound.peer).unwrap();
        let member = handle.clone();
        supervise(async move { Err(member.failed().await.into()) });
        let state = Backend::Member(handle.clone());
        let access = front.access(&config, &state);
        access.health.running(state.replica(), state.member().cloned(), config.freshness);
        let tasks = Supervisor::default();
        let console = console::Source::default();
        front
            .start_listeners(&config, state, &access, (bound.grpc, bound.http, None), &console, &tasks)
            .unwrap();
        Self { address, http, access, handle, tasks, metrics, _cluster: cluster }
    }

    pub(crate) fn scraped(&self, name: &str) -> Option<f64> {
        let text = self.metrics.text(metrics::Format::OpenMetrics);
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.map(|value| value.parse().unwrap())
    }

    /// Waits until it leads and serves.
    pub(crate) async fn is_ready(&self) {
        let leads = async || self.handle.leader() == Some(1) && self.handle.readiness().is_ready();
        until("the node leads", leads).await;
    }

    pub(crate) async fn stop(self) {
        self.tasks.stopping().cancel();
        self.handle.stop().await;
    }
}

impl GrpcServer for Node {
    fn grpc_address(&self) -> SocketAddr {
        self.address
    }
}

pub(crate) fn publish(format: Format, document: &str) -> PublishRequest {
    PublishRequest {
        project: shop(),
        environment: live(),
        format: format.into(),
        document: document.to_owned().into(),
        ..Default::default()
    }
}

pub(crate) fn operator<T>(message: T) -> Request<T> {
    bearing(message, OPERATOR)
}

/// A write to `shop/live`.
pub(crate) fn write(what: What) -> WriteRequest {
    WriteRequest::new(shop(), live(), what)
}

pub(crate) fn write_document(format: Format, document: &str) -> WriteRequest {
    write(What::document(meridian_model::Format::from_proto(format.into()).unwrap(), document.to_owned()))
}

pub(crate) fn rollback(to_version: u64) -> WriteRequest {
    write(What::rollback(to_version))
}

pub(crate) fn create_list(name: &str) -> WriteRequest {
    let mut list = meridian_proto::admin_v2::ListChange::default();
    list.name = name.to_owned();
    write(What::List(list))
}

/// Accepts another format and an empty document.
pub(crate) fn accepting_all(request: WriteRequest) -> WriteRequest {
    request.with_options(|it| it.accept = vec!["format".to_owned(), "emptied".to_owned()])
}

pub(crate) fn bearing<T>(message: T, credential: &str) -> Request<T> {
    let mut request = Request::new(message);
    if credential == OPERATOR {
        // Without this, a node gives a change ten seconds.
        request.set_timeout(DEADLINE);
    }
    request.metadata_mut().insert("authorization", format!("Bearer {credential}").parse().unwrap());
    request
}

/// The next message of a stream, or how it ended.
pub(crate) async fn next<T>(stream: &mut Streaming<T>) -> Result<T, Status> {
    let message = tokio::time::timeout(DEADLINE, stream.message()).await.expect("a message or an end");
    message.transpose().expect("a stream never ends with OK")
}

/// Whether no message arrives for a while. Any message must already be in flight when this is called.
pub(crate) async fn is_silent<T>(stream: &mut Streaming<T>) -> bool {
    let silence = tokio::time::sleep(Duration::from_millis(200));
    let (message, silence) = (std::pin::pin!(stream.message()), std::pin::pin!(silence));
    matches!(futures::future::select(message, silence).await, Either::Right(_))
}

/// Decodes the status details.
pub(crate) fn refusal(status: &Status) -> meridian_proto::admin::Refusal {
    let details = tonic_types::Status::decode(status.details()).unwrap().details;
    meridian_proto::admin::Refusal::decode(details[0].value.as_slice()).unwrap()
}
