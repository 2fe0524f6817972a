//! The address that a request came from.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use axum::http::{Extensions, HeaderMap};
use meridian_client::forward::FORWARDED_FOR;

use crate::listener::Origin;

/// The remote address of the request's connection. Behind a proxy, that is the proxy's address.
pub fn origin(request: &Extensions) -> Option<SocketAddr> {
    request.get::<Origin>().map(|origin| origin.address)
}

/// Where a command came from. It displays as the origin of an audit record, which is empty for the cluster's own commands.
#[derive(Clone, Copy, Debug, Default)]
pub struct Addresses {
    /// See [`origin`].
    pub seen: Option<SocketAddr>,
    /// The caller of a member that forwards. Any client can send it, so only the audit log may read it.
    reported: Option<IpAddr>,
}

impl Addresses {
    pub fn of(headers: &HeaderMap, extensions: &Extensions) -> Self {
        let reported = headers.get(FORWARDED_FOR).and_then(|value| value.to_str().ok()?.parse().ok());
        Self { seen: origin(extensions), reported }
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(seen) = self.seen else { return Ok(()) };
        write!(f, "{}", seen.ip().to_canonical())?;
        self.reported.map_or(Ok(()), |reported| write!(f, " for {}", reported.to_canonical()))
    }
}
