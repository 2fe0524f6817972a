//! One node: a process of the release binary that is started, stopped, killed and started again.
//!
//! Guarantees: the process does not outlive this one; what it prints is kept in its log.

use std::ffi::OsString;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use meridian_client::{Client, Endpoint};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::config::GRPC_PORT;
use crate::network::Place;

/// A node that has not become healthy after so long never will: debug builds on busy machines take seconds.
const HEALTHY_TIMEOUT: Duration = Duration::from_secs(60);

/// A node that is asked to stop hands over, ends its streams and finishes requests: all bounded, together by less.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How much of a log is shown when its node died.
const LOG_TAIL_CHARACTERS: usize = 1_500;

/// What stays the same over the lives of a node, and its present life.
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) grpc: Endpoint,
    /// A program that starts the daemon in its own place, with its arguments; empty where none is needed.
    launcher: Vec<OsString>,
    /// Variables of the next life.
    pub(crate) environment: Vec<(OsString, OsString)>,
    /// The daemon of the next life.
    pub(crate) binary: PathBuf,
    config: PathBuf,
    log: PathBuf,
    child: Option<Child>,
}

/// A node ended by itself, or did not end well when it was asked to.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{node} {how}; its log ends with:\n{last_words}")]
pub(crate) struct Ended {
    node: String,
    how: String,
    last_words: String,
}

impl Node {
    /// A node that is down, with this text for a configuration. Its files go to `files`.
    pub(crate) fn new(
        id: u64,
        place: &Place,
        binary: &Path,
        files: &Path,
        text: &str,
    ) -> anyhow::Result<Self> {
        let name = place.name.clone();
        let config = files.join(format!("{name}.toml"));
        let log = files.join(format!("{name}.log"));
        // Empty: an earlier run may have left one here.
        for (path, text) in [(&config, text), (&log, "")] {
            fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(Self {
            id,
            grpc: format!("http://{}", place.at(GRPC_PORT)).parse()?,
            launcher: place.launcher(),
            environment: Vec::new(),
            binary: binary.to_owned(),
            config,
            log,
            name,
            child: None,
        })
    }

    /// The process of its present life.
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Ends it with SIGKILL, and returns when it is gone. Does nothing to a node that is down.
    pub(crate) async fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill().await.with_context(|| format!("cannot kill {}", self.name))?;
        }
        Ok(())
    }

    /// Ends it with SIGTERM, and returns when it is gone. Fails if it does not end well.
    pub(crate) async fn stop(&mut self) -> anyhow::Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        let pid = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let pid = pid.with_context(|| format!("{} has ended", self.name))?;
        kill_process(pid, Signal::TERM).with_context(|| format!("cannot stop {}", self.name))?;
        let Ok(status) = timeout(STOP_TIMEOUT, child.wait()).await else {
            return Err(self.has_ended(format!("did not stop within {STOP_TIMEOUT:?}")).into());
        };
        let status = status?;
        if !status.success() {
            return Err(self.has_ended(format!("stopped with {status}")).into());
        }
        Ok(())
    }

    /// Starts its next life.
    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        let mut words = self.launcher.iter().map(OsString::as_os_str).chain([self.binary.as_os_str()]);
        let mut command = Command::new(words.next().expect("the daemon is one of them"));
        command.args(words).arg("serve").arg("--config").arg(&self.config).arg("--until-stdin-closes");
        // Variables of whoever runs this would override the configuration.
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"MERIDIAN_"))
        {
            command.env_remove(name);
        }
        let child = command
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", self.binary.display()))?;
        self.child = Some(child);
        Ok(())
    }

    /// Waits until it says of itself that it is healthy, asked through a client of it alone.
    pub(crate) async fn until_healthy(&mut self, client: &Client) -> anyhow::Result<()> {
        self.until_past(client, 0).await.map(drop)
    }

    /// The same, and until it has written something since: a node finds out that it cannot when it tries.
    pub(crate) async fn until_it_writes(&mut self, client: &Client) -> anyhow::Result<()> {
        let index = self.until_past(client, 0).await?;
        self.until_past(client, index).await.map(drop)
    }

    /// Waits until it is healthy and has applied more than this. The answer is how far it is.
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

    /// How it ended, if it did so by itself since its start. From then on it is down, as if it had been killed.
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

    /// Fails if it ended and nobody killed it.
    pub(crate) fn check_alive(&mut self) -> anyhow::Result<()> {
        match self.ended()? {
            Some(status) => Err(self.has_ended(format!("ended by itself ({status})")).into()),
            None => Ok(()),
        }
    }

    fn has_ended(&self, how: String) -> Ended {
        Ended { node: self.name.clone(), how, last_words: self.log_tail() }
    }

    fn log_tail(&self) -> String {
        let text = fs::read(&self.log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let text = text.unwrap_or_else(|error| format!("{}: {error}", self.log.display()));
        let skipped = text.chars().count().saturating_sub(LOG_TAIL_CHARACTERS);
        text.chars().skip(skipped).collect()
    }
}
