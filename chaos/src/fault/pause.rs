//! Suspends a node with SIGSTOP, with its connections open, and resumes it.

use anyhow::ensure;

use super::Fault;
use crate::cluster::Cluster;
use crate::suspend;

pub(super) struct Pause {
    pub(super) node: usize,
}

impl Fault for Pause {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        suspend::begin(cluster.pid(self.node)?).await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let pid = cluster.pid(self.node)?;
        ensure!(suspend::is_suspended(pid)?, "process {pid} runs");
        Ok(format!("no thread of process {pid} runs"))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        suspend::end(cluster.pid(self.node)?)
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let pid = cluster.pid(self.node)?;
        ensure!(!suspend::is_suspended(pid)?, "process {pid} is still stopped");
        Ok(())
    }
}
