//! Runs the builder's nodes as children, which the test starts and stops one by one.

use std::process::ExitStatus;
use std::time::Duration;

use meridian_serve::config::Listen;
use meridian_testing::Timers;
use rustix::process::Signal;
use serde_json::Value;

use super::builder;
use super::builder::ports::Addresses;
use super::command::{CommandOutput, meridian_with};
use super::process::{Process, signal};
use super::wire::http_get;
use super::{OPERATOR_TOKEN, SOON, Staleness, eventually, until};

/// Port blocks reserved for nodes and edges that a test adds.
const SPARE: usize = 2;

pub(crate) type ManualCluster = builder::Cluster<Process>;

pub(crate) type Node = builder::Node<Process>;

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
        let mut addresses = Addresses::in_blocks(count + SPARE);
        addresses.listens.splice(..0, strangers.iter().copied());
        let regions: Vec<_> = (1..=strangers.len() + count).map(|id| format!("r{id}")).collect();
        let mut cluster = Self::empty(cluster_id, addresses).with_founders(&regions, |grpc| grpc.to_string());
        cluster.nodes.drain(..strangers.len());
        cluster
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
        self.nodes.iter().map(|node| node.listen.grpc.to_string()).collect::<Vec<_>>().join(",")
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
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        eventually("all nodes name one leader", SOON, || runtime.block_on(self.agreed_leader()))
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
    pub(crate) fn start(&mut self) {
        self.start_with(&[]);
    }

    pub(crate) fn start_ready(&mut self) {
        self.start();
        self.wait_ready();
    }

    pub(crate) fn start_with(&mut self, variables: &[(&str, &str)]) {
        assert!(self.running.is_none(), "it runs already");
        self.running = Some(self.spawn_with(variables));
    }

    /// Another process with the same configuration.
    pub(crate) fn spawn(&self) -> Process {
        self.spawn_with(&[])
    }

    fn spawn_with(&self, variables: &[(&str, &str)]) -> Process {
        Process::start_daemon(&self.variables(), variables, self.arguments.iter().map(String::as_str))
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
        self.running.as_ref().expect("it runs").pid()
    }

    pub(crate) fn wait_says(&self, text: &str) {
        self.running.as_ref().expect("it runs").wait_says(text);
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
        self.running.take().expect("it runs").stop(SOON)
    }

    /// Asks the node to leave the cluster and exit.
    pub(crate) fn leave(&mut self) -> ExitStatus {
        signal(self.pid(), Signal::USR1);
        self.wait_end(SOON)
    }

    /// Waits for the exit, and returns the exit code and output.
    pub(crate) fn end(&mut self) -> (i32, String) {
        self.running.take().expect("it runs").finish()
    }

    pub(crate) fn wait_end(&mut self, within: Duration) -> ExitStatus {
        self.running.take().expect("it runs").wait(within)
    }

    pub(crate) fn kill_and_read(&mut self) -> String {
        let mut process = self.running.take().expect("it runs");
        process.kill();
        process.stderr(SOON) + &process.rest()
    }

    pub(crate) fn kill(&mut self) {
        self.running.take().expect("it runs").kill();
    }
}

fn run(endpoints: &str, line: &[&str]) -> CommandOutput {
    meridian_with(&[("MERIDIAN_ENDPOINTS", endpoints), ("MERIDIAN_TOKEN", OPERATOR_TOKEN)], line)
}
