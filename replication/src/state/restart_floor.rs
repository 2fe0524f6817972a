//! Keeps a restarted node from serving an older state than it served before.

use std::time::Duration;

use tokio::time::Instant;

/// How long a starting node waits for a leader to commit the end of its log. Nodes that start together elect
/// one in about that time.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// The end of the log as it was at the start.
#[derive(Debug)]
pub(crate) struct RestartFloor {
    /// Newest entry that was known to be committed.
    committed: u64,
    /// Newest entry. The node may have applied it and died before it wrote the commit index.
    last: u64,
    began: Instant,
}

impl RestartFloor {
    /// Call this once Raft runs, because the timeout starts here.
    pub(crate) fn new(committed: Option<u64>, last: Option<u64>) -> Self {
        Self { committed: committed.unwrap_or(0), last: last.unwrap_or(0), began: Instant::now() }
    }

    /// The index that must be applied before clients are served. `None` once it is.
    pub(crate) fn missing(&self, applied: u64) -> Option<u64> {
        // Before the first entry there is nothing to serve.
        if applied >= self.last.max(1) {
            return None;
        }
        let alone = self.began.elapsed() >= LEADER_TIMEOUT;
        let target = if alone { self.committed } else { self.last }.max(1);
        (applied < target).then_some(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn uncommitted_tail_is_awaited_until_the_timeout() {
        let (empty, log) = (RestartFloor::new(None, None), RestartFloor::new(Some(7), Some(9)));
        let missing = |applied| (empty.missing(applied), log.missing(applied));
        assert_eq!(
            [0, 7, 9, 10].map(missing),
            [(Some(1), Some(9)), (None, Some(9)), (None, None), (None, None)]
        );
        tokio::time::advance(LEADER_TIMEOUT).await;
        assert_eq!([0, 6, 7].map(missing), [(Some(1), Some(7)), (None, Some(7)), (None, None)]);
    }
}
