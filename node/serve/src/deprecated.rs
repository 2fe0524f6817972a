//! Keeps the released items of the library `meridian` that the program no longer uses, each as a wrapper of its successor.
//!
//! They are in this crate, because only the crate of a type can give it methods. A `pub use` keeps each old path.

#![allow(deprecated)]

use std::fmt;
use std::future::{Ready, ready};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::request::Parts;
use axum::http::{Request, Response};
use futures::FutureExt as _;
use futures::future::Either;
use meridian_model::{EnvironmentRef, KeyHash, Name};
use meridian_proto::raft::RefusedOften;
use meridian_ratelimit::request::{self, Load, Purpose};
use meridian_ratelimit::{Limit, LimitError, Peer};
use opentelemetry_proto::tonic::resource::v1::Resource;
use tonic::Status;
use tonic::service::Interceptor;
use tower::{Layer, Service};

use crate::admission::{Admission, Class, Entry, Sender};
use crate::auth::{self, DeniedError, Holder, Reason};
use crate::claimant::{Claimant, Party};
use crate::config::{EventSink, EventSpool};
use crate::events::batch::Batch;
use crate::events::forward::{ForwardError, Outbox};
use crate::events::{self, Metrics, Received, sink};
use crate::grpc::bodies;
use crate::grpc::middleware::Around;
use crate::grpc::operators_only::authenticate;
use crate::reads::access::Access;
use crate::reads::evaluations::{self, Evaluations};
use crate::reads::streams::{StreamBound, StreamPermit, Streams};
use crate::traffic::{self, Client, MAX_KEYS_OF_MEMBER};

impl Admission {
    /// Charges a request to the node and to its address. A request that a listener would delay passes at once.
    #[deprecated = "the listeners charge each request themselves"]
    pub fn enter(&self, peer: impl Into<Peer>, class: Class) -> Result<(), LimitError> {
        let mut entry = Entry::new(Ipv4Addr::UNSPECIFIED.into(), class);
        entry.peer = peer.into();
        self.charge(&entry, Sender::Probe, Purpose::Other).result
    }

    /// Charges a request that has passed [`Self::enter`] to its project and its key.
    #[deprecated = "the listeners charge each request themselves"]
    pub fn admit(&self, project: &Name, key: &KeyHash) -> Result<(), LimitError> {
        // The caller names no environment, so all its keys of a project share one.
        let at = EnvironmentRef { project: project.clone(), environment: project.clone() };
        let key = key.id();
        let sender = Sender::Key { project, environment: &at.environment, key, is_public: false };
        let request =
            request::Request { peer: Peer::Unknown, sender, purpose: Purpose::Read, load: Load::Exempt };
        let client = Client { environment: &at, key, from: None };
        self.limiter()
            .admit_to_quotas(&request)
            .map(drop)
            .inspect_err(|why| self.traffic().refused(client, why))
    }

    /// The most refused addresses and keys, in descending order.
    #[deprecated = "`meridian limit show` lists the refused clients"]
    pub fn refused_most(&self) -> Vec<RefusedOften> {
        traffic::refused_most(self.traffic().report(MAX_KEYS_OF_MEMBER))
    }

    /// The reads that the node has refused for its own load, and not for a client's quota.
    #[deprecated = "read the metric `meridian_admission_refusals_total`"]
    pub fn refused_by_node(&self) -> u64 {
        let traffic = self.traffic();
        traffic.refusals_at(Limit::Total) + traffic.refusals_at(Limit::Pressure) + self.refused_deliveries()
    }

    /// Answers 429 to each request that [`Self::enter`] refuses.
    #[deprecated = "the listeners charge each request themselves"]
    pub fn http_layer(&self) -> GuardLayer<impl Fn(&mut Parts) -> Result<(), LimitError> + Clone + use<>> {
        let admission = self.clone();
        GuardLayer(move |head: &mut Parts| {
            let peer = auth::origin(&head.extensions).map_or(Peer::Unknown, |from| from.ip().into());
            admission.enter(peer, Class::Fetch)
        })
    }
}

#[derive(Clone, Debug)]
pub struct GuardLayer<L>(pub L);

