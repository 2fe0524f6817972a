//! A cluster whose nodes the test configures, starts and stops one by one. Node 1 leads until it hands over.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use meridian::commands::dev::Ports;
use meridian_serve::config::Listen;
use meridian_testing::Timers;
use rustix::process::Signal;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::command::{CommandOutput, meridian_with};
use super::process::{Process, signal};
use super::settings::NO_SHEDDING;
use super::wire::http_get;
use super::{SOON, Staleness, eventually, reserve_ports, until};

pub(crate) const OPERATOR_TOKEN: &str = "operator-of-the-tests";

pub(crate) const JOIN_TOKEN: &str = "join-the-cluster-of-the-tests";

/// Port blocks reserved for nodes and edges that a test adds.
const SPARE: usize = 2;

pub(crate) struct ManualCluster {
    pub(crate) nodes: Vec<Node>,
    cluster_id: String,
    ports: Ports,
    directory: TempDir,
}

pub(crate) struct Node {
    /// 0 for an edge or an agent.
    pub(crate) id: usize,
    pub(crate) listen: Listen,
    pub(crate) config: PathBuf,
    pub(crate) data_dir: PathBuf,
    pub(crate) arguments: Vec<String>,
    /// For the next start. A member that starts without a leader is ready only after two election timeouts.
    pub(crate) timers: Timers,
    /// For the next start.
    pub(crate) staleness: Staleness,
    process: Option<Process>,
}

impl ManualCluster {
    /// Configures `count` founders of cluster `acme` without starting them.
    pub(crate) fn new(count: usize) -> Self {
        Self::of_cluster("acme", count, &[])
    }

    /// Starts `count` founders and publishes this document to `shop/live`.
    pub(crate) fn seeded(count: usize, document: &str) -> Self {
        Self::new(count).start_seeded(document)
    }

    /// For a test that loses a leader. Any node may lead at any time.
    pub(crate) fn with_elections(mut self) -> Self {
        self.nodes.iter_mut().for_each(|node| node.timers = Timers::ELECTIONS);
        self
    }

    pub(crate) fn with_staleness(mut self) -> Self {
        self.nodes.iter_mut().for_each(|node| node.staleness = Staleness::AfterFiveSeconds);
        self
    }

    pub(crate) fn start_seeded(self, document: &str) -> Self {
        let cluster = self.start();
        cluster.seed_release(document);
        cluster
    }

    /// Configures nodes that list `strangers` as their first founders.
    pub(crate) fn of_cluster(cluster_id: &str, count: usize, strangers: &[Listen]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports = reserve_ports(count + SPARE);
        let own = (0..count).map(|index| ports.of_region(index));
        let listens: Vec<Listen> = strangers.iter().copied().chain(own).collect();
        let mut founders = String::new();
        for (index, listen) in listens.iter().enumerate() {
            let id = index + 1;
            let Listen { peer, grpc, .. } = listen;
            let _ = write!(
                founders,
                "[[founders]]\nnode_id = {id}\nregion = \"r{id}\"\nzone = \"a\"\npeer = \"{peer}\"\ngrpc = \"{grpc}\"\n"
            );
        }
        let mut manual_cluster =
            Self { nodes: Vec::new(), cluster_id: cluster_id.to_owned(), ports, directory };
        for (index, listen) in listens.into_iter().enumerate().skip(strangers.len()) {
            let id = index + 1;
            let node = manual_cluster.node(id, &format!("r{id}"), listen, "", &founders);
            manual_cluster.nodes.push(node);
        }
        manual_cluster
    }

    /// Configures a node that joins through the founders, on the spare port block `spare`.
    pub(crate) fn joiner(&self, spare: usize, region: &str, role: &str, token: &str) -> Node {
        assert!(spare < SPARE);
        let seeds: Vec<_> = self.nodes.iter().map(|node| format!("\"{}\"", node.listen.peer)).collect();
        let join = format!("seeds = [{}]\ntoken = \"{token}\"\n", seeds.join(", "));
        let id = self.nodes.len() + 1 + spare;
        let node = self.node(id, region, self.ports.of_region(id - 1), &join, "");
        let text = fs::read_to_string(&node.config).unwrap();
        fs::write(&node.config, format!("role = \"{role}\"\n{text}")).unwrap();
        node
    }

