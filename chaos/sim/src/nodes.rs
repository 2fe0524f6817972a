//! The nodes: the daemon as it is, with listeners of the simulated network.

use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use meridian::server::{self, Listeners};
use meridian_serve::config::{self, Sources};
use sha2::{Digest as _, Sha256};
use turmoil::net::TcpListener;

use crate::disk;
use crate::plan::Plan;

pub(crate) const TOKEN: &str = "simulated-operator";

const JOIN_TOKEN: &str = "simulated-node-that-joins";

const GRPC: u16 = 7400;
const PEER: u16 = 7401;
const HTTP: u16 = 7402;
pub(crate) const ADMIN: u16 = 7403;
pub(crate) const PORTS: [u16; 4] = [GRPC, PEER, HTTP, ADMIN];

pub(crate) struct Snapshot {
    pub(crate) index: u64,
    pub(crate) path: PathBuf,
}

/// The node id of a node's index.
pub(crate) fn id(node: usize) -> u64 {
    node as u64 + 1
}

/// A node's newest snapshot, by the names of its files.
pub(crate) fn newest_snapshot(plan: &Plan, node: usize) -> Option<Snapshot> {
    let snapshot = |path: PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".snapshot")?;
        Some(Snapshot { index: name.split('-').next()?.parse().ok()?, path })
    };
    let files = std::fs::read_dir(plan.snapshot_dir(node)).ok()?.flatten();
    files.filter_map(|file| snapshot(file.path())).max_by_key(|snapshot| snapshot.index)
}

pub(crate) fn address(host: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, u8::try_from(host + 1).expect("hosts are few")).into()
}

/// The node's endpoint, prefixed with its region.
pub(crate) fn endpoint(plan: &Plan, node: usize) -> String {
    format!("{}=http://{}:{GRPC}", plan.region_of(node), address(node))
}

/// Writes the configuration of a node, as an operator would.
pub(crate) fn configure(plan: &Plan, node: usize) -> anyhow::Result<PathBuf> {
    let directory = &plan.directory;
    let mut text = format!(
        "cluster_id = \"simulated\"\nnode_id = {}\nregion = \"{}\"\nzone = \"a\"\ndata_dir = \"{}\"\ninsecure = true\n\
         \n[listen]\ngrpc = \"0.0.0.0:{GRPC}\"\npeer = \"0.0.0.0:{PEER}\"\nhttp = \"0.0.0.0:{HTTP}\"\n\
         admin = \"0.0.0.0:{ADMIN}\"\n\n[auth]\noperator_token_sha256 = [\"{}\"]\n\n[raft]\nprofile = \"{}\"\n",
        node + 1,
        plan.region_of(node),
        plan.data_dir(node).display(),
        hex::encode(Sha256::digest(TOKEN)),
        plan.profile,
    );
    write!(text, "\n[join]\ntoken_sha256 = [\"{}\"]\n", hex::encode(Sha256::digest(JOIN_TOKEN)))?;
    if node >= plan.founders {
        let seeds: Vec<String> =
            (0..plan.founders).map(|seed| format!("\"{}:{PEER}\"", address(seed))).collect();
        write!(text, "token = \"{JOIN_TOKEN}\"\nseeds = [{}]\n", seeds.join(", "))?;
        write!(text, "\n[advertise]\npeer = \"{0}:{PEER}\"\ngrpc = \"{0}:{GRPC}\"\n", address(node))?;
        return save(directory, node, &text);
    }
    for founder in 0..plan.founders {
        let (region, address) = (plan.region_of(founder), address(founder));
        write!(
            text,
            "\n[[founders]]\nnode_id = {}\nregion = \"{region}\"\nzone = \"a\"\npeer = \"{address}:{PEER}\"\n\
             grpc = \"{address}:{GRPC}\"\n",
            founder + 1,
        )?;
    }
    save(directory, node, &text)
}

fn save(directory: &Path, node: usize, text: &str) -> anyhow::Result<PathBuf> {
    let path = directory.join(format!("node-{}.toml", node + 1));
    std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// Runs a node until its host crashes. Any other end is an error.
pub(crate) async fn run(node: usize, file: PathBuf) -> turmoil::Result {
    let loaded = config::load(Sources { file, environment: Vec::new(), flags: Vec::new() })?;
    let bind = async |port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await;
    let listeners = Listeners {
        grpc: bind(GRPC).await?,
        peer: bind(PEER).await?,
        http: bind(HTTP).await?,
        admin: bind(ADMIN).await?,
        sdk_grpc: None,
        console: None,
    };
    let ended = server::run(loaded.config, listeners, std::future::pending()).await;
    if disk::crashed_at(node).is_some() {
        // The host stops after this step.
        std::future::pending::<()>().await;
    }
    ended?;
    Err("the node stopped by itself".into())
}
