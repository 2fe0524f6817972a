//! `meridian init --add`: writes the directory of one more node or edge beside those of the founders.
//!
//! The settings are copied from a node's file, once the running cluster has confirmed that they are still its own.
//! The directory appears atomically, and existing files are never touched.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::ValueEnum;
use meridian_ctl::{Global, OutputFormat};
use meridian_serve::config::{self, Sources};
use tempfile::TempDir;
use toml::{Table, Value};

use super::{DATA_DIR, Init, JOIN_TOKEN_FILE, NODE_FILE, Site, listed};
use crate::commands::cert::authority::Purpose;
use crate::commands::cert::folder::{CertificateDir, NodeFiles, PRIVATE_MODE, cannot_use, write_atomically};
use crate::commands::token;

mod compare;
mod known;
mod running;
mod secrets;
mod settings;
#[cfg(test)]
mod tests;
mod view;

use known::KnownNode;
pub(super) use secrets::Secret;

const EDGE_FILE: &str = "edge.toml";

const EDGE_TOKEN_FILE: &str = "edge-token";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Role {
    /// Serves reads, and has no vote until you promote it
    #[default]
    Learner,
    /// Gets a vote as soon as the rules allow it
    Voter,
    /// Serves reads, and is not a member; its id only names the directory
    Edge,
}

struct Addition<'a> {
    args: &'a Init,
    site: &'a Site,
    role: Role,
    cluster: CertificateDir,
    /// The finished directory.
    directory: PathBuf,
    /// Ordered by id, and never empty.
    nodes: Vec<KnownNode>,
    /// The ids of the members that the cluster has removed. Empty if it was not asked.
    retired: Vec<u64>,
}

/// Returns the text to print.
pub(super) async fn run(args: &Init, site: &Site, global: Global) -> anyhow::Result<String> {
    let as_json = global.output == OutputFormat::Json;
    let root = std::path::absolute(&args.directory).with_context(|| cannot_use(&args.directory))?;
    let role = args.role.unwrap_or_default();
    let kind = if role == Role::Edge { "edge" } else { "node" };
    let mut addition = Addition {
        args,
        site,
        role,
        nodes: known::nodes(&root)?,
        retired: Vec::new(),
        directory: root.join(format!("{kind}-{}", site.id)),
        cluster: CertificateDir::at(&root),
    };
    addition.check()?;
    let mut warnings = Vec::new();
    if !args.no_compare {
        (addition.retired, warnings) = compare::with_cluster(&root, &addition.nodes, global).await?;
        // The directory may lack a node that was added elsewhere.
        addition.check()?;
    }
    warnings.splice(..0, addition.warnings());
    let unfinished = TempDir::with_prefix_in(".meridian-init-", &root).with_context(|| cannot_use(&root))?;
    let mut settings = match role {
        Role::Edge => settings::of_edge(&addition)?,
        Role::Learner | Role::Voter => settings::of_node(&addition)?,
    };
    let left_out = if role == Role::Edge { addition.leave_out(&mut settings)? } else { Vec::new() };
    warnings.extend(addition.write(unfinished.path(), settings)?);
    fs::rename(unfinished.path(), &addition.directory).with_context(|| cannot_use(&addition.directory))?;
    // Only after the rename, because a failure must not leave private keys behind.
    let _ = unfinished.keep();
    Ok(if as_json {
        view::json(&addition, &warnings, &left_out)
    } else {
        view::text(&addition, &warnings, &left_out)
    })
}

/// Whether `meridian init` has written this directory.
pub(super) fn holds_cluster(directory: &Path) -> bool {
    known::nodes(directory).is_ok()
}

/// Asks the cluster of a directory which members it has removed. A directory without nodes has no cluster to ask.
pub(super) async fn retired_nodes(directory: &Path, mut global: Global) -> anyhow::Result<Vec<u64>> {
    /// Certificates may have expired, and their renewal must not wait long for a cluster that cannot answer.
    const DEADLINE: Duration = Duration::from_secs(3);
    let Ok(nodes) = known::nodes(directory) else { return Ok(Vec::new()) };
    global.deadline = global.deadline.min(DEADLINE);
    Ok(running::describe(directory, &nodes, global).await?.retired_nodes)
}