    /// Configures an edge in region `r1`, on the spare port block `spare`.
    pub(crate) fn edge(&self, spare: usize, upstream: &str, token: &str) -> Node {
        assert!(spare < SPARE);
        let listen = self.ports.of_region(self.nodes.len() + spare);
        let Listen { grpc, http, admin, .. } = listen;
        let data_dir = self.directory.path().join(format!("edge-data-{spare}"));
        let config = self.directory.path().join(format!("edge-{spare}.toml"));
        let text = format!(
            "cluster_id = \"{}\"\nregion = \"r1\"\ndata_dir = \"{}\"\n\
             [listen]\ngrpc = \"{grpc}\"\nhttp = \"{http}\"\nadmin = \"{admin}\"\n\
             [upstream]\ntoken = \"{token}\"\n",
            self.cluster_id,
            data_dir.display(),
        );
        fs::write(&config, text).unwrap();
        let arguments =
            ["edge", "--upstream", upstream, "--config", config.to_str().unwrap(), "--until-stdin-closes"];
        let arguments = arguments.map(str::to_owned).to_vec();
        Node::new(0, listen, config, data_dir, arguments)
    }

    /// Configures an agent on the spare port block `spare`.
    pub(crate) fn agent(&self, spare: usize, endpoints: &str, key: &str) -> Node {
        assert!(spare < SPARE);
        let listen = self.ports.of_region(self.nodes.len() + spare);
        let data_dir = self.directory.path().join(format!("agent-cache-{spare}"));
        let config = self.directory.path().join(format!("agent-{spare}.toml"));
        fs::write(&config, "").unwrap();
        let arguments = vec![
            "agent".to_owned(),
            format!("--cache-dir={}", data_dir.display()),
            format!("--config={}", config.display()),
            format!("--base-port={}", listen.grpc.port()),
            format!("--endpoints={endpoints}"),
            format!("--key={key}"),
            "--until-stdin-closes".to_owned(),
        ];
        Node::new(0, listen, config, data_dir, arguments)
    }

    fn node(&self, id: usize, region: &str, listen: Listen, join: &str, founders: &str) -> Node {
        let Listen { grpc, peer, http, admin, .. } = listen;
        let data_dir = self.directory.path().join(format!("data-{id}"));
        let config = self.directory.path().join(format!("node-{id}.toml"));
        let sha256 = |secret: &str| hex::encode(Sha256::digest(secret));
        let text = format!(
            "cluster_id = \"{}\"\nnode_id = {id}\nregion = \"{region}\"\nzone = \"a\"\n\
             data_dir = \"{}\"\ninsecure = true\n\
             [listen]\ngrpc = \"{grpc}\"\npeer = \"{peer}\"\nhttp = \"{http}\"\nadmin = \"{admin}\"\n\
             [auth]\noperator_token_sha256 = [\"{}\"]\n\
             [join]\ntoken_sha256 = [\"{}\"]\n{join}\
             [drain]\nwindow_ms = 1000\n\
             {founders}",
            self.cluster_id,
            data_dir.display(),
            sha256(OPERATOR_TOKEN),
            sha256(JOIN_TOKEN),
        );
        fs::write(&config, text).unwrap();
        let arguments = ["serve", "--config", config.to_str().unwrap(), "--until-stdin-closes"];
        let arguments = arguments.map(str::to_owned).to_vec();
        Node::new(id, listen, config, data_dir, arguments)
    }

    pub(crate) fn start(self) -> Self {
        self.start_with(&[])
    }

    /// Starts all nodes with these environment variables, and waits until each is ready.
    pub(crate) fn start_with(mut self, variables: &[(&str, &str)]) -> Self {
        self.nodes.iter_mut().for_each(|node| node.start_with(variables));
        self.nodes.iter().for_each(Node::wait_ready);
        self
    }

