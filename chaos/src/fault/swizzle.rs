//! Cuts half of the peer links one by one, and heals them in another order. Some steps leave no majority.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::sleep;

use super::Fault;
use super::cut::Cut;
use crate::cluster::{Cluster, both_routes};

const STEP: Duration = Duration::from_millis(300);

pub(super) struct Swizzle {
    cuts: Vec<Cut>,
}

impl Swizzle {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        let nodes = cluster.nodes.len();
        let mut links: Vec<_> =
            (0..nodes).flat_map(|one| (one + 1..nodes).map(move |other| both_routes(one, other))).collect();
        cluster.random.shuffle(&mut links);
        links.truncate(links.len() / 2);
        Self { cuts: links.into_iter().map(|link| Cut::new(link.to_vec())).collect() }
    }
}

impl Fault for Swizzle {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for cut in &mut self.cuts {
            sleep(STEP).await;
            cut.install(cluster).await?;
        }
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let dropped = self.cuts.iter().filter(|cut| cut.dropped(cluster) > 0).count();
        let last = self.cuts.last_mut().context("there are no links")?.prove(cluster).await?;
        Ok(format!(
            "{} links were cut one by one, and packets met {dropped} of the cuts; of the last one: {last}",
            self.cuts.len()
        ))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.random.shuffle(&mut self.cuts);
        for cut in &mut self.cuts {
            cut.heal(cluster).await?;
            sleep(STEP).await;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for cut in &mut self.cuts {
            cut.prove_healed(cluster).await?;
        }
        Ok(())
    }
}
