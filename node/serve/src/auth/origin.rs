//! The address that a request came from.

use std::net::SocketAddr;

use axum::http::Extensions;

use crate::listener::Origin;

/// The remote address of the request's connection. Behind a proxy, that is the proxy's address.
pub fn origin(request: &Extensions) -> Option<SocketAddr> {
    request.get::<Origin>().map(|origin| origin.address)
}