    pub(crate) fn endpoints(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(|node| node.listen.grpc.to_string())).join(",")
    }

    /// Runs a command as the operator; any node may answer.
    pub(crate) fn meridian(&self, line: &[&str]) -> CommandOutput {
        run(&self.endpoints(), line)
    }

    /// Starts an operator's command in the background.
    pub(crate) fn spawn(&self, line: &[&str]) -> Process {
        let variables = [("MERIDIAN_ENDPOINTS", &*self.endpoints()), ("MERIDIAN_TOKEN", OPERATOR_TOKEN)];
        Process::start_with(&variables, line.iter().copied())
    }

    /// Starts a drill that lasts until it is killed, and waits for its effect. It is forced, because a stall
    /// spends the error budget of a new cluster.
    #[track_caller]
    pub(crate) fn start_drill(&self, line: &[&str], has_begun: impl FnMut() -> bool) -> Process {
        let drill = self.spawn(&[&["drill"], line, &["--yes", "--force", "--for", "5m"]].concat());
        until("the drill begins", has_begun);
        drill
    }

    #[track_caller]
    pub(crate) fn wait_healthy(&self) {
        self.meridian(&["status", "--wait", "healthy"]).ok();
    }

    /// The status of each node.
    pub(crate) fn status(&self) -> Vec<Value> {
        self.meridian(&["status", "--output", "json"]).json()["nodes"].as_array().unwrap().clone()
    }

    /// Creates `shop/live` and publishes this document.
    pub(crate) fn seed_release(&self, document: &str) {
        self.meridian(&["project", "create", "shop"]).ok();
        self.meridian(&["env", "create", "shop/live"]).ok();
        self.publish(document).ok();
    }

    /// Publishes to `shop/live`.
    pub(crate) fn publish(&self, document: &str) -> CommandOutput {
        self.publish_within(document, &format!("{}s", SOON.as_secs()))
    }

    pub(crate) fn publish_within(&self, document: &str, deadline: &str) -> CommandOutput {
        let file = super::file(document);
        let path = file.path().to_str().unwrap();
        self.meridian(&["publish", "shop/live", path, "--format", "json", "--deadline", deadline])
    }

    /// Waits for a leader and returns its index in `nodes`.
    pub(crate) fn leader(&self) -> usize {
        eventually("a node leads", SOON, || self.status().iter().position(|node| node["is_leader"] == true))
    }

    #[track_caller]
    pub(crate) fn transfer_leadership(&self, id: u64) {
        self.meridian(&["leader", "transfer", "--to", &id.to_string()]).ok();
    }

    /// Waits until all nodes report a state digest at the same index, asserts equality, and returns the
    /// index.
    pub(crate) fn wait_equal(&self) -> u64 {
        eventually("all nodes show one digest at one index", SOON, || {
            let nodes = self.status();
            let of = |node: &Value| {
                Some((node["state_index"].as_u64()?, node["state_digest"].as_str()?.to_owned()))
            };
            let shown: Vec<(u64, String)> = nodes.iter().filter_map(of).collect();
            let (index, digest) = shown.first()?;
            let same_index = shown.len() == self.nodes.len() && shown.iter().all(|(other, _)| other == index);
            if !same_index || *index == 0 {
                return None;
            }
            assert!(
                shown.iter().all(|(_, other)| other == digest),
                "digests differ at index {index}: {shown:?}"
            );
            Some(*index)
        })
    }
}

impl Node {
    fn new(id: usize, listen: Listen, config: PathBuf, data_dir: PathBuf, arguments: Vec<String>) -> Self {
        Self {
            id,
            listen,
            config,
            data_dir,
            arguments,
            timers: Timers::NO_ELECTIONS,
            staleness: Staleness::Never,
            process: None,
        }
    }

    pub(crate) fn start(&mut self) {
        self.start_with(&[]);
    }

