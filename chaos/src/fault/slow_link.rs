//! Limits the bandwidth of a node's links, with or without more delay.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;

use super::Fault;
use crate::cluster::{Cluster, host_of};
use crate::network::{LARGE_DATAGRAM_BYTES, Quality, Route, SMALL_DATAGRAM_BYTES};
use crate::recording::Way;

/// 512 kbit/s.
const SLOW: Shape =
    Shape { delay: Duration::from_millis(200), bytes_per_s: 64_000, probe_bytes: SMALL_DATAGRAM_BYTES };

/// 256 kbit/s. Only large datagrams show it, because they wait for each other.
const THIN: Shape = Shape { delay: Duration::ZERO, bytes_per_s: 32_000, probe_bytes: LARGE_DATAGRAM_BYTES };

/// Exceeds the jitter of a link.
const MIN_SLOWDOWN: Duration = Duration::from_millis(100);

const PROBE_DATAGRAMS: u32 = 9;

const PROOF_TIMEOUT: Duration = Duration::from_secs(2);

/// Applies to each direction.
struct Shape {
    delay: Duration,
    bytes_per_s: u32,
    probe_bytes: usize,
}

pub(super) struct SlowLink {
    shape: Shape,
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
    /// The delay of the first route before the fault.
    took: Duration,
}

impl SlowLink {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        Self { shape: SLOW, routes: cluster.routes_around(&[node]), before: Vec::new(), took: Duration::ZERO }
    }

    /// Also hits the links to agents and edges.
    pub(super) fn thin(cluster: &Cluster, node: usize) -> Self {
        let mut thin = Self { shape: THIN, ..Self::new(cluster, node) };
        for (name, host) in &cluster.sites {
            if [Way::Agent, Way::Edge].iter().any(|way| name.starts_with(&format!("{way}-"))) {
                thin.routes.extend([(*host, host_of(node)), (host_of(node), *host)]);
            }
        }
        thin
    }

    async fn median(&self, cluster: &Cluster) -> anyhow::Result<Duration> {
        let probed = cluster
            .network
            .probe_with(self.routes[0], PROBE_DATAGRAMS, self.shape.probe_bytes, PROOF_TIMEOUT)
            .await?;
        ensure!(probed.arrived > 0, "nothing gets through");
        Ok(probed.median)
    }
}

impl Fault for SlowLink {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.took = self.median(cluster).await?;
        self.before = cluster.network.change(self.routes.iter().copied(), |route| {
            route.delay += self.shape.delay;
            route.bytes_per_s = Some(self.shape.bytes_per_s);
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
            self.shape.bytes_per_s / 1_000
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
