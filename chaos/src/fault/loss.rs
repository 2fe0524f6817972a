//! Drops a tenth of the packets on a node's peer links, which slows TCP to a crawl.

use std::time::Duration;

use anyhow::ensure;

use super::Fault;
use super::cut::prove_open;
use crate::cluster::Rig;
use crate::network::{Counts, Quality, Way};

const SHARE: f64 = 0.1;

/// The chance that all of these arrive is 1 in a billion.
const TRIALS: u32 = 200;

const PATIENCE: Duration = Duration::from_millis(600);

pub(super) struct Loss {
    ways: Vec<Way>,
    before: Vec<(Way, Quality)>,
    /// The counters before the fault.
    counted: Counts,
}

impl Loss {
    pub(super) fn new(rig: &Rig, node: usize) -> Self {
        Self { ways: rig.ways_around(&[node]), before: Vec::new(), counted: Counts::default() }
    }
}

impl Fault for Loss {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.counted = rig.network.counts(self.ways.iter().copied());
        self.before = rig.network.change(self.ways.iter().copied(), |way| way.loss = SHARE);
        Ok(())
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let heard = rig.network.probe(self.ways[0], TRIALS, PATIENCE).await?;
        ensure!((1..TRIALS).contains(&heard.arrived), "{} of {TRIALS} datagrams arrived", heard.arrived);
        let now = rig.network.counts(self.ways.iter().copied());
        let (lost, passed) = (now.lost - self.counted.lost, now.passed - self.counted.passed);
        Ok(format!(
            "{} of {TRIALS} datagrams arrived; {lost} of {} packets were lost",
            heard.arrived,
            lost + passed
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
