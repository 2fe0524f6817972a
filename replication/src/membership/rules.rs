//! Pure rules that decide which membership changes are allowed.
//!
//! A change becomes a [`Goal`], and [`violations`] lists the rules that it breaks. Rules about voters apply
//! only if the voters change. `force` overrides some of them, see [`RuleError::can_be_forced`].

use std::collections::{BTreeMap, BTreeSet};

use super::change::MembershipChange;
use super::list_ids;
use super::view::{Lag, MembershipView};

/// The membership after a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Goal {
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) leaving: BTreeSet<u64>,
    /// Ids to retire, because a certificate may name them.
    pub(crate) never_joined: BTreeSet<u64>,
    /// Learners that must not be promoted automatically.
    pub(crate) stay_learners: BTreeSet<u64>,
}

/// A violated rule. Each message names the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RuleError {
    #[error("node {node} is not a member: members are {}", list_ids(.members))]
    UnknownNode { node: u64, members: Vec<u64> },
    #[error(
        "node {node} is not a member yet: start it, and run `meridian member add HOST:PORT`. If it has the address of a \
         lost node, follow `meridian help replace-a-lost-node`"
    )]
    NotJoined { node: u64 },
    #[error("node {node} is not a member: members are {}, and a removal retires its id permanently", list_ids(.members))]
    NeverJoined { node: u64, members: Vec<u64> },
    #[error("node {node} is removed already: give node {new} a vote with `meridian member promote {new}`")]
    AlreadyRemoved { node: u64, new: u64 },
    #[error("no voter would remain: promote another node first")]
    NoVoters,
    #[error("node {node} has no vote that node {new} could get: promote {new}, and remove {node}")]
    NoVoteToGive { node: u64, new: u64 },
    #[error("node {node} cannot take its own place: name the learner that gets its vote")]
    OwnPlace { node: u64 },
    #[error("node {node} does not answer: it must before it gets a vote")]
    Silent { node: u64 },
    #[error("node {node} is {behind}: wait until it has caught up")]
    Lagging { node: u64, behind: Lag },
    #[error(
        "region {region} would have {votes} of {voters} votes, a majority: publishing would stop without it; give \
         votes to other regions first"
    )]
    RegionMajority { region: String, votes: usize, voters: usize },
    #[error("{voters} voters tolerate no more failures than {}: use an odd number of voters", voters - 1)]
    EvenCount { voters: usize },
    #[error(
        "{voters} voters tolerate no more failures than {}, and node {node} still answers: give its vote to a learner \
         with `meridian member replace {node} NEW`, so that an odd number of voters remains",
        voters - 1
    )]
    EvenCountByRemoval { voters: usize, node: u64 },
    #[error(
        "{answering} of {voters} voters would answer now, a majority is needed: publishing would stop until {} \
         answer{}",
        list_ids(.silent), if .silent.len() == 1 { "s" } else { "" }
    )]
    NoQuorum { answering: usize, voters: usize, silent: Vec<u64> },
}

impl RuleError {
    pub(crate) fn can_be_forced(&self) -> bool {
        match self {
            Self::NeverJoined { .. }
            | Self::RegionMajority { .. }
            | Self::EvenCount { .. }
            | Self::EvenCountByRemoval { .. }
            | Self::NoQuorum { .. } => true,
            Self::UnknownNode { .. }
            | Self::NotJoined { .. }
            | Self::AlreadyRemoved { .. }
            | Self::NoVoters
            | Self::NoVoteToGive { .. }
            | Self::OwnPlace { .. }
            | Self::Silent { .. }
            | Self::Lagging { .. } => false,
        }
    }
}

