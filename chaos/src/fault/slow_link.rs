//! Adds delay and a bandwidth limit to a node's peer links.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

use super::Fault;
use crate::cluster::Rig;
use crate::network::{Quality, Way};

/// Added in each direction.
const DELAY: Duration = Duration::from_millis(200);

/// 512 kbit/s in each direction.
const BYTES_PER_S: u32 = 64_000;

/// Exceeds the jitter of a link.
const NOTICED: Duration = DELAY.checked_div(2).expect("two is not zero");

const TRIALS: u32 = 5;

const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct SlowLink {
    ways: Vec<Way>,
    before: Vec<(Way, Quality)>,
    /// The delay of the first route before the fault.
    took: Duration,
}

impl SlowLink {
    pub(super) fn new(rig: &Rig, node: usize) -> Self {
        Self { ways: rig.ways_around(&[node]), before: Vec::new(), took: Duration::ZERO }
    }

    async fn median(&self, rig: &Rig) -> anyhow::Result<Duration> {
        let heard = rig.network.probe(self.ways[0], TRIALS, PATIENCE).await?;
        ensure!(heard.arrived > 0, "nothing gets through");
        Ok(heard.median)
    }
}

impl Fault for SlowLink {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.took = self.median(rig).await?;
        self.before = rig.network.change(self.ways.iter().copied(), |way| {
            way.delay += DELAY;
            way.bytes_per_s = Some(BYTES_PER_S);
        });
        Ok(())
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let now = self.median(rig).await?;
        ensure!(now >= self.took + NOTICED, "a way takes {now:?}, after {:?}", self.took);
        Ok(format!(
            "a datagram takes {} ms one way, before {} ms, and {} kB/s pass",
            now.as_millis(),
            self.took.as_millis(),
            BYTES_PER_S / 1_000
        ))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        rig.network.restore(std::mem::take(&mut self.before));
        Ok(())
    }

    /// Polls, because probes queue behind the packets that are still on the slow link.
    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let now = self.median(rig).await?;
            if now < self.took + NOTICED {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "a way still takes {now:?}");
        }
    }
}
