//! Reports a follower that lacks log entries which it has acknowledged. openraft sends them again, and tells no caller.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The heartbeats and the appends may each find the same loss, and more than once.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The follower is refilled within seconds, so the report must last until an operator looks.
const REPORT_TIME: Duration = Duration::from_secs(24 * 3_600);

#[derive(Debug)]
pub(super) struct ReversionLog {
    node_id: u64,
    logged_at: Mutex<Option<Instant>>,
}

impl ReversionLog {
    pub(super) fn new(node_id: u64) -> Self {
        Self { node_id, logged_at: Mutex::default() }
    }

    pub(super) fn is_recent(&self) -> bool {
        self.logged_at.lock().is_some_and(|at| at.elapsed() < REPORT_TIME)
    }

    pub(super) fn note(&self, lost_index: u64) {
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::error!(
                lost_index,
                "the log of node {} has gone back, so the leader sends the entries again: never start a node from a copy \
                 of its disk, and replace a disk that loses synced writes",
                self.node_id
            );
        }
    }
}
