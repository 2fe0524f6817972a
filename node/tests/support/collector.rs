//! A mock OTLP collector for spans, metrics and logs, with gRPC and HTTP on one port.

use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use flate2::read::GzDecoder;
use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsPartialSuccess, ExportLogsServiceRequest, ExportLogsServiceResponse,
};
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_server::{
    MetricsService, MetricsServiceServer,
};
use opentelemetry_proto::tonic::collector::metrics::v1::{
    ExportMetricsServiceRequest, ExportMetricsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::metrics::v1::Metric;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behavior {
    Accepts,
    /// Reports this many log records of each request as rejected.
    RejectsLogs(i64),
    Fails,
    Hangs,
}

/// A received span with the identity of its node.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) node: String,
    pub(crate) region: String,
    pub(crate) name: String,
    pub(crate) trace: String,
    pub(crate) id: String,
    /// Empty for a root span.
    pub(crate) parent: String,
    pub(crate) attributes: Vec<(String, String)>,
    pub(crate) began_ns: u64,
    pub(crate) ended_ns: u64,
}

/// Listens until it is dropped.
pub(crate) struct Collector {
    pub(crate) address: SocketAddr,
    service: Service,
    _runtime: Runtime,
}

#[derive(Clone)]
struct Service {
    manner: Behavior,
    taken: Arc<Mutex<Vec<Span>>>,
    /// Only the latest export.
    metrics: Arc<Mutex<Vec<Metric>>>,
    logs: Arc<Mutex<Vec<LogRecord>>>,
}

impl Collector {
    pub(crate) fn start(manner: Behavior) -> Self {
        let runtime = Runtime::new().unwrap();
        let service =
            Service { manner, taken: Arc::default(), metrics: Arc::default(), logs: Arc::default() };
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let http = Router::new()
            .route("/v1/traces", post(spans_over_http))
            .route("/v1/metrics", post(metrics_over_http))
            .route(
                "/moved",
                post(|| async { (StatusCode::PERMANENT_REDIRECT, [("location", "/v1/metrics")]) }),
            )
            .route("/v1/logs", post(logs_over_http))
            .with_state(service.clone());
        let grpc = Routes::new(TraceServiceServer::new(service.clone()));
        let grpc = grpc.add_service(MetricsServiceServer::new(service.clone())).into_axum_router();
        runtime.spawn(async move { axum::serve(listener, http.merge(grpc)).await });
        Self { address, service, _runtime: runtime }
    }

    pub(crate) fn trace(&self, id: &str) -> Vec<Span> {
        let taken = self.service.taken.lock().unwrap();
        taken.iter().filter(|span| span.trace == id).cloned().collect()
    }

    pub(crate) fn metric(&self, name: &str) -> Option<Metric> {
        self.service.metrics.lock().unwrap().iter().find(|metric| metric.name == name).cloned()
    }

    pub(crate) fn logs(&self) -> Vec<LogRecord> {
        self.service.logs.lock().unwrap().clone()
    }
}

impl Service {
    async fn behave(&self) -> Result<(), Status> {
        match self.manner {
            Behavior::Accepts | Behavior::RejectsLogs(_) => Ok(()),
            Behavior::Fails => Err(Status::internal("the disk of the collector is full")),
            Behavior::Hangs => std::future::pending().await,
        }
    }

    async fn take_metrics(&self, request: ExportMetricsServiceRequest) -> Result<(), Status> {
        self.behave().await?;
        let [of_node] = <[_; 1]>::try_from(request.resource_metrics).unwrap();
        identity(of_node.resource);
        let metrics = of_node.scope_metrics.into_iter().flat_map(|of_scope| of_scope.metrics);
        *self.metrics.lock().unwrap() = metrics.collect();
        Ok(())
    }

