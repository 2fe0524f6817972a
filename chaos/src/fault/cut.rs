//! Drops all packets on some routes. Several faults build on this.

use std::time::Duration;

use anyhow::ensure;

use super::Fault;
use crate::cluster::Cluster;
use crate::network::{Quality, Route};

const PROBE_DATAGRAMS: u32 = 3;

/// Far longer than the delay of any route.
const PROOF_TIMEOUT: Duration = Duration::from_millis(600);

pub(super) struct Cut {
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
    /// Packets that earlier cuts dropped on these routes.
    dropped_before: u64,
    /// The proof must see more packets dropped than its own.
    has_traffic: bool,
}

impl Cut {
    pub(super) fn new(routes: Vec<Route>) -> Self {
        Self { routes, before: Vec::new(), dropped_before: 0, has_traffic: true }
    }

    /// For routes that are not in use when the fault begins.
    pub(super) fn idle(routes: Vec<Route>) -> Self {
        Self { has_traffic: false, ..Self::new(routes) }
    }

    /// Returns the number of packets that this cut has dropped.
    pub(super) fn dropped(&self, cluster: &Cluster) -> u64 {
        cluster.network.counts(self.routes.iter().copied()).cut - self.dropped_before
    }
}

impl Fault for Cut {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.dropped_before = cluster.network.counts(self.routes.iter().copied()).cut;
        self.before = cluster.network.change(self.routes.iter().copied(), |route| route.is_cut = true);
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let route = self.routes[0];
        let (from, to) =
            (cluster.network.host(route.0).name.clone(), cluster.network.host(route.1).name.clone());
        let probed = cluster.network.probe(route, PROBE_DATAGRAMS, PROOF_TIMEOUT).await?;
        ensure!(
            probed.arrived == 0,
            "{} of {} datagrams got from {from} to {to}",
            probed.arrived,
            probed.sent
        );
        let back = (route.1, route.0);
        let and_back = if self.routes.contains(&back) {
            String::new()
        } else {
            let probed = cluster.network.probe(back, PROBE_DATAGRAMS, PROOF_TIMEOUT).await?;
            ensure!(probed.arrived > 0, "nothing gets back from {to} to {from} either");
            format!(", {} of {} got back", probed.arrived, probed.sent)
        };
        let dropped = self.dropped(cluster);
        ensure!(!self.has_traffic || dropped > u64::from(PROBE_DATAGRAMS), "the cut dropped only the probes");
        Ok(format!(
            "0 of {} datagrams got from {from} to {to}{and_back}; {dropped} packets were dropped on {} routes",
            probed.sent,
            self.routes.len()
        ))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.network.restore(std::mem::take(&mut self.before));
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        prove_open(cluster, self.routes[0]).await
    }
}

pub(super) async fn prove_open(cluster: &Cluster, route: Route) -> anyhow::Result<()> {
    let probed = cluster.network.probe(route, PROBE_DATAGRAMS, PROOF_TIMEOUT).await?;
    ensure!(probed.arrived > 0, "nothing gets through a route that was healed");
    Ok(())
}
