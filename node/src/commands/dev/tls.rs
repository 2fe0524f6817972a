//! How a development cluster encrypts, and the certificates that it makes for that.

use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use meridian_client::tls::Identity;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};

use super::home::Site;
use super::node_config::CLUSTER_ID;
use crate::commands::cert;
use crate::commands::cert::folder::{Folder, Order, Signer};
use crate::commands::config_template::{ClientCertificates, PeerTls, Tls};

/// How the nodes of a development cluster speak. Among themselves they use mutual TLS unless it is `none`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Encryption {
    /// Plaintext, on loopback
    #[default]
    None,
    /// Nodes show a certificate
    Server,
    /// Nodes show a certificate, and want to see one
    Mutual,
}

/// As on the command line.
impl fmt::Display for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Server => "server",
            Self::Mutual => "mutual",
        })
    }
}

/// The certificates of a cluster that encrypts.
#[derive(Debug)]
pub(super) struct Certificates {
    encryption: Encryption,
    folder: Folder,
    client: meridian_client::Tls,
}

/// For as long as a cluster is likely to run; they are made anew at each start.
const DAYS: u32 = 30;

impl Certificates {
    /// Made anew for these nodes, under the authority in `directory` if there is one: clients that know it go on.
    /// `None` if nothing is encrypted.
    pub(super) fn make(
        directory: &Path,
        sites: &[Site],
        encryption: Encryption,
    ) -> anyhow::Result<Option<Self>> {
        if encryption == Encryption::None {
            return Ok(None);
        }
        let folder = Folder::at(directory);
        let names = ["localhost", "127.0.0.1", "::1"];
        let names = names.map(|name| ServerName::try_from(name).expect("each of them is a name or address"));
        let node = |site: &Site| cert::Node { id: site.node_id, names: names.to_vec() };
        let order = Order {
            cluster_id: CLUSTER_ID.parse().expect("it is a name"),
            nodes: sites.iter().map(node).collect(),
            days: DAYS,
        };
        let signer = if folder.authority().key.exists() { Signer::Kept } else { Signer::New };
        folder.make(&order, signer).with_context(|| {
            format!("cannot use {}: remove it, or choose another --data-dir", directory.display())
        })?;
        let client = meridian_client::Tls {
            ca_pem: Some(fs::read(folder.authority().certificate)?),
            identity: Some(Identity {
                certificate_pem: fs::read(folder.client().certificate)?,
                key_pem: fs::read(folder.client().key)?,
            }),
            server_name: None,
        };
        Ok(Some(Self { encryption, folder, client }))
    }

    pub(super) fn encryption(&self) -> Encryption {
        self.encryption
    }

    /// Where they lie.
    pub(super) fn folder(&self) -> &Folder {
        &self.folder
    }

    /// What a client of the cluster needs.
    pub(super) fn client(&self) -> meridian_client::Tls {
        self.client.clone()
    }

    /// What one node is told.
    pub(super) fn of_node(&self, node_id: u64) -> (Tls, PeerTls) {
        let files = self.folder.node(node_id);
        let asked = match self.encryption {
            Encryption::Mutual => ClientCertificates::Required,
            Encryption::None | Encryption::Server => ClientCertificates::None,
        };
        (Tls::new(&files, asked), PeerTls::new(&files))
    }
}
