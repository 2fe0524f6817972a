//! Cuts half of the peer links one by one, and heals them in another order. Some steps leave no majority.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::sleep;

use super::Fault;
use super::cut::Cut;
use crate::cluster::{Rig, both_ways};

const STEP: Duration = Duration::from_millis(300);

pub(super) struct Swizzle {
    cuts: Vec<Cut>,
}

impl Swizzle {
    pub(super) fn new(rig: &mut Rig) -> Self {
        let nodes = rig.nodes.len();
        let mut links: Vec<_> =
            (0..nodes).flat_map(|one| (one + 1..nodes).map(move |other| both_ways(one, other))).collect();
        rig.random.shuffle(&mut links);
        links.truncate(links.len() / 2);
        Self { cuts: links.into_iter().map(|link| Cut::new(link.to_vec())).collect() }
    }
}

impl Fault for Swizzle {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        for cut in &mut self.cuts {
            sleep(STEP).await;
            cut.install(rig).await?;
        }
        Ok(())
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let met = self.cuts.iter().filter(|cut| cut.met(rig) > 0).count();
        let last = self.cuts.last_mut().context("there are no links")?.prove(rig).await?;
        Ok(format!(
            "{} links were cut one by one, and packets met {met} of the cuts; of the last one: {last}",
            self.cuts.len()
        ))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        rig.random.shuffle(&mut self.cuts);
        for cut in &mut self.cuts {
            cut.heal(rig).await?;
            sleep(STEP).await;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        for cut in &mut self.cuts {
            cut.prove_healed(rig).await?;
        }
        Ok(())
    }
}