    async fn take_logs(&self, request: ExportLogsServiceRequest) -> Result<(), Status> {
        self.behave().await?;
        for of_node in request.resource_logs {
            identity(of_node.resource);
            let records = of_node.scope_logs.into_iter().flat_map(|of_scope| of_scope.log_records);
            self.logs.lock().unwrap().extend(records);
        }
        Ok(())
    }

    async fn take(&self, request: ExportTraceServiceRequest) -> Result<(), Status> {
        self.behave().await?;
        let mut taken = self.taken.lock().unwrap();
        for of_node in request.resource_spans {
            let node = identity(of_node.resource);
            let attribute =
                |key: &str| node.iter().find(|(name, _)| name == key).map(|(_, text)| text.clone());
            for span in of_node.scope_spans.into_iter().flat_map(|of_scope| of_scope.spans) {
                taken.push(Span {
                    node: attribute("meridian.node").unwrap(),
                    region: attribute("meridian.region").unwrap(),
                    name: span.name,
                    trace: hex::encode(span.trace_id),
                    id: hex::encode(span.span_id),
                    parent: hex::encode(span.parent_span_id),
                    attributes: texts(&span.attributes),
                    began_ns: span.start_time_unix_nano,
                    ended_ns: span.end_time_unix_nano,
                });
            }
        }
        Ok(())
    }
}

/// Checks and returns the resource attributes that a node sends with every export.
fn identity(resource: Option<Resource>) -> Vec<(String, String)> {
    let node = texts(&resource.unwrap_or_default().attributes);
    let attribute = |key: &str| node.iter().find(|(name, _)| name == key).map(|(_, text)| text.as_str());
    assert_eq!((attribute("service.name"), attribute("meridian.role")), (Some("meridian"), Some("voter")));
    assert!(attribute("service.version").is_some() && attribute("meridian.zone").is_some(), "{node:?}");
    node
}

pub(crate) fn texts(attributes: &[KeyValue]) -> Vec<(String, String)> {
    let text = |attribute: &KeyValue| match attribute.value.clone()?.value? {
        Value::StringValue(text) => Some((attribute.key.clone(), text)),
        _ => None,
    };
    attributes.iter().filter_map(text).collect()
}

#[tonic::async_trait]
impl TraceService for Service {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.take(request.into_inner()).await?;
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tonic::async_trait]
impl MetricsService for Service {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        self.take_metrics(request.into_inner()).await?;
        Ok(Response::new(ExportMetricsServiceResponse::default()))
    }
}

async fn spans_over_http(State(service): State<Service>, body: Bytes) -> (StatusCode, Vec<u8>) {
    let taken = service.take(ExportTraceServiceRequest::decode(body).unwrap()).await;
    answer(taken, &ExportTraceServiceResponse::default())
}

async fn metrics_over_http(State(service): State<Service>, body: Bytes) -> (StatusCode, Vec<u8>) {
    let taken = service.take_metrics(ExportMetricsServiceRequest::decode(body).unwrap()).await;
    answer(taken, &ExportMetricsServiceResponse::default())
}

async fn logs_over_http(State(service): State<Service>, packed: Bytes) -> (StatusCode, Vec<u8>) {
    let mut body = Vec::new();
    GzDecoder::new(&*packed).read_to_end(&mut body).unwrap();
    let taken = service.take_logs(ExportLogsServiceRequest::decode(&*body).unwrap()).await;
    let partial_success = match service.manner {
        Behavior::RejectsLogs(rejected_log_records) => {
            Some(ExportLogsPartialSuccess { rejected_log_records, error_message: "over quota".to_owned() })
        }
        _ => None,
    };
    answer(taken, &ExportLogsServiceResponse { partial_success })
}

fn answer(taken: Result<(), Status>, answer: &impl prost::Message) -> (StatusCode, Vec<u8>) {
    match taken {
        Ok(()) => (StatusCode::OK, answer.encode_to_vec()),
        Err(_) => (StatusCode::INTERNAL_SERVER_ERROR, Vec::new()),
    }
}
