//! The child processes of a development cluster, one `meridian serve` per region.
//!
//! A child stops when its stdin pipe closes, so it cannot outlive this process even after a SIGKILL.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use meridian_model::ids::Name;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::data_dir::{DataDir, SPARE_NAME};

/// A node needs about five seconds to hand over leadership and close its files.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The variables that reach the nodes. A busy machine needs slower timers, or it never elects a leader.
const INHERITED_PREFIXES: [&str; 3] = ["MERIDIAN_RAFT__", "MERIDIAN_LIMITS__", "MERIDIAN_FRESHNESS__"];

const LOG_TAIL_BYTES: u64 = 2_000;

/// The id of a running process, or how it exited.
pub(super) type Process = Result<u32, ExitStatus>;

pub(super) struct Nodes(Vec<Node>);

struct Node {
    region: Name,
    config: PathBuf,
    child: Child,
    process: Process,
}

impl Nodes {
    /// Writes all configurations and starts the nodes. A failure kills the nodes started so far.
    pub(super) fn start(dir: &DataDir) -> anyhow::Result<Self> {
        let mut nodes = Vec::new();
        for site in &dir.sites {
            nodes.push(Node::start(&site.region, dir.write_config(site, site.region.as_str())?)?);
        }
        dir.write_config(&dir.spare, SPARE_NAME)?;
        Ok(Self(nodes))
    }

    /// Waits until a child exits, and returns an error with the end of its log.
    pub(super) async fn first_exit(&mut self) -> anyhow::Error {
        loop {
            self.reap();
            for Node { region, config, process, .. } in &self.0 {
                let Err(status) = process else { continue };
                let end = log_tail(&config.with_extension("log"));
                let end = end.unwrap_or_else(|error| format!("cannot read it: {error}"));
                return anyhow::anyhow!(
                    "{region} stopped while starting ({status}); its log ends with:\n{end}"
                );
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) fn reap(&mut self) {
        for node in &mut self.0 {
            if let Ok(Some(status)) = node.child.try_wait() {
                node.process = Err(status);
            }
        }
    }

    pub(super) fn restart_exited(&mut self) -> anyhow::Result<()> {
        for node in self.0.iter_mut().filter(|node| node.process.is_err()) {
            *node = Node::start(&node.region, node.config.clone())?;
        }
        Ok(())
    }

    /// In the order of the regions, as of the last [`Nodes::reap`].
    pub(super) fn processes(&self) -> Vec<Process> {
        self.0.iter().map(|node| node.process).collect()
    }

    /// Sends SIGTERM to all children, and kills any that runs past the timeout.
    pub(super) async fn stop(self) {
        join_all(self.0.into_iter().map(Node::stop)).await;
    }
}

impl Node {
    fn start(region: &Name, config: PathBuf) -> anyhow::Result<Self> {
        let child = spawn(&config).with_context(|| format!("cannot start {region}"))?;
        let pid = child.id().expect("the child has not been waited for");
        Ok(Self { region: region.clone(), config, child, process: Ok(pid) })
    }

    async fn stop(mut self) {
        // A reaped child has no id, so the signal cannot reach another process.
        if let Some(pid) = self.child.id().and_then(|pid| Pid::from_raw(pid.try_into().ok()?)) {
            let _ = kill_process(pid, Signal::TERM);
        }
        if timeout(STOP_TIMEOUT, self.child.wait()).await.is_err() {
            let _ = self.child.kill().await;
        }
    }
}

fn spawn(config: &Path) -> io::Result<Child> {
    let log = OpenOptions::new().create(true).append(true).open(config.with_extension("log"))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("serve").arg("--config").arg(config).arg("--until-stdin-closes");
    // The user's other variables would override the generated configuration.
    for (name, _) in std::env::vars_os() {
        let starts_with = |prefix: &str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
        if starts_with("MERIDIAN_") && !INHERITED_PREFIXES.into_iter().any(starts_with) {
            command.env_remove(name);
        }
    }
    command
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        // Keeps Ctrl-C from the children, because this process stops them itself.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
}

fn log_tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    // The first line is whole only if the file begins with it.
    let whole =
        if length > LOG_TAIL_BYTES { text.split_once('\n').map_or("", |(_, rest)| rest) } else { &text };
    Ok(whole.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn log_tail_starts_with_whole_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let check = |log: &str, tail: &str| {
            std::fs::write(file.path(), log).unwrap();
            assert_eq!(log_tail(file.path()).unwrap(), tail);
        };
        check("", "");
        check("one\ntwo\n", "one\ntwo");
        let long = "x".repeat(3_000);
        check(&format!("{long}\nlast words\n"), "last words");
    }
}
