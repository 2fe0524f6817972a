//! Sends SIGKILL, then restarts the node on its data directory.

use std::path::Path;

use anyhow::ensure;

use super::Fault;
use crate::cluster::Cluster;

pub(super) struct Kill {
    nodes: Vec<usize>,
    pids: Vec<u32>,
}

impl Kill {
    pub(super) fn new(nodes: Vec<usize>) -> Self {
        Self { nodes, pids: Vec::new() }
    }
}

impl Fault for Kill {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.pids = self.nodes.iter().map(|node| cluster.pid(*node)).collect::<Result<_, _>>()?;
        cluster.kill(&self.nodes).await
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        for pid in &self.pids {
            ensure!(!Path::new("/proc").join(pid.to_string()).exists(), "process {pid} lives");
        }
        Ok(format!("no process {:?} any more", self.pids))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.revive(&self.nodes)
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for node in &self.nodes {
            ensure!(
                !self.pids.contains(&cluster.pid(*node)?),
                "{} has its old process",
                cluster.nodes[*node].name
            );
        }
        Ok(())
    }
}
