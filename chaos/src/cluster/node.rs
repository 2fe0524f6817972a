//! One node process. It never outlives the harness, and its output goes to a log file.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use meridian_client::{Client, Endpoint};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use super::config::GRPC_PORT;
use crate::network::Host;
use crate::tool;

/// Debug builds on a busy machine take seconds.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(60);

/// Exceeds the sum of the timeouts of a graceful shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

const LOG_TAIL_CHARACTERS: usize = 1_500;

pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) grpc: Endpoint,
    /// The command prefix that enters the node's network namespace.
    launcher: Vec<OsString>,
    /// Applies from the next start, as does `binary`.
    pub(crate) environment: Vec<(OsString, OsString)>,
    pub(crate) binary: PathBuf,
    config: PathBuf,
    log: PathBuf,
    child: Option<Child>,
}

/// A node crashed, or failed to stop cleanly.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{node} {how}; its log ends with:\n{log_tail}")]
pub(crate) struct NodeExitError {
    node: String,
    how: String,
    log_tail: String,
}

impl Node {
    /// Writes the configuration into `files`, without starting the node.
    pub(crate) fn new(
        id: u64,
        host: &Host,
        scheme: &str,
        binary: &Path,
        files: &Path,
        text: &str,
    ) -> anyhow::Result<Self> {
        let name = host.name.clone();
        let config = files.join(format!("{name}.toml"));
        let log = files.join(format!("{name}.log"));
        // Truncates the log of an earlier run.
        for (path, text) in [(&config, text), (&log, "")] {
            fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(Self {
            id,
            grpc: format!("{scheme}://{}", host.at(GRPC_PORT)).parse()?,
            launcher: host.launcher(),
            environment: Vec::new(),
            binary: binary.to_owned(),
            config,
            log,
            name,
            child: None,
        })
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Sends SIGKILL and waits for the exit, unless the node is down.
    pub(crate) async fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill().await.with_context(|| format!("cannot kill {}", self.name))?;
        }
        Ok(())
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub(crate) async fn stop(&mut self) -> anyhow::Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        let pid = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let pid = pid.with_context(|| format!("{} has ended", self.name))?;
        kill_process(pid, Signal::TERM).with_context(|| format!("cannot stop {}", self.name))?;
        let Ok(status) = timeout(STOP_TIMEOUT, child.wait()).await else {
            return Err(self.exit_error(format!("did not stop within {STOP_TIMEOUT:?}")).into());
        };
        let status = status?;
        if !status.success() {
            return Err(self.exit_error(format!("stopped with {status}")).into());
        }
        Ok(())
    }

    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        let mut words = self.launcher.iter().map(OsString::as_os_str).chain([self.binary.as_os_str()]);
        let mut command = tool::without_own_variables(words.next().expect("the daemon is one of them"));
        command.args(words).arg("serve").arg("--config").arg(&self.config).arg("--until-stdin-closes");
        let child = command
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {}", self.binary.display()))?;
        self.child = Some(child);
        Ok(())
    }

    /// `client` must have only this node as its endpoint.
    pub(crate) async fn until_healthy(&mut self, client: &Client) -> anyhow::Result<()> {
        self.until_past(client, 0).await.map(drop)
    }

    /// Waits for a further applied entry, because a node notices a bad disk only when it writes.
    pub(crate) async fn until_it_writes(&mut self, client: &Client) -> anyhow::Result<()> {
        let index = self.until_past(client, 0).await?;
        self.until_past(client, index).await.map(drop)
    }

    /// Waits until the node is healthy and has applied more than `index`. Returns the applied index.
    async fn until_past(&mut self, client: &Client, index: u64) -> anyhow::Result<u64> {
        let deadline = Instant::now() + HEALTHY_TIMEOUT;
        let mut problem = "it did not answer".to_owned();
        while Instant::now() < deadline {
            self.check_alive()?;
            match client.cluster_status().await {
                Err(error) => problem = error.to_string(),
                Ok(status) => match status.nodes.into_iter().find(|node| node.id == self.id) {
                    Some(node) if node.healthy && node.applied_index > index => {
                        return Ok(node.applied_index);
                    }
                    Some(node) if node.healthy => problem = "it applies nothing more".to_owned(),
                    Some(node) => problem = node.problem,
                    None => problem = "it does not know itself".to_owned(),
                },
            }
            sleep(POLL_INTERVAL).await;
        }
        bail!("{} was not healthy after {HEALTHY_TIMEOUT:?}: {problem}\n{}", self.name, self.log_tail())
    }

    /// Returns the exit status if the node exited by itself, and marks it as down.
    pub(crate) fn ended(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let status = match &mut self.child {
            Some(child) => child.try_wait()?,
            None => None,
        };
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// Fails if the node exited by itself.
    pub(crate) fn check_alive(&mut self) -> anyhow::Result<()> {
        match self.ended()? {
            Some(status) => Err(self.exit_error(format!("ended by itself ({status})")).into()),
            None => Ok(()),
        }
    }

    /// Fails if the node has panicked. It survives a panic of Raft, so only its log shows one.
    pub(crate) fn check_no_panic(&self) -> anyhow::Result<()> {
        let log = fs::read(&self.log).with_context(|| format!("cannot read {}", self.log.display()))?;
        match String::from_utf8_lossy(&log).lines().find(|line| line.contains("panicked")) {
            Some(line) => bail!("{}: {line}", self.name),
            None => Ok(()),
        }
    }

    fn exit_error(&self, how: String) -> NodeExitError {
        NodeExitError { node: self.name.clone(), how, log_tail: self.log_tail() }
    }

    fn log_tail(&self) -> String {
        let text = fs::read(&self.log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let text = text.unwrap_or_else(|error| format!("{}: {error}", self.log.display()));
        let skipped = text.chars().count().saturating_sub(LOG_TAIL_CHARACTERS);
        text.chars().skip(skipped).collect()
    }
}
