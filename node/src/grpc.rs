//! What the public gRPC listener offers: the native API, façades for Statsig's and flagd's SDKs, health and reflection, on
//! one port.
//!
//! | file | subject |
//! |---|---|
//! | `calls`, `answer` | every call from its head to its end, and the body of its answer |
//! | `methods` | which calls there are |
//! | `sdk` | the calls of SDKs and proxies |
//! | `config`, `statsig`, `flagd` | what they speak |
//! | `parcel`, `replies` | in which form documents go, and how they go without being copied |
//! | `admin`, `elsewhere` | what operators speak, and what an edge says to them |
//! | `relay` | what edges speak |
//! | `canary` | what other nodes read, to see whether this one answers |
//! | `watch`, `streams` | config streams on this listener, and how many there may be on the node |
//! | `strangers` | how many streams there may be that need no credential |
//! | `web` | browsers |
//! | `access`, `lookup` | who may read what, and the things that requests name |
//! | `status`, [`reason`], `wire` | refusals and the model, as the contracts show them |
//! | `metrics`, `deadline` | what is counted, and how long a client waits |

use std::sync::Arc;
use std::time::Duration;

use meridian_client::Witness;
use meridian_proto::admin::admin_service_server::{self, AdminServiceServer};
use meridian_proto::config::config_service_server;
use meridian_proto::flagd::flag_sync_service_server;
use meridian_proto::relay::relay_service_server::{self, RelayServiceServer};
use meridian_proto::statsig::statsig_forward_proxy_server;
use meridian_replication::edge::EdgeReplica;
use meridian_replication::{Handle, Replica};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic_health::pb::health_server::{self, HealthServer};
use tonic_health::server::{HealthReporter, HealthService};

use crate::listener::Protocol;
use crate::reads::access::Access;

mod access;
mod admin;
mod answer;
mod calls;
mod canary;
mod config;
mod deadline;
mod edge;
mod edge_admin_stub;
mod flagd;
mod lookup;
mod methods;
mod metrics;
mod parcel;
pub mod reason;
mod replies;
mod sdk;
mod statsig;
mod status;
#[cfg(test)]
pub(crate) mod testing;
mod unauthenticated_streams;
mod watch;
mod web;
pub(crate) mod wire;

pub use admin::console;
pub use calls::Calls;
pub use metrics::Metrics;

/// What the listener serves from.
#[derive(Clone)]
pub struct Services {
    /// Who keeps the state.
    pub state: Backend,
    /// What readers are served from.
    pub access: Arc<Access>,
    /// Told by the daemon whether this node serves.
    pub health: HealthReporter,
    /// What is counted.
    pub metrics: Metrics,
    /// Cancelled when the listener shall close: what still streams ends with `UNAVAILABLE`.
    pub stopping: CancellationToken,
}

/// Who keeps the state that is served.
#[derive(Clone)]
pub enum Backend {
    /// A member of the cluster, which takes changes or names who does.
    Member(Handle),
    /// An edge, which knows no more of the cluster than whom it follows.
    Edge(EdgeReplica, Witness),
}

impl Backend {
    /// What readers are served from.
    pub fn replica(&self) -> Arc<dyn Replica> {
        match self {
            Self::Member(handle) => Arc::new(handle.clone()),
            Self::Edge(relay, _) => Arc::new(relay.clone()),
        }
    }

    /// The way to the log, which an edge has not.
    pub fn member(&self) -> Option<&Handle> {
        match self {
            Self::Member(handle) => Some(handle),
            Self::Edge(..) => None,
        }
    }

    fn cluster_id(&self) -> &str {
        match self {
            Self::Member(handle) => handle.cluster_id(),
            Self::Edge(relay, _) => relay.cluster_id(),
        }
    }
}

/// Largest message that the operators' API takes: the largest document, and room to say by how much one is larger.
const ADMIN_REQUEST_BYTES: usize = 8 << 20;

/// Largest message that edges send: the digests of 20,000 documents, and room.
const RELAY_REQUEST_BYTES: usize = 1 << 20;

/// Largest message that SDKs, and whoever asks without a credential, may send: a few names and a key.
const SDK_REQUEST_BYTES: usize = 16 << 10;

/// Largest answer: clients take no more. The largest document and its release fit.
const ANSWER_BYTES: usize = 4 << 20;

/// What this listener speaks.
pub const PROTOCOL: Protocol = Protocol {
    // For browsers.
    http1: true,
    // A credential and what proxies on the way add.
    header_bytes: 16 << 10,
    // Proxies bundle the streams of many clients; past it they wait on their side.
    streams_per_connection: 4_096,
    // Most clients do not ping by themselves.
    ping_interval: Duration::from_secs(25),
    ping_timeout: Duration::from_secs(20),
};

/// What this port offers, and what reflection lists. The descriptors hold the peers' contract too, which is spoken
/// elsewhere.
const OFFERED: [&str; 7] = [
    config_service_server::SERVICE_NAME,
    admin_service_server::SERVICE_NAME,
    relay_service_server::SERVICE_NAME,
    statsig_forward_proxy_server::SERVICE_NAME,
    flag_sync_service_server::SERVICE_NAME,
    health_server::SERVICE_NAME,
    "grpc.reflection.v1.ServerReflection",
];

impl Services {
    /// The console asks what is served here, from another listener. An edge has none.
    pub fn console(&self) -> Option<console::Console> {
        let handle = self.state.member()?.clone();
        Some(console::Console::new(handle, self.access.clone(), self.stopping.clone()))
    }
}

/// Everything that is offered on this port, and what is around every call.
pub fn service(services: Services) -> anyhow::Result<Calls> {
    let Services { state, access, health, metrics, stopping } = services;
    let relays = edge::Relays { access: access.clone(), state: state.clone() };
    let relays = RelayServiceServer::new(relays)
        .max_decoding_message_size(RELAY_REQUEST_BYTES)
        .max_encoding_message_size(ANSWER_BYTES);

    let descriptor_sets = [meridian_proto::FILE_DESCRIPTOR_SET, tonic_health::pb::FILE_DESCRIPTOR_SET];
    let mut reflection = tonic_reflection::server::Builder::configure();
    for encoded in descriptor_sets {
        reflection = reflection.register_encoded_file_descriptor_set(encoded);
    }
    for service in OFFERED {
        reflection = reflection.with_service_name(service);
    }
    let methods = methods::Methods::of(&OFFERED, &descriptor_sets)?;

    // Before the body is read: nobody else gets eight megabytes of memory for the asking.
    let door = admin::OperatorsOnly::new(access.clone());
    let routes = Routes::new(InterceptedService::new(relays, door.clone()))
        .add_service(
            HealthServer::new(HealthService::from_health_reporter(health))
                .max_decoding_message_size(SDK_REQUEST_BYTES),
        )
        .add_service(reflection.build_v1()?.max_decoding_message_size(SDK_REQUEST_BYTES));

    let routes = match state {
        Backend::Member(handle) => {
            let admin = AdminServiceServer::new(admin::Admin::new(handle, access.clone()))
                .max_decoding_message_size(ADMIN_REQUEST_BYTES)
                .max_encoding_message_size(ANSWER_BYTES);
            routes.add_service(InterceptedService::new(admin, door))
        }
        Backend::Edge(_, followed) => routes.add_service(edge_admin_stub::Elsewhere(followed)),
    };

    Ok(Calls(Arc::new(calls::Inner {
        others: routes.prepare(),
        strangers: unauthenticated_streams::Strangers::new(access.streams.clone()),
        access,
        methods,
        metrics,
        stopping,
    })))
}
