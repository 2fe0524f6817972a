//! A rolling restart, optionally into another build.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::Fault;
use crate::cluster::Cluster;

pub(super) struct Rolling {
    nodes: Vec<usize>,
    /// `None` keeps the current build.
    binary: Option<PathBuf>,
    pids: Vec<u32>,
}

impl Rolling {
    pub(super) fn restart(nodes: Vec<usize>) -> Self {
        Self { nodes, binary: None, pids: Vec::new() }
    }

    pub(super) fn to(binary: &Path, nodes: Vec<usize>) -> Self {
        Self { nodes, binary: Some(binary.to_owned()), pids: Vec::new() }
    }
}

impl Fault for Rolling {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.pids = self.nodes.iter().map(|node| cluster.pid(*node)).collect::<Result<_, _>>()?;
        if let Some(binary) = &self.binary {
            cluster.nodes.iter_mut().for_each(|node| node.binary.clone_from(binary));
        }
        cluster.nodes[self.nodes[0]].stop().await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let first = &cluster.nodes[self.nodes[0]];
        ensure!(first.pid().is_none(), "{} has a process", first.name);
        let others = if self.nodes.len() > 1 { "; the others follow one by one" } else { "" };
        Ok(format!("{} ended with code 0 when asked to{others}", first.name))
    }

    async fn last(&mut self, cluster: &mut Cluster, _: Duration) -> anyhow::Result<()> {
        for &node in &self.nodes {
            cluster.nodes[node].stop().await?;
            cluster.nodes[node].start()?;
            cluster.until_healthy().await?;
        }
        Ok(())
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.revive(&self.nodes)
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for (&node, old) in self.nodes.iter().zip(&self.pids) {
            let (pid, name) = (cluster.pid(node)?, &cluster.nodes[node].name);
            ensure!(pid != *old, "{name} was not restarted");
            if let Some(binary) = &self.binary {
                let runs = std::fs::read_link(format!("/proc/{pid}/exe")).context("cannot read what runs")?;
                ensure!(runs == *binary, "{name} runs {}", runs.display());
            }
        }
        Ok(())
    }
}
