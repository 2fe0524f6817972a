//! `meridian init`: writes the files of a new cluster, or with `--add` those of one more node.
//!
//! Each founder gets a directory with its configuration and certificates. Each configuration is loaded again
//! as a node would load it. The directory appears atomically, and existing files are never touched.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use futures::future::BoxFuture;
use meridian_api::secret::Kind;
use meridian_ctl::{Global, OutputFormat};
use meridian_model::Name;
use meridian_serve::config::{self, ClientCertificates, ConfigError, Problem, Sources};
use rustls::pki_types::ServerName;
use tempfile::TempDir;

mod add;
mod chart;
mod node_config;
mod site;
#[cfg(test)]
mod tests;
mod view;

use super::cert::folder::{
    Ca, CertificateDir, CertificateRequest, NodeFiles, PRIVATE_MODE, PUBLIC_NAMES_FILE, cannot_use,
    write_atomically,
};
use super::cert::{MAX_DAYS, path_word};
use super::token;
pub(super) use node_config::NodeConfig;
pub(super) use site::DEFAULT_BASE_PORT;
pub use site::Site;

/// The data directory of the packages and the systemd unit.
const DATA_DIR: &str = "/var/lib/meridian";

const NODE_FILE: &str = "node.toml";

const OPERATOR_TOKEN_FILE: &str = "operator-token";

const JOIN_TOKEN_FILE: &str = "join-token";

#[derive(Debug, Args)]
pub struct Init {
    /// Output directory; must be empty or not exist. With --add, the directory of the cluster
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Permanent name of the cluster
    #[arg(long, value_name = "ID", required_unless_present = "add")]
    cluster_id: Option<Name>,

    /// An initial member: its id, region, zone, and the host at which peers and clients reach it; repeat for each
    ///
    /// The node listens on ports 7400 to 7403, or with HOST:PORT on that port and the next three. With a
    /// loopback host it listens only there, otherwise on all addresses.
    #[arg(long = "node", value_name = "ID=REGION/ZONE@HOST", required_unless_present = "add")]
    nodes: Vec<Site>,

    /// Write the directory of one more node or edge, with the settings of the node with the lowest id in DIR
    #[arg(
        long,
        value_name = "ID=REGION/ZONE@HOST",
        conflicts_with_all = ["cluster_id", "nodes", "client_certificates", "no_tls", "profile", "join_token", "backup"]
    )]
    add: Option<Site>,

    /// What --add adds [default: learner]
    #[arg(long, value_enum, conflicts_with = "nodes")]
    role: Option<add::Role>,

    /// The secrets of the cluster that an added edge gets [default: none]
    #[arg(long, value_enum, value_name = "SECRET,…", value_delimiter = ',', conflicts_with = "nodes")]
    with_secrets: Vec<add::Secret>,

    /// A file with the join token, so that the added node needs no `meridian member add`
    #[arg(long, value_name = "FILE", conflicts_with = "nodes")]
    join_token_file: Option<PathBuf>,

    /// Add without comparing the settings in DIR with those of the running cluster, such as while it is down
    #[arg(long, conflicts_with = "nodes")]
    no_compare: bool,

    /// Where the leader stores a verified backup each hour, such as s3://BUCKET/PREFIX [default: beside its data]
    #[arg(long, value_name = "URL")]
    backup: Option<String>,

    /// Additional name in every node's public certificate, such as a load balancer's
    #[arg(long = "public-name", value_name = "NAME", value_parser = public_name, conflicts_with = "no_tls")]
    public_names: Vec<ServerName<'static>>,

    /// Whether SDKs and operators present a certificate in addition to their key or token
    #[arg(long, value_enum, default_value_t = ClientCertificates::None, conflicts_with = "no_tls")]
    client_certificates: ClientCertificates,

    /// How long the certificates are valid
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=MAX_DAYS))]
    days: u32,

    /// Generate no certificates: put your own into the directories, under the names in the configurations
    #[arg(long, conflicts_with = "no_tls")]
    own_certificates: bool,

    /// No encryption: only for a network on which every host may read and publish
    #[arg(long)]
    no_tls: bool,

    /// Where each node keeps its data [default: /var/lib/meridian; on loopback, in each node's own directory]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Raft timing, by the round trip between the initial members: lan (a few ms), default (up to 30 ms), wan (up to
    /// 190 ms), global (up to 350 ms) [default: wan for several regions]
    #[arg(long, value_parser = ["lan", "default", "wan", "global"])]
    profile: Option<String>,

    /// Also generate a token with which further nodes can join
    #[arg(long)]
    join_token: bool,
}

