//! Exhausts a node's file descriptors: it cannot accept connections, and keeps serving the open ones.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cluster::Rig;
use crate::cluster::config::{ADMIN_PORT, GRPC_PORT};

/// The idle connections use up these descriptors.
const LEFT: u64 = 8;

const STRANGERS: usize = 24;

const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct Descriptors {
    node: usize,
    limit: u64,
    before: Option<Rlimit>,
    strangers: Vec<TcpStream>,
}

impl Descriptors {
    pub(super) fn new(node: usize) -> Self {
        Self { node, limit: 0, before: None, strangers: Vec::new() }
    }

    /// Returns the previous limit.
    fn set(&self, rig: &Rig, limit: Rlimit) -> anyhow::Result<Rlimit> {
        let pid = i32::try_from(rig.pid(self.node)?).ok().and_then(Pid::from_raw);
        prlimit(pid, Resource::Nofile, limit).context("cannot limit open files")
    }

    fn open(&self, rig: &Rig) -> anyhow::Result<u64> {
        let open = fs::read_dir(format!("/proc/{}/fd", rig.pid(self.node)?))?.count();
        Ok(u64::try_from(open)?)
    }
}

impl Fault for Descriptors {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.limit = self.open(rig)? + LEFT;
        // Keeps the inherited hard limit, because raising it again may not be permitted.
        let limit = Rlimit { current: Some(self.limit), ..getrlimit(Resource::Nofile) };
        self.before = Some(self.set(rig, limit)?);
        let address = rig.address(self.node, GRPC_PORT);
        for _ in 0..STRANGERS {
            self.strangers.push(TcpStream::connect(address).await.context("cannot connect to a node")?);
        }
        Ok(())
    }

    async fn prove(&mut self, rig: &mut Rig) -> anyhow::Result<String> {
        let deadline = Instant::now() + PATIENCE;
        while self.open(rig)? < self.limit && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
        let open = self.open(rig)?;
        ensure!(open >= self.limit, "{open} of {} descriptors are open", self.limit);
        Ok(format!("all {} descriptors are in use, and more connections wait", self.limit))
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        self.strangers.clear();
        if let Some(before) = self.before.take() {
            self.set(rig, before)?;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let address = rig.address(self.node, ADMIN_PORT);
        crate::admin::live_at(address).await?;
        Ok(())
    }
}
