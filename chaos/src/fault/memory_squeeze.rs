//! Caps a node's memory at its current use until the OOM killer ends it, then restarts it without the cap.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cgroup::{ControlGroup, Share};
use crate::cluster::Rig;

/// Less than a network buffer.
const MORE_BYTES: u32 = 64 << 10;

/// A node under load asks the kernel for memory several times a second.
const PATIENCE: Duration = Duration::from_secs(10);

pub(super) struct MemorySqueeze {
    node: usize,
    group: Option<ControlGroup>,
}

impl MemorySqueeze {
    pub(super) fn new(node: usize) -> Self {
        Self { node, group: None }
    }
}

impl Fault for MemorySqueeze {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let group = self.group.insert(ControlGroup::create(&rig.files, Share::Memory { bytes: MORE_BYTES })?);
        group.add(rig.pid(self.node)?)
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let group = self.group.as_ref().context("there is no control group")?;
        let pid = rig.pid(self.node)?;
        let deadline = Instant::now() + PATIENCE;
        let status = loop {
            if let Some(status) = rig.nodes[self.node].ended()? {
                break status;
            }
            ensure!(Instant::now() < deadline, "the node needed no more memory for {PATIENCE:?}");
            sleep(Duration::from_millis(10)).await;
        };
        let killed = group.killed()?;
        ensure!(killed > 0, "the kernel killed nobody, and the node ended ({status})");
        Ok(format!("the kernel killed process {pid} for want of memory ({status})"))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        if let (Some(group), Some(pid)) = (&self.group, rig.nodes[self.node].pid()) {
            group.release(pid)?;
        }
        rig.recover(self.node).await
    }

    async fn prove_healed(&mut self, _: &mut Rig) -> anyhow::Result<()> {
        // Only an empty group can be removed.
        self.group.take().map_or(Ok(()), ControlGroup::remove)
    }
}
