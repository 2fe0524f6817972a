//! What readers may have seen of this node before it started, so that a restart never shows them less.

use std::time::Duration;

use tokio::time::Instant;

/// How long a node that starts waits for a leader to say what became of the end of its log: about as long as nodes that all start
/// at once take to elect one.
const LEADER_PATIENCE: Duration = Duration::from_secs(2);

/// The end of the log as it was at the start.
#[derive(Debug)]
pub(crate) struct ServedBefore {
    /// Newest entry that was known to be committed.
    committed: u64,
    /// Newest entry. That it is committed may have been known too, and not been written down when the node died.
    last: u64,
    began: Instant,
}

impl ServedBefore {
    /// Of a log as it was opened. To be made when Raft runs: no leader can be heard before.
    pub(crate) fn new(committed: Option<u64>, last: Option<u64>) -> Self {
        Self { committed: committed.unwrap_or(0), last: last.unwrap_or(0), began: Instant::now() }
    }

    /// The entry up to which more must be applied before anybody is served. `None` when that is done.
    pub(crate) fn missing(&self, applied: u64) -> Option<u64> {
        // Before the first entry there is nothing to serve.
        if applied >= self.last.max(1) {
            return None;
        }
        let alone = self.began.elapsed() >= LEADER_PATIENCE;
        let target = if alone { self.committed } else { self.last }.max(1);
        (applied < target).then_some(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_end_of_the_log_is_waited_for_but_not_for_ever() {
        let (empty, log) = (ServedBefore::new(None, None), ServedBefore::new(Some(7), Some(9)));
        let missing = |applied| (empty.missing(applied), log.missing(applied));
        assert_eq!(
            [0, 7, 9, 10].map(missing),
            [(Some(1), Some(9)), (None, Some(9)), (None, None), (None, None)]
        );
        tokio::time::advance(LEADER_PATIENCE).await;
        assert_eq!([0, 6, 7].map(missing), [(Some(1), Some(7)), (None, Some(7)), (None, None)]);
    }
}
