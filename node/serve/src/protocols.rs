//! Foreign SDK protocols. Each has one module with one [`Protocol`] descriptor.
//! [`meridian_proto::documents`] tells how to add a format.

use meridian_model::Format;

use crate::grpc::SdkService;
use crate::http::routes::Route;

pub mod flagd;
pub mod statsig;
mod unleash;

/// The endpoints of a protocol. Routing, admission, health checks and reflection follow from it.
pub struct Protocol {
    grpc: Option<SdkService>,
    http: &'static [Route],
}

/// In the order of [`Format::ALL`]. The native API serves every format.
const PROTOCOLS: [Option<Protocol>; Format::ALL.len()] =
    [None, Some(statsig::PROTOCOL), Some(flagd::PROTOCOL), Some(unleash::PROTOCOL)];

impl Protocol {
    fn all() -> impl Iterator<Item = Self> {
        PROTOCOLS.into_iter().flatten()
    }
}

pub fn grpc_services() -> Vec<SdkService> {
    Protocol::all().filter_map(|protocol| protocol.grpc).collect()
}

/// The native routes, and those of all protocols.
pub fn http_routes() -> impl Iterator<Item = &'static Route> {
    crate::http::config::ROUTES.iter().chain(Protocol::all().flat_map(|protocol| protocol.http))
}
