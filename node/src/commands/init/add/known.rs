//! The nodes whose files are in a cluster's directory.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use meridian_client::Options;
use meridian_model::Name;
use meridian_proto::text;
use toml::{Table, Value};

use super::super::site::{Host, PORTS_PER_NODE, host_and_port};
use super::super::{NODE_FILE, Site};
use crate::commands::cert::folder::cannot_use;

pub(super) struct KnownNode {
    pub(super) id: u64,
    pub(super) cluster_id: Name,
    pub(super) region: String,
    pub(super) host: Host,
    pub(super) grpc: String,
    pub(super) peer: String,
    pub(super) file: PathBuf,
    pub(super) settings: Table,
}

/// Reads each `node-*/node.toml`. Returns at least one node, the lowest id first.
pub(super) fn nodes(directory: &Path) -> anyhow::Result<Vec<KnownNode>> {
    let mut nodes = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let entry = entry.with_context(|| cannot_use(directory))?;
        let file = entry.path().join(NODE_FILE);
        if entry.file_name().to_string_lossy().starts_with("node-") && file.exists() {
            nodes.push(read(&file).with_context(|| cannot_use(&file))?);
        }
    }
    ensure!(
        !nodes.is_empty(),
        "there is no node-ID/{NODE_FILE} in {}: name the directory that `meridian init` wrote, or copy the directory of \
         a node there",
        directory.display()
    );
    nodes.sort_by_key(|node| node.id);
    Ok(nodes)
}

/// Each with its region.
pub(super) fn endpoints<'a>(nodes: impl IntoIterator<Item = &'a KnownNode>) -> Vec<String> {
    let endpoint = |node: &KnownNode| {
        let scheme = if node.settings.contains_key("tls") { "https" } else { "http" };
        format!("{}={scheme}://{}", node.region, node.grpc)
    };
    nodes.into_iter().take(Options::MAX_ENDPOINTS).map(endpoint).collect()
}

/// Does not load the file as a node would, because the files that it names may exist only on the node's machine.
fn read(file: &Path) -> anyhow::Result<KnownNode> {
    let settings: Table = text::read_file(file)?.parse()?;
    let text = |key| settings.get(key).and_then(Value::as_str).with_context(|| format!("it has no {key}"));
    let id = settings.get("node_id").and_then(Value::as_integer).context("it has no node_id")?;
    let founders = settings.get("founders").and_then(Value::as_array);
    let founder = founders.into_iter().flatten().find(|founder| founder.get("node_id") == Some(&id.into()));
    let address = |key: &str| {
        let tables = [settings.get("advertise"), founder, settings.get("listen")];
        let address = tables.into_iter().find_map(|table| table?.get(key)?.as_str());
        address.map(str::to_owned).with_context(|| format!("it has no advertise.{key}"))
    };
    let grpc = address("grpc")?;
    Ok(KnownNode {
        id: id.try_into()?,
        cluster_id: text("cluster_id")?.parse()?,
        region: text("region")?.to_owned(),
        host: host_and_port(&grpc).0.parse()?,
        peer: address("peer")?,
        file: file.to_owned(),
        grpc,
        settings,
    })
}

impl KnownNode {
    pub(super) fn value(&self, table: &str, key: &str) -> Option<&Value> {
        self.settings.get(table)?.get(key)
    }

    pub(super) fn has_tls(&self) -> bool {
        self.settings.contains_key("tls") || self.settings.contains_key("peer_tls")
    }

    pub(super) fn requires_client_certificates(&self) -> bool {
        self.value("tls", "client_certificates").and_then(Value::as_str) == Some("required")
    }

    pub(super) fn collides_with(&self, site: &Site) -> bool {
        let port = host_and_port(&self.grpc).1.and_then(|port| port.parse::<u16>().ok());
        self.host == site.host && port.is_some_and(|port| port.abs_diff(site.base_port) < PORTS_PER_NODE)
    }
}
