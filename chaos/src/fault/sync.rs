//! Makes a node's syncs slow or fail, by strace's fault injection. The node must recover by itself.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cluster::Cluster;

/// A node syncs several times a second while there are publishes, and at least once for the tick.
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(super) enum SyncFault {
    Slow { delay_ms: u32 },
    Fail,
}

pub(super) struct FaultySyncs {
    node: usize,
    fault: SyncFault,
    /// The output of strace.
    log: PathBuf,
    strace: Option<Child>,
}

impl FaultySyncs {
    pub(super) fn new(cluster: &Cluster, node: usize, fault: SyncFault) -> Self {
        Self {
            node,
            fault,
            log: cluster.files.join(format!("{}.syncs", cluster.nodes[node].name)),
            strace: None,
        }
    }

    /// Counts the injections so far.
    fn affected(&self) -> usize {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        text.lines().filter(|line| line.contains("(DELAYED)") || line.contains("(INJECTED)")).count()
    }
}

impl Fault for FaultySyncs {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let fault = match self.fault {
            SyncFault::Slow { delay_ms } => &format!("inject=fsync,fdatasync:delay_enter={delay_ms}000"),
            SyncFault::Fail => "inject=fsync,fdatasync:error=EIO",
        };
        let _ = fs::remove_file(&self.log);
        let strace = Command::new("strace")
            .args(["-f", "-e", "trace=fsync,fdatasync", "-e", fault, "-o"])
            .arg(&self.log)
            .arg("-p")
            .arg(cluster.pid(self.node)?.to_string())
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        self.strace = Some(strace.context("cannot start strace")?);
        Ok(())
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        let deadline = Instant::now() + PROOF_TIMEOUT;
        while self.affected() == 0 && Instant::now() < deadline {
            sleep(Duration::from_millis(20)).await;
        }
        let affected = self.affected();
        ensure!(affected > 0, "the node did not sync within {PROOF_TIMEOUT:?}");
        Ok(match self.fault {
            SyncFault::Slow { delay_ms } => format!("{affected} syncs took {delay_ms} ms more already"),
            SyncFault::Fail => format!("{affected} syncs failed with EIO already"),
        })
    }

    async fn heal(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        if let Some(mut strace) = self.strace.take() {
            // SIGTERM makes strace detach. It has already exited if the node has.
            if let Some(pid) = strace.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?)) {
                let _ = kill_process(pid, Signal::TERM);
            }
            strace.wait().await?;
        }
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let status = fs::read_to_string(format!("/proc/{}/status", cluster.pid(self.node)?))?;
        ensure!(status.lines().any(|line| line == "TracerPid:\t0"), "strace still holds the node");
        cluster.until_it_writes(self.node).await
    }
}
