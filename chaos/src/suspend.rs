//! Suspends and resumes a process.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends SIGSTOP and waits until no thread runs. A system call in progress may still complete in the kernel,
/// but the process does not see its result.
pub(crate) async fn begin(pid: u32) -> anyhow::Result<()> {
    signal(pid, Signal::STOP)?;
    let deadline = Instant::now() + STOP_TIMEOUT;
    while !is_suspended(pid)? {
        ensure!(Instant::now() < deadline, "process {pid} does not stop");
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

pub(crate) fn end(pid: u32) -> anyhow::Result<()> {
    signal(pid, Signal::CONT)
}

/// A thread that waits for the disk counts as stopped, because it stops when that wait ends.
pub(crate) fn is_suspended(pid: u32) -> anyhow::Result<bool> {
    let mut states = Vec::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may have exited since the listing.
        if let Ok(stat) = fs::read_to_string(thread?.path().join("stat")) {
            // The state follows the name, which may contain any character.
            let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
            states.push(state.context("a thread has a state")?);
        }
    }
    Ok(states.contains(&'T') && states.iter().all(|state| matches!(state, 'T' | 'D')))
}

fn signal(pid: u32, signal: Signal) -> anyhow::Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).context("a process has a number")?;
    kill_process(pid, signal).context("cannot send a signal")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn busy_process_suspends_and_resumes() {
        let mut busy = tokio::process::Command::new("sh");
        let busy = busy.args(["-c", "while :; do :; done"]).kill_on_drop(true).spawn().unwrap();
        let pid = busy.id().unwrap();
        assert!(!is_suspended(pid).unwrap());
        begin(pid).await.unwrap();
        assert!(is_suspended(pid).unwrap());
        end(pid).unwrap();
        let deadline = Instant::now() + STOP_TIMEOUT;
        while is_suspended(pid).unwrap() {
            assert!(Instant::now() < deadline);
            sleep(Duration::from_millis(1)).await;
        }
    }
}
