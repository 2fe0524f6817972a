//! The leader's view of the members at one instant, on which membership rules are decided.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use meridian_model::Fleet;

use super::Coordinator;
use super::change::ListedMember;
use super::links::Eligibility;
use crate::failpoint::planted;
use crate::network::failure_detector::{NoAnswer, Silence, ask_all};
use crate::types::{LogId, Member};

/// Less than a second of writes, so that a quorum that needs a promoted learner does not wait.
const MAX_LAG_ENTRIES: u64 = 1_000;

/// One second on a slow link.
const MAX_LAG_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipView {
    pub(crate) members: BTreeMap<u64, Progress>,
    pub(crate) log_id: Option<LogId>,
    /// Whether an unfinished change left two sets of voters.
    pub(crate) joint: bool,
    /// A majority may not have this membership yet.
    pub(crate) uncommitted: bool,
}

/// A member's replication progress, as the leader sees it.
#[derive(Clone, Debug)]
pub struct Progress {
    pub member: Member,
    pub voter: bool,
    /// Whether it has just acknowledged a heartbeat.
    pub answers: bool,
    pub behind: Lag,
    pub(crate) eligibility: Eligibility,
}

/// The part of the leader's log that a member lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub entries: u64,
    pub bytes: u64,
}

impl Lag {
    pub(crate) fn caught_up(self) -> bool {
        self.entries <= MAX_LAG_ENTRIES && self.bytes <= MAX_LAG_BYTES
    }
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries ({} KB) behind", self.entries, self.bytes >> 10)
    }
}

impl Coordinator {
    /// Returns the members as this node sees them now. On a follower, no member counts as answering.
    pub(crate) fn membership_view(&self) -> MembershipView {
        self.membership_view_within(Silence::Usual)
    }

    /// Counts a member as answering only if it answers a new call, because it may have died since its last heartbeat.
    pub(super) async fn confirm(
        &self,
        membership: &mut MembershipView,
        nodes: &BTreeSet<u64>,
        patience: Duration,
    ) {
        let late = self.membership_view_within(Silence::Tolerated).members;
        let asked: Vec<_> = nodes.iter().copied().filter(|id| *id != self.raft.id).collect();
        let probe = |id, patience| {
            let may_answer = late.get(&id).is_some_and(|progress| progress.answers);
            async move { may_answer && self.probe(id, patience).await.is_ok() }
        };
        let answers = ask_all(&asked, patience, probe, |answers| *answers).await;
        for (id, answers) in asked.into_iter().zip(answers) {
            membership.members.entry(id).and_modify(|progress| progress.answers = answers);
        }
    }

    /// Checks by a new call that a member follows this leader, and waits for a late one.
    pub(super) async fn probe(&self, id: u64, patience: Duration) -> Result<(), String> {
        let term = self.raft.with_metrics(|metrics| metrics.current_term);
        let member = self.raft.member(id).ok_or_else(|| format!("node {id} is no longer a member"))?;
        match self.peers.detector.ask(id, patience, || self.peers.status(id, &member)).await {
            Ok(status) if status.leader == self.raft.id && status.term == term => Ok(()),
            Ok(_) => Err(format!("node {id} does not follow this leader yet: ask again")),
            Err(NoAnswer::TimedOut) => Err(format!("node {id} does not answer")),
            Err(NoAnswer::Failed(why)) => Err(format!("node {id} does not answer: {why}")),
        }
    }

    /// With [`Silence::Tolerated`] a late member counts as answering, so the caller must probe it.
    pub(super) fn membership_view_within(&self, silence: Silence) -> MembershipView {
        let links = self.links.lock();
        self.raft.with_metrics(|metrics| {
            let config = &metrics.membership_config;
            let voters: BTreeSet<u64> = config.voter_ids().collect();
            let last = metrics.last_log_index.unwrap_or(0);
            let members = config.nodes().map(|(node_id, member)| {
                let (answers, behind) = if *node_id == self.raft.id {
                    (metrics.state.is_leader(), Lag::default())
                } else {
                    let answers = self.peers.detector.acknowledges(metrics, *node_id, silence);
                    let matched = metrics.replication.as_ref().and_then(|matched| *matched.get(node_id)?);
                    let matched = matched.map_or(0, |log_id| log_id.index);
                    let entries = last.saturating_sub(matched);
                    let bytes = if entries == 0 { 0 } else { self.log.bytes_since(matched) };
                    (answers, Lag { entries, bytes })
                };
                let voter = voters.contains(node_id);
                let eligibility =
                    if planted("lead-returns") { Eligibility::Eligible } else { links.eligibility(*node_id) };
                (*node_id, Progress { member: member.clone(), voter, answers, behind, eligibility })
            });
            MembershipView {
                members: members.collect(),
                log_id: *config.log_id(),
                joint: config.membership().get_joint_config().len() > 1,
                uncommitted: config.log_id() != metrics.committed_membership_config.log_id(),
            }
        })
    }
}

impl MembershipView {
    /// Returns the members that answer, have caught up and are not drained.
    pub(crate) fn available(&self, fleet: &Fleet) -> impl Iterator<Item = (&u64, &Progress)> {
        self.members.iter().filter(|(node, progress)| {
            progress.answers && progress.behind.caught_up() && fleet.drained_since_ms(**node).is_none()
        })
    }

    pub(crate) fn is_changing(&self) -> bool {
        self.joint || self.uncommitted
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.members.iter().filter(|(_, progress)| progress.voter).map(|(node_id, _)| *node_id).collect()
    }

    pub(crate) fn listed(&self) -> Vec<ListedMember> {
        let listed = self.members.iter().map(|(node_id, progress)| ListedMember {
            node_id: *node_id,
            member: progress.member.clone(),
            voter: progress.voter,
        });
        listed.collect()
    }
}
