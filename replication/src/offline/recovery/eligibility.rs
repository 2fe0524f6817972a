//! Decides from the inspections of the survivors whether a cluster may be recovered from one of them.

use std::collections::BTreeSet;

use super::inspect::{Inspection, LogPoint};

/// Permission to recover one node at one position of its log. Only [`judge`] makes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub cluster_id: String,
    /// The node that goes on, as the only voter.
    pub node_id: u64,
    /// The end of its log. Changes that were acknowledged and stand after it are lost.
    pub last: LogPoint,
    /// Members that were not inspected. They must never come back with their data.
    pub given_up: Vec<u64>,
    /// Inspected members that must be wiped, and join anew under new ids, with the ends of their logs.
    pub wiped: Vec<(u64, Option<LogPoint>)>,
}

impl Verdict {
    /// The phrase that an operator types to confirm the recovery.
    pub fn phrase(&self) -> String {
        format!("recover {} from node {} at {}", self.cluster_id, self.node_id, self.last.index)
    }
}

/// Why there is no recovery, and what to do instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IneligibleError {
    #[error(
        "node {node_id} is of cluster {found:?}, not {expected:?}: pass only inspections of the same cluster"
    )]
    OtherCluster { node_id: u64, found: String, expected: String },
    #[error(
        "the inspection of node {node_id} has format {found}: make it with the version of meridian that is used here"
    )]
    OtherFormat { node_id: u64, found: u32 },
    #[error("node {0} was inspected twice: pass one inspection of each survivor, and none of this node")]
    Twice(u64),
    #[error("node {0} never belonged to a cluster: there is nothing to recover")]
    NoMembership(u64),
    #[error("node {0} is not a member: pass only inspections of members")]
    NotMember(u64),
    #[error("node {0} is the only voter already: start it")]
    Alone(u64),
    #[error(
        "no recovery is needed: {} are left, a majority of the voters {}. start them: they resume automatically, \
         and nothing is lost",
        nodes(.alive), nodes(.voters)
    )]
    MajorityLeft { alive: Vec<u64>, voters: Vec<u64> },
    #[error(
        "node {furthest} holds more: its log ends at index {} of term {}, that of node {node_id} {}. recover node \
         {furthest} instead, with this node's inspection as --survivor",
        .at.index, .at.term, ends(.last)
    )]
    NotFurthest { node_id: u64, last: Option<LogPoint>, furthest: u64, at: LogPoint },
}

fn nodes(ids: &[u64]) -> String {
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    ids.join(", ")
}

fn ends(last: &Option<LogPoint>) -> String {
    last.map_or("is empty".to_owned(), |last| format!("at index {} of term {}", last.index, last.term))
}

/// Decides whether `own` may be recovered, given all other survivors.
pub fn judge(own: &Inspection, survivors: &[Inspection]) -> Result<Verdict, IneligibleError> {
    let mut inspected = BTreeSet::new();
    for one in std::iter::once(own).chain(survivors) {
        let node_id = one.node_id;
        if one.format != own.format {
            return Err(IneligibleError::OtherFormat { node_id, found: one.format });
        }
        if one.cluster_id != own.cluster_id {
            let (found, expected) = (one.cluster_id.clone(), own.cluster_id.clone());
            return Err(IneligibleError::OtherCluster { node_id, found, expected });
        }
        if !inspected.insert(node_id) {
            return Err(IneligibleError::Twice(node_id));
        }
    }
    // The first of those that are equally far: this node, if it is among them.
    let mut furthest = own;
    for other in survivors {
        if other.last > furthest.last {
            furthest = other;
        }
    }
    let last = match furthest.last {
        Some(last) if !furthest.members.is_empty() => last,
        _ => return Err(IneligibleError::NoMembership(own.node_id)),
    };
    // Only the furthest one's membership counts: the others' may be older.
    if let Some(stranger) = inspected.iter().find(|id| !furthest.members.contains_key(*id)) {
        return Err(IneligibleError::NotMember(*stranger));
    }
    if furthest.members.keys().eq([&own.node_id]) {
        return Err(IneligibleError::Alone(own.node_id));
    }
    let agree = |set: &Vec<u64>| set.iter().filter(|id| inspected.contains(*id)).count() > set.len() / 2;
    if furthest.voter_sets.iter().all(agree) {
        let voters: BTreeSet<u64> = furthest.voter_sets.iter().flatten().copied().collect();
        let alive = voters.intersection(&inspected).copied().collect();
        return Err(IneligibleError::MajorityLeft { alive, voters: voters.into_iter().collect() });
    }
    if furthest.node_id != own.node_id {
        let (node_id, furthest) = (own.node_id, furthest.node_id);
        return Err(IneligibleError::NotFurthest { node_id, last: own.last, furthest, at: last });
    }
    Ok(Verdict {
        cluster_id: own.cluster_id.clone(),
        node_id: own.node_id,
        last,
        given_up: own.members.keys().filter(|id| !inspected.contains(*id)).copied().collect(),
        wiped: survivors.iter().map(|survivor| (survivor.node_id, survivor.last)).collect(),
    })
}

#[cfg(test)]
mod tests;