    pub(crate) fn start_ready(&mut self) {
        self.start();
        self.wait_ready();
    }

    pub(crate) fn start_with(&mut self, variables: &[(&str, &str)]) {
        assert!(self.process.is_none(), "it runs already");
        self.process = Some(self.spawn_with(variables));
    }

    /// Another process with the same configuration.
    pub(crate) fn spawn(&self) -> Process {
        self.spawn_with(&[])
    }

    fn spawn_with(&self, variables: &[(&str, &str)]) -> Process {
        let variables = [&self.staleness.variables(), variables].concat();
        let arguments = self.arguments.iter().map(String::as_str);
        match self.id {
            0 => Process::start_with(&[&NO_SHEDDING, &variables[..]].concat(), arguments),
            _ => Process::start_member(self.timers, &variables, arguments),
        }
    }

    /// Starts a node that must exit by itself, and returns its exit code and output.
    pub(crate) fn run_to_exit(&self) -> (i32, String) {
        self.spawn().finish()
    }

    /// Asserts that the node fails to start and prints each of `parts`. Returns its exit code.
    #[track_caller]
    pub(crate) fn refuses_start(&self, parts: &[&str]) -> i32 {
        let (code, output) = self.run_to_exit();
        assert!(code != 0 && parts.iter().all(|part| output.contains(part)), "{code}, {parts:?}: {output}");
        code
    }

    /// Waits until the node serves this document for `shop/live`.
    pub(crate) fn wait_serves(&self, document: &str) {
        until("the node serves the document", || self.meridian(&["get", "shop/live"]).stdout == document);
    }

    /// The value of a sample. `name` includes the labels.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let (_, text) = self.http("/metrics").expect("the admin listener responds");
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    pub(crate) fn wait_counted(&self, metric: &str) {
        eventually(metric, SOON, || self.metric(metric).filter(|count| *count > 0.0));
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().expect("it runs").pid()
    }

    pub(crate) fn wait_says(&self, text: &str) {
        self.process.as_ref().expect("it runs").wait_says(text);
    }

    pub(crate) fn wait_ready(&self) {
        eventually("the node is ready", SOON, || self.is_ready().then_some(()));
    }

    /// Waits until the node is not ready for this reason, and returns the response.
    pub(crate) fn wait_unready(&self, reason: &str) -> (u16, String) {
        eventually(reason, SOON, || {
            self.http("/readyz").filter(|(status, why)| *status == 503 && why.contains(reason))
        })
    }

    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.http("/readyz"), Some((200, _)))
    }

    /// `GET` on the admin listener.
    pub(crate) fn http(&self, path: &str) -> Option<(u16, String)> {
        http_get(&self.listen.admin.to_string(), path)
    }

    /// Runs a command as the operator, at this node.
    pub(crate) fn meridian(&self, line: &[&str]) -> CommandOutput {
        run(&self.listen.grpc.to_string(), line)
    }

    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.process.take().expect("it runs").stop(SOON)
    }

    /// Asks the node to leave the cluster and exit.
    pub(crate) fn leave(&mut self) -> ExitStatus {
        signal(self.pid(), Signal::USR1);
        self.wait_end(SOON)
    }

    /// Waits for the exit, and returns the exit code and output.
    pub(crate) fn end(&mut self) -> (i32, String) {
        self.process.take().expect("it runs").finish()
    }

    pub(crate) fn wait_end(&mut self, within: Duration) -> ExitStatus {
        self.process.take().expect("it runs").wait(within)
    }

    pub(crate) fn kill_and_read(&mut self) -> String {
        let mut process = self.process.take().expect("it runs");
        process.kill();
        process.stderr(SOON) + &process.rest()
    }

    pub(crate) fn kill(&mut self) {
        self.process.take().expect("it runs").kill();
    }
}

fn run(endpoints: &str, line: &[&str]) -> CommandOutput {
    meridian_with(&[("MERIDIAN_ENDPOINTS", endpoints), ("MERIDIAN_TOKEN", OPERATOR_TOKEN)], line)
}
