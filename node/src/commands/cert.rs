//! `meridian cert dev`: a certificate authority for one cluster, and what it signs for nodes and clients.
//!
//! For trying things out and for tests, and for clusters whose operator has no authority of their own; `meridian init`
//! makes the same. Nothing that exists is overwritten unless a renewal was asked for, and then the authority stays, so
//! that nodes with old and with new certificates trust each other all the while.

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

use folder::{Folder, Order, Signer};
pub use node::Node;

/// Longest life of a certificate: ten years, as long as the authority's.
pub(crate) const MOST_DAYS: i64 = 3_650;

/// `meridian cert`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make a test authority, certificates for the nodes, and one for SDKs and operators
    ///
    /// Says which file goes into which configuration key. Each node's directory holds all it needs. Whoever has
    /// ca-key.pem can speak for any node: keep it off the nodes.
    #[command(after_help = "Example:\n  \
        meridian cert dev --dir certs --cluster-id shop --node 1=localhost,127.0.0.1 --node 2=node2.example,10.0.0.2\n  \
        meridian cert dev --dir certs --cluster-id shop --node 2=node2.example,10.0.0.2 --renew")]
    Dev(Dev),
}

/// `meridian cert dev`.
#[derive(Debug, Args)]
pub struct Dev {
    /// Where everything goes
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,

    /// As in the configuration of the nodes: it is part of the names by which peers know each other
    #[arg(long, value_name = "ID")]
    cluster_id: Name,

    /// A node, and the names and addresses at which clients reach it; once for each
    #[arg(long = "node", value_name = "ID=NAME,…", required = true)]
    nodes: Vec<Node>,

    /// How long the certificates are valid
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=MOST_DAYS))]
    days: u32,

    /// Make new ones for these nodes and for clients, under the authority that is there
    ///
    /// Running nodes take them up within seconds, without a restart.
    #[arg(long)]
    renew: bool,
}

/// Makes them; the answer is what to print.
pub fn run(command: Command, as_json: bool) -> anyhow::Result<String> {
    let Command::Dev(Dev { dir, cluster_id, nodes, days, renew }) = command;
    if let Some((_, node)) =
        nodes.iter().enumerate().find(|(at, node)| nodes[..*at].iter().any(|it| it.id == node.id))
    {
        bail!("node {} is given twice: list all its names in one --node", node.id);
    }
    let directory = std::path::absolute(&dir).with_context(|| format!("cannot use {}", dir.display()))?;
    let folder = Folder::at(directory);
    let order = Order { cluster_id, nodes, days };
    folder.make(&order, if renew { Signer::Kept } else { Signer::New })?;
    Ok(if as_json { view::json(&folder, &order) } else { view::text(&folder, &order) })
}
