//! The method table of the gRPC listener: the handler, admission class and metrics of each method.
//!
//! SDK methods bypass tonic's generated servers, whose generic buffers and boxes are slower (ADR 0019).

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::ensure;
use axum::body::Body;
use axum::http::Response;
use axum::http::header::CONTENT_TYPE;
use bytes::Bytes;
use foldhash::fast::RandomState;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use prost::Message;
use prost_types::FileDescriptorSet;
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataValue};
use tonic::{Code, Status};

use super::call::Caller;
use super::response::{BodySource, FrameStream, GrpcFrame, PREFIX_BYTES, SdkBody};
use super::{MAX_SDK_REQUEST_BYTES, config};
use crate::admission::Class;
use crate::listener::RequestBody;
use crate::observability::slo::{self, Requester, Tally};

/// A gRPC service from which SDKs read configs.
#[derive(Clone, Copy)]
pub struct SdkService {
    pub name: &'static str,
    /// A header that may carry the SDK key instead of `authorization`.
    pub(crate) key_header: Option<&'static str>,
    /// All methods of the contract. The listener does not start if one is missing or of the wrong kind.
    pub methods: &'static [(&'static str, Handler)],
    /// Explains to an SDK why a path of its vendor's other services is not served.
    pub(crate) unserved: Option<Unserved>,
}

type Unserved = fn(&str) -> Option<Status>;

/// Handles an SDK method. The variant decides whether the limits of fetches or of streams apply.
#[derive(Clone, Copy)]
pub enum Handler {
    /// The native fetch, which is called directly to save an allocation.
    GetConfig,
    Unary(HandlerFn<GrpcFrame>),
    Stream(HandlerFn<FrameStream>),
    /// A stream on which the client goes on sending. It gets its body unread.
    Duplex(HandlerFn<FrameStream, Body>),
    /// A call that accompanies a stream. It is admitted like one of an edge, and gets its body unread.
    Upkeep(HandlerFn<GrpcFrame, Body>),
}

/// Receives the request body, which [`decode`] turns into the message.
type HandlerFn<R, B = Bytes> = for<'a> fn(&'a Caller<'a>, B) -> BoxFuture<'a, Result<Response<R>, Status>>;

impl Handler {
    fn class(self) -> Class {
        match self {
            Self::GetConfig | Self::Unary(_) => Class::Fetch,
            Self::Stream(_) | Self::Duplex(_) => Class::Stream,
            Self::Upkeep(_) => Class::Edge,
        }
    }

    pub(super) async fn call(
        self,
        caller: &Caller<'_>,
        body: impl RequestBody,
    ) -> Result<Response<BodySource>, Status> {
        let mut response = match self {
            Self::GetConfig => config::get_config(caller, read_body(body).await?).await?.map(SdkBody::from),
            Self::Unary(handler) => handler(caller, read_body(body).await?).await?.map(SdkBody::from),
            Self::Stream(handler) => handler(caller, read_body(body).await?).await?.map(SdkBody::from),
            Self::Duplex(handler) => handler(caller, Body::new(body)).await?.map(SdkBody::from),
            Self::Upkeep(handler) => handler(caller, Body::new(body)).await?.map(SdkBody::from),
        };
        response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        Ok(response.map(BodySource::Sdk))
    }
}

pub(super) async fn read_body(body: impl RequestBody) -> Result<Bytes, Status> {
    let body = Limited::new(body, PREFIX_BYTES + MAX_SDK_REQUEST_BYTES).collect().await;
    let body = body.map_err(|error| {
        if error.is::<LengthLimitError>() {
            Status::out_of_range(format!(
                "the message is too large: send {MAX_SDK_REQUEST_BYTES} bytes at most"
            ))
        } else {
            Status::from_error(error)
        }
    })?;
    Ok(body.to_bytes())
}

/// Decodes the only message of a request body.
pub(crate) fn decode<M: Message + Default>(body: Bytes) -> Result<M, Status> {
    let Some((&[is_compressed, length @ ..], message)) = body.split_first_chunk::<PREFIX_BYTES>() else {
        return Err(Status::invalid_argument("the call has no message"));
    };
    if is_compressed != 0 {
        let mut refusal = Status::unimplemented("the message is compressed: send it as it is");
        refusal.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
        return Err(refusal);
    }
    if message.len() != u32::from_be_bytes(length) as usize {
        return Err(Status::invalid_argument("the call takes one message, and all of it"));
    }
    M::decode(message).map_err(|error| Status::invalid_argument(error.to_string()))
}

#[derive(Default)]
pub(super) struct Method {
    pub(super) name: Arc<str>,
    /// `None` if tonic serves the method.
    pub(super) handler: Option<Handler>,
    pub(super) key_header: Option<&'static str>,
    /// The series of successful calls, cached to save a lookup by label.
    ok_calls: OnceLock<Counter>,
    ok_seconds: OnceLock<Histogram>,
}

pub(super) struct Methods {
    by_path: HashMap<String, (Arc<Method>, Class), RandomState>,
    unserved: Vec<Unserved>,
    /// Stands for all unknown paths, so that clients cannot create metric labels.
    other: Arc<Method>,
    /// Stands for the probes of other nodes.
    pub(super) canary: Arc<Method>,
}

