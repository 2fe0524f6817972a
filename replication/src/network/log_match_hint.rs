//! Spares a new leader the search for the end of each follower's log.
//!
//! openraft finds the matching index by binary search, with one round trip per step. With 100,000 entries and
//! 80 ms that is a second without commits. A granted vote already names the end of the voter's log, so most
//! probes are answered locally.
//!
//! This is safe if the voter's last entry has the same leader as ours and no higher index. Our log then
//! contains it, and all earlier entries match. They are durable, because the voter synced its vote after
//! them.
//!
//! Local answers must not renew the leader's lease. openraft does not count them, because they confirm at
//! most the entry *before* the probe, or name a conflict before that entry.

use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId as _;

use crate::types::{LeaderId, LogId, TypeConfig};

/// The end of a voter's log, taken from its granted vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Granted {
    /// The term, and the candidate, for which it was granted.
    leader: LeaderId,
    /// The granter holds this entry of our log, and all before it.
    upto: LogId,
}

/// The search of one leader in one follower's log.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The newest entry that was confirmed here.
    confirmed: Option<LogId>,
    finished: bool,
}

impl Granted {
    /// Returns `None` if the vote was refused, or the logs may diverge.
    pub(super) fn of(request: &VoteRequest<TypeConfig>, response: &VoteResponse<TypeConfig>) -> Option<Self> {
        if !response.vote_granted || response.vote != request.vote {
            return None;
        }
        let (ours, upto) = (request.last_log_id?, response.last_log_id?);
        let same_leader = upto.leader_id == ours.leader_id && upto.index <= ours.index;
        same_leader.then_some(Self { leader: request.vote.leader_id, upto })
    }
}

impl Search {
    /// Answers an append locally if possible. After the first `None`, the follower answers all appends.
    pub(super) fn answer(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
        granted: Option<&Granted>,
    ) -> Option<StreamAppendResult<TypeConfig>> {
        let granted = granted.filter(|granted| !self.finished && granted.leader == request.vote.leader_id);
        let (Some(granted), Some(before), false) = (granted, request.prev_log_id, request.entries.is_empty())
        else {
            // An empty append is a heartbeat, which only the follower may answer.
            self.finished = true;
            return None;
        };
        if before <= granted.upto && Some(before) > self.confirmed {
            self.confirmed = Some(before);
            return Some(Ok(Some(before)));
        }
        // The search is near its end. A conflict makes openraft send everything after the confirmed entry,
        // which costs less than another round trip.
        self.finished = true;
        let index = self.confirmed?.index + 1;
        // Only the index matters. Leader 0 orders the id before every sent entry, so that openraft does not
        // renew the lease.
        let leader_id = LeaderId { term: 0, node_id: 0 }.to_committed();
        Some(Err(StreamAppendError::Conflict(LogId { leader_id, index })))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::types::{Entry, EntryPayload, Vote};

    fn leader(term: u64) -> LeaderId {
        LeaderId { term, node_id: 1 }
    }

    fn log_id(term: u64, index: u64) -> LogId {
        LogId { leader_id: leader(term).to_committed(), index }
    }

    fn vote(last: Option<LogId>) -> VoteRequest<TypeConfig> {
        VoteRequest::new(Vote { leader_id: leader(5), committed: false }, last)
    }

    fn answer(granted: bool, term: u64, last: Option<LogId>) -> VoteResponse<TypeConfig> {
        VoteResponse::new(Vote { leader_id: leader(term), committed: false }, last, granted)
    }

    #[test]
    fn hint_requires_granted_vote_with_prefix_log() {
        let granted = |ours, response| Granted::of(&vote(ours), &response).map(|granted| granted.upto);
        let ours = Some(log_id(4, 100));
        assert_eq!(granted(ours, answer(true, 5, ours)), ours);
        assert_eq!(granted(ours, answer(true, 5, Some(log_id(4, 90)))), Some(log_id(4, 90)));
        for (why, ours, response) in [
            ("refused", ours, answer(false, 5, ours)),
            ("for another term", ours, answer(true, 6, ours)),
            ("an empty log", ours, answer(true, 5, None)),
            ("another leader's entry, which may not be in ours", ours, answer(true, 5, Some(log_id(3, 90)))),
            ("beyond ours", ours, answer(true, 5, Some(log_id(4, 101)))),
        ] {
            assert_eq!(granted(ours, response), None, "{why}");
        }
    }

    /// An append as openraft sends it while it searches: up to eight entries after `before`.
    fn append(term: u64, before: Option<u64>) -> AppendEntriesRequest<TypeConfig> {
        let first = before.map_or(0, |before| before + 1);
        let blank = |index| Entry { log_id: log_id(4, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote { leader_id: leader(term), committed: true },
            prev_log_id: before.map(|index| log_id(4, index)),
            entries: (first..first + 8).map(blank).collect(),
            leader_commit: None,
        }
    }

    /// Returns the local answers to probes after these entries. The voter's log ends at 100.
    fn answers(term: u64, befores: &[Option<u64>]) -> Vec<Option<Result<u64, u64>>> {
        let granted = Granted { leader: leader(5), upto: log_id(4, 100) };
        let mut search = Search::default();
        let answer = |before: &Option<u64>| {
            let request = append(term, *before);
            search.answer(&request, Some(&granted)).map(|answer| match answer {
                Ok(confirmed) => {
                    // A later id would renew the lease.
                    assert_eq!(confirmed, request.prev_log_id);
                    Ok(confirmed.unwrap().index)
                }
                Err(StreamAppendError::Conflict(conflict)) => {
                    assert!(Some(conflict) < request.prev_log_id, "{conflict} is a sign of life");
                    Err(conflict.index)
                }
                Err(other) => panic!("{other}"),
            })
        };
        befores.iter().map(answer).collect()
    }

    #[test]
    fn heartbeat_is_not_answered_locally() {
        let granted = Granted { leader: leader(5), upto: log_id(4, 100) };
        let heartbeat = AppendEntriesRequest { entries: Vec::new(), ..append(5, Some(51)) };
        assert!(Search::default().answer(&heartbeat, Some(&granted)).is_none());
    }

    #[test]
    fn probes_are_answered_locally_until_search_ends() {
        let (one, end) = (|index| Some(Ok(index)), |index| Some(Err(index)));
        let cases: &[(u64, &[Option<u64>], Vec<_>)] = &[
            // openraft ends its search, and sends the missing entries.
            (5, &[Some(51), Some(75), Some(75), Some(75)], vec![one(51), one(75), end(76), None]),
            // A probe beyond the voter's log.
            (5, &[Some(51), Some(101), Some(51)], vec![one(51), end(52), None]),
            // No local answer follows once a probe went to the follower.
            (5, &[Some(101), Some(51)], vec![None, None]),
            (5, &[None, Some(51)], vec![None, None]),
            // The vote was for another term.
            (6, &[Some(51)], vec![None]),
        ];
        for (term, befores, expected) in cases {
            assert_eq!(answers(*term, befores), *expected, "{befores:?}");
        }
    }
}
