//! The directory with a cluster's certificates.
//!
//! ```text
//! ca.pem, ca-key.pem             the CA; its key belongs on no node
//! client.pem, client-key.pem     for SDKs and operators
//! node-1/public.pem, public-key.pem
//! node-1/peer.pem, peer-key.pem
//! node-1/ca.pem
//! edge-1/public.pem, public-key.pem, and client.pem where nodes require one
//! public-names.txt               further names for the public certificate of every node
//! ```
//!
//! Each file is replaced atomically, a key before its certificate. A node that reads in between finds a
//! mismatch, keeps its current certificate and tries again.

use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, str};

use anyhow::{Context as _, Result, anyhow, bail};
use meridian_model::Name;
use meridian_proto::text;
use meridian_serve::config::ClientCertificates;
use rustls::pki_types::ServerName;
use tempfile::NamedTempFile;

use super::authority::{Authority, Purpose};
use super::node::Node;
use super::path_word;

/// Keeps the values of `meridian init --public-name`, for added nodes and renewals.
pub(crate) const PUBLIC_NAMES_FILE: &str = "public-names.txt";

#[derive(Clone, Debug)]
pub(crate) struct CertificateDir(PathBuf);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

#[derive(Clone, Debug)]
pub(crate) struct NodeFiles {
    pub(crate) public: Pair,
    pub(crate) peer: Pair,
    pub(crate) authority: PathBuf,
}

impl Pair {
    /// Writes a new key and its certificate.
    pub(crate) fn issue(&self, authority: &Authority, purpose: Purpose<'_>, days: u32) -> Result<()> {
        let signed = authority.sign(purpose, days)?;
        write_atomically(&self.key, &signed.key_pem, PRIVATE_MODE)?;
        write_atomically(&self.certificate, &signed.certificate_pem, PUBLIC_MODE)
    }
}

impl NodeFiles {
    pub(crate) fn within(directory: &Path) -> Self {
        let authority = pair(directory, "ca").certificate;
        Self { public: pair(directory, "public"), peer: pair(directory, "peer"), authority }
    }

    /// Returns the `[tls]` and `[peer_tls]` tables of the node's configuration.
    pub(crate) fn to_toml(&self, clients: ClientCertificates) -> String {
        let line = |key, path: &Path| format!("{key} = {}\n", toml::Value::from(&*path.to_string_lossy()));
        let pair = |pair: &Pair| line("certificate_file", &pair.certificate) + &line("key_file", &pair.key);
        let mut text = format!("[tls]\n{}", pair(&self.public));
        if clients != ClientCertificates::None {
            text += &line("client_ca_file", &self.authority);
        }
        text += &format!("client_certificates = {}\n", serde_json::json!(clients));
        text + "\n[peer_tls]\n" + &pair(&self.peer) + &line("ca_file", &self.authority)
    }
}

/// The certificates to issue.
#[derive(Clone, Debug)]
pub(crate) struct CertificateRequest {
    pub(crate) cluster_id: Name,
    pub(crate) nodes: Vec<Node>,
    pub(crate) days: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ca {
    /// A new CA. Fails if any of the files exists.
    New,
    /// The stored CA. Existing certificates are replaced.
    Existing,
}

impl CertificateDir {
    pub(crate) fn at(directory: impl Into<PathBuf>) -> Self {
        Self(directory.into())
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// The names in [`PUBLIC_NAMES_FILE`], which need not exist.
    pub(crate) fn public_names(&self) -> Result<Vec<ServerName<'static>>> {
        let path = self.0.join(PUBLIC_NAMES_FILE);
        if !path.exists() {
            return Ok(Vec::new());
        }
        let parse = |name: &str| {
            ServerName::try_from(name.to_owned())
                .map_err(|_| anyhow!("{}: {name:?} is not a host name", path.display()))
        };
        read(&path)?.split_whitespace().map(parse).collect()
    }

    pub(crate) fn authority(&self) -> Pair {
        pair(&self.0, "ca")
    }

    pub(crate) fn client(&self) -> Pair {
        pair(&self.0, "client")
    }

    pub(crate) fn node_directory(&self, node_id: u64) -> PathBuf {
        self.0.join(format!("node-{node_id}"))
    }

    pub(crate) fn node(&self, node_id: u64) -> NodeFiles {
        NodeFiles::within(&self.node_directory(node_id))
    }

