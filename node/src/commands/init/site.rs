//! A node's id, location and address, as given on the command line.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use anyhow::{Context as _, anyhow, bail};
use meridian_model::Name;
use meridian_serve::config::Listen;
use rustls::pki_types::ServerName;

use crate::commands::cert;

pub(super) const PORTS_PER_NODE: u16 = 4;

pub(crate) const DEFAULT_BASE_PORT: u16 = 7400;

/// In every public certificate, so that an operator on the node's machine can connect.
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

const SYNTAX_HINT: &str =
    "write ID=REGION/ZONE@HOST, for example 1=us-east/a@10.0.0.1 or 1=us-east/a@10.0.0.1:7500";

/// Written as `1=us-east/a@10.0.0.1`, optionally followed by `:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    pub(crate) id: u64,
    pub(crate) region: Name,
    pub(super) zone: Name,
    pub(super) host: Host,
    pub(super) base_port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Host {
    Address(IpAddr),
    Name(String),
}

impl FromStr for Site {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (id, rest) = text.split_once('=').context(SYNTAX_HINT)?;
        let (place, reached) = rest.split_once('@').context(SYNTAX_HINT)?;
        let (region, zone) = place.split_once('/').context(SYNTAX_HINT)?;
        let (host, port) = host_and_port(reached);
        let base_port = match port {
            None => DEFAULT_BASE_PORT,
            Some(port) => match port.parse() {
                Ok(first) if first > 0 && first <= u16::MAX - (PORTS_PER_NODE - 1) => first,
                _ => bail!(
                    "{port:?} is not a base port: write a number from 1 to 65532, as the three ports after it are used too"
                ),
            },
        };
        let parsed = id.parse().ok().filter(|id| *id > 0);
        Ok(Self {
            id: parsed.with_context(|| format!("{id:?} is not a node id: write a number from 1"))?,
            region: region.parse()?,
            zone: zone.parse()?,
            host: host.parse()?,
            base_port,
        })
    }
}

/// Colons within brackets are part of the host.
pub(super) fn host_and_port(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (text, None),
    }
}

impl FromStr for Host {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let refused = || {
            anyhow!(
                "{text:?} is neither a host name nor an IP address that others can dial; IPv6 addresses need brackets"
            )
        };
        if let Some(v6) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            let address: Ipv6Addr = v6.parse().map_err(|_| refused())?;
            return if address.is_unspecified() { Err(refused()) } else { Ok(Self::Address(address.into())) };
        }
        match text.parse::<Ipv4Addr>() {
            Ok(address) if address.is_unspecified() => Err(refused()),
            Ok(address) => Ok(Self::Address(address.into())),
            Err(_) => match ServerName::try_from(text) {
                Ok(ServerName::DnsName(_)) => Ok(Self::Name(text.to_ascii_lowercase())),
                _ => Err(refused()),
            },
        }
    }
}

/// Puts IPv6 addresses in brackets, so that a port can follow.
impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(IpAddr::V6(address)) => write!(f, "[{address}]"),
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => f.write_str(name),
        }
    }
}

impl Host {
    pub(super) fn is_loopback(&self) -> bool {
        match self {
            Self::Address(address) => address.is_loopback(),
            Self::Name(name) => name == "localhost",
        }
    }

    pub(super) fn server_name(&self) -> ServerName<'static> {
        match self {
            Self::Address(address) => ServerName::IpAddress((*address).into()),
            Self::Name(name) => ServerName::try_from(name.clone()).expect("it was parsed as one"),
        }
    }

    /// The address to bind: the host itself on loopback, otherwise all addresses. A name may stand for IPv6
    /// addresses, and `[::]` takes IPv4 too.
    fn listen(&self) -> IpAddr {
        match self {
            Self::Address(address) if address.is_loopback() => *address,
            Self::Address(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Self::Name(_) if self.is_loopback() => Ipv4Addr::LOCALHOST.into(),
            Self::Name(_) => Ipv6Addr::UNSPECIFIED.into(),
            Self::Address(IpAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        }
    }
}

impl Site {
    pub(crate) fn grpc(&self) -> String {
        format!("{}:{}", self.host, self.base_port)
    }

    pub(super) fn peer(&self) -> String {
        format!("{}:{}", self.host, self.base_port + 1)
    }

    pub(crate) fn listen(&self) -> Listen {
        Listen::consecutive(self.host.listen(), self.base_port)
    }

    pub(crate) fn certificate_names(&self, extra: &[ServerName<'static>]) -> cert::Node {
        let loopback = LOOPBACK_NAMES.map(|name| ServerName::try_from(name).expect("the names are valid"));
        let mut names = vec![self.host.server_name()];
        for name in loopback.iter().chain(extra) {
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        cert::Node { id: self.id, names }
    }

    /// Whether both nodes need the same port on the same machine.
    pub(super) fn collides_with(&self, other: &Self) -> bool {
        let same_machine = self.host == other.host || (self.host.is_loopback() && other.host.is_loopback());
        same_machine && self.base_port.abs_diff(other.base_port) < PORTS_PER_NODE
    }
}
