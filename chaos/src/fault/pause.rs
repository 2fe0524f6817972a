//! Suspends a node with SIGSTOP, with its connections open, and resumes it.

use anyhow::ensure;

use super::Fault;
use crate::cluster::Rig;
use crate::suspend;

pub(super) struct Pause {
    node: usize,
}

impl Pause {
    pub(super) fn new(node: usize) -> Self {
        Self { node }
    }
}

impl Fault for Pause {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        suspend::begin(rig.pid(self.node)?).await
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let pid = rig.pid(self.node)?;
        ensure!(suspend::is_still(pid)?, "process {pid} runs");
        Ok(format!("no thread of process {pid} runs"))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        suspend::end(rig.pid(self.node)?)
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let pid = rig.pid(self.node)?;
        ensure!(!suspend::is_still(pid)?, "process {pid} is still stopped");
        Ok(())
    }
}
