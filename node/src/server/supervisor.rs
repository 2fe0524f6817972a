//! Supervises the long-lived tasks of the daemon.
//!
//! A task ends when [`Supervisor::stopping`] is cancelled. An essential task that ends earlier, fails or
//! panics stops the node. Tasks are not restarted, because only a process restart discards all bad state.

use std::error::Error;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use meridian_serve::observability::telemetry::with_causes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// The consequence of a task's unexpected end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// The process stops.
    Essential,
    /// The failure is logged.
    Dispensable,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{task}: {cause}")]
pub struct TaskError {
    pub task: &'static str,
    pub cause: String,
}

#[derive(Debug, Default)]
pub struct Supervisor {
    tasks: TaskTracker,
    stopping: CancellationToken,
    first_failure: watch::Sender<Option<TaskError>>,
    /// Names of the unfinished tasks.
    running: Arc<Mutex<Vec<&'static str>>>,
}

impl Supervisor {
    pub fn stopping(&self) -> &CancellationToken {
        &self.stopping
    }

    /// Starts a task on the current runtime.
    pub fn spawn<E: Error>(
        &self,
        name: &'static str,
        policy: Policy,
        task: impl Future<Output = Result<(), E>> + Send + 'static,
    ) {
        let stopping = self.stopping.clone();
        let first_failure = self.first_failure.clone();
        let running = self.running.clone();
        running.lock().push(name);
        self.tasks.spawn(async move {
            let ended = AssertUnwindSafe(task).catch_unwind().await;
            let mut names = running.lock();
            if let Some(index) = names.iter().position(|other| *other == name) {
                names.swap_remove(index);
            }
            drop(names);
            let cause = match ended {
                Ok(Ok(())) if stopping.is_cancelled() => return,
                Ok(Ok(())) => "ended unexpectedly".to_owned(),
                Ok(Err(error)) => with_causes(&error),
                Err(_) => "panicked; the log says where".to_owned(),
            };
            match policy {
                Policy::Dispensable => {
                    tracing::error!(task = name, cause, "a task failed; the node keeps running")
                }
                Policy::Essential => {
                    first_failure.send_if_modified(|first| {
                        let is_first = first.is_none();
                        first.get_or_insert(TaskError { task: name, cause });
                        is_first
                    });
                }
            }
        });
    }

    /// Waits for the first failure of an essential task.
    pub async fn failed(&self) -> TaskError {
        let mut failures = self.first_failure.subscribe();
        match failures.wait_for(Option::is_some).await.map(|failure| failure.clone()) {
            Ok(Some(failure)) => failure,
            // Unreachable, because `self` owns the sender.
            _ => std::future::pending().await,
        }
    }

    /// Cancels all tasks and waits up to `timeout`. Logs the names of tasks that are still running.
    pub async fn stop(&self, timeout: Duration) {
        self.stopping.cancel();
        self.tasks.close();
        if tokio::time::timeout(timeout, self.tasks.wait()).await.is_err() {
            tracing::warn!(tasks = ?*self.running.lock(), "left behind: they did not end in time");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    const LONG: Duration = Duration::from_secs(10);

    async fn outcome(
        policy: Policy,
        task: impl Future<Output = io::Result<()>> + Send + 'static,
    ) -> Option<String> {
        let supervisor = Supervisor::default();
        supervisor.spawn("it", policy, task);
        supervisor.tasks.close();
        supervisor.tasks.wait().await;
        supervisor.failed().now_or_never().map(|failure| failure.to_string())
    }

    #[tokio::test]
    async fn only_essential_task_failure_stops_node() {
        use Policy::{Dispensable, Essential};
        let fails = || async { Err(io::Error::other("no disk")) };
        let ends = || async { Ok(()) };
        let panics = || async { panic!("oh") };
        assert_eq!(outcome(Essential, fails()).await.as_deref(), Some("it: no disk"));
        assert_eq!(outcome(Essential, ends()).await.as_deref(), Some("it: ended unexpectedly"));
        assert_eq!(outcome(Essential, panics()).await.as_deref(), Some("it: panicked; the log says where"));
        assert_eq!(outcome(Dispensable, fails()).await, None);
        assert_eq!(outcome(Dispensable, ends()).await, None);
        assert_eq!(outcome(Dispensable, panics()).await, None);
    }

    #[tokio::test]
    async fn supervisor_keeps_first_failure() {
        let supervisor = Supervisor::default();
        supervisor.spawn("first", Policy::Essential, async { Err(io::Error::other("a")) });
        assert_eq!(supervisor.failed().await.task, "first");
        supervisor.spawn("second", Policy::Essential, async { Err(io::Error::other("b")) });
        supervisor.stop(LONG).await;
        assert_eq!(supervisor.failed().await.task, "first");
    }

    #[tokio::test]
    async fn cancelled_task_is_not_a_failure() {
        let supervisor = Supervisor::default();
        let stopping = supervisor.stopping().clone();
        supervisor.spawn("polite", Policy::Essential, async move {
            stopping.cancelled().await;
            Ok::<(), io::Error>(())
        });
        supervisor.stop(LONG).await;
        assert!(supervisor.failed().now_or_never().is_none());
        assert!(supervisor.running.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn stop_times_out_on_hanging_task() {
        let supervisor = Supervisor::default();
        supervisor.spawn("stubborn", Policy::Essential, std::future::pending::<io::Result<()>>());
        supervisor.stop(LONG).await;
        assert_eq!(*supervisor.running.lock(), ["stubborn"]);
    }
}
