//! Makes a node's syncs slow or fail, by strace's fault injection. After a failed sync the node may exit, and
//! is then restarted.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use super::Fault;
use crate::cluster::Rig;

/// A node syncs several times a second while there are publishes, and at least once for the tick.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub(super) enum Harm {
    Slow,
    Fail,
}

pub(super) struct Syncs {
    node: usize,
    harm: Harm,
    /// The output of strace.
    log: PathBuf,
    strace: Option<Child>,
}

impl Syncs {
    pub(super) fn new(rig: &Rig, node: usize, harm: Harm) -> Self {
        Self { node, harm, log: rig.files.join(format!("{}.syncs", rig.nodes[node].name)), strace: None }
    }

    /// Counts the injections so far.
    fn harmed(&self) -> usize {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        text.lines().filter(|line| line.contains("(DELAYED)") || line.contains("(INJECTED)")).count()
    }
}

impl Fault for Syncs {
    async fn install(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let harm = match self.harm {
            Harm::Slow => "inject=fsync,fdatasync:delay_enter=300000",
            Harm::Fail => "inject=fsync,fdatasync:error=EIO",
        };
        let _ = fs::remove_file(&self.log);
        let strace = Command::new("strace")
            .args(["-f", "-e", "trace=fsync,fdatasync", "-e", harm, "-o"])
            .arg(&self.log)
            .arg("-p")
            .arg(rig.pid(self.node)?.to_string())
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        self.strace = Some(strace.context("cannot start strace")?);
        Ok(())
    }

    async fn prove(&mut self, _: &mut Rig) -> anyhow::Result<String> {
        let deadline = Instant::now() + PATIENCE;
        while self.harmed() == 0 && Instant::now() < deadline {
            sleep(Duration::from_millis(20)).await;
        }
        let harmed = self.harmed();
        ensure!(harmed > 0, "the node did not sync within {PATIENCE:?}");
        Ok(match self.harm {
            Harm::Slow => format!("{harmed} syncs took 300 ms more already"),
            Harm::Fail => format!("{harmed} syncs failed with EIO already"),
        })
    }

    async fn heal(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        if let Some(mut strace) = self.strace.take() {
            // SIGTERM makes strace detach. It has already exited if the node has.
            if let Some(pid) = strace.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?)) {
                let _ = kill_process(pid, Signal::TERM);
            }
            strace.wait().await?;
        }
        rig.recover(self.node).await
    }

    async fn prove_healed(&mut self, rig: &mut Rig) -> anyhow::Result<()> {
        let status = fs::read_to_string(format!("/proc/{}/status", rig.pid(self.node)?))?;
        ensure!(status.lines().any(|line| line == "TracerPid:\t0"), "strace still holds the node");
        Ok(())
    }
}
