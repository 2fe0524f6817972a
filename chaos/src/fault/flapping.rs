//! Cuts and restores a node's peer links in phases that disrupt traffic but are too short to time out.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, interval};

use super::Fault;
use super::cut::{Cut, prove_open};
use crate::cluster::Cluster;
use crate::network::Route;

const PHASE: Duration = Duration::from_millis(200);

pub(super) struct Flapping {
    routes: Vec<Route>,
    cut: Cut,
}

impl Flapping {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        let routes = cluster.routes_around(&[node]);
        Self { cut: Cut::new(routes.clone()), routes }
    }
}

impl Fault for Flapping {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.cut.install(cluster).await
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let proof = self.cut.prove(cluster).await?;
        Ok(format!("{proof}; then open and cut in turn, every {} ms", PHASE.as_millis()))
    }

    async fn last(&mut self, cluster: &mut Cluster, time: Duration) -> anyhow::Result<()> {
        let routes = || self.routes.iter().copied();
        let end = Instant::now() + time;
        let mut phases = interval(PHASE);
        let (mut cuts, mut felt) = (0, 0);
        while Instant::now() < end {
            phases.tick().await;
            cluster.network.change(routes(), |route| route.is_cut = false);
            phases.tick().await;
            let before = cluster.network.counts(routes()).cut;
            cluster.network.change(routes(), |route| route.is_cut = true);
            phases.tick().await;
            cuts += 1;
            felt += u32::from(cluster.network.counts(routes()).cut > before);
        }
        ensure!(felt * 2 > cuts, "only {felt} of {cuts} cuts met a packet");
        Ok(())
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.cut.heal(cluster).await
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        prove_open(cluster, self.routes[0]).await
    }
}
