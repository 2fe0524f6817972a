//! What a client is told at its start.

use std::time::Duration;

use crate::dial::{Dialer, Keepalive};
use crate::endpoint::Scheme;
use crate::refusal::Refusal;
use crate::{Endpoint, Error, Resolver, Secret, Tls};

/// How to reach a cluster. Start from [`Options::new`] and change what differs.
#[derive(Clone, Debug)]
pub struct Options {
    /// Nodes, in the order of preference; 1 to [`Options::MAX_ENDPOINTS`], duplicates are dropped.
    ///
    /// Endpoints that name the same region are taken in random order, so that many clients spread over its nodes.
    pub endpoints: Vec<Endpoint>,
    /// The region this client runs in: its endpoints come first, whatever their place in the list.
    pub region: Option<String>,
    /// Operator token or SDK key; sent as `authorization: Bearer …`.
    pub token: Option<Secret>,
    /// Time for one call, over all attempts; at most [`Options::MAX_DEADLINE`], as all that is longer. Watches have none.
    pub deadline: Duration,
    /// Patience with the first attempt of a call. It doubles after each attempt that runs out of it, so that a slow
    /// link is served in the end. At most [`Options::MAX_DEADLINE`].
    pub attempt_timeout: Duration,
    /// How nodes are recognised, and how this client shows who it is.
    ///
    /// TLS is spoken to endpoints that are written with `https://`, and never to those with `http://`: then the token is sent in
    /// the clear.
    ///
    /// Endpoints without a scheme, and leaders that nodes name, are spoken to by TLS if any endpoint has `https://` or this is
    /// given, and in plaintext if all have `http://` or the node is on this machine. Otherwise TLS is tried first. A node that
    /// does not speak it is used in plaintext, and a warning is logged. An attacker who controls the network can feign such a node.
    pub tls: Option<Tls>,
    /// How a connection that went silent is found out.
    pub keepalive: Keepalive,
    /// Looks up endpoints whose host is a name.
    pub resolver: Resolver,
    /// W3C `traceparent` of what this client is for: goes with each request, so that nodes add their part to that trace.
    pub traceparent: Option<String>,
}

impl Options {
    /// Most endpoints of one client: each is a connection, and a list that is longer holds a mistake.
    pub const MAX_ENDPOINTS: usize = 64;

    /// Alias of [`Options::MAX_ENDPOINTS`].
    pub const ENDPOINTS: usize = Self::MAX_ENDPOINTS;

    /// Longest deadline, one day: what waits longer has been forgotten.
    pub const MAX_DEADLINE: Duration = Duration::from_secs(24 * 60 * 60);

    /// Alias of [`Options::MAX_DEADLINE`].
    pub const LONGEST: Duration = Self::MAX_DEADLINE;

    /// Whether nothing but TLS is spoken to this endpoint, which need not be one of those given.
    pub fn speaks_tls(&self, endpoint: &Endpoint) -> bool {
        endpoint.scheme().or(self.scheme()) == Scheme::Https
    }

    /// An endpoint with the scheme that these options give to endpoints without one. It stays without one if a connection is to
    /// show what its node speaks.
    pub fn with_scheme(&self, endpoint: Endpoint) -> Endpoint {
        endpoint.with(self.scheme())
    }

    /// An endpoint with the scheme that its node speaks, for callers that open connections of their own. Connects if these options
    /// do not tell, and sends no credential.
    pub async fn find_scheme(&self, endpoint: Endpoint) -> Result<Endpoint, Error> {
        let endpoint = self.with_scheme(endpoint);
        if endpoint.scheme() != Scheme::Unsaid {
            return Ok(endpoint);
        }
        let refusal = Refusal::default();
        let target = self.dialer()?.target(&endpoint, endpoint.address());
        let mut target = target.map_err(|message| Error::Handshake { message })?;
        match target.dial(refusal.clone()).await {
            Ok(_) => Ok(endpoint.with(target.scheme())),
            Err(error) => {
                let message = format!("{endpoint}: {error}");
                Err(match refusal.why() {
                    Some(_) => Error::Handshake { message },
                    None => Error::Unavailable { message },
                })
            }
        }
    }

    /// Of endpoints that have none.
    fn scheme(&self) -> Scheme {
        let has = |scheme| move |endpoint: &Endpoint| endpoint.scheme() == scheme;
        if self.tls.is_some() || self.endpoints.iter().any(has(Scheme::Https)) {
            Scheme::Https
        } else if self.endpoints.iter().all(has(Scheme::Http)) {
            Scheme::Http
        } else {
            Scheme::Unsaid
        }
    }

    /// Reads the certificates of the system, if TLS is asked for without others.
    pub(crate) fn dialer(&self) -> Result<Dialer, Error> {
        let scheme = self.scheme();
        let asked = self.tls.clone().or_else(|| (scheme == Scheme::Https).then(Tls::default));
        let tls = asked.map(|tls| tls.ready()).transpose()?;
        Ok(Dialer { keepalive: self.keepalive, tls, scheme })
    }

    /// These endpoints, no region, no token, TLS as the endpoints say, 10 s for a call, 2 s for its first attempt.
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
