//! Exhausts a node's file descriptors: it cannot accept connections, and keeps serving the open ones.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tokio::io;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cluster::Cluster;
use crate::cluster::config::{ADMIN_PORT, GRPC_PORT};

/// The idle connections use up these descriptors.
const SPARE_DESCRIPTORS: u64 = 8;

const IDLE_CONNECTIONS: usize = 24;

const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

const PROOF_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Descriptors {
    node: usize,
    limit: u64,
    before: Option<Rlimit>,
    idle: JoinSet<()>,
}

impl Descriptors {
    pub(super) fn new(node: usize) -> Self {
        Self { node, limit: 0, before: None, idle: JoinSet::new() }
    }

    /// Returns the previous limit.
    fn set(&self, cluster: &Cluster, limit: Rlimit) -> anyhow::Result<Rlimit> {
        let pid = i32::try_from(cluster.pid(self.node)?).ok().and_then(Pid::from_raw);
        prlimit(pid, Resource::Nofile, limit).context("cannot limit open files")
    }

    fn open(&self, cluster: &Cluster) -> anyhow::Result<u64> {
        let open = fs::read_dir(format!("/proc/{}/fd", cluster.pid(self.node)?))?.count();
        Ok(u64::try_from(open)?)
    }
}

/// The node closes a connection that sends no request, so a long fault needs new ones.
async fn stay_connected(address: SocketAddr) {
    loop {
        if let Ok(mut connection) = TcpStream::connect(address).await {
            let _ = io::copy(&mut connection, &mut io::sink()).await;
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

impl Fault for Descriptors {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.limit = self.open(cluster)? + SPARE_DESCRIPTORS;
        // Keeps the inherited hard limit, because raising it again may not be permitted.
        let limit = Rlimit { current: Some(self.limit), ..getrlimit(Resource::Nofile) };
        self.before = Some(self.set(cluster, limit)?);
        let address = cluster.address(self.node, GRPC_PORT);
        for _ in 0..IDLE_CONNECTIONS {
            self.idle.spawn(stay_connected(address));
        }
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let deadline = Instant::now() + PROOF_TIMEOUT;
        while self.open(cluster)? < self.limit && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await;
        }
        let open = self.open(cluster)?;
        ensure!(open >= self.limit, "{open} of {} descriptors are open", self.limit);
        Ok(format!("all {} descriptors are in use, and more connections wait", self.limit))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.idle.shutdown().await;
        if let Some(before) = self.before.take() {
            self.set(cluster, before)?;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let address = cluster.address(self.node, ADMIN_PORT);
        crate::admin::live_at(cluster, address).await?;
        Ok(())
    }
}
