//! `meridian cert`: creates a certificate authority (CA) for one cluster, and certificates for its nodes
//! and clients.
//!
//! Only a renewal overwrites files. It keeps the CA, so that nodes with old and new certificates trust each
//! other.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::builder::ArgPredicate;
use clap::{Args, Subcommand};
use meridian_ctl::shell_word;
use meridian_model::Name;

pub(crate) mod authority;
pub(crate) mod folder;
mod issued;
pub(crate) mod node;
mod renewal;
#[cfg(test)]
mod tests;
mod view;

use folder::{Ca, CertificateDir, CertificateRequest, cannot_use};
pub use node::Node;

/// Ten years, the lifetime of the CA.
pub(crate) const MAX_DAYS: i64 = 3_650;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Generate a certificate authority, node certificates, and a client certificate
    ///
    /// Prints which file belongs in which configuration key. Each node's directory holds all files that the
    /// node needs. Keep ca-key.pem off the nodes, because its holder can impersonate any node.
    #[command(
        visible_alias = "create",
        after_help = "Example:\n  \
        meridian cert create --dir certs --cluster-id shop --node 1=localhost,127.0.0.1 --node 2=10.0.0.2"
    )]
    Dev {
        #[command(flatten)]
        order: Order,

        /// Do what `meridian cert renew` does with these options
        #[arg(long)]
        renew: bool,
    },

    /// Renew all certificates in a cluster's directory, with the names and lifetimes that they have
    ///
    /// Covers nodes, edges and clients, and keeps the authority. Those of nodes also get the names in
    /// DIR/public-names.txt. Nodes that the running cluster has removed are skipped. Running nodes load the new files within
    /// seconds, without a restart.
    ///
    /// With --dir, --cluster-id and --node it renews only these nodes and the client certificate, with exactly the
    /// given names, and warns of each name that it drops.
    #[command(after_help = "Examples:\n  \
        meridian cert renew ./cluster\n  \
        meridian cert renew --dir certs --cluster-id shop --node 2=node2.example,10.0.0.2")]
    Renew(Renew),
}

#[derive(Debug, Args)]
pub struct Renew {
    /// The directory that `meridian init` or `meridian cert create` wrote
    #[arg(value_name = "DIR", required_unless_present = "dir", conflicts_with_all = ["dir", "cluster_id", "nodes"])]
    directory: Option<PathBuf>,

    /// The same directory, to renew only the nodes of --node
    #[arg(long, value_name = "DIR", requires_all = ["cluster_id", "nodes"])]
    dir: Option<PathBuf>,

    /// With --dir: the cluster_id of the nodes
    #[arg(long, value_name = "ID")]
    cluster_id: Option<Name>,

    /// With --dir: a node, and all names and addresses at which clients reach it; repeat for each
    #[arg(long = "node", value_name = "ID=NAME,…")]
    nodes: Vec<Node>,

    /// How long the certificates are valid [default: as long as before; with --dir, 30]
    #[arg(long, default_value = "30", hide_default_value = true)]
    #[arg(default_value_if("directory", ArgPredicate::IsPresent, None))]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=MAX_DAYS))]
    days: Option<u32>,
}

#[derive(Debug, Args)]
pub struct Order {
    /// Output directory
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,

    /// The cluster_id of the nodes; it is part of the name in each peer certificate
    #[arg(long, value_name = "ID")]
    cluster_id: Name,

    /// A node, and the names and addresses at which clients reach it; repeat for each
    #[arg(long = "node", value_name = "ID=NAME,…", required = true)]
    nodes: Vec<Node>,

    /// How long the certificates are valid
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=MAX_DAYS))]
    days: u32,
}

/// `retired_nodes` asks the cluster of a directory which members it has removed.
pub fn run(
    command: Command,
    as_json: bool,
    retired_nodes: impl FnOnce(&Path) -> anyhow::Result<Vec<u64>>,
) -> anyhow::Result<String> {
    match command {
        Command::Dev { order, renew } => issue(order, if renew { Ca::Existing } else { Ca::New }, as_json),
        Command::Renew(Renew { directory: Some(directory), days, .. }) => {
            renew_all(&directory, retired_nodes(&directory), days, as_json)
        }
        Command::Renew(Renew {
            dir: Some(dir),
            cluster_id: Some(cluster_id),
            nodes,
            days: Some(days),
            ..
        }) => issue(Order { dir, cluster_id, nodes, days }, Ca::Existing, as_json),
        Command::Renew(_) => bail!("name the cluster's directory: `meridian cert renew DIR`"),
    }
}

/// Quotes a path for a line that an operator pastes.
pub(crate) fn path_word(path: &Path) -> String {
    shell_word(&path.to_string_lossy()).into_owned()
}

fn renew_all(
    directory: &Path,
    retired: anyhow::Result<Vec<u64>>,
    days: Option<u32>,
    as_json: bool,
) -> anyhow::Result<String> {
    let folder = folder_at(directory)?;
    let mut renewal = renewal::renew(&folder, retired.as_deref().unwrap_or_default(), days)?;
    if let Err(error) = retired {
        renewal.warnings.push(format!(
            "the list may include nodes that were removed, because the cluster has not said which: {error:#}"
        ));
    }
    warn(&renewal.warnings);
    Ok(if as_json { view::renewal_json(&renewal) } else { view::renewal_text(&folder, &renewal) })
}

fn issue(Order { dir, cluster_id, nodes, days }: Order, signer: Ca, as_json: bool) -> anyhow::Result<String> {
    if let Some((_, node)) =
        nodes.iter().enumerate().find(|(at, node)| nodes[..*at].iter().any(|it| it.id == node.id))
    {
        bail!("node {} is given twice: list all its names in one --node", node.id);
    }
    let folder = folder_at(&dir)?;
    let order = CertificateRequest { cluster_id, nodes, days };
    let warnings = renewal::losses(&folder, &order);
    folder.make(&order, signer)?;
    warn(&warnings);
    Ok(match signer {
        _ if as_json => view::json(&folder, &order, &warnings),
        Ca::New => view::text(&folder, &order),
        Ca::Existing => view::renewed_order_text(&folder, &order),
    })
}

fn folder_at(directory: &Path) -> anyhow::Result<CertificateDir> {
    Ok(CertificateDir::at(std::path::absolute(directory).with_context(|| cannot_use(directory))?))
}

/// Writes to stderr, because a scheduled renewal may discard stdout. A closed stderr must not fail the renewal.
fn warn(warnings: &[String]) {
    for warning in warnings {
        let _ = writeln!(io::stderr(), "warning: {warning}");
    }
}
