//! Makes a leader hand over when its majority answers too late to keep its lease.
//!
//! openraft refuses changes without a lease, and relies on the followers' election. But an answer that comes just
//! within the lease renews it for a moment, and the messages of that moment keep the followers from campaigning.
//! Such a leader stays, and refuses most changes, for as long as its links are slow.

use std::sync::Arc;

use super::{Coordinator, placement};
use crate::raft::quorum_age;
use crate::time::ticker;

/// One late answer may be a pause. A leader that is cut off gets none, and must not hand over, because its successor
/// would raise the term in the minority.
const LATE_ANSWERS: u32 = 2;

/// A leader holds its lease if so many looks in a row find it. A slow leader has it for a single look at times.
const HELD_LOOKS: u32 = 3;

/// More than this explains late answers, because heartbeats queue behind it. A successor would meet the same.
const MAX_UNCOMMITTED_BYTES: u64 = 64 << 10;

/// What a leader finds once a heartbeat.
#[derive(Clone, Copy)]
struct Look {
    has_lease: bool,
    /// A majority has answered since the look before.
    is_answered: bool,
}

/// What the looks of one term have shown.
#[derive(Default)]
struct Tenure {
    term: u64,
    held_looks: u32,
    /// Since the leader last held its lease. `None` if it never has: such a leader stays, because all links may be
    /// slow, and then each election fails too.
    late_answers: Option<u32>,
}

impl Tenure {
    fn is_slow_after(&mut self, look: Look) -> bool {
        self.held_looks = if look.has_lease { self.held_looks.saturating_add(1) } else { 0 };
        if self.held_looks >= HELD_LOOKS {
            self.late_answers = Some(0);
        }
        let Some(late_answers) = &mut self.late_answers else { return false };
        let is_late = look.is_answered && !look.has_lease;
        *late_answers = late_answers.saturating_add(is_late.into());
        is_late && *late_answers >= LATE_ANSWERS
    }
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let lease = cluster.raft.lease();
    let mut interval = ticker(cluster.raft.heartbeat_interval);
    let mut tenure = Tenure::default();
    let mut last_answered = None;
    loop {
        interval.tick().await;
        let look = cluster.raft.with_metrics(|metrics| {
            if metrics.current_term != tenure.term {
                tenure = Tenure { term: metrics.current_term, ..Tenure::default() };
            }
            let has_lease = quorum_age(metrics)? < lease;
            let answered = metrics.last_quorum_acked;
            Some(Look { has_lease, is_answered: std::mem::replace(&mut last_answered, answered) != answered })
        });
        let is_slow = look.is_some_and(|look| tenure.is_slow_after(look));
        if is_slow && hand_over(&cluster).await.is_some() {
            tenure.late_answers = None;
        }
    }
}

/// Skips the probe of an ordinary transfer, because it would be late too. If the successor does not take over, the
/// followers elect one, because this node sends no more heartbeats.
async fn hand_over(cluster: &Coordinator) -> Option<()> {
    if cluster.log.bytes_since(cluster.raft.committed_index()) > MAX_UNCOMMITTED_BYTES {
        return None;
    }
    let view = cluster.catalog.view();
    let to = placement::successors(cluster.raft.id, &cluster.roster(), view.directory.fleet()).next()?;
    tracing::warn!(
        to,
        "handing leadership over, because the voters answer this node too late: check its network"
    );
    cluster.raft.engine().ok()?.trigger().transfer_leader(to).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A look finds the lease (`h`), a late answer (`l`), or no lease and no answer (`.`).
    #[test]
    fn only_repeated_late_answers_after_a_good_start_are_slow() {
        for (looks, expected) in [
            ("hhhll", true),
            ("hhh.l..l", true),
            ("hhhlh..l", true),
            ("hhhlhhhl", false),
            ("hhhl..........", false),
            ("lllhhlhhllll", false),
        ] {
            let mut tenure = Tenure::default();
            let mut is_slow = false;
            for look in looks.chars() {
                is_slow |= tenure.is_slow_after(Look { has_lease: look == 'h', is_answered: look != '.' });
            }
            assert_eq!(is_slow, expected, "{looks}");
        }
    }
}
