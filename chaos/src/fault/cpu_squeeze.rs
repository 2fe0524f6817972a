//! Throttles a node to a small share of one processor.

use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cgroup::{Cgroup, Share};
use crate::cluster::Cluster;

/// Tried in turn, because on an idle machine a node needs less than 5 %.
const PERCENTS: [u32; 4] = [5, 3, 2, 1];

const PROOF_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct CpuSqueeze {
    node: usize,
    group: Option<Cgroup>,
}

impl CpuSqueeze {
    pub(super) fn new(node: usize) -> Self {
        Self { node, group: None }
    }
}

impl Fault for CpuSqueeze {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let group = self.group.insert(Cgroup::create(&cluster.files, Share::Cpu { percent: PERCENTS[0] })?);
        group.add(cluster.pid(self.node)?)
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        let group = self.group.as_ref().context("there is no control group")?;
        for percent in PERCENTS {
            group.narrow(percent)?;
            let deadline = Instant::now() + PROOF_TIMEOUT;
            while group.throttled()? == 0 && Instant::now() < deadline {
                sleep(Duration::from_millis(50)).await;
            }
            let throttled = group.throttled()?;
            if throttled > 0 {
                return Ok(format!(
                    "with {percent} % of a processor, the kernel held the node back {throttled} times so far"
                ));
            }
        }
        bail!("the node needs less than 1 % of a processor")
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let Some(group) = &self.group else { return Ok(()) };
        group.release(cluster.pid(self.node)?)
    }

    async fn prove_healed(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        // Only an empty group can be removed.
        self.group.take().map_or(Ok(()), Cgroup::remove)
    }
}
