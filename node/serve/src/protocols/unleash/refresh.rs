//! Decides when a stream sends all features again. An SDK that fails to apply an event keeps its id, and tells no node.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

/// Spreads a fleet's downloads. A stream looks at each heartbeat, so the features come within five minutes.
const DELAY_S: Range<u64> = 30..280;

#[derive(Default)]
pub(super) struct Refresh {
    due: Option<Instant>,
}

impl Refresh {
    /// Records that the SDK may have missed an event. Further events postpone nothing.
    pub(super) fn schedule(&mut self, now: Instant) {
        self.due.get_or_insert_with(|| now + Duration::from_secs(fastrand::u64(DELAY_S)));
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    pub(super) fn done(&mut self) {
        self.due = None;
    }
}
