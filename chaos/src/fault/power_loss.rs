//! Cuts the power of nodes: unsynced writes are lost, and the nodes restart on the remaining data.

use anyhow::ensure;

use super::Fault;
use crate::cluster::Rig;
use crate::disk::Disk;
use crate::suspend;

pub(super) struct PowerLoss {
    nodes: Vec<usize>,
}

impl PowerLoss {
    pub(super) fn new(nodes: Vec<usize>) -> Self {
        Self { nodes }
    }
}

impl Fault for PowerLoss {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        // `Disk::cut_all` needs suspended writers.
        for node in &self.nodes {
            suspend::begin(rig.pid(*node)?).await?;
        }
        Disk::cut_all(self.nodes.iter().map(|node| &rig.disks[*node]))?;
        rig.kill(&self.nodes).await
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        for node in &self.nodes {
            ensure!(rig.nodes[*node].pid().is_none(), "{} has a process", rig.nodes[*node].name);
        }
        let (cut, all) = (self.nodes.len(), rig.disks.len());
        Ok(format!("writing gave an I/O error on {cut} of {all} disks, and no process is left there"))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        for node in &self.nodes {
            rig.disks[*node].unmount().await?;
            rig.disks[*node].mount().await?;
        }
        rig.revive(&self.nodes)
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.nodes.iter().try_for_each(|node| rig.disks[*node].prove_sound())
    }
}
