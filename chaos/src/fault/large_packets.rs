//! Drops the large packets on a node's peer links without a notice, as a wrong MTU does. Heartbeats still pass.

use std::time::Duration;

use anyhow::ensure;

use super::Fault;
use crate::cluster::Cluster;
use crate::network::{LARGE_DATAGRAM_BYTES, Quality, Route};

const MAX_PACKET_BYTES: usize = 1_400;

const PROBE_DATAGRAMS: u32 = 3;

const PROOF_TIMEOUT: Duration = Duration::from_millis(600);

pub(super) struct LargePacketLoss {
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
}

impl LargePacketLoss {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        Self { routes: cluster.routes_around(&[node]), before: Vec::new() }
    }

    async fn large_arrivals(&self, cluster: &Cluster) -> anyhow::Result<u32> {
        let probe =
            cluster.network.probe_with(self.routes[0], PROBE_DATAGRAMS, LARGE_DATAGRAM_BYTES, PROOF_TIMEOUT);
        Ok(probe.await?.arrived)
    }
}

impl Fault for LargePacketLoss {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.before = cluster
            .network
            .change(self.routes.iter().copied(), |route| route.max_packet_bytes = Some(MAX_PACKET_BYTES));
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        ensure!(self.large_arrivals(cluster).await? == 0, "a large datagram got through");
        let small = cluster.network.probe(self.routes[0], PROBE_DATAGRAMS, PROOF_TIMEOUT).await?.arrived;
        ensure!(small > 0, "no small datagram gets through either");
        Ok(format!(
            "0 of {PROBE_DATAGRAMS} datagrams of {LARGE_DATAGRAM_BYTES} bytes arrived, and {small} of {PROBE_DATAGRAMS} small ones"
        ))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.network.restore(std::mem::take(&mut self.before));
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        ensure!(self.large_arrivals(cluster).await? > 0, "large datagrams are still lost");
        Ok(())
    }
}
