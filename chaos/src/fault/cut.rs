//! Drops all packets on some routes. Several faults build on this.

use std::time::Duration;

use anyhow::ensure;

use super::Fault;
use crate::cluster::Rig;
use crate::network::{Quality, Way};

const TRIALS: u32 = 3;

/// Far longer than the delay of any route.
const PATIENCE: Duration = Duration::from_millis(600);

pub(super) struct Cut {
    ways: Vec<Way>,
    before: Vec<(Way, Quality)>,
    /// Packets that earlier cuts dropped on these routes.
    met_before: u64,
}

impl Cut {
    pub(super) fn new(ways: Vec<Way>) -> Self {
        Self { ways, before: Vec::new(), met_before: 0 }
    }

    /// Returns the number of packets that this cut has dropped.
    pub(super) fn met(&self, rig: &Rig) -> u64 {
        rig.network.counts(self.ways.iter().copied()).cut - self.met_before
    }
}

impl Fault for Cut {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.met_before = rig.network.counts(self.ways.iter().copied()).cut;
        self.before = rig.network.change(self.ways.iter().copied(), |way| way.is_cut = true);
        Ok(())
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let way = self.ways[0];
        let (from, to) = (rig.network.place(way.0).name.clone(), rig.network.place(way.1).name.clone());
        let heard = rig.network.probe(way, TRIALS, PATIENCE).await?;
        ensure!(heard.arrived == 0, "{} of {} datagrams got from {from} to {to}", heard.arrived, heard.sent);
        let back = (way.1, way.0);
        let and_back = if self.ways.contains(&back) {
            String::new()
        } else {
            let heard = rig.network.probe(back, TRIALS, PATIENCE).await?;
            ensure!(heard.arrived > 0, "nothing gets back from {to} to {from} either");
            format!(", {} of {} got back", heard.arrived, heard.sent)
        };
        let met = self.met(rig);
        ensure!(met > u64::from(TRIALS), "nobody but the trial met the cut");
        Ok(format!(
            "0 of {} datagrams got from {from} to {to}{and_back}; {met} packets met the cut of {} ways",
            heard.sent,
            self.ways.len()
        ))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        rig.network.restore(std::mem::take(&mut self.before));
        Ok(())
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        prove_open(rig, self.ways[0]).await
    }
}

pub(super) async fn prove_open(rig: &Rig, way: Way) -> anyhow::Result<()> {
    let heard = rig.network.probe(way, TRIALS, PATIENCE).await?;
    ensure!(heard.arrived > 0, "nothing gets through a way that was healed");
    Ok(())
}