/// Computes the goal of a change. Removing a `retired` node again changes nothing. `Add` leaves the voters as
/// they are.
pub(crate) fn goal(
    membership: &MembershipView,
    retired: impl Fn(u64) -> bool,
    change: &MembershipChange,
) -> Result<Goal, Vec<RuleError>> {
    let mut goal = Goal { voters: membership.voters(), ..Goal::default() };
    let known = |node: u64| membership.members.contains_key(&node);
    let unknown = |node: u64| {
        let members = membership.members.keys().copied().collect();
        RuleError::UnknownNode { node, members }
    };
    let strangers = |nodes: &[u64]| -> Vec<RuleError> {
        nodes.iter().filter(|node| !known(**node)).map(|node| unknown(*node)).collect()
    };
    let absent_learners = |nodes: &[u64]| -> Vec<RuleError> {
        let absent = nodes.iter().copied().filter(|node| !known(*node));
        absent.map(|node| if retired(node) { unknown(node) } else { RuleError::NotJoined { node } }).collect()
    };
    let mut problems = Vec::new();
    match change {
        MembershipChange::Add { .. } => {}
        MembershipChange::Promote(nodes) => {
            problems = absent_learners(nodes);
            goal.voters.extend(nodes);
        }
        MembershipChange::Demote(nodes) => {
            problems = strangers(nodes);
            goal.voters.retain(|node| !nodes.contains(node));
            goal.stay_learners.extend(nodes);
        }
        MembershipChange::Remove(nodes) => {
            goal.never_joined =
                nodes.iter().copied().filter(|node| !known(*node) && !retired(*node)).collect();
            goal.voters.retain(|node| !nodes.contains(node));
            goal.leaving = nodes.iter().copied().filter(|node| known(*node)).collect();
        }
        MembershipChange::Replace { old, new } => {
            let is_removed = !known(*old) && retired(*old);
            if old == new {
                problems.push(RuleError::OwnPlace { node: *old });
            } else if is_removed && known(*new) {
                if !goal.voters.contains(new) {
                    problems.push(RuleError::AlreadyRemoved { node: *old, new: *new });
                }
            } else {
                problems = [strangers(&[*old]), absent_learners(&[*new])].concat();
                if problems.is_empty() && !goal.voters.contains(old) {
                    problems.push(RuleError::NoVoteToGive { node: *old, new: *new });
                }
                goal.voters.remove(old);
                goal.voters.insert(*new);
                goal.leaving.insert(*old);
            }
        }
    }
    if problems.is_empty() { Ok(goal) } else { Err(problems) }
}

pub(crate) fn violations(membership: &MembershipView, goal: &Goal) -> Vec<RuleError> {
    let before = membership.voters();
    let never_joined = |node: &u64| RuleError::NeverJoined {
        node: *node,
        members: membership.members.keys().copied().collect(),
    };
    let mut violations: Vec<_> = goal.never_joined.iter().map(never_joined).collect();
    if goal.voters == before {
        return violations;
    }
    if goal.voters.is_empty() {
        return vec![RuleError::NoVoters];
    }
    for node in goal.voters.difference(&before) {
        match membership.members.get(node) {
            Some(progress) if !progress.answers => violations.push(RuleError::Silent { node: *node }),
            Some(progress) if !progress.behind.caught_up() => {
                violations.push(RuleError::Lagging { node: *node, behind: progress.behind });
            }
            _ => {}
        }
    }
    violations.extend(region_majority(membership, goal));
    let voters = goal.voters.len();
    violations.extend(even_count(membership, goal));
    let (answering, silent): (Vec<u64>, Vec<u64>) =
        goal.voters.iter().partition(|node| answers(membership, **node));
    if answering.len() * 2 <= voters {
        violations.push(RuleError::NoQuorum { answering: answering.len(), voters, silent });
    }
    violations
}

fn answers(membership: &MembershipView, node: u64) -> bool {
    membership.members.get(&node).is_some_and(|progress| progress.answers)
}

/// Does not apply to the removal of silent voters while a majority answers, because the cluster tolerates no fewer
/// failures without them, and their successors may need their addresses.
fn even_count(membership: &MembershipView, goal: &Goal) -> Option<RuleError> {
    let voters = goal.voters.len();
    if !voters.is_multiple_of(2) {
        return None;
    }
    let before = membership.voters();
    let only_removes = &before - &goal.leaving == goal.voters;
    let answering: BTreeSet<_> = before.iter().copied().filter(|node| answers(membership, *node)).collect();
    let has_majority = answering.len() * 2 > before.len();
    match answering.intersection(&goal.leaving).copied().collect::<Vec<_>>()[..] {
        [] if only_removes && has_majority => None,
        [node] if only_removes => Some(RuleError::EvenCountByRemoval { voters, node }),
        _ => Some(RuleError::EvenCount { voters }),
    }
}

/// Finds a region whose loss would take the quorum. Does not apply to one region, or to fewer than three
/// voters.
fn region_majority(membership: &MembershipView, goal: &Goal) -> Option<RuleError> {
    let staying = membership.members.iter().filter(|(node, _)| !goal.leaving.contains(node));
    let regions: BTreeSet<&str> = staying.map(|(_, progress)| progress.member.region.as_str()).collect();
    let voters = goal.voters.len();
    if voters < 3 || regions.len() < 2 {
        return None;
    }
    let mut votes = BTreeMap::<&str, usize>::new();
    for progress in goal.voters.iter().filter_map(|node| membership.members.get(node)) {
        *votes.entry(&progress.member.region).or_default() += 1;
    }
    let (region, votes) = votes.into_iter().find(|(_, votes)| votes * 2 > voters)?;
    Some(RuleError::RegionMajority { region: region.to_owned(), votes, voters })
}

#[cfg(test)]
mod tests;
