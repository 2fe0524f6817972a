//! Moves a node's wall clock an hour ahead and back. The monotonic clock is unaffected.
//!
//! The node restarts with libfaketime before, and without it after. The proof reads the HTTP `Date` header,
//! which stays frozen after a backward jump, so only the second restart shows a correct clock.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::admin;
use crate::cluster::Cluster;
use crate::cluster::config::ADMIN_PORT;
use crate::facility;

const JUMP: Duration = Duration::from_secs(3_600);

/// Covers polling, and the rounding of HTTP dates.
const TOLERANCE: Duration = Duration::from_secs(5);

pub(super) struct ClockJump {
    node: usize,
    /// The file from which libfaketime reads the offset.
    offset: PathBuf,
}

impl ClockJump {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        Self { node, offset: cluster.files.join(format!("{}.clock", cluster.nodes[node].name)) }
    }

    fn set(&self, offset: &str) -> anyhow::Result<()> {
        // An atomic rename, because the node may read the file at any time.
        let next = self.offset.with_extension("next");
        fs::write(&next, offset).and_then(|()| fs::rename(&next, &self.offset)).context("cannot set a clock")
    }

    /// Polls how far the node's clock is ahead, until `is_wanted` accepts it or time runs out.
    async fn until(
        &self,
        cluster: &Cluster,
        is_wanted: impl Fn(Duration) -> bool,
    ) -> anyhow::Result<Duration> {
        let address = cluster.address(self.node, ADMIN_PORT);
        let deadline = Instant::now() + TOLERANCE;
        loop {
            let date = admin::live_at(address).await?;
            let ahead = date.duration_since(SystemTime::now()).unwrap_or_default();
            if is_wanted(ahead) || Instant::now() > deadline {
                return Ok(ahead);
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}

impl Fault for ClockJump {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.set("+0")?;
        let node = &mut cluster.nodes[self.node];
        node.environment = vec![
            ("LD_PRELOAD".into(), facility::faketime()?.into()),
            ("FAKETIME_TIMESTAMP_FILE".into(), self.offset.clone().into()),
            ("FAKETIME_NO_CACHE".into(), "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC".into(), "1".into()),
        ];
        node.stop().await?;
        node.start()?;
        cluster.until_healthy().await?;
        self.set("+1h")
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let ahead = self.until(cluster, |ahead| ahead + TOLERANCE >= JUMP).await?;
        ensure!(ahead + TOLERANCE >= JUMP, "the node's clock is ahead by {ahead:?} only");
        Ok(format!("the node says a time that is {} s ahead", ahead.as_secs()))
    }

    async fn last(&mut self, _: &mut Cluster, time: Duration) -> anyhow::Result<()> {
        sleep(time / 2).await;
        self.set("+0")?;
        sleep(time / 2).await;
        Ok(())
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let node = &mut cluster.nodes[self.node];
        node.environment.clear();
        node.stop().await?;
        node.start()?;
        cluster.until_healthy().await
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let ahead = self.until(cluster, |ahead| ahead <= TOLERANCE).await?;
        ensure!(ahead <= TOLERANCE, "the node's clock is still ahead by {ahead:?}");
        Ok(())
    }
}
