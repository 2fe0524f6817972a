//! Cuts and restores a node's peer links in phases that disrupt traffic but are too short to time out.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, interval};

use super::Fault;
use super::cut::{Cut, prove_open};
use crate::cluster::Rig;
use crate::network::Way;

const PHASE: Duration = Duration::from_millis(200);

pub(super) struct Flapping {
    ways: Vec<Way>,
    cut: Cut,
}

impl Flapping {
    pub(super) fn new(rig: &Rig, node: usize) -> Self {
        let ways = rig.ways_around(&[node]);
        Self { cut: Cut::new(ways.clone()), ways }
    }
}

impl Fault for Flapping {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.cut.install(rig).await
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let proof = self.cut.prove(rig).await?;
        Ok(format!("{proof}; then open and cut in turn, every {} ms", PHASE.as_millis()))
    }

    async fn last(&mut self, rig: &mut Rig, time: Duration) -> anyhow::Result<()> {
        let ways = || self.ways.iter().copied();
        let end = Instant::now() + time;
        let mut phases = interval(PHASE);
        let (mut cuts, mut felt) = (0, 0);
        while Instant::now() < end {
            phases.tick().await;
            rig.network.change(ways(), |way| way.is_cut = false);
            phases.tick().await;
            let before = rig.network.counts(ways()).cut;
            rig.network.change(ways(), |way| way.is_cut = true);
            phases.tick().await;
            cuts += 1;
            felt += u32::from(rig.network.counts(ways()).cut > before);
        }
        ensure!(felt * 2 > cuts, "only {felt} of {cuts} cuts met a packet");
        Ok(())
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.cut.heal(rig).await
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        prove_open(rig, self.ways[0]).await
    }
}
