//! The options of a client.

use std::time::Duration;

use crate::dial::{Dialer, Keepalive};
use crate::endpoint::MAX_REGION_BYTES;
use crate::endpoint::Scheme;
use crate::{Endpoint, Error, Resolver, Secret, Tls};

/// How to reach a cluster. Start from [`Options::new`] and change what differs.
#[derive(Clone, Debug)]
pub struct Options {
    /// Nodes, in the order of preference; 1 to [`Options::MAX_ENDPOINTS`], duplicates are dropped.
    ///
    /// Endpoints of one region are shuffled, so that clients spread over its nodes.
    pub endpoints: Vec<Endpoint>,
    /// The region this client runs in. Its endpoints come first, whatever their place in the list, and after a failover
    /// the client gets the version of a rollout no earlier than this region does. The default is the region of the first
    /// endpoint.
    pub region: Option<String>,
    /// Operator token or SDK key; sent as `authorization: Bearer …`.
    pub token: Option<Secret>,
    /// The time for one call, over all attempts. Capped at [`Options::MAX_DEADLINE`]. Watches have none.
    pub deadline: Duration,
    /// The timeout of a call's first attempt, and again that of connecting for it. It doubles after each timeout, so that a slow link succeeds
    /// eventually. Capped at [`Options::MAX_DEADLINE`].
    pub attempt_timeout: Duration,
    /// The trusted authorities and the client certificate.
    ///
    /// `https://` endpoints always use TLS. `http://` endpoints never do, and get the token in the clear.
    ///
    /// Endpoints without a scheme and leader hints use TLS if this is set or any endpoint has `https://`.
    /// They use plaintext if all endpoints have `http://` or the node is local. Otherwise they use TLS
    /// with the system's certificates.
    pub tls: Option<Tls>,
    /// Detects dead connections.
    pub keepalive: Keepalive,
    /// Looks up endpoints whose host is a name.
    pub resolver: Resolver,
    /// A W3C `traceparent` to send with each request, so that nodes add their spans to that trace.
    pub traceparent: Option<String>,
}

impl Options {
    /// The most endpoints of one client. Each needs a connection.
    pub const MAX_ENDPOINTS: usize = 64;

    /// The longest deadline: one day.
    pub const MAX_DEADLINE: Duration = Duration::from_secs(24 * 60 * 60);

    /// Whether the client uses TLS with this endpoint, which need not be a configured one.
    pub fn speaks_tls(&self, endpoint: &Endpoint) -> bool {
        let by_place = if endpoint.is_local() { Scheme::Http } else { Scheme::Https };
        endpoint.scheme().or(self.scheme()).or(by_place) == Scheme::Https
    }

    /// Adds the scheme that these options imply, if they imply one and the endpoint has none.
    pub fn with_scheme(&self, endpoint: Endpoint) -> Endpoint {
        endpoint.with(self.scheme())
    }

    /// The scheme for endpoints that have none.
    fn scheme(&self) -> Scheme {
        let has = |scheme| move |endpoint: &Endpoint| endpoint.scheme() == scheme;
        if self.tls.is_some() || self.endpoints.iter().any(has(Scheme::Https)) {
            Scheme::Https
        } else if self.endpoints.iter().all(has(Scheme::Http)) {
            Scheme::Http
        } else {
            Scheme::Unspecified
        }
    }

    /// Reads the certificates of the system, if TLS is asked for without others.
    pub(crate) fn dialer(&self) -> Result<Dialer, Error> {
        let scheme = self.scheme();
        let asked = self.tls.clone().or_else(|| (scheme == Scheme::Https).then(Tls::default));
        let tls = asked.map(|tls| tls.ready()).transpose()?;
        Ok(Dialer { keepalive: self.keepalive, tls, scheme })
    }

    /// The region that the client names to the nodes. An endpoint's label may be any word, but nodes refuse a region that is
    /// not a valid name, so such a label is not sent.
    pub(crate) fn own_region(&self) -> Option<&str> {
        let region = self.region.as_deref().or_else(|| self.endpoints.first()?.region())?;
        let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let is_name = region.len() <= MAX_REGION_BYTES
            && region.starts_with(is_alphanumeric)
            && region.chars().all(|c| is_alphanumeric(c) || matches!(c, '-' | '_' | '.'));
        is_name.then_some(region)
    }

    /// The defaults: no region, no token, TLS by scheme, 10 s for a call and 2 s for its first attempt.
    pub fn new(endpoints: impl IntoIterator<Item = Endpoint>) -> Self {
        Self {
            endpoints: endpoints.into_iter().collect(),
            region: None,
            token: None,
            tls: None,
            deadline: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(2),
            keepalive: Keepalive::default(),
            resolver: Resolver::default(),
            traceparent: None,
        }
    }
}
