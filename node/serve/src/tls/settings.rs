//! The TLS settings of a node. [`crate::config`] parses them.

use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub struct Settings {
    pub tls: Option<Tls>,
    pub peer_tls: Option<PeerTls>,
    /// The name of this node in its peer certificate.
    pub own_name: String,
    pub admin_is_loopback: bool,
}

/// TLS on the listeners for SDKs and operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The certificate for the node's public names, followed by its intermediates.
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
    /// Applies to the gRPC and HTTP listeners. The admin listener never asks for a certificate.
    pub clients: Clients,
}

/// Client certificate verification, with the path of the CA file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Clients {
    Unasked,
    /// A client may omit its certificate, but an invalid one is refused.
    Optional(PathBuf),
    Required(PathBuf),
}

impl Clients {
    pub fn authorities(&self) -> Option<&Path> {
        match self {
            Self::Unasked => None,
            Self::Optional(path) | Self::Required(path) => Some(path),
        }
    }
}

/// Mutual TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTls {
    /// The certificate for [`meridian_replication::peer_name`], followed by its intermediates.
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
    pub ca_file: PathBuf,
    /// Authorities that sign only for nodes without a vote.
    pub learner_ca_file: Option<PathBuf>,
}
