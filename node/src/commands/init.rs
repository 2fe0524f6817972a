//! `meridian init`: the first steps of a real cluster in one command.
//!
//! Writes one directory per founder with everything that node needs: a configuration, the certificates it shows, the
//! authority it trusts. Makes the first operator token, which is shown once; only its hash is written. What was written
//! has been read back as a node would read it. The directory comes to be whole or not at all, and nothing that exists is
//! touched.
//!
//! Left to others: starting the nodes, and letting more of them in.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use meridian_model::Name;
use rustls::pki_types::ServerName;
use tempfile::TempDir;

mod site;
#[cfg(test)]
mod tests;
mod view;

use crate::auth::token;
use crate::commands::cert::folder::{Folder, NodeFiles, Order, Pair, Signer, cannot_use};
use crate::commands::cert::{self, MOST_DAYS};
use crate::commands::config_template::{self, ClientCertificates, NodeFile};
use crate::config::{self, Invalid, Problem, Sources};
pub use site::Site;

/// Where packages and the systemd unit of the documentation keep a node's data.
const DATA_DIR: &str = "/var/lib/meridian";

/// The configuration within a node's directory.
const NODE_FILE: &str = "node.toml";

/// Wherever a node is, an operator on its machine asks it under these.
const OWN_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// `meridian init`.
#[derive(Debug, Args)]
pub struct Init {
    /// Where everything goes; must not exist, or be empty
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Tells this cluster from others; a name, for good
    #[arg(long, value_name = "ID")]
    cluster_id: Name,

    /// A founder: its id, where it stands, and the host at which the others and clients reach it; once for each
    ///
    /// It listens on ports 7400 to 7403, or with :PORT behind the host on that and the three after it. On loopback it is
    /// reached from this machine only: for trying things out. Elsewhere it listens on all addresses.
    #[arg(long = "node", value_name = "ID=REGION/ZONE@HOST", required = true)]
    nodes: Vec<Site>,

    /// Another name under which clients reach every node, such as that of a load balancer
    #[arg(long = "public-name", value_name = "NAME", value_parser = public_name, conflicts_with = "no_tls")]
    public_names: Vec<ServerName<'static>>,

    /// Whether SDKs and operators show a certificate, beside their key or token
    #[arg(long, value_enum, default_value_t = ClientCertificates::None, conflicts_with = "no_tls")]
    client_certificates: ClientCertificates,

    /// How long the certificates are valid
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=MOST_DAYS))]
    days: u32,

    /// Make no certificates: you put your own into the directories, under the names that the configurations have
    #[arg(long, conflicts_with = "no_tls")]
    own_certificates: bool,

    /// No encryption at all: for a network where everybody may read and publish
    #[arg(long)]
    no_tls: bool,

    /// Where each node keeps its data [default: /var/lib/meridian; on loopback, in each node's own directory]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Raft's clocks by how far apart the founders are: lan (a few ms), default (to 30 ms), wan (to 110 ms, round trip)
    #[arg(long, value_parser = ["lan", "default", "wan"])]
    profile: Option<String>,

    /// Make a token too with which more nodes are let in later
    #[arg(long)]
    join_token: bool,
}

/// What is there afterwards. The tokens are nowhere else.
struct Cluster {
    directory: PathBuf,
    args: Init,
    operator_token: String,
    join_token: Option<String>,
    warnings: Vec<String>,
}

/// Makes it; the answer is what to print, tokens and all.
pub fn run(args: Init, as_json: bool) -> anyhow::Result<String> {
    fit_together(&args.nodes)?;
    let directory = std::path::absolute(&args.directory).with_context(|| cannot_use(&args.directory))?;
    if fs::symlink_metadata(&directory).is_ok() && !is_empty_directory(&directory) {
        bail!(
            "{} exists and is not empty: choose another directory, nothing is overwritten",
            directory.display()
        );
    }
    let join_token = args.join_token.then(token::generate_join).transpose().context("cannot make a token")?;
    let operator_token = token::generate().context("cannot make a token")?;
    let mut cluster = Cluster { directory, args, operator_token, join_token, warnings: Vec::new() };

    let parent = cluster.directory.parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(parent).with_context(|| cannot_use(parent))?;
    let unfinished =
        TempDir::with_prefix_in(".meridian-init-", parent).with_context(|| cannot_use(parent))?;
    cluster.warnings = write(&cluster, unfinished.path())?;
    fs::rename(unfinished.path(), &cluster.directory).with_context(|| cannot_use(&cluster.directory))?;
    // Not before: where it cannot be moved, the keys in it must not stay behind.
    let _ = unfinished.keep();
    Ok(if as_json { view::json(&cluster) } else { view::text(&cluster) })
}

/// Rules that a node cannot see in its own configuration. Those that it can are checked by reading the configurations.
fn fit_together(nodes: &[Site]) -> anyhow::Result<()> {
    for (index, node) in nodes.iter().enumerate() {
        for other in &nodes[..index] {
            ensure!(
                !node.collides_with(other),
                "nodes {} and {} want the same ports of one machine: write HOST:PORT, with ports at least 4 apart",
                other.id,
                node.id
            );
            let (near, far) = if node.host.is_loopback() { (node, other) } else { (other, node) };
            // Loopback is another place on each machine.
            ensure!(
                near.host.is_loopback() == far.host.is_loopback(),
                "node {} is on loopback and node {} is not, so they cannot reach each other: give the host of each as the \
                 others reach it",
                near.id,
                far.id
            );
        }
    }
    Ok(())
}

