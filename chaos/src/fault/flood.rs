//! Floods a node with unknown keys from a separate address.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_load::call::{Method, Request};
use meridian_load::flood::{Flood, Running, Schedule};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cluster::Cluster;
use crate::cluster::config::GRPC_PORT;

/// Ten times the regular load, against one node.
const PER_SECOND: u32 = 2_000;

const MAX_IN_FLIGHT: usize = 500;

const PROOF_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct ClientFlood {
    node: usize,
    flood: Option<Running>,
}

impl ClientFlood {
    pub(super) fn new(node: usize) -> Self {
        Self { node, flood: None }
    }

    /// Returns the refusals since the previous call.
    async fn refused(&self) -> anyhow::Result<u64> {
        let flood = self.flood.as_ref().context("there is no flood")?;
        Ok(flood.lap().await?.refused.count)
    }
}

impl Fault for ClientFlood {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let requests = std::iter::repeat(Request::read("secret", 0)?).map(Request::with_invented_key);
        let flood = Flood {
            targets: vec![cluster.address(self.node, GRPC_PORT).into(); 4],
            method: Method::FETCH,
            requests: Box::new(requests),
            schedule: Schedule::PerSecond(PER_SECOND),
            in_flight: MAX_IN_FLIGHT,
            duration: Duration::MAX,
        };
        // The load's thread inherits the network namespace.
        let flood_host = cluster.network.host(cluster.flood_host);
        self.flood = Some(flood_host.inside(|| flood.start().context("cannot start a flood"))?);
        Ok(())
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        let deadline = Instant::now() + PROOF_TIMEOUT;
        let mut refused = 0;
        while refused < u64::from(PER_SECOND) / 2 && Instant::now() < deadline {
            sleep(Duration::from_millis(100)).await;
            refused += self.refused().await?;
        }
        ensure!(refused > 0, "the node has refused no request");
        Ok(format!("the node has refused {refused} requests already, of {PER_SECOND} a second"))
    }

    async fn last(&mut self, _: &mut Cluster, time: Duration) -> anyhow::Result<()> {
        sleep(time).await;
        ensure!(self.refused().await? > 0, "the flood dried up");
        Ok(())
    }

    async fn heal(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        if let Some(flood) = &self.flood {
            flood.stop().await;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        if let Some(mut flood) = self.flood.take() {
            flood.report().await.context("the flood did not end well")?;
        }
        Ok(())
    }
}
