//! `meridian cert`: creates a certificate authority (CA) for one cluster, and certificates for its nodes
//! and clients.
//!
//! Only a renewal overwrites files. It keeps the CA, so that nodes with old and new certificates trust each
//! other.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use meridian_model::Name;

pub(crate) mod authority;
pub(crate) mod folder;
pub(crate) mod node;
#[cfg(test)]
mod tests;
mod view;

use folder::{Ca, CertificateDir, CertificateRequest};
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

        /// Do what `meridian cert renew` does
        #[arg(long)]
        renew: bool,
    },

    /// Renew the certificates of some nodes and of clients, with the existing authority
    ///
    /// Running nodes load them within seconds, without a restart.
    #[command(after_help = "Example:\n  \
        meridian cert renew --dir certs --cluster-id shop --node 2=node2.example,10.0.0.2")]
    Renew(Order),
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

pub fn run(command: Command, as_json: bool) -> anyhow::Result<String> {
    let (Order { dir, cluster_id, nodes, days }, renew) = match command {
        Command::Dev { order, renew } => (order, renew),
        Command::Renew(order) => (order, true),
    };
    if let Some((_, node)) =
        nodes.iter().enumerate().find(|(at, node)| nodes[..*at].iter().any(|it| it.id == node.id))
    {
        bail!("node {} is given twice: list all its names in one --node", node.id);
    }
    let directory = std::path::absolute(&dir).with_context(|| format!("cannot use {}", dir.display()))?;
    let folder = CertificateDir::at(directory);
    let order = CertificateRequest { cluster_id, nodes, days };
    folder.make(&order, if renew { Ca::Existing } else { Ca::New })?;
    Ok(if as_json { view::json(&folder, &order) } else { view::text(&folder, &order) })
}
