//! The leader's view of the members at one instant, on which membership rules are decided.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use meridian_model::Fleet;
use openraft::Instant as _;

use super::Coordinator;
use super::change::ListedMember;
use crate::types::{LogId, Member};

/// Spans many heartbeats in every timing profile.
const MAX_SILENCE: Duration = Duration::from_secs(2);

/// Less than a second of writes, so that a quorum that needs a promoted learner does not wait.
const MAX_LAG_ENTRIES: u64 = 1_000;

/// One second on a slow link.
const MAX_LAG_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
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
    /// Whether it answered within the last two seconds.
    pub answers: bool,
    pub behind: Lag,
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
    pub(crate) fn roster(&self) -> Roster {
        self.raft.with_metrics(|metrics| {
            let config = &metrics.membership_config;
            let voters: BTreeSet<u64> = config.voter_ids().collect();
            let last = metrics.last_log_index.unwrap_or(0);
            let members = config.nodes().map(|(node_id, member)| {
                let (answers, behind) = if *node_id == self.raft.id {
                    (metrics.state.is_leader(), Lag::default())
                } else {
                    let answered = metrics.heartbeat.as_ref().and_then(|answers| *answers.get(node_id)?);
                    let matched = metrics.replication.as_ref().and_then(|matched| *matched.get(node_id)?);
                    let matched = matched.map_or(0, |log_id| log_id.index);
                    let entries = last.saturating_sub(matched);
                    let bytes = if entries == 0 { 0 } else { self.log.bytes_since(matched) };
                    (answered.is_some_and(|at| at.elapsed() < MAX_SILENCE), Lag { entries, bytes })
                };
                let voter = voters.contains(node_id);
                (*node_id, Progress { member: member.clone(), voter, answers, behind })
            });
            Roster {
                members: members.collect(),
                log_id: *config.log_id(),
                joint: config.membership().get_joint_config().len() > 1,
                uncommitted: config.log_id() != metrics.committed_membership_config.log_id(),
            }
        })
    }
}

impl Roster {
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
