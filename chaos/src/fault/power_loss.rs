//! Cuts the power of nodes: unsynced writes are lost, and the nodes restart on the remaining data.

use anyhow::ensure;

use super::Fault;
use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::suspend;

pub(super) struct PowerLoss {
    pub(super) nodes: Vec<usize>,
}

impl Fault for PowerLoss {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        // `Disk::cut_all` needs suspended writers.
        for node in &self.nodes {
            suspend::begin(cluster.pid(*node)?).await?;
        }
        Disk::cut_all(self.nodes.iter().map(|node| &cluster.disks[*node]))?;
        cluster.kill(&self.nodes).await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        for node in &self.nodes {
            ensure!(cluster.nodes[*node].pid().is_none(), "{} has a process", cluster.nodes[*node].name);
        }
        let (cut, all) = (self.nodes.len(), cluster.disks.len());
        Ok(format!("writing gave an I/O error on {cut} of {all} disks, and no process is left there"))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for node in &self.nodes {
            cluster.disks[*node].unmount().await?;
            cluster.disks[*node].mount()?;
        }
        cluster.revive(&self.nodes)
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.nodes.iter().try_for_each(|node| cluster.disks[*node].prove_writable())
    }
}
