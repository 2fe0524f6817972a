//! Foreign SDK protocols. Each has one module with one [`Protocol`] descriptor.
//! [`meridian_proto::documents`] tells how to add a format.

use axum::Router;
use meridian_model::Format;

use crate::grpc::SdkService;
use crate::http::{Context, only_get};

pub mod flagd;
pub mod statsig;

/// The endpoints of a protocol. Routing, admission, health checks and reflection follow from it.
pub struct Protocol {
    grpc: Option<SdkService>,
    http: fn() -> Router<Context>,
}

/// In the order of [`Format::ALL`]. The native API serves every format.
const PROTOCOLS: [Option<Protocol>; Format::ALL.len()] =
    [None, Some(statsig::PROTOCOL), Some(flagd::PROTOCOL)];

impl Protocol {
    fn all() -> impl Iterator<Item = Self> {
        PROTOCOLS.into_iter().flatten()
    }
}

pub(crate) fn grpc_services() -> Vec<SdkService> {
    Protocol::all().filter_map(|protocol| protocol.grpc).collect()
}

pub(crate) fn http_routes() -> Router<Context> {
    Protocol::all()
        .fold(Router::new(), |router, protocol| router.merge((protocol.http)()))
        .method_not_allowed_fallback(only_get)
}