fn is_empty_directory(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

/// Fills `directory`, and reads it back: the answer is what there is to warn about.
fn write(cluster: &Cluster, directory: &Path) -> anyhow::Result<Vec<String>> {
    let folder = Folder::at(directory);
    if !cluster.args.no_tls {
        folder.make(&cluster.order(), Signer::New)?;
    }
    let mut warnings = Vec::new();
    for site in &cluster.args.nodes {
        let own = folder.node_directory(site.id);
        let path = own.join(NODE_FILE);
        let text = format!(
            "# Node {} of cluster {}, as `meridian init` wrote it. Paths of certificates count from this file.\n\n{}",
            site.id,
            cluster.args.cluster_id,
            toml::to_string(&cluster.node_file(site))
                .context("a path cannot be written into a configuration")?
        );
        fs::create_dir_all(&own).and_then(|()| fs::write(&path, text)).with_context(|| cannot_use(&path))?;
        let sources = Sources { file: path, environment: Vec::new(), flags: Vec::new() };
        let loaded = config::load(sources)
            .map_err(|invalid| anyhow!("node {} could not run with this: {}", site.id, listed(&invalid)))?;
        for warning in loaded.warnings {
            // Most are about the cluster, and each node gives them.
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
    if cluster.args.own_certificates {
        // They were needed for reading it back; their place is the operator's now.
        folder.clear(&cluster.order())?;
    }
    Ok(warnings)
}

impl Cluster {
    fn order(&self) -> Order {
        let of_node = |site: &Site| {
            let own =
                OWN_NAMES.map(|name| ServerName::try_from(name).expect("each of them is a name or address"));
            let mut names = vec![site.host.server_name()];
            for name in own.into_iter().chain(self.args.public_names.iter().cloned()) {
                if !names.contains(&name) {
                    names.push(name);
                }
            }
            cert::Node { id: site.id, names }
        };
        Order {
            cluster_id: self.args.cluster_id.clone(),
            nodes: self.args.nodes.iter().map(of_node).collect(),
            days: self.args.days,
        }
    }

    /// Its certificates are named without their directory, so that it can be copied anywhere.
    fn node_file(&self, site: &Site) -> NodeFile {
        let Init { cluster_id, nodes, client_certificates, no_tls, profile, .. } = &self.args;
        let files = relative(&Folder::at("").node(site.id));
        let founder = |site: &Site| config_template::Founder {
            node_id: site.id,
            region: site.region.to_string(),
            zone: site.zone.to_string(),
            peer: site.peer(),
            grpc: site.grpc(),
        };
        NodeFile {
            cluster_id: cluster_id.to_string(),
            node_id: site.id,
            region: site.region.to_string(),
            zone: site.zone.to_string(),
            role: None,
            data_dir: self.data_dir(site),
            insecure: *no_tls,
            listen: site.listen(),
            auth: config_template::Auth { operator_token_sha256: vec![token::hash(&self.operator_token)] },
            console: None,
            tls: (!no_tls).then(|| config_template::Tls::new(&files, *client_certificates)),
            peer_tls: (!no_tls).then(|| config_template::PeerTls::new(&files)),
            raft: profile.clone().map(|profile| config_template::Raft { profile }),
            join: config_template::Join {
                token_sha256: self.join_token.iter().map(|token| token::hash(token)).collect(),
                ..config_template::Join::default()
            },
            drain: None,
            founders: nodes.iter().map(founder).collect(),
        }
    }

    /// Nodes of one machine must not share it.
    fn data_dir(&self, site: &Site) -> PathBuf {
        let own = format!("node-{}", site.id);
        match (&self.args.data_dir, site.host.is_loopback()) {
            (None, true) => self.directory.join(own).join("data"),
            (Some(given), true) => given.join(own),
            (Some(given), false) => given.clone(),
            (None, false) => DATA_DIR.into(),
        }
    }
}

/// The names of the files alone.
fn relative(files: &NodeFiles) -> NodeFiles {
    let name = |path: &Path| path.file_name().map(PathBuf::from).unwrap_or_default();
    let pair = |pair: &Pair| Pair { certificate: name(&pair.certificate), key: name(&pair.key) };
    NodeFiles { public: pair(&files.public), peer: pair(&files.peer), authority: name(&files.authority) }
}

fn public_name(text: &str) -> Result<ServerName<'static>, &'static str> {
    ServerName::try_from(text.to_owned()).map_err(|_| "is neither a host name nor an IP address")
}

fn listed(invalid: &Invalid) -> String {
    let said = |problem: &Problem| match &problem.key {
        Some(key) => format!("{key} {}", problem.problem),
        None => problem.problem.clone(),
    };
    invalid.problems.iter().map(said).collect::<Vec<_>>().join("; ")
}
