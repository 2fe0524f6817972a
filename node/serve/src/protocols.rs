//! Foreign SDK protocols. Each has one module with one [`Protocol`] descriptor.
//! [`meridian_proto::documents`] tells how to add a format.

use axum::http::Uri;
use meridian_model::Format;

use crate::grpc::SdkService;
use crate::http::routes::Route;
use crate::http::{self, Refusal};

pub mod flagd;
pub mod statsig;
mod unleash;

/// The endpoints of a protocol. Routing, admission, health checks and reflection follow from it.
pub struct Protocol {
    grpc: Option<SdkService>,
    http: &'static [Route],
    /// The 404 for a path of this vendor that has no route. `None` for other paths.
    unserved: fn(&str) -> Option<Refusal>,
}

/// In the order of [`Format::KNOWN`]. The native API serves every format.
const PROTOCOLS: [Option<Protocol>; Format::KNOWN.len()] =
    [None, Some(statsig::PROTOCOL), Some(flagd::PROTOCOL), Some(unleash::PROTOCOL), None];

impl Protocol {
    fn all() -> impl Iterator<Item = Self> {
        PROTOCOLS.into_iter().flatten()
    }
}

/// Whether the format's server SDKs can give all flags to a page as start values. No request shows that they do.
pub fn has_start_values(format: Format) -> bool {
    format == Format::Statsig
}

pub fn grpc_services() -> Vec<SdkService> {
    Protocol::all().filter_map(|protocol| protocol.grpc).collect()
}

/// The native routes, and those of all protocols.
pub fn http_routes() -> impl Iterator<Item = &'static Route> {
    http::config::ROUTES.iter().chain(Protocol::all().flat_map(|protocol| protocol.http))
}

/// Answers a request that no route takes. The answer does not quote the path, because that may have a key.
pub async fn no_such_path(target: Uri) -> Refusal {
    Protocol::all().find_map(|protocol| (protocol.unserved)(target.path())).unwrap_or_else(http::no_such_path)
}
