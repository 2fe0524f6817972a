//! Piggybacks commit notifications on the next entries.
//!
//! openraft announces each commit at once in an empty append. During consecutive publishes that costs each
//! follower an extra message just when the next entry is due, so empty appends wait briefly.
//!
//! Dropping one is safe, because every append carries the commit index and acknowledgements are cumulative.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::types::TypeConfig;

/// The delay of a commit notification that no entries follow.
const MAX_DELAY: Duration = Duration::from_millis(1);

/// Drops each empty append that another append follows within [`MAX_DELAY`].
pub(super) fn piggyback_commits(
    requests: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> {
    stream::unfold(requests.fuse(), async |mut requests| {
        let mut request = requests.next().await?;
        let deadline = Instant::now() + MAX_DELAY;
        while request.entries.is_empty()
            && let Ok(Some(next)) = timeout_at(deadline, requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Entry, EntryPayload, LeaderId, LogId, Vote};

    /// Builds an append that either carries entry `last` or announces its commit.
    fn append(last: u64, carries: bool) -> AppendEntriesRequest<TypeConfig> {
        let leader_id = LeaderId { term: 1, node_id: 1 };
        let log_id = |index| LogId { leader_id, index };
        let entry = Entry { log_id: log_id(last), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote { leader_id, committed: true },
            prev_log_id: Some(log_id(if carries { last - 1 } else { last })),
            entries: carries.then_some(entry).into_iter().collect(),
            leader_commit: Some(log_id(if carries { last - 1 } else { last })),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn commit_notification_waits_briefly_for_entries() {
        const ENTRY: bool = true;
        const COMMIT: bool = false;
        // Inputs begin with the pause before them, outputs with the time of sending.
        type Appends = &'static [(u64, u64, bool)];
        let cases: [(&str, Appends, Appends); 5] = [
            ("entries never wait", &[(0, 5, ENTRY), (0, 6, ENTRY)], &[(0, 5, ENTRY), (0, 6, ENTRY)]),
            ("they bring the news", &[(0, 5, COMMIT), (0, 6, ENTRY)], &[(0, 6, ENTRY)]),
            ("not for long", &[(0, 5, COMMIT), (9, 6, ENTRY)], &[(1, 5, COMMIT), (9, 6, ENTRY)]),
            (
                "the newest is told",
                &[(0, 5, COMMIT), (0, 6, COMMIT), (9, 7, ENTRY)],
                &[(1, 6, COMMIT), (9, 7, ENTRY)],
            ),
            ("nothing comes any more", &[(3, 5, COMMIT)], &[(3, 5, COMMIT)]),
        ];
        for (why, appends, expected) in cases {
            let began = Instant::now();
            let requests = stream::iter(appends).then(async |(pause_ms, last, carries)| {
                tokio::time::sleep(Duration::from_millis(*pause_ms)).await;
                append(*last, *carries)
            });
            let sent = piggyback_commits(Box::pin(requests)).map(|request| {
                let carries = !request.entries.is_empty();
                let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
                (began.elapsed().as_millis() as u64, last.map_or(0, |id| id.index), carries)
            });
            assert_eq!(sent.collect::<Vec<_>>().await, expected, "{why}");
        }
    }
}