#[derive(Clone, Debug)]
pub struct Guard<S, L> {
    service: S,
    limit: L,
}

impl<S, L: Clone> Layer<S> for GuardLayer<L> {
    type Service = Guard<S, L>;

    fn layer(&self, service: S) -> Self::Service {
        Guard { service, limit: self.0.clone() }
    }
}

impl<S, L, In, Out: From<String>> Service<Request<In>> for Guard<S, L>
where
    S: Service<Request<In>, Response = Response<Out>>,
    L: Fn(&mut Parts) -> Result<(), LimitError>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<In>) -> Self::Future {
        let (mut head, body) = request.into_parts();
        match (self.limit)(&mut head) {
            Ok(()) => Either::Left(self.service.call(Request::from_parts(head, body))),
            Err(refused) => Either::Right(ready(Ok(meridian_ratelimit::http::response(&refused)))),
        }
    }
}

impl Streams {
    /// Takes only a free slot, because its callers cannot end a stream that is displaced.
    #[deprecated = "use `Access::open_stream`"]
    pub fn open(self: &Arc<Self>, holder: Holder) -> Result<StreamPermit, LimitError> {
        self.count(Claimant::Token(holder.hash().id())).ok_or_else(|| {
            if self.open_streams() >= self.admission.config().streams as u64 {
                self.refuse(StreamBound::Node, Limit::Streams)
            } else {
                self.refuse(StreamBound::Credential, Limit::KeyStreams)
            }
        })
    }

    #[deprecated = "it visits all clients; `Streams::open_streams` has the node's count"]
    pub fn held_by(&self, holder: &Holder) -> usize {
        let credential = Party::Credential(holder.hash().id());
        self.slots.lock().most_held(|party| *party == credential)
    }

    #[deprecated = "read the metric `meridian_grpc_streams_refused_total`"]
    pub fn refused_by_node(&self) -> u64 {
        self.refused.get_or_create(&[("bound", StreamBound::Node)]).get()
    }
}

#[deprecated = "use `Around<Guard, S>`"]
pub type Admitted<S> = Around<bodies::Guard, S>;

/// Denies a token that this node does not know, because an interceptor cannot wait for the leader's answer.
#[deprecated = "use `operators_only::authenticate`"]
#[derive(Clone)]
pub struct OperatorsOnly(pub Arc<Access>);

impl Interceptor for OperatorsOnly {
    fn call(&mut self, request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        let (metadata, mut extensions, ()) = request.into_parts();
        let Some(verdict) = authenticate(&self.0, metadata.as_ref(), &mut extensions).now_or_never() else {
            self.0.auth.denials().note(Reason::Unknown, auth::origin(&extensions), None);
            return Err(Status::permission_denied(DeniedError::Unknown.to_string()));
        };
        verdict.map(|()| tonic::Request::from_parts(metadata, extensions, ()))
    }
}

/// Starts the forwarder to a sink, with a spool of the default size.
#[deprecated = "use `events::sink::spawn`, which takes the size of the spool"]
pub fn spawn(
    sink: EventSink,
    resource: Resource,
    directory: &Path,
    metrics: Metrics,
) -> Result<(Outbox, impl Future<Output = Result<(), ForwardError>> + Send + use<>), ForwardError> {
    sink::spawn(sink, resource, directory, EventSpool::DEFAULT.bytes, &metrics)
}

impl Outbox {
    /// Blocks on the disk, and drops a batch for which that has no room.
    #[deprecated = "send events to `/v1/log_event`, which refuses a batch instead of dropping it"]
    pub fn put(&self, at: &EnvironmentRef, batch: &Batch<'_>, instance: Option<&str>) {
        let json = batch.json_with(&batch.texts);
        let received =
            Received { at, sender: events::Sender::Server, instance, batch, json: json.as_bytes() };
        if let Err(error) = self.store(&received) {
            tracing::warn!(%error, "a batch of events is dropped");
        }
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Outbox").finish_non_exhaustive()
    }
}

impl Default for Evaluations {
    fn default() -> Self {
        Self::new(evaluations::Metrics::default())
    }
}