impl Addition<'_> {
    /// The nodes that are still members. If the directory knows none of them, all its nodes.
    fn members(&self) -> Vec<&KnownNode> {
        let members: Vec<_> = self.nodes.iter().filter(|node| !self.retired.contains(&node.id)).collect();
        if members.is_empty() { self.nodes.iter().collect() } else { members }
    }

    /// The newest node with the ports of the new one. Older ones at that address were replaced before.
    fn predecessor(&self) -> Option<&KnownNode> {
        self.nodes.iter().rfind(|node| node.collides_with(self.site))
    }

    /// The node whose settings are copied.
    fn model(&self) -> &KnownNode {
        &self.nodes[0]
    }

    fn config_file(&self) -> &'static str {
        if self.role == Role::Edge { EDGE_FILE } else { NODE_FILE }
    }

    /// Checks the site against the known nodes.
    fn check(&self) -> anyhow::Result<()> {
        let Self { site, role, directory, nodes, .. } = self;
        let is_edge = *role == Role::Edge;
        let used_ids = || nodes.iter().map(|node| node.id).chain(self.retired.iter().copied());
        ensure!(
            is_edge || used_ids().all(|id| id != site.id),
            "node id {0} is taken, and an id is never used again: choose {1}. If node {0} has lost its disk, follow \
             `meridian help replace-a-lost-node`. If it has never run, start it from {2}, or delete that directory and \
             repeat the command",
            site.id,
            used_ids().max().unwrap_or(0).saturating_add(1),
            directory.display()
        );
        ensure!(
            fs::symlink_metadata(directory).is_err(),
            "{} exists, and nothing is overwritten: start it from there, or choose another id",
            directory.display()
        );
        ensure!(
            !is_edge || self.args.join_token_file.is_none(),
            "an edge does not join: leave --join-token-file out"
        );
        ensure!(
            is_edge || self.args.with_secrets.is_empty(),
            "a node gets all secrets: leave --with-secrets out, or add --role edge"
        );
        let model = self.model();
        ensure!(
            model.host.is_loopback() == site.host.is_loopback() || is_edge && site.host.is_loopback(),
            "only one of {} and node {} at {} is on loopback, so they cannot reach each other: give the host as the \
             other nodes reach it",
            site.host,
            model.id,
            model.host
        );
        Ok(())
    }

    fn warnings(&self) -> Vec<String> {
        let Self { site, role, directory, .. } = self;
        let mut warnings = Vec::new();
        if let Some(node) = self.predecessor().filter(|node| !self.retired.contains(&node.id)) {
            warnings.push(format!(
                "node {0} has the same ports at {1}. If node {0} is lost and still a member, run `meridian member remove \
                 {0}` first (`meridian help replace-a-lost-node`). If the address is a mistake, delete {2} and repeat the command",
                node.id, node.grpc, directory.display()
            ));
        }
        if *role != Role::Edge
            && self.model().value("network", "peer").and_then(|peer| peer.get("allow")).is_some()
        {
            warnings.push(format!(
                "network.peer.allow is set: make sure that it admits {} on every member",
                site.host
            ));
        }
        warnings
    }

    fn signs(&self) -> bool {
        self.model().has_tls() && !self.args.own_certificates
    }

    /// Takes from the settings what an edge does not get unasked. Returns a line about each thing that it lacks.
    fn leave_out(&self, settings: &mut Table) -> anyhow::Result<Vec<String>> {
        let mut lines = secrets::leave_out(settings, &self.args.with_secrets);
        for name in self.cluster.public_names()? {
            if self.signs() && !self.args.public_names.contains(&name) {
                let name = name.to_str();
                lines.push(format!(
                    "the name {name}, so the edge cannot answer under it (--public-name {name})"
                ));
            }
        }
        Ok(lines)
    }

    /// Fills `directory`, loads the configuration, and returns the warnings.
    fn write(&self, directory: &Path, mut settings: Table) -> anyhow::Result<Vec<String>> {
        if self.signs() {
            self.sign(directory, &settings)?;
        }
        self.copy_named_files(directory, &settings)?;
        if self.role == Role::Edge {
            // A redirection into this file keeps its mode.
            write_atomically(&directory.join(EDGE_TOKEN_FILE), "", PRIVATE_MODE)?;
        } else if let Some(path) = &self.args.join_token_file {
            write_atomically(&directory.join(JOIN_TOKEN_FILE), &self.join_token(path)?, PRIVATE_MODE)?;
            settings::table(&mut settings, "join").insert("token_file".to_owned(), JOIN_TOKEN_FILE.into());
        }
        let path = directory.join(self.config_file());
        let text = format!(
            "# Written by `meridian init --add` with the settings of node {}. Paths of certificates and tokens are \
             relative to this file.\n\n{settings}",
            self.model().id
        );
        // The copied settings may hold a secret, such as `events.sink_token`.
        let permissions =
            fs::metadata(&self.model().file).with_context(|| cannot_use(&self.model().file))?.permissions();
        write_atomically(&path, &text, permissions.mode())?;
        self.load(path)
    }

    fn sign(&self, directory: &Path, settings: &Table) -> anyhow::Result<()> {
        let key = self.cluster.authority().key;
        ensure!(
            key.exists(),
            "there is no {} to sign certificates: put it back, or pass --own-certificates",
            key.display()
        );
        let authority = self.cluster.open(&self.model().cluster_id)?;
        let mut names = self.args.public_names.clone();
        if self.role != Role::Edge {
            names.extend(self.cluster.public_names()?);
        }
        let files = NodeFiles::within(directory);
        let days = self.args.days;
        files.public.issue(&authority, Purpose::Public(&self.site.certificate_names(&names).names), days)?;
        if self.role != Role::Edge {
            files.peer.issue(&authority, Purpose::Peer(self.site.id), days)?;
        } else if settings.get("upstream").is_some_and(|upstream| upstream.get("key_file").is_some()) {
            CertificateDir::at(directory).client().issue(&authority, Purpose::Client, days)?;
        }
        Ok(())
    }

    /// Copies the files beside the model's that the settings name and that all nodes share, such as the authorities.
    fn copy_named_files(&self, directory: &Path, settings: &Table) -> anyhow::Result<()> {
        let named = [
            ("tls", "client_ca_file"),
            ("peer_tls", "ca_file"),
            ("peer_tls", "learner_ca_file"),
            ("upstream", "ca_file"),
            ("bundle", "key_file"),
        ];
        let named = named.into_iter().filter_map(|(table, key)| settings.get(table)?.get(key));
        let relays = settings.get("events").and_then(|events| events.get("relay")?.as_array());
        let of_relays = relays.into_iter().flatten().filter_map(|relay| relay.get("key_file"));
        // The unit reads the credentials for backups from this file.
        let variables = (self.role != Role::Edge).then_some("environment");
        for name in named.chain(of_relays).filter_map(Value::as_str).chain(variables) {
            let from = self.model().file.with_file_name(name);
            if !name.contains('/') && from.exists() {
                fs::copy(&from, directory.join(name)).with_context(|| cannot_use(&from))?;
            }
        }
        Ok(())
    }

    fn join_token(&self, path: &Path) -> anyhow::Result<String> {
        let token = config::token_in(path).map_err(|why| anyhow!("{} {why}", path.display()))?;
        let hash = token::hash(token.expose());
        let known = self.model().value("join", "token_sha256").and_then(Value::as_array);
        ensure!(
            known
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .any(|known| known.eq_ignore_ascii_case(&hash)),
            "{} does not hold a token that join.token_sha256 of {} lists: give the join token that `meridian init` \
             printed, or leave --join-token-file out",
            path.display(),
            self.model().file.display()
        );
        Ok(format!("{}\n", token.expose()))
    }

    /// Loads the file as the node would. A file that it names may exist only on the node's machine.
    fn load(&self, path: PathBuf) -> anyhow::Result<Vec<String>> {
        let loaded = match self.role {
            Role::Edge => config::edge::load(Sources::of_file(path)).map(|loaded| loaded.warnings),
            Role::Learner | Role::Voter => config::load(Sources::of_file(path)).map(|loaded| loaded.warnings),
        };
        let invalid = match loaded {
            // The next steps say how a node without a token gets in.
            Ok(warnings) => {
                return Ok(warnings.into_iter().filter(|it| !it.starts_with("join.token ")).collect());
            }
            Err(invalid) => invalid,
        };
        let keys = invalid.problems.iter().map(|problem| problem.key.as_deref().unwrap_or_default());
        if !keys.clone().all(|key| key.ends_with("_file")) {
            bail!("the settings of {} do not fit: {}", self.model().file.display(), listed(&invalid));
        }
        let missing = keys.filter(|key| *key != "upstream.token_file");
        Ok(missing
            .map(|key| {
                format!("{key} names a file that is missing or unusable here: provide it before the start")
            })
            .collect())
    }

    /// Loopback nodes share a machine, so each gets its own directory.
    fn data_dir(&self) -> PathBuf {
        let of_model = || self.model().settings.get("data_dir")?.as_str();
        match (&self.args.data_dir, self.role) {
            (Some(given), _) => given.clone(),
            (None, _) if self.model().host.is_loopback() => self.directory.join("data"),
            (None, Role::Edge) => format!("{DATA_DIR}-edge").into(),
            (None, Role::Learner | Role::Voter) => of_model().unwrap_or(DATA_DIR).into(),
        }
    }
}
