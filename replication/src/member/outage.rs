//! Explains why a node without a working leader refuses changes, and tells whether other voters are better off.
//!
//! The node asks the voters in the background, so that a refusal waits for no peer.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::{MemberState, NodeStatus};
use crate::error::{Leader, ProposeError};
use crate::network::failure_detector::Silence;
use crate::raft::quorum_age;
use crate::time::ticker;

const SURVEY_INTERVAL: Duration = Duration::from_millis(250);

/// A node that takes part asks only every so many rounds, so that it adds no load to an ordinary election.
const ELECTION_ROUNDS: u64 = 4;

/// Bounds a refusal, because it travels in a header.
const MAX_NAMED_NODES: usize = 3;

/// Keeps the status of the responding voters in `MemberState::voters` while this node has no working leader.
pub(super) async fn survey(state: Arc<MemberState>) {
    let MemberState { raft, peers, .. } = &*state;
    let (mut interval, mut leaderless_rounds) = (ticker(SURVEY_INTERVAL), 0_u64);
    loop {
        interval.tick().await;
        let has_leader = state.has_working_leader();
        leaderless_rounds = if has_leader { 0 } else { leaderless_rounds + 1 };
        if raft.read_only().is_none() && !leaderless_rounds.is_multiple_of(ELECTION_ROUNDS) {
            continue;
        }
        let asked: Vec<u64> =
            raft.membership().voter_ids().filter(|id| !has_leader && *id != raft.id).collect();
        let calls = asked.into_iter().map(|id| async move {
            let member = raft.member(id)?;
            peers.detector.call(id, peers.detector.call_timeout(), peers.status(id, &member)).await.ok()
        });
        let asked_at = Instant::now();
        let responses: Vec<NodeStatus> = join_all(calls).await.into_iter().flatten().collect();
        state.note_proofs(asked_at, &responses);
        *state.voters.lock() = (!has_leader).then_some(responses);
    }
}

impl MemberState {
    fn has_working_leader(&self) -> bool {
        // Raft names a dead leader until another one is elected, so a follower goes by its proofs.
        let max_silence = self.peers.detector.bound(Silence::Usual);
        let is_fresh = self.prover.staleness().is_some_and(|staleness| staleness < max_silence);
        self.raft.with_metrics(|metrics| {
            if metrics.state.is_leader() {
                quorum_age(metrics).is_some_and(|age| age < self.raft.lease())
            } else {
                metrics.current_leader.is_some() && is_fresh
            }
        })
    }

    /// A proof outlives the survey that brought it, so that one lost answer changes nothing.
    fn note_proofs(&self, asked_at: Instant, voters: &[NodeStatus]) {
        let least_ms = voters.iter().filter(|voter| voter.ready).filter_map(|voter| voter.staleness_ms).min();
        let proved_at = least_ms.and_then(|least_ms| asked_at.checked_sub(Duration::from_millis(least_ms)));
        let mut latest = self.others_proved_at.lock();
        *latest = proved_at.max(*latest);
    }

    /// See [`crate::Handle::least_staleness_of_others`].
    pub(crate) fn least_staleness_of_others(&self) -> Option<Duration> {
        self.others_proved_at.lock().map(|proved_at| proved_at.elapsed())
    }

    /// See [`crate::Handle::lost_quorum`].
    pub(crate) fn lost_quorum(&self) -> Option<String> {
        let others = self.voters.lock().as_ref()?.len();
        let id = self.raft.id;
        let voters: Vec<_> = self.raft.membership().voter_ids().collect();
        let reached = others + usize::from(voters.contains(&id));
        // The survey may be older than an election, and must not delay the first change after it.
        (reached * 2 <= voters.len() && !self.has_working_leader()).then(|| {
            format!("node {id} reaches {reached} of {} voters, and a change needs a majority", voters.len())
        })
    }

    /// The refusal of a change that this node cannot append.
    pub(crate) fn refusal(&self) -> ProposeError {
        if let leader @ Some(_) = self.raft.other_leader() {
            return ProposeError::NotLeader { leader };
        }
        let ids: Vec<u64> = self.raft.membership().voter_ids().collect();
        let mut voters = self.voters.lock().clone().unwrap_or_default();
        voters.extend(ids.contains(&self.raft.id).then(|| self.status()));
        let read_only = voters.iter().filter(|voter| !voter.read_only.is_empty());
        if read_only.clone().count() * 2 >= ids.len().max(1) {
            return ProposeError::ReadOnly(name(read_only, |voter| {
                format!("is read-only: {}", voter.read_only)
            }));
        }
        // A vote must be synced within the election timeout.
        let slow = voters.iter().filter(|voter| voter.sync_ms * 2 > self.raft.config().election_timeout_min);
        let slow = name(slow, |voter| format!("takes {} ms for a sync", voter.sync_ms));
        let why = if let Some(cause) = self.raft.read_only() {
            format!("this node is read-only: {cause}")
        } else if self.raft.is_leader() {
            "this node leads, but no majority of the voters answers it".to_owned()
        } else if !slow.is_empty() {
            format!("slow disks delay the election: {slow}")
        } else {
            return ProposeError::NotLeader { leader: None };
        };
        let leaders =
            voters.iter().filter(|voter| voter.leader == voter.node_id && voter.node_id != self.raft.id);
        let leader = leaders.max_by_key(|voter| voter.term).and_then(|voter| {
            Some(Leader {
                node_id: voter.node_id,
                grpc_address: self.raft.member(voter.node_id)?.grpc_address,
            })
        });
        ProposeError::Unavailable { why, leader }
    }
}

fn name<'a>(voters: impl Iterator<Item = &'a NodeStatus>, fact: impl Fn(&NodeStatus) -> String) -> String {
    let named = voters.take(MAX_NAMED_NODES).map(|voter| format!("node {} {}", voter.node_id, fact(voter)));
    named.collect::<Vec<_>>().join("; ")
}
