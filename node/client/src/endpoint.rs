//! Parses and prints node addresses.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;

use tonic::transport::Uri;

/// The host and port of a node's public gRPC listener, with an optional region. Cheap to clone.
///
/// The syntax is `[region=][http[s]://]host:port`, such as `eu-west=https://host:7400` or `[::1]:7400`.
/// Surrounding white space is ignored. Each address of a host name is a separate node, and needs a
/// certificate for that name.
///
/// Prefer an explicit scheme. [`Options::tls`](crate::Options::tls) describes the behaviour without one.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Endpoint {
    scheme: Scheme,
    /// `host:port`, in lower case.
    authority: Arc<str>,
    region: Option<Arc<str>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Scheme {
    Unspecified,
    Http,
    Https,
}

impl Scheme {
    pub(crate) fn or(self, other: Self) -> Self {
        if self == Self::Unspecified { other } else { self }
    }
}

/// Why a text is not an [`Endpoint`]. Quotes at most the beginning of what was given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    /// Not a host and a port.
    #[error("{0:?} is not an endpoint: write host:port or https://host:port, for example 127.0.0.1:7400")]
    Malformed(String),
    /// The text before `=` is not a region.
    #[error("{0:?} names no region: write region=host:port, for example eu-west=127.0.0.1:7400")]
    Region(String),
}

/// Longest host name of DNS is 253 characters; a port adds 6.
const MAX_AUTHORITY_BYTES: usize = 260;

/// The maximum length of a DNS label.
pub(crate) const MAX_REGION_BYTES: usize = 63;

/// Keeps an error short when the input is huge.
const MAX_QUOTED_CHARS: usize = 60;

impl Endpoint {
    /// The node's region, if one was given.
    pub fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    /// `host:port`, without the region.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// The host; an IPv6 address in brackets.
    pub fn host(&self) -> &str {
        self.host_and_port().0
    }

    /// Whether the host is this machine, as far as its name or address says.
    pub fn is_local(&self) -> bool {
        self.host() == "localhost" || self.address().is_some_and(|address| address.ip().is_loopback())
    }

    /// Whether the endpoint has `https://` or `http://`.
    pub fn has_scheme(&self) -> bool {
        self.scheme != Scheme::Unspecified
    }

    pub(crate) fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Sets the scheme, unless the endpoint has one.
    pub(crate) fn with(self, scheme: Scheme) -> Self {
        Self { scheme: self.scheme.or(scheme), ..self }
    }

    pub(crate) fn uri(&self, scheme: Scheme) -> Uri {
        let scheme = if scheme == Scheme::Https { "https" } else { "http" };
        format!("{scheme}://{}", self.authority)
            .parse()
            .expect("an authority was parsed out of a URI of this shape")
    }

    /// `None` if the host is a name.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.authority.parse().ok()
    }

    pub(crate) fn host_and_port(&self) -> (&str, u16) {
        self.authority
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host, port.parse().ok()?)))
            .expect("an authority ends with its port, as parsing checked")
    }

    /// As it is written, without its region.
    pub(crate) fn url(&self) -> String {
        let scheme = match self.scheme {
            Scheme::Unspecified => "",
            Scheme::Http => "http://",
            Scheme::Https => "https://",
        };
        format!("{scheme}{}", self.authority)
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let quoted = || text.chars().take(MAX_QUOTED_CHARS).collect::<String>();
        let malformed = || EndpointError::Malformed(quoted());

        let (region, text) = match text.split_once('=') {
            None => (None, text.trim()),
            Some((region, rest)) => {
                let region = region.trim();
                let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
                if region.is_empty() || region.len() > MAX_REGION_BYTES || !region.chars().all(is_plain) {
                    return Err(EndpointError::Region(quoted()));
                }
                (Some(region.into()), rest.trim())
            }
        };
        let (scheme, authority) = match text.split_once("://") {
            None => (Scheme::Unspecified, text),
            Some(("http", rest)) => (Scheme::Http, rest.strip_suffix('/').unwrap_or(rest)),
            Some(("https", rest)) => (Scheme::Https, rest.strip_suffix('/').unwrap_or(rest)),
            Some(_) => return Err(malformed()),
        };
        if authority.len() > MAX_AUTHORITY_BYTES {
            return Err(malformed());
        }
        let uri: Uri = format!("http://{authority}").parse().map_err(|_| malformed())?;
        let only_host_and_port =
            uri.path() == "/" && uri.query().is_none() && !authority.contains(['/', '@', '#']);
        let has_port = uri.port_u16().is_some_and(|port| port != 0);
        if only_host_and_port && has_port && uri.host().is_some_and(|host| !host.is_empty()) {
            Ok(Self { scheme, authority: authority.to_ascii_lowercase().into(), region })
        } else {
            Err(malformed())
        }
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self { scheme: Scheme::Unspecified, authority: address.to_string().into(), region: None }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(region) = &self.region {
            write!(f, "{region}=")?;
        }
        f.write_str(&self.url())
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn endpoint_parses_host_and_port() {
        for (text, shown) in [
            ("127.0.0.1:7400", "127.0.0.1:7400"),
            ("http://127.0.0.1:7400", "http://127.0.0.1:7400"),
            ("https://Node.Example:7400/", "https://node.example:7400"),
            ("[::1]:7400", "[::1]:7400"),
            (" 127.0.0.1:7400\n", "127.0.0.1:7400"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), shown);
            let authority = shown.rsplit('/').next().unwrap();
            assert_eq!(endpoint.uri(Scheme::Https).to_string(), format!("https://{authority}/"));
        }
    }

    #[test]
    fn endpoint_parses_region_prefix() {
        for (text, region, authority) in [
            ("eu-west=host:7400", Some("eu-west"), "host:7400"),
            (" a = http://[::1]:1/ ", Some("a"), "[::1]:1"),
            ("a=https://host:1", Some("a"), "host:1"),
            ("host:7400", None, "host:7400"),
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!((endpoint.region(), endpoint.authority()), (region, authority));
            assert_eq!(endpoint.to_string().parse(), Ok(endpoint), "as it is shown");
        }
        let long = format!("{}=host:1", "r".repeat(MAX_REGION_BYTES + 1));
        for text in ["=host:1", "a b=host:1", "host:1?a=b", &long] {
            assert!(matches!(text.parse::<Endpoint>(), Err(EndpointError::Region(_))), "{text:?}");
        }
    }

    #[test]
    fn endpoint_malformed_is_refused() {
        for text in [
            "",
            "host",
            ":7400",
            "host:0",
            "host:70000",
            "host:port",
            "user@host:1",
            "host:1/path",
            "host:1?q",
            "host:1#f",
            "ftp://host:1",
            "a b:1",
            "unix:/tmp/socket",
            "nul\0:1",
        ] {
            assert!(matches!(text.parse::<Endpoint>(), Err(EndpointError::Malformed(_))), "{text:?}");
        }
    }

    #[test]
    fn endpoint_huge_gives_short_error() {
        let error = "x".repeat(10 << 20).parse::<Endpoint>().unwrap_err().to_string();
        assert!(error.len() < 200, "{} bytes", error.len());
    }
}
