//! Builds the clusters of all test programs: their ports, their files and their settings, and what it means to have a leader.
//!
//! `R` is a running node. `support/manual_cluster.rs` runs it as a child, and `services/daemon.rs` in the test's process.
//! Node 1 leads until it hands over. Dropping a cluster ends its children, and then deletes its files.

#![allow(dead_code, reason = "each test program uses a part")]

pub(crate) mod ports;
pub(crate) mod settings;

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use meridian_proto::admin::ClusterStatusRequest;
use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_serve::config::Listen;
use meridian_testing::{DEADLINE, Timers};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tonic::Request;

use ports::Addresses;
use settings::Staleness;

pub(crate) const OPERATOR_TOKEN: &str = "operator-of-the-tests";

pub(crate) const JOIN_TOKEN: &str = "join-the-cluster-of-the-tests";

pub(crate) struct Cluster<R> {
    pub(crate) nodes: Vec<Node<R>>,
    id: String,
    addresses: Addresses,
    directory: TempDir,
}

/// A change of its fields applies from the next start.
pub(crate) struct Node<R> {
    /// 0 for an edge or an agent.
    pub(crate) id: usize,
    pub(crate) listen: Listen,
    pub(crate) config: PathBuf,
    pub(crate) data_dir: PathBuf,
    /// The command line of a child.
    pub(crate) arguments: Vec<String>,
    /// What `--set` would give to a node in the test's process.
    pub(crate) settings: Vec<(String, String)>,
    /// A member that starts without a leader is ready only after two election timeouts.
    pub(crate) timers: Timers,
    pub(crate) staleness: Staleness,
    pub(crate) running: Option<R>,
}

impl<R> Cluster<R> {
    /// Has no nodes yet.
    pub(crate) fn empty(id: &str, addresses: Addresses) -> Self {
        Self { nodes: Vec::new(), id: id.to_owned(), addresses, directory: TempDir::new().unwrap() }
    }

    /// Configures a founder for each region. `advertised` gives the address that clients are told for a gRPC port.
    pub(crate) fn with_founders(
        mut self,
        regions: &[impl AsRef<str>],
        advertised: impl Fn(SocketAddr) -> String,
    ) -> Self {
        let mut founders = String::new();
        for (id, region) in (1..).zip(regions) {
            let Listen { peer, grpc, .. } = self.addresses.listens[id - 1];
            let (identity, grpc) = (identity(id, region.as_ref()), advertised(grpc));
            founders += &format!("[[founders]]\n{identity}peer = \"{peer}\"\ngrpc = \"{grpc}\"\n");
        }
        self.nodes =
            (1..).zip(regions).map(|(id, region)| self.member(id, region.as_ref(), "", &founders)).collect();
        self
    }

    /// Configures a node that joins through the founders, at the spare addresses `spare`.
    pub(crate) fn joiner(&self, spare: usize, region: &str, role: &str, token: &str) -> Node<R> {
        let seeds: Vec<_> = self.nodes.iter().map(|node| node.listen.peer.to_string()).collect();
        let join = format!("seeds = {seeds:?}\ntoken = \"{token}\"\n");
        self.member(self.nodes.len() + 1 + spare, region, &format!("role = \"{role}\"\n"), &join)
    }

    /// `head` stands before the first table, and `tail` continues the table `[join]`.
    fn member(&self, id: usize, region: &str, head: &str, tail: &str) -> Node<R> {
        let node = self.node(id, &format!("node-{id}"), self.addresses.listens[id - 1]);
        let [operator, join] = [OPERATOR_TOKEN, JOIN_TOKEN].map(|token| hex::encode(Sha256::digest(token)));
        let head = format!("{head}{}insecure = true\n", identity(id, region));
        let tail = format!(
            "peer = \"{}\"\n[auth]\noperator_token_sha256 = [\"{operator}\"]\n[drain]\nwindow_ms = 1000\n\
             [join]\ntoken_sha256 = [\"{join}\"]\n{tail}",
            node.listen.peer
        );
        self.write_config(&node, &head, &tail);
        node
    }

