//! The tables `[tls]` and `[peer_tls]`. [`crate::tls`] reads the files that they name.

use std::path::{Path, PathBuf};

use rustls::pki_types::ServerName;

use meridian_model::Name;

use super::Config;
use super::parse::Word;
use super::reader::{Reader, Table};
use crate::tls::settings::Settings;
pub use crate::tls::settings::{Clients, PeerTls, Tls};

/// The value of `tls.client_certificates`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum ClientCertificates {
    /// Clients need only a key or token
    None,
    /// A certificate is verified if the client presents one
    Optional,
    /// Clients need a valid certificate and a key or token
    Required,
}

impl Word for ClientCertificates {
    const WORDS: &'static [(&'static str, Self)] =
        &[("none", Self::None), ("optional", Self::Optional), ("required", Self::Required)];
    const PROBLEM: &'static str = "is not a mode: write none, optional or required";
}

impl Tls {
    /// Returns `None` if the table is absent or invalid.
    pub(super) fn read(root: &mut Table<'_>, directory: &Path) -> Option<Self> {
        let mut table = root.table_if_set("tls")?;
        let certificate = table.required::<PathBuf>("certificate_file");
        let key = table.required::<PathBuf>("key_file");
        let authorities = table.find::<PathBuf>("client_ca_file").map(|path| directory.join(path));
        let asked = table.or("client_certificates", ClientCertificates::None);
        let clients = match (asked, authorities) {
            _ if !table.are_valid(&["client_ca_file", "client_certificates"]) => return None,
            (ClientCertificates::None, None) => Clients::Unasked,
            (ClientCertificates::Optional, Some(path)) => Clients::Optional(path),
            (ClientCertificates::Required, Some(path)) => Clients::Required(path),
            (ClientCertificates::None, Some(_)) => {
                table.refuse(
                    "client_ca_file",
                    "is set, but the node asks no client for a certificate: set tls.client_certificates to optional or required",
                );
                return None;
            }
            (ClientCertificates::Optional | ClientCertificates::Required, None) => {
                table.refuse(
                    "client_certificates",
                    "asks for certificates that nothing could verify: name their authority in tls.client_ca_file",
                );
                return None;
            }
        };
        Some(Self { certificate_file: directory.join(certificate?), key_file: directory.join(key?), clients })
    }
}

impl PeerTls {
    pub(super) fn read(root: &mut Table<'_>, directory: &Path) -> Option<Self> {
        let mut table = root.table_if_set("peer_tls")?;
        let mut file = |key| table.required::<PathBuf>(key).map(|path| directory.join(path));
        let (certificate_file, key_file, ca_file) =
            (file("certificate_file"), file("key_file"), file("ca_file"));
        let learner_ca_file = table.find::<PathBuf>("learner_ca_file").map(|path| directory.join(path));
        Some(Self {
            certificate_file: certificate_file?,
            key_file: key_file?,
            ca_file: ca_file?,
            learner_ca_file,
        })
    }
}

/// The cluster id is part of the DNS name in each peer certificate.
pub(super) fn check_cluster_id(reader: &mut Reader, cluster_id: &Name) {
    // Uses the longest possible node id.
    let name = meridian_replication::peer_name(cluster_id.as_str(), u64::MAX);
    if ServerName::try_from(name).is_err() {
        reader.refuse(
            "cluster_id",
            "cannot be part of a DNS name, which certificates of [peer_tls] need: use letters, digits and single dots, \
             and dashes within, up to 63 characters between two dots",
        );
    }
}

impl From<&Config> for Settings {
    fn from(config: &Config) -> Self {
        Self {
            tls: config.tls.clone(),
            peer_tls: config.peer_tls.clone(),
            own_name: meridian_replication::peer_name(config.cluster_id.as_str(), config.node_id),
            admin_is_loopback: config.listen.admin.ip().is_loopback(),
        }
    }
}
