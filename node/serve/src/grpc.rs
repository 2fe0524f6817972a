//! The public gRPC listener: the native API, foreign SDK protocols, health and reflection on one port.
//!
//! A fetch passes `call`, `methods`, `config` and `response`, in this order.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::FreshnessProver;
use meridian_proto::admin::admin_service_server::{self};
use meridian_proto::admin_v2::admin_service_server as admin_v2_server;
use meridian_proto::admin_v2::sign_in_service_server::{self};
use meridian_proto::relay::relay_service_server::{self, RelayServiceServer};
use meridian_replication::edge::EdgeReplica;
use meridian_replication::platform::TcpListener;
use meridian_replication::{Handle, Replica};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::server::{HealthReporter, HealthService};
use tonic_reflection::pb::{v1, v1alpha};

use crate::listener::{self, Options, Protocol, Serving};
use crate::reads::access::Access;

mod agent;
pub mod bodies;
pub mod call;
mod config;
mod edge;
mod edge_admin_stub;
pub(crate) mod encoding;
mod health;
pub mod lookup;
mod message_limit;
mod methods;
pub mod middleware;
pub mod operators_only;
mod response;
pub mod status;
#[cfg(test)]
pub(crate) mod testing;
mod unauthenticated_streams;
mod uploads;
pub(crate) mod watch;
mod web;
pub mod wire;

use bodies::Bodies;
pub use call::Calls;
pub(crate) use call::{CallKind, Caller};
pub use health::{report_health, unready_reporter};
pub use meridian_proto::reason;
pub(crate) use message_limit::MessageLimit;
pub(crate) use methods::{Handler, decode};
pub use methods::{Metrics, SdkService};
pub use response::PREFIX_BYTES;
pub(crate) use response::{FrameStream, GrpcFrame, SharedFields};

#[derive(Clone)]
pub struct Services {
    pub state: Backend,
    pub access: Arc<Access>,
    pub health: HealthReporter,
    pub metrics: Metrics,
    /// The services of foreign protocols.
    pub foreign: Vec<SdkService>,
    /// Ends the remaining streams with `UNAVAILABLE` when cancelled.
    pub stopping: CancellationToken,
}

/// The owner of the served state.
#[derive(Clone)]
pub enum Backend {
    /// A cluster member, which accepts changes or names the leader.
    Member(Handle),
    /// An edge, which knows only its upstream.
    Edge(EdgeReplica, FreshnessProver),
    /// An agent, which also knows only its own key.
    Agent(EdgeReplica, FreshnessProver),
}

impl Backend {
    pub fn replica(&self) -> Arc<dyn Replica> {
        match self {
            Self::Member(handle) => Arc::new(handle.clone()),
            Self::Edge(replica, _) | Self::Agent(replica, _) => Arc::new(replica.clone()),
        }
    }

    pub fn member(&self) -> Option<&Handle> {
        match self {
            Self::Member(handle) => Some(handle),
            Self::Edge(..) | Self::Agent(..) => None,
        }
    }
}

/// Fits a whole ID list, or a change of objects.
const MAX_UPLOAD_BYTES: usize = 8 << 20;

/// Fits the largest document, with enough margin to tell a client the size of one that is too large.
pub const MAX_DOCUMENT_UPLOAD_BYTES: usize = 26_000_000;

/// Fits the largest document as it is stored. The edge's log takes as much.
const MAX_RELAYED_BYTES: usize = 8 << 20;

/// Fits a few names and a key. Also applies to calls without a credential.
pub const MAX_SDK_REQUEST_BYTES: usize = 16 << 10;

/// The default limit of clients. Fits an ordinary document with its release.
pub const MAX_RESPONSE_BYTES: usize = 4 << 20;

pub const PROTOCOL: Protocol = Protocol {
    // For browsers.
    http1: true,
    // A credential plus the headers that proxies add.
    header_bytes: 16 << 10,
    // Proxies multiplex many clients, and queue further streams on their side.
    streams_per_connection: 4_096,
    // Most clients do not ping by themselves.
    ping_interval: Duration::from_secs(25),
    ping_timeout: Duration::from_secs(20),
};

const ADMIN_SERVICES: [&str; 3] =
    [admin_service_server::SERVICE_NAME, admin_v2_server::SERVICE_NAME, sign_in_service_server::SERVICE_NAME];