impl Methods {
    /// Builds the table for the `offered` services from their encoded descriptors.
    pub(super) fn new(
        offered: &[&str],
        sdks: &[SdkService],
        descriptor_sets: &[&[u8]],
    ) -> anyhow::Result<Self> {
        let mut by_path = HashMap::default();
        // Concatenated protobuf messages decode as their merge.
        for file in FileDescriptorSet::decode(&*descriptor_sets.concat())?.file {
            for service in &file.service {
                let service_name = format!("{}.{}", file.package(), service.name());
                if !offered.contains(&&*service_name) {
                    continue;
                }
                let sdk = sdks.iter().find(|sdk| sdk.name == service_name);
                for method in &service.method {
                    let path = format!("/{service_name}/{}", method.name());
                    let entry =
                        sdk.and_then(|sdk| sdk.methods.iter().find(|(name, _)| *name == method.name()));
                    let handler = entry.map(|(_, handler)| *handler);
                    let class = handler.map_or(Class::of_grpc(&path), Handler::class);
                    let fits = handler.is_some() && (class == Class::Stream) == method.server_streaming();
                    ensure!(fits || sdk.is_none(), "{path} has no handler, or one of the wrong kind");
                    let key_header = sdk.and_then(|sdk| sdk.key_header);
                    let method = Method { name: path[1..].into(), handler, key_header, ..Method::default() };
                    by_path.insert(path, (Arc::new(method), class));
                }
            }
        }
        let named = |name: &str| Arc::new(Method { name: name.into(), ..Method::default() });
        let unserved = sdks.iter().filter_map(|sdk| sdk.unserved).collect();
        Ok(Self { by_path, unserved, other: named("other"), canary: named("canary") })
    }

    pub(super) fn refuse_unserved(&self, path: &str) -> Result<(), Status> {
        self.unserved.iter().find_map(|unserved| unserved(path)).map_or(Ok(()), Err)
    }

    pub(super) fn at(&self, path: &str) -> (Arc<Method>, Class) {
        let other = || (self.other.clone(), Class::of_grpc(path));
        self.by_path.get(path).cloned().unwrap_or_else(other)
    }
}

#[derive(Clone, Debug)]
pub struct Metrics {
    calls: Family<CallLabels, Counter>,
    /// Covers all work of a unary call, but only the admission of a stream.
    seconds: Family<OutcomeLabels, Histogram>,
    sent: Counter,
    readers: Tally,
    /// Whether per-request metrics are on.
    counts_requests: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CallLabels {
    method: Arc<str>,
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabels {
    method: Arc<str>,
    /// `ok`, `failed` if the service is at fault, or else `refused`.
    outcome: &'static str,
}

impl Metrics {
    pub fn readers(&self) -> &Tally {
        &self.readers
    }

    pub(super) fn answered(
        &self,
        class: Class,
        method: &Method,
        requester: &Requester,
        code: Code,
        took: Duration,
    ) {
        if !self.counts_requests {
            return;
        }
        let seconds = |outcome| {
            self.seconds.get_or_create_owned(&OutcomeLabels { method: method.name.clone(), outcome })
        };
        let seconds = match slo::is_good(code) {
            Some(true) => method.ok_seconds.get_or_init(|| seconds("ok")),
            Some(false) => &seconds("failed"),
            None => &seconds("refused"),
        };
        seconds.observe(took.as_secs_f64());
        match class {
            Class::Fetch => self.readers.answered(requester, code, Some(took)),
            Class::Stream => self.readers.answered(requester, code, None),
            Class::Operators => self.readers.operated(code),
            Class::Health | Class::Edge => {}
        }
    }

    pub(super) fn sent(&self, bytes: usize) {
        if self.counts_requests {
            self.sent.inc_by(bytes as u64);
        }
    }

    pub(super) fn ended(&self, method: &Method, code: Code) {
        if !self.counts_requests {
            return;
        }
        let calls = || {
            let call = CallLabels { method: method.name.clone(), code: code_name(code) };
            self.calls.get_or_create_owned(&call)
        };
        match code {
            Code::Ok => method.ok_calls.get_or_init(calls).inc(),
            _ => calls().inc(),
        };
    }

    pub fn register(registry: &mut Registry, counts_requests: bool) -> Self {
        /// From a fetch out of memory to a change that waits for an election.
        const BUCKETS: [f64; 12] =
            [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 2.0, 10.0];
        let metrics = Self {
            calls: Family::default(),
            seconds: Family::new_with_constructor(|| Histogram::new(BUCKETS)),
            sent: Counter::default(),
            readers: Tally::default(),
            counts_requests,
        };
        let registry = registry.sub_registry_with_prefix("meridian_grpc");
        registry.register("calls", "Finished calls by method and status code", metrics.calls.clone());
        registry.register_with_unit(
            "answer",
            "Time until the response starts, by method and outcome",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        registry.register_with_unit("sent", "Response bytes", Unit::Bytes, metrics.sent.clone());
        metrics
    }
}

pub(super) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn compressed_request_is_refused_with_the_accepted_encoding() {
        let refusal = decode::<()>(Bytes::from_static(&[1, 0, 0, 0, 0])).unwrap_err().into_http::<()>();
        assert_eq!(refusal.headers()["grpc-status"], "12");
        assert_eq!(refusal.headers()["grpc-accept-encoding"], "identity");
    }

    #[test]
    fn method_table_rejects_missing_or_mismatched_handler() {
        let table =
            |sdk: SdkService| Methods::new(&[sdk.name], &[sdk], &[meridian_proto::FILE_DESCRIPTOR_SET]);
        assert!(crate::protocols::grpc_services().into_iter().all(|sdk| table(sdk).is_ok()));
        let native = table(config::SERVICE).unwrap();
        assert_eq!(native.at("/meridian.config.v1.ConfigService/GetConfig").1, Class::Fetch);
        assert_eq!(native.at("/meridian.config.v1.ConfigService/WatchConfig").1, Class::Stream);
        let unary = &[("GetConfig", Handler::GetConfig), ("WatchConfig", Handler::GetConfig)];
        for methods in [unary, &unary[..1]] {
            assert!(table(SdkService { methods, ..config::SERVICE }).is_err());
        }
    }
}