    /// Configures an edge in region `r1`, at the spare addresses `spare`.
    pub(crate) fn edge(&self, spare: usize, upstream: &str, token: &str) -> Node<R> {
        let mut node = self.follower("edge", spare);
        node.arguments.extend(["--upstream".to_owned(), upstream.to_owned()]);
        node.settings.push(("upstream.endpoints".to_owned(), upstream.to_owned()));
        self.write_config(&node, "region = \"r1\"\n", &format!("[upstream]\ntoken = \"{token}\"\n"));
        node
    }

    /// Configures an agent at the spare addresses `spare`, which must be a block.
    pub(crate) fn agent(&self, spare: usize, endpoints: &str, key: &str) -> Node<R> {
        let mut node = self.follower("agent", spare);
        node.arguments.extend([
            format!("--cache-dir={}", node.data_dir.display()),
            format!("--base-port={}", node.listen.grpc.port()),
            format!("--endpoints={endpoints}"),
            format!("--key={key}"),
        ]);
        fs::write(&node.config, "").unwrap();
        node
    }

    fn follower(&self, command: &str, spare: usize) -> Node<R> {
        let listen = self.addresses.listens[self.nodes.len() + spare];
        let mut node = self.node(0, &format!("{command}-{spare}"), listen);
        node.arguments[0] = command.to_owned();
        node
    }

    fn node(&self, id: usize, name: &str, listen: Listen) -> Node<R> {
        let directory = self.directory.path();
        Node::new(id, listen, directory.join(format!("{name}.toml")), directory.join(format!("data-{name}")))
    }

    /// `head` stands before the first table, and `tail` continues the table `[listen]`.
    fn write_config(&self, node: &Node<R>, head: &str, tail: &str) {
        let (id, data_dir, Listen { grpc, http, admin, .. }) =
            (&self.id, node.data_dir.display(), node.listen);
        let text = format!(
            "cluster_id = \"{id}\"\ndata_dir = \"{data_dir}\"\n{head}\
             [listen]\ngrpc = \"{grpc}\"\nhttp = \"{http}\"\nadmin = \"{admin}\"\n{tail}"
        );
        fs::write(&node.config, text).unwrap();
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Node<R>> {
        self.nodes.iter().filter(|node| node.running.is_some())
    }

    /// The leader's index in `nodes`, if it is healthy and all running nodes name it.
    pub(crate) async fn agreed_leader(&self) -> Option<usize> {
        let mut agreed = None;
        for node in self.running() {
            let named = node.healthy_leader().await?;
            if *agreed.get_or_insert(named) != named {
                return None;
            }
        }
        self.nodes.iter().position(|node| Some(node.id as u64) == agreed)
    }
}

impl<R> Node<R> {
    /// A member whose configuration is in this file.
    pub(crate) fn new(id: usize, listen: Listen, config: PathBuf, data_dir: PathBuf) -> Self {
        Self {
            id,
            listen,
            arguments: ["serve", "--config", config.to_str().unwrap()].map(str::to_owned).into(),
            config,
            data_dir,
            settings: Vec::new(),
            timers: Timers::NO_ELECTIONS,
            staleness: Staleness::Never,
            running: None,
        }
    }

    /// The environment in which the node runs.
    pub(crate) fn variables(&self) -> Vec<(String, String)> {
        settings::variables((self.id != 0).then_some(self.timers), self.staleness)
    }

    async fn healthy_leader(&self) -> Option<u64> {
        let mut request = Request::new(ClusterStatusRequest {});
        request.set_timeout(DEADLINE);
        request.metadata_mut().insert("authorization", format!("Bearer {OPERATOR_TOKEN}").parse().unwrap());
        let mut admin = AdminServiceClient::connect(format!("http://{}", self.listen.grpc)).await.ok()?;
        let status = admin.cluster_status(request).await.ok()?.into_inner();
        status.nodes.iter().find(|node| node.is_leader && node.healthy).map(|node| node.id)
    }
}

fn identity(id: usize, region: &str) -> String {
    format!("node_id = {id}\nregion = \"{region}\"\nzone = \"a\"\n")
}
