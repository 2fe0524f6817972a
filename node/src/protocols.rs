//! Foreign SDK protocols. Each has one module with one [`Protocol`] descriptor.
//!
//! To add a document format:
//!
//! 1. Add it to `Format` in `config.proto` and `command.proto`, and to the table in `proto/src/formats.rs`.
//! 2. Write its validation in `replication/model/src/formats/`.
//! 3. Add it to [`Protocol::of`]. The native API serves every format. If its SDKs speak their own protocol,
//!    add a module like [`flagd`].

use meridian_model::Format;

use crate::grpc::SdkService;
use crate::http::routes::Route;

pub mod flagd;
pub mod statsig;

/// The endpoints of a protocol. Routing, admission, health checks and reflection follow from it.
pub struct Protocol {
    grpc: Option<SdkService>,
    http: &'static [Route],
}

impl Protocol {
    pub fn of(format: Format) -> Option<Self> {
        match format {
            Format::Json => None,
            Format::Statsig => Some(statsig::PROTOCOL),
            Format::Flagd => Some(flagd::PROTOCOL),
        }
    }

    fn all() -> impl Iterator<Item = Self> {
        Format::ALL.into_iter().filter_map(Self::of)
    }
}

pub(crate) fn grpc_services() -> Vec<SdkService> {
    Protocol::all().filter_map(|protocol| protocol.grpc).collect()
}

/// The native routes, and those of all protocols.
pub fn http_routes() -> impl Iterator<Item = &'static Route> {
    crate::http::config::ROUTES.iter().chain(Protocol::all().flat_map(|protocol| protocol.http))
}
