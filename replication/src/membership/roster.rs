//! The members as the leader sees them at one instant: what rules about them are decided on.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use meridian_model::Fleet;
use openraft::Instant as _;

use super::Coordinator;
use super::change::ListedMember;
use crate::types::{LogId, Member};

/// A member that answered the leader within this is there. Heartbeats come many times in it, on every profile.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// A learner that lacks no more than this has caught up: less than a second of writing at any rate that three disks
/// bear, so that a quorum which needs it does not wait.
const CAUGHT_UP_ENTRIES: u64 = 1_000;

/// The same in bytes: a second of a slow link.
const CAUGHT_UP_BYTES: u64 = 4 << 20;

/// Everybody, at one instant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    /// By id.
    pub(crate) members: BTreeMap<u64, Progress>,
    /// Where in the log this membership is.
    pub(crate) log_id: Option<LogId>,
    /// There are two sets of voters: a change was not finished.
    pub(crate) joint: bool,
    /// A majority may not have this membership yet.
    pub(crate) uncommitted: bool,
}

/// One member.
#[derive(Clone, Debug)]
pub struct Progress {
    pub member: Member,
    pub voter: bool,
    /// It answered just now.
    pub answers: bool,
    pub behind: Lag,
}

/// What a member lacks of the leader's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub entries: u64,
    pub bytes: u64,
}

impl Lag {
    /// Whether it lacks so little that it may vote.
    pub(crate) fn caught_up(self) -> bool {
        self.entries <= CAUGHT_UP_ENTRIES && self.bytes <= CAUGHT_UP_BYTES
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
                    (answered.is_some_and(|at| at.elapsed() < ANSWERED_WITHIN), Lag { entries, bytes })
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
        self.members.iter().filter(|(node, seen)| {
            seen.answers && seen.behind.caught_up() && fleet.drained_since_ms(**node).is_none()
        })
    }

    pub(crate) fn is_changing(&self) -> bool {
        self.joint || self.uncommitted
    }

    /// Who votes.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.members.iter().filter(|(_, seen)| seen.voter).map(|(node_id, _)| *node_id).collect()
    }

    /// As others see it.
    pub(crate) fn listed(&self) -> Vec<ListedMember> {
        let listed = self.members.iter().map(|(node_id, seen)| ListedMember {
            node_id: *node_id,
            member: seen.member.clone(),
            voter: seen.voter,
        });
        listed.collect()
    }
}
