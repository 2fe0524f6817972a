//! An operator at a terminal, who runs the commands of the daemon under test with their default deadlines.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;

use super::{Family, PROJECT, family};
use crate::cluster::Cluster;
use crate::fault::Class;
use crate::scenario::ON_CALL;
use crate::tool;

/// A command that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct Operator {
    /// The command prefix of the operator's host, and the program.
    words: Vec<OsString>,
    endpoints: Vec<String>,
    authority: Option<PathBuf>,
    token: String,
}

impl Operator {
    /// The operator under test lists the nodes that the fault affects first, which is the worst order.
    pub(super) fn on_call(cluster: &Cluster, class: Class, affected: &[usize]) -> Self {
        let nodes = affected.iter().copied().chain(cluster.nodes_except(affected));
        // While no name resolves, only an address reaches a node.
        let endpoint = |node: usize| match class {
            Class::FailedDns => cluster.nodes[node].grpc.to_string(),
            _ => cluster.endpoint(node),
        };
        Self::new(
            cluster,
            cluster.network.host(cluster.sites[ON_CALL]).launcher(),
            nodes.map(endpoint).collect(),
        )
    }

    /// The harness's own operator needs no names, has a route to every node, and asks the affected ones last.
    pub(crate) fn unhindered(cluster: &Cluster, affected: &[usize]) -> Self {
        let nodes = cluster.nodes_except(affected).into_iter().chain(affected.iter().copied());
        Self::new(cluster, Vec::new(), nodes.map(|node| cluster.nodes[node].grpc.to_string()).collect())
    }

    fn new(cluster: &Cluster, mut words: Vec<OsString>, endpoints: Vec<String>) -> Self {
        words.push(cluster.nodes[0].binary.clone().into());
        let authority = cluster.certificates.as_ref().map(|certificates| certificates.authority_file());
        Self { words, endpoints, authority, token: cluster.operator_token.clone() }
    }

    /// Returns the same operator with a token that no node has known before.
    pub(super) async fn with_new_token(&self, flag: usize) -> anyhow::Result<Self> {
        let token =
            self.run(&["operator", "create", &format!("on-call-{flag}"), "--role", "publisher"]).await?;
        Ok(Self { token, ..self.clone() })
    }

    /// The message of the release ends with the flag's name.
    pub(super) async fn stop(&self, family: Family, flag: usize) -> anyhow::Result<()> {
        let (environment, name) = (format!("{PROJECT}/{family}"), family::flag_name(flag));
        self.run(&["flag", "stop", &environment, &name, "--now", "--reason", "chaos", "--message", &name])
            .await
            .map(drop)
    }

    pub(crate) async fn run(&self, words: &[&str]) -> anyhow::Result<String> {
        let mut command = tool::without_own_variables(&self.words[0]);
        command.args(&self.words[1..]).args(words);
        command.env("MERIDIAN_ENDPOINTS", self.endpoints.join(",")).env("MERIDIAN_TOKEN", &self.token);
        command.envs(self.authority.iter().map(|authority| ("MERIDIAN_CA", authority)));
        let output = tool::output(command, TIMEOUT).await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "`{}` ended with {}: {}",
            words[..2].join(" "),
            output.status,
            said.trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}
