//! Drops a tenth of the packets on a node's peer links, which slows TCP to a crawl.

use std::time::Duration;

use anyhow::ensure;

use super::Fault;
use super::cut::prove_open;
use crate::cluster::Cluster;
use crate::network::{Counts, Quality, Route};

const SHARE: f64 = 0.1;

/// The chance that all of these arrive is 1 in a billion.
const PROBE_DATAGRAMS: u32 = 200;

const PROOF_TIMEOUT: Duration = Duration::from_millis(600);

pub(super) struct Loss {
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
    /// The counters before the fault.
    counted: Counts,
}

impl Loss {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        Self { routes: cluster.routes_around(&[node]), before: Vec::new(), counted: Counts::default() }
    }
}

impl Fault for Loss {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.counted = cluster.network.counts(self.routes.iter().copied());
        self.before = cluster.network.change(self.routes.iter().copied(), |route| route.loss = SHARE);
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let probed = cluster.network.probe(self.routes[0], PROBE_DATAGRAMS, PROOF_TIMEOUT).await?;
        ensure!(
            (1..PROBE_DATAGRAMS).contains(&probed.arrived),
            "{} of {PROBE_DATAGRAMS} datagrams arrived",
            probed.arrived
        );
        let now = cluster.network.counts(self.routes.iter().copied());
        let (lost, passed) = (now.lost - self.counted.lost, now.passed - self.counted.passed);
        Ok(format!(
            "{} of {PROBE_DATAGRAMS} datagrams arrived; {lost} of {} packets were lost",
            probed.arrived,
            lost + passed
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