    pub(crate) fn make(&self, order: &CertificateRequest, signer: Ca) -> Result<()> {
        // Checked before the first write, so that no key is replaced without its certificate.
        let Pair { certificate, key } = self.authority();
        let is_replaced = |path: &PathBuf| matches!(signer, Ca::New) || ![&certificate, &key].contains(&path);
        self.files(order).filter(is_replaced).try_for_each(|path| check_replaceable(&path))?;
        let authority = match signer {
            Ca::New => self.create_authority(order)?,
            Ca::Existing => self.open(&order.cluster_id)?,
        };
        let sign = |pair: &Pair, purpose| pair.issue(&authority, purpose, order.days);
        for node in &order.nodes {
            let files = self.node(node.id);
            make_directory(&self.node_directory(node.id))?;
            write_atomically(&files.authority, &authority.certificate_pem, PUBLIC_MODE)?;
            sign(&files.public, Purpose::Public(&node.names))?;
            sign(&files.peer, Purpose::Peer(node.id))?;
        }
        sign(&self.client(), Purpose::Client)
    }

    /// Removes all files of this order, including the CA.
    pub(crate) fn clear(&self, order: &CertificateRequest) -> Result<()> {
        self.files(order).try_for_each(|path| fs::remove_file(&path).with_context(|| cannot_use(&path)))
    }

    fn files<'a>(&self, order: &'a CertificateRequest) -> impl Iterator<Item = PathBuf> + use<'_, 'a> {
        let of_node = |node: &Node| {
            let NodeFiles { public, peer, authority } = self.node(node.id);
            [public.key, public.certificate, peer.key, peer.certificate, authority]
        };
        let (authority, client) = (self.authority(), self.client());
        let common = [authority.key, authority.certificate, client.key, client.certificate];
        common.into_iter().chain(order.nodes.iter().flat_map(of_node))
    }

    /// Creates a CA, unless one of the order's files exists.
    fn create_authority(&self, order: &CertificateRequest) -> Result<Authority> {
        if let Some(exists) = self.files(order).find(|path| path.exists()) {
            bail!(
                "{} exists: `meridian cert renew {}` makes new certificates under that authority; for another authority \
                 choose another directory",
                exists.display(),
                path_word(&self.0)
            );
        }
        let Pair { certificate, key } = self.authority();
        let authority = Authority::new(&order.cluster_id)?;
        make_directory(&self.0)?;
        write_atomically(&key, &authority.key_pem(), PRIVATE_MODE)?;
        write_atomically(&certificate, &authority.certificate_pem, PUBLIC_MODE)?;
        Ok(authority)
    }

    pub(crate) fn open(&self, cluster_id: &Name) -> Result<Authority> {
        let Pair { certificate, key } = self.authority();
        let (certificate_pem, key_pem) = (read(&certificate)?, read(&key)?);
        Authority::open(cluster_id, certificate_pem, &key_pem)
            .map_err(|error| anyhow!("{} {error}", certificate.display()))
    }
}

const PUBLIC_MODE: u32 = 0o644;

pub(crate) const PRIVATE_MODE: u32 = 0o600;

fn pair(directory: &Path, name: &str) -> Pair {
    Pair {
        certificate: directory.join(format!("{name}.pem")),
        key: directory.join(format!("{name}-key.pem")),
    }
}

pub(crate) fn make_directory(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| cannot_use(path))
}

/// Refuses a link or a directory, which a rename would destroy or fail on.
pub(super) fn check_replaceable(path: &Path) -> Result<()> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        bail!("{} is not a regular file: move it away", path.display());
    }
    Ok(())
}

pub(super) fn read(path: &Path) -> Result<String> {
    match text::read_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!(
                "there is no {}: name the directory that `meridian init` or `meridian cert create` wrote, with the \
                 authority and its key. A node's own directory does not have the key",
                path.display()
            )
        }
        read => read.with_context(|| cannot_use(path)),
    }
}

pub(crate) fn write_atomically(path: &Path, text: &str, mode: u32) -> Result<()> {
    let whole = || -> io::Result<()> {
        let mut file = NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.as_file().set_permissions(fs::Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        Ok(())
    };
    whole().with_context(|| cannot_use(path))
}

pub(crate) fn cannot_use(path: &Path) -> String {
    format!("cannot use {}", path.display())
}
