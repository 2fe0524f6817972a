//! Where the certificates of a cluster lie.
//!
//! ```text
//! ca.pem, ca-key.pem             the authority; its key signs, and belongs on no node
//! client.pem, client-key.pem     what SDKs and operators show where that is asked for
//! node-1/public.pem, public-key.pem
//! node-1/peer.pem, peer-key.pem
//! node-1/ca.pem                  whom the node trusts
//! ```
//!
//! A node's directory holds all it needs, and is copied to its machine as it is. Private keys are readable by their owner
//! alone. Each file is replaced whole or not at all, a key before its certificate: a node that looks in between finds that
//! the two do not fit, keeps what it has, and looks again.

use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, str};

use anyhow::{Context as _, Result, anyhow, bail};
use meridian_model::Name;
use tempfile::NamedTempFile;

use super::authority::{Authority, Purpose};
use super::node::Node;

/// A directory with the certificates of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Folder(PathBuf);

/// A certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

/// What a node is given.
#[derive(Clone, Debug)]
pub(crate) struct NodeFiles {
    pub(crate) public: Pair,
    pub(crate) peer: Pair,
    pub(crate) authority: PathBuf,
}

/// What is to be signed.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) cluster_id: Name,
    pub(crate) nodes: Vec<Node>,
    /// From now on.
    pub(crate) days: u32,
}

/// Who signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signer {
    /// A new authority; nothing may be there yet.
    New,
    /// The authority that is there; certificates that are there are replaced.
    Kept,
}

impl Folder {
    pub(crate) fn at(directory: impl Into<PathBuf>) -> Self {
        Self(directory.into())
    }

    /// Whom everybody trusts.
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
        let directory = self.node_directory(node_id);
        NodeFiles {
            public: pair(&directory, "public"),
            peer: pair(&directory, "peer"),
            authority: pair(&directory, "ca").certificate,
        }
    }

    /// Signs and writes everything that was ordered.
    pub(crate) fn make(&self, order: &Order, signer: Signer) -> Result<()> {
        let authority = match signer {
            Signer::New => self.found(order)?,
            Signer::Kept => self.open(&order.cluster_id)?,
        };
        let sign = |pair: &Pair, purpose| {
            let signed = authority.sign(purpose, order.days)?;
            write(&pair.key, &signed.key_pem, PRIVATE)?;
            write(&pair.certificate, &signed.certificate_pem, PUBLIC)
        };
        for node in &order.nodes {
            let files = self.node(node.id);
            make_directory(&self.node_directory(node.id))?;
            write(&files.authority, authority.certificate_pem(), PUBLIC)?;
            sign(&files.public, Purpose::Public(&node.names))?;
            sign(&files.peer, Purpose::Peer(node.id))?;
        }
        sign(&self.client(), Purpose::Client)
    }

    /// Removes everything that was made for this order, the authority too.
    pub(crate) fn clear(&self, order: &Order) -> Result<()> {
        self.files(order).try_for_each(|path| fs::remove_file(&path).with_context(|| cannot_use(&path)))
    }

    fn files<'a>(&self, order: &'a Order) -> impl Iterator<Item = PathBuf> + use<'_, 'a> {
        let of_node = |node: &Node| {
            let NodeFiles { public, peer, authority } = self.node(node.id);
            [public.key, public.certificate, peer.key, peer.certificate, authority]
        };
        let (authority, client) = (self.authority(), self.client());
        let common = [authority.key, authority.certificate, client.key, client.certificate];
        common.into_iter().chain(order.nodes.iter().flat_map(of_node))
    }

    /// A new authority, if nothing is in the way of it nor of what it is to sign.
    fn found(&self, order: &Order) -> Result<Authority> {
        if let Some(exists) = self.files(order).find(|path| path.exists()) {
            bail!(
                "{} exists: --renew makes new certificates under the authority that is there; for another authority choose \
                 another directory",
                exists.display()
            );
        }
        let Pair { certificate, key } = self.authority();
        let authority = Authority::new(&order.cluster_id)?;
        make_directory(&self.0)?;
        write(&key, &authority.key_pem(), PRIVATE)?;
        write(&certificate, authority.certificate_pem(), PUBLIC)?;
        Ok(authority)
    }

    fn open(&self, cluster_id: &Name) -> Result<Authority> {
        let Pair { certificate, key } = self.authority();
        let (certificate_pem, key_pem) = (read(&certificate)?, read(&key)?);
        Authority::open(cluster_id, certificate_pem, &key_pem)
            .map_err(|error| anyhow!("{} {error}", certificate.display()))
    }
}

const PUBLIC: u32 = 0o644;

const PRIVATE: u32 = 0o600;

fn pair(directory: &Path, name: &str) -> Pair {
    Pair {
        certificate: directory.join(format!("{name}.pem")),
        key: directory.join(format!("{name}-key.pem")),
    }
}

fn make_directory(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| cannot_use(path))
}

fn read(path: &Path) -> Result<String> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("there is no {}: leave --renew out to make a new authority", path.display())
        }
        read => read.with_context(|| cannot_use(path)),
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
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

/// What was tried, where the disk said no.
pub(crate) fn cannot_use(path: &Path) -> String {
    format!("cannot use {}", path.display())
}
