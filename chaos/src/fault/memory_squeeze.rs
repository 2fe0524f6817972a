//! Caps a node's memory at its current use until the OOM killer ends it, then restarts it without the cap.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cgroup::{Cgroup, Share};
use crate::cluster::Cluster;

/// Less than a network buffer.
const MORE_BYTES: u32 = 64 << 10;

/// A node under load asks the kernel for memory several times a second.
const PROOF_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct MemorySqueeze {
    node: usize,
    group: Option<Cgroup>,
}

impl MemorySqueeze {
    pub(super) fn new(node: usize) -> Self {
        Self { node, group: None }
    }
}

impl Fault for MemorySqueeze {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let group = self.group.insert(Cgroup::create(&cluster.files, Share::Memory { bytes: MORE_BYTES })?);
        group.add(cluster.pid(self.node)?)
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let group = self.group.as_ref().context("there is no control group")?;
        let pid = cluster.pid(self.node)?;
        let deadline = Instant::now() + PROOF_TIMEOUT;
        let status = loop {
            if let Some(status) = cluster.nodes[self.node].ended()? {
                break status;
            }
            ensure!(Instant::now() < deadline, "the node needed no more memory for {PROOF_TIMEOUT:?}");
            sleep(Duration::from_millis(10)).await;
        };
        let killed = group.killed()?;
        ensure!(killed > 0, "the kernel killed no process, and the node ended ({status})");
        Ok(format!("the kernel killed process {pid} for want of memory ({status})"))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        if let (Some(group), Some(pid)) = (&self.group, cluster.nodes[self.node].pid()) {
            group.release(pid)?;
        }
        cluster.recover(self.node).await
    }

    async fn prove_healed(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        // Only an empty group can be removed.
        self.group.take().map_or(Ok(()), Cgroup::remove)
    }
}
