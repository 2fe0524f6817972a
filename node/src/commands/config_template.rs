//! The text of a node's configuration, as `meridian init` and `meridian dev` write it.
//!
//! Only keys that they set are here. What each means, and whether they fit together, is the business of
//! [`crate::config`], which reads the file.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Serialize;

use crate::commands::cert::folder::NodeFiles;

/// Keys of the top level, then the tables: TOML wants that order.
#[derive(Serialize)]
pub(crate) struct NodeFile {
    pub(crate) cluster_id: String,
    pub(crate) node_id: u64,
    pub(crate) region: String,
    pub(crate) zone: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<&'static str>,
    pub(crate) data_dir: PathBuf,
    /// Without certificates nothing works otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) insecure: bool,
    pub(crate) listen: Listen,
    pub(crate) auth: Auth,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) console: Option<Console>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls: Option<Tls>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_tls: Option<PeerTls>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) raft: Option<Raft>,
    #[serde(skip_serializing_if = "Join::is_empty")]
    pub(crate) join: Join,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) drain: Option<Drain>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) founders: Vec<Founder>,
}

#[derive(Serialize)]
pub(crate) struct Listen {
    pub(crate) grpc: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) http: SocketAddr,
    pub(crate) admin: SocketAddr,
}

#[derive(Serialize)]
pub(crate) struct Console {
    pub(crate) open: bool,
}

#[derive(Serialize)]
pub(crate) struct Auth {
    pub(crate) operator_token_sha256: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct Tls {
    certificate_file: PathBuf,
    key_file: PathBuf,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_ca_file: Option<PathBuf>,
    client_certificates: ClientCertificates,
}

/// What is asked of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ClientCertificates {
    /// Nothing but a key or token
    None,
    /// Whoever shows a certificate must show a good one
    Optional,
    /// Everybody must show a good certificate, and a key or token
    Required,
}

#[derive(Serialize)]
pub(crate) struct PeerTls {
    certificate_file: PathBuf,
    key_file: PathBuf,
    ca_file: PathBuf,
}

#[derive(Serialize)]
pub(crate) struct Raft {
    pub(crate) profile: String,
}

#[derive(Default, Serialize)]
pub(crate) struct Join {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) seeds: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) token_sha256: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct Drain {
    pub(crate) window_ms: u64,
}

#[derive(Serialize)]
pub(crate) struct Founder {
    pub(crate) node_id: u64,
    pub(crate) region: String,
    pub(crate) zone: String,
    pub(crate) peer: String,
    pub(crate) grpc: String,
}

impl Tls {
    pub(crate) fn new(files: &NodeFiles, client_certificates: ClientCertificates) -> Self {
        let asks = client_certificates != ClientCertificates::None;
        Self {
            certificate_file: files.public.certificate.clone(),
            key_file: files.public.key.clone(),
            client_ca_file: asks.then(|| files.authority.clone()),
            client_certificates,
        }
    }
}

impl PeerTls {
    pub(crate) fn new(files: &NodeFiles) -> Self {
        Self {
            certificate_file: files.peer.certificate.clone(),
            key_file: files.peer.key.clone(),
            ca_file: files.authority.clone(),
        }
    }
}

impl Join {
    fn is_empty(&self) -> bool {
        self.seeds.is_empty() && self.token.is_none() && self.token_sha256.is_empty()
    }
}
