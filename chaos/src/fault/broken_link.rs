//! Cuts the one link between a follower and the leader.

use anyhow::Context as _;
use meridian_client::Client;

use super::Fault;
use super::cut::Cut;
use crate::cluster::{Cluster, both_routes};

pub(super) struct BrokenLink {
    node: usize,
    /// `None` until the leader is known.
    cut: Option<Cut>,
}

impl BrokenLink {
    pub(super) fn new(node: usize) -> Self {
        Self { node, cut: None }
    }
}

impl Fault for BrokenLink {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        if cluster.leader(|_| true).await? == self.node {
            let next = &cluster.nodes[(self.node + 1) % cluster.nodes.len()];
            let operator = Client::new(cluster.operator_options(0..cluster.nodes.len()))?;
            operator.transfer_leader(next.id).await.context("the node does not give up the lead")?;
        }
        let leader = cluster.leader(|leader| leader != self.node).await?;
        self.cut.insert(Cut::new(both_routes(leader, self.node).into())).install(cluster).await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        self.cut.as_mut().context("no link is cut")?.prove(cluster).await
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let Some(cut) = &mut self.cut else { return Ok(()) };
        cut.heal(cluster).await
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let Some(cut) = &mut self.cut else { return Ok(()) };
        cut.prove_healed(cluster).await
    }
}
