//! The wall clock of a node jumps ahead by an hour, and back. Its stopwatches run on.
//!
//! The node is restarted before, with a library that shows it another time, and after, without it. What tells its time is the
//! date of an answer, which stands still after a jump back until the old time comes again: so the second restart is what
//! shows that the clock is right.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::admin;
use crate::cluster::config::ADMIN_PORT;
use crate::facility;
use crate::rig::Rig;

const JUMP: Duration = Duration::from_secs(3_600);

/// Between two looks at clocks, and for what HTTP rounds.
const TOLERANCE: Duration = Duration::from_secs(5);

pub(super) struct ClockJump {
    node: usize,
    /// Holds how far the clock is off.
    offset: PathBuf,
}

impl ClockJump {
    pub(super) fn new(rig: &Rig, node: usize) -> Self {
        Self { node, offset: rig.files.join(format!("{}.clock", rig.nodes[node].name)) }
    }

    fn set(&self, offset: &str) -> anyhow::Result<()> {
        // Replaced at once: a node may look at any moment.
        let next = self.offset.with_extension("next");
        fs::write(&next, offset).and_then(|()| fs::rename(&next, &self.offset)).context("cannot set a clock")
    }

    /// How far the node's clock is ahead, by its own word; once that is as wanted, or after a while.
    async fn until(&self, rig: &Rig, is_wanted: impl Fn(Duration) -> bool) -> anyhow::Result<Duration> {
        let address = rig.address(self.node, ADMIN_PORT);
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
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.set("+0")?;
        let node = &mut rig.nodes[self.node];
        node.environment = vec![
            ("LD_PRELOAD".into(), facility::faketime()?.into()),
            ("FAKETIME_TIMESTAMP_FILE".into(), self.offset.clone().into()),
            ("FAKETIME_NO_CACHE".into(), "1".into()),
            // A stopwatch is no clock.
            ("FAKETIME_DONT_FAKE_MONOTONIC".into(), "1".into()),
        ];
        node.stop().await?;
        node.start()?;
        rig.until_healthy().await?;
        self.set("+1h")
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let ahead = self.until(rig, |ahead| ahead + TOLERANCE >= JUMP).await?;
        ensure!(ahead + TOLERANCE >= JUMP, "the node's clock is ahead by {ahead:?} only");
        Ok(format!("the node says a time that is {} s ahead", ahead.as_secs()))
    }

    async fn last(&mut self, _: &mut Rig, time: Duration) -> anyhow::Result<()> {
        sleep(time / 2).await;
        self.set("+0")?;
        sleep(time / 2).await;
        Ok(())
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let node = &mut rig.nodes[self.node];
        node.environment.clear();
        node.stop().await?;
        node.start()?;
        rig.until_healthy().await
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let ahead = self.until(rig, |ahead| ahead <= TOLERANCE).await?;
        ensure!(ahead <= TOLERANCE, "the node's clock is still ahead by {ahead:?}");
        Ok(())
    }
}
