//! Adds delay and a bandwidth limit to a node's peer links.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

use super::Fault;
use crate::cluster::Cluster;
use crate::network::{Quality, Route};

/// Added in each direction.
const DELAY: Duration = Duration::from_millis(200);

/// 512 kbit/s in each direction.
const BYTES_PER_S: u32 = 64_000;

/// Exceeds the jitter of a link.
const MIN_SLOWDOWN: Duration = DELAY.checked_div(2).expect("two is not zero");

const PROBE_DATAGRAMS: u32 = 5;

const PROOF_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct SlowLink {
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
    /// The delay of the first route before the fault.
    took: Duration,
}

impl SlowLink {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        Self { routes: cluster.routes_around(&[node]), before: Vec::new(), took: Duration::ZERO }
    }

    async fn median(&self, cluster: &Cluster) -> anyhow::Result<Duration> {
        let probed = cluster.network.probe(self.routes[0], PROBE_DATAGRAMS, PROOF_TIMEOUT).await?;
        ensure!(probed.arrived > 0, "nothing gets through");
        Ok(probed.median)
    }
}

impl Fault for SlowLink {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.took = self.median(cluster).await?;
        self.before = cluster.network.change(self.routes.iter().copied(), |route| {
            route.delay += DELAY;
            route.bytes_per_s = Some(BYTES_PER_S);
        });
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let now = self.median(cluster).await?;
        ensure!(now >= self.took + MIN_SLOWDOWN, "a route takes {now:?}, after {:?}", self.took);
        Ok(format!(
            "a datagram takes {} ms one way, before {} ms, and {} kB/s pass",
            now.as_millis(),
            self.took.as_millis(),
            BYTES_PER_S / 1_000
        ))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.network.restore(std::mem::take(&mut self.before));
        Ok(())
    }

    /// Polls, because probes queue behind the packets that are still on the slow link.
    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let deadline = Instant::now() + PROOF_TIMEOUT;
        loop {
            let now = self.median(cluster).await?;
            if now < self.took + MIN_SLOWDOWN {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "a route still takes {now:?}");
        }
    }
}
