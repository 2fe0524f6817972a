//! A rolling restart, optionally into another build.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};

use super::Fault;
use crate::cluster::Rig;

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
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.pids = self.nodes.iter().map(|node| rig.pid(*node)).collect::<Result<_, _>>()?;
        if let Some(binary) = &self.binary {
            rig.nodes.iter_mut().for_each(|node| node.binary.clone_from(binary));
        }
        rig.nodes[self.nodes[0]].stop().await
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let first = &rig.nodes[self.nodes[0]];
        ensure!(first.pid().is_none(), "{} has a process", first.name);
        let others = if self.nodes.len() > 1 { "; the others follow one by one" } else { "" };
        Ok(format!("{} ended with code 0 when asked to{others}", first.name))
    }

    async fn last(&mut self, rig: &mut Rig, _: Duration) -> anyhow::Result<()> {
        for &node in &self.nodes {
            rig.nodes[node].stop().await?;
            rig.nodes[node].start()?;
            rig.until_healthy().await?;
        }
        Ok(())
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        rig.revive(&self.nodes)
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        for (&node, old) in self.nodes.iter().zip(&self.pids) {
            let (pid, name) = (rig.pid(node)?, &rig.nodes[node].name);
            ensure!(pid != *old, "{name} was not restarted");
            if let Some(binary) = &self.binary {
                let runs = std::fs::read_link(format!("/proc/{pid}/exe")).context("cannot read what runs")?;
                ensure!(runs == *binary, "{name} runs {}", runs.display());
            }
        }
        Ok(())
    }
}