/// The services besides those of SDKs and operators. The descriptors also hold the peer contract, which this port lacks.
const OTHER_SERVICES: [&str; 4] = [
    relay_service_server::SERVICE_NAME,
    health_server::SERVICE_NAME,
    "grpc.reflection.v1.ServerReflection",
    // Python's client knows only this one.
    "grpc.reflection.v1alpha.ServerReflection",
];

/// On a member, `add_admin` adds the services of operators. An edge or an agent refuses their calls.
pub fn service_with(
    services: Services,
    add_admin: &dyn Fn(Routes, &Bodies, Handle) -> Routes,
) -> anyhow::Result<Calls> {
    let Services { state, access, health, metrics, foreign, stopping } = services;
    let sdks = sdk_services(&foreign);
    let offered: Vec<_> =
        sdks.iter().map(|service| service.name).chain(ADMIN_SERVICES).chain(OTHER_SERVICES).collect();
    let edges = edge::EdgeService { access: access.clone(), state: state.clone() };
    let edges = RelayServiceServer::new(edges)
        .max_encoding_message_size(MAX_RELAYED_BYTES)
        .max_decoding_message_size(crate::events::batch::BATCH_BYTES + MAX_SDK_REQUEST_BYTES);

    let descriptor_sets = [meridian_proto::FILE_DESCRIPTOR_SET, tonic_health::pb::FILE_DESCRIPTOR_SET];
    let reflection = || {
        // Each version describes both, because a client may ask for every service that is listed.
        let both = [v1::FILE_DESCRIPTOR_SET, v1alpha::FILE_DESCRIPTOR_SET];
        let mut builder = tonic_reflection::server::Builder::configure().include_reflection_service(false);
        for encoded in descriptor_sets.into_iter().chain(both) {
            builder = builder.register_encoded_file_descriptor_set(encoded);
        }
        offered.iter().fold(builder, |builder, &service| builder.with_service_name(service))
    };
    let methods = methods::Methods::new(&offered, &sdks, &descriptor_sets)?;

    let bodies = Bodies::new(access.clone());
    let health = HealthServer::new(HealthService::from_health_reporter(health))
        .max_decoding_message_size(MAX_SDK_REQUEST_BYTES);
    let routes = health::naming_history(Routes::new(health), state.member().cloned())
        .add_service(bodies.guard(edges, |access, _, extensions| edge::authorize(access, extensions)))
        .add_service(reflection().build_v1()?.max_decoding_message_size(MAX_SDK_REQUEST_BYTES))
        .add_service(reflection().build_v1alpha()?.max_decoding_message_size(MAX_SDK_REQUEST_BYTES));

    let routes = match state {
        Backend::Member(handle) => add_admin(routes, &bodies, handle),
        Backend::Edge(_, followed) | Backend::Agent(_, followed) => {
            edge_admin_stub::add(routes, &ADMIN_SERVICES, followed, access.clone())
        }
    };

    Ok(Calls(Arc::new(call::CallContext {
        others: routes.prepare(),
        unauthenticated: unauthenticated_streams::UnauthenticatedStreams::new(access.streams.clone()),
        access,
        methods,
        metrics,
        stopping,
    })))
}

/// Like [`service_with`], but with only the SDK services and health, for a port that faces the internet.
pub fn sdk_service(services: Services) -> anyhow::Result<Calls> {
    let refuse = async || {
        let text = "this port serves only SDKs: operators and edges use the port of listen.grpc";
        tonic::Status::unimplemented(text).into_http::<axum::body::Body>()
    };
    let health = HealthServer::new(HealthService::from_health_reporter(services.health.clone()))
        .max_decoding_message_size(MAX_SDK_REQUEST_BYTES);
    let others = Routes::from(axum::Router::new().fallback(refuse)).add_service(health).prepare();
    let context = Arc::into_inner(service_with(services, &|routes, _, _| routes)?.0)
        .expect("the new service has no clone");
    Ok(Calls(Arc::new(call::CallContext { others, ..context })))
}

impl Calls {
    pub fn serve(self, listener: TcpListener, options: Options, stopping: CancellationToken) -> Serving {
        Box::pin(listener::serve(listener, self, options, stopping))
    }
}

fn sdk_services(foreign: &[SdkService]) -> Vec<SdkService> {
    [&[config::SERVICE, config::WATCH_SERVICE, agent::SERVICE], foreign].concat()
}
