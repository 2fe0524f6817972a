//! Keeps a late acknowledgement from renewing the lease of a deposed leader.
//!
//! openraft matches acknowledgements to appends by log id. An empty append has the log id of the append before
//! it, so it counts as answered even if the follower never got it. After a partition, old acknowledgements
//! would thus confirm the leadership as of now.
//!
//! Such an acknowledgement is withheld until the next one, unless it is recent. Withholding all of them would
//! delay commits by up to a round trip. Reads shorten the lease by the tolerated age.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The state of one append stream, whose follower answers each append in order. `M` is the matching log id.
pub(super) struct LateAcks<M> {
    tolerance: Duration,
    /// Bounded by the flow control of the stream.
    unanswered: VecDeque<Append>,
    withheld: Option<M>,
}

struct Append {
    sent_at: Instant,
    precedes_empty: bool,
}

impl<M: Ord + Copy> LateAcks<M> {
    pub(super) fn new(tolerance: Duration) -> Self {
        Self { tolerance, unanswered: VecDeque::new(), withheld: None }
    }

    /// Records an append of openraft, which counts it even if it is never sent.
    pub(super) fn issued(&mut self, is_empty: bool) {
        if let Some(last) = self.unanswered.back_mut() {
            last.precedes_empty |= is_empty;
        }
    }

    pub(super) fn sent(&mut self) {
        self.unanswered.push_back(Append { sent_at: Instant::now(), precedes_empty: false });
    }

    /// Returns what openraft may learn. A read barrier trusts no clock, so it tolerates no earlier append.
    pub(super) fn acknowledged(&mut self, matching: M, last_barrier: Option<Instant>) -> Option<M> {
        let is_late = self.unanswered.pop_front().is_some_and(|Append { sent_at, precedes_empty }| {
            precedes_empty && (sent_at.elapsed() > self.tolerance || Some(sent_at) <= last_barrier)
        });
        let earlier = self.withheld.take();
        let newest = earlier.max(Some(matching));
        if !is_late {
            return newest;
        }
        self.withheld = newest;
        // A lower id covers only appends from before the answered one.
        earlier.filter(|earlier| *earlier < matching)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An append is `e` with an entry, `c` for a commit notification, or `d` for one that is dropped.
    #[tokio::test(start_paused = true)]
    async fn acknowledgement_before_unanswered_empty_append_passes_only_if_recent() {
        for (appends, delay_ms, has_barrier, expected) in [
            ("ec", 100, false, &[Some(1), Some(1)][..]),
            ("ec", 101, false, &[None, Some(1)]),
            ("ec", 1, true, &[None, Some(1)]),
            ("ee", 101, true, &[Some(1), Some(2)]),
            ("ecc", 101, false, &[None, None, Some(1)]),
            ("edede", 101, false, &[None, Some(1), Some(3)]),
        ] {
            let (mut acks, mut last, mut answers) =
                (LateAcks::new(Duration::from_millis(100)), 0, Vec::new());
            for append in appends.chars() {
                acks.issued(append != 'e');
                last += u64::from(append == 'e');
                if append != 'd' {
                    acks.sent();
                    answers.push(last);
                }
            }
            tokio::time::advance(Duration::from_millis(delay_ms)).await;
            let barrier = has_barrier.then(Instant::now);
            let passed = Vec::from_iter(answers.into_iter().map(|last| acks.acknowledged(last, barrier)));
            assert_eq!(passed, expected, "{appends} after {delay_ms} ms");
        }
    }
}