struct Cluster {
    id: Name,
    directory: PathBuf,
    args: Init,
    operator_token: String,
    join_token: Option<String>,
    warnings: Vec<String>,
}

/// Returns the text to print.
pub fn run(global: Global, args: Init) -> BoxFuture<'static, anyhow::Result<String>> {
    Box::pin(async move {
        let as_json = global.output == OutputFormat::Json;
        if let Some(site) = &args.add {
            return add::run(&args, site, global).await;
        }
        let cluster = found(args)?;
        // The cluster is complete without it.
        let context = cluster.create_context();
        Ok(if as_json { view::json(&cluster, &context) } else { view::text(&cluster, &context) })
    })
}

fn found(args: Init) -> anyhow::Result<Cluster> {
    let id = args.cluster_id.clone().context("a new cluster needs --cluster-id")?;
    check_sites(&args.nodes)?;
    let directory = std::path::absolute(&args.directory).with_context(|| cannot_use(&args.directory))?;
    if fs::symlink_metadata(&directory).is_ok() && !is_empty_directory(&directory) {
        ensure!(
            !add::holds_cluster(&directory),
            "{} exists and is not empty: it holds a cluster, and nothing is overwritten. Start its nodes with `meridian \
             serve --config FILE`, add one with `meridian init {} --add ID=REGION/ZONE@HOST`, or choose another directory",
            directory.display(),
            path_word(&directory)
        );
        bail!(
            "{} exists and is not empty: choose another directory, nothing is overwritten",
            directory.display()
        );
    }
    let join_token = args.join_token.then(|| token::generate(Kind::JoinToken)).transpose()?;
    let operator_token = token::generate(Kind::ConfiguredToken)?;
    let mut cluster = Cluster { id, directory, args, operator_token, join_token, warnings: Vec::new() };

    let parent = cluster.directory.parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(parent).with_context(|| cannot_use(parent))?;
    let unfinished =
        TempDir::with_prefix_in(".meridian-init-", parent).with_context(|| cannot_use(parent))?;
    cluster.warnings = write(&cluster, unfinished.path())?;
    fs::rename(unfinished.path(), &cluster.directory).with_context(|| cannot_use(&cluster.directory))?;
    // Only after the rename, because a failure must not leave private keys behind.
    let _ = unfinished.keep();
    Ok(cluster)
}

/// Checks the rules that no single configuration reveals. Loading the configurations checks the rest.
fn check_sites(nodes: &[Site]) -> anyhow::Result<()> {
    for (index, node) in nodes.iter().enumerate() {
        for other in &nodes[..index] {
            ensure!(
                !node.collides_with(other),
                "nodes {} and {} want the same ports of one machine: write HOST:PORT, with ports at least 4 apart",
                other.id,
                node.id
            );
            let (near, far) = if node.host.is_loopback() { (node, other) } else { (other, node) };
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

/// Asks the cluster of a directory that `init` has written which members it has removed.
pub fn retired_nodes(directory: &Path, global: Global) -> BoxFuture<'_, anyhow::Result<Vec<u64>>> {
    Box::pin(add::retired_nodes(directory, global))
}

fn is_empty_directory(path: &Path) -> bool {
    fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
}

/// Fills `directory`, loads each configuration, and returns the warnings.
fn write(cluster: &Cluster, directory: &Path) -> anyhow::Result<Vec<String>> {
    let folder = CertificateDir::at(directory);
    if !cluster.args.no_tls {
        folder.make(&cluster.order(), Ca::New)?;
    }
    if !cluster.args.public_names.is_empty() {
        let path = directory.join(PUBLIC_NAMES_FILE);
        let names: String =
            cluster.args.public_names.iter().map(|name| format!("{}\n", name.to_str())).collect();
        fs::write(&path, names).with_context(|| cannot_use(&path))?;
    }
    for (name, token) in
        [(OPERATOR_TOKEN_FILE, Some(&cluster.operator_token)), (JOIN_TOKEN_FILE, cluster.join_token.as_ref())]
    {
        if let Some(token) = token {
            write_atomically(&directory.join(name), &format!("{token}\n"), PRIVATE_MODE)?;
        }
    }
    if !cluster.is_on_one_machine() {
        let path = directory.join(chart::VALUES_FILE);
        fs::write(&path, chart::values(cluster)).with_context(|| cannot_use(&path))?;
    }
    let mut warnings = Vec::new();
    for site in &cluster.args.nodes {
        let own = folder.node_directory(site.id);
        let path = own.join(NODE_FILE);
        let text = format!(
            "# Node {} of cluster {}, written by `meridian init`. Certificate paths are relative to this file.\n\n{}",
            site.id,
            cluster.id,
            cluster.node_config(site).to_toml()?
        );
        fs::create_dir_all(&own).and_then(|()| fs::write(&path, text)).with_context(|| cannot_use(&path))?;
        let loaded = config::load(Sources::of_file(path))
            .map_err(|invalid| anyhow!("node {} could not run with this: {}", site.id, listed(&invalid)))?;
        for warning in loaded.warnings {
            // Most warnings concern the cluster, so every node repeats them.
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
    if cluster.args.own_certificates {
        // The generated certificates served only to load the configurations.
        folder.clear(&cluster.order())?;
    }
    Ok(warnings)
}

impl Cluster {
    fn order(&self) -> CertificateRequest {
        let Init { nodes, public_names, days, .. } = &self.args;
        let nodes = nodes.iter().map(|site| site.certificate_names(public_names)).collect();
        CertificateRequest { cluster_id: self.id.clone(), nodes, days: *days }
    }

    fn node_config<'a>(&'a self, site: &'a Site) -> NodeConfig<'a> {
        let Init { nodes, client_certificates, no_tls, .. } = &self.args;
        NodeConfig {
            cluster_id: self.id.as_str(),
            site,
            founders: nodes,
            data_dir: self.data_dir(site),
            operator_token: &self.operator_token,
            join_token: self.join_token.clone(),
            // Relative paths, so that the directory can be copied anywhere.
            tls: (!no_tls).then(|| (NodeFiles::within(Path::new("")), *client_certificates)),
            hides_names: true,
            extra_tables: self.raft_table() + &self.backup_table(site),
        }
    }

    fn raft_table(&self) -> String {
        let is_spread = self.regions().count() > 1;
        let profile = self.args.profile.as_deref().or(is_spread.then_some("wan"));
        profile.map(|name| format!("\n[raft]\nprofile = \"{name}\"\n")).unwrap_or_default()
    }

    fn backup_table(&self, site: &Site) -> String {
        match &self.args.backup {
            Some(url) => format!("\n[backup]\nurl = {}\n", toml::Value::from(url.as_str())),
            None => format!(
                "\n# These backups are lost with the node's disk. Prefer s3://BUCKET/PREFIX.\n[backup]\nurl = {}\n",
                toml::Value::from(config::shared::own_backup_url(&self.data_dir(site)))
            ),
        }
    }

    fn is_on_one_machine(&self) -> bool {
        self.args.nodes.iter().any(|site| site.host.is_loopback())
    }

    fn create_context(&self) -> Result<(), meridian_client::Error> {
        let endpoints = self.args.nodes.iter().map(|site| self.labelled(site)).collect();
        let token_file = self.directory.join(OPERATOR_TOKEN_FILE);
        meridian_ctl::create_context(self.id.as_str(), endpoints, self.tls_files(), token_file)
    }

    /// What an operator needs to connect.
    fn tls_files(&self) -> meridian_ctl::TlsFiles {
        let folder = CertificateDir::at(&self.directory);
        let needs_client =
            self.made_certificates() && self.args.client_certificates == ClientCertificates::Required;
        meridian_ctl::TlsFiles {
            ca: self.made_certificates().then(|| folder.authority().certificate),
            certificate: needs_client.then(|| folder.client().certificate),
            key: needs_client.then(|| folder.client().key),
        }
    }

    fn made_certificates(&self) -> bool {
        !self.args.no_tls && !self.args.own_certificates
    }

    fn address(&self, site: &Site) -> String {
        format!("{}://{}", if self.args.no_tls { "http" } else { "https" }, site.grpc())
    }

    fn labelled(&self, site: &Site) -> String {
        format!("{}={}", site.region, self.address(site))
    }

    fn regions(&self) -> impl Iterator<Item = &str> {
        self.args.nodes.iter().map(|site| site.region.as_str()).collect::<BTreeSet<_>>().into_iter()
    }

    /// Loopback nodes share a machine, so each gets its own subdirectory.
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

fn public_name(text: &str) -> Result<ServerName<'static>, &'static str> {
    ServerName::try_from(text.to_owned()).map_err(|_| "is neither a host name nor an IP address")
}

fn listed(invalid: &ConfigError) -> String {
    let describe = |problem: &Problem| match &problem.key {
        Some(key) => format!("{key} {}", problem.problem),
        None => problem.problem.clone(),
    };
    invalid.problems.iter().map(describe).collect::<Vec<_>>().join("; ")
}
