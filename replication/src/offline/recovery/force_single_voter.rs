//! Makes a stopped node the only voter of its cluster.
//!
//! Each step is durable before the next, and an interrupted recovery is repeated. The second cannot be undone.
//!
//! 1. The node votes for itself in a term above all that it has seen.
//! 2. It gets a new incarnation, so that it and any old member that still runs refuse each other.
//! 3. Its log gets a membership of this node alone, and a note for the journal. At its next start the node
//!    elects itself and commits its whole log, which retires the ids of all other members.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::{Command, Mutation, wire};
use openraft::storage::{IOFlushed, RaftLogStorage as _};
use openraft::type_config::TypeConfigExt as _;

use super::eligibility::Verdict;
use super::inspect::{LogPoint, Stopped};
use super::owner::Owner;
use super::{Error, wait};
use crate::storage::log::LogStore;
use crate::time::now_ms;
use crate::types::{EncodedCommand, Entry, EntryPayload, LeaderId, LogId, Membership, TypeConfig, Vote};

/// The actor in the journal.
const ACTOR: &str = "recover";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The only voter.
    pub node_id: u64,
    /// Where its membership stands in the log.
    pub at: LogPoint,
}

impl Stopped {
    /// Recovers from this node. On return everything is on disk, and the node may be started.
    ///
    /// # Errors
    /// If the verdict is of other data than this, or the disk fails: then repeat it.
    pub fn recover(mut self, verdict: &Verdict) -> Result<Recovered, Error> {
        let node_id = self.disk.data_dir.node_id();
        let Some(last) = self.last.filter(|last| {
            let about = (verdict.cluster_id.as_str(), verdict.node_id, verdict.last);
            about == (self.disk.data_dir.cluster_id(), node_id, LogPoint::of(*last))
        }) else {
            return Err(Error("the verdict is of another node: inspect the survivors again".to_owned()));
        };
        let term = self.vote.map_or(0, |vote| vote.leader_id.term).max(last.leader_id.term) + 1;
        let own = self.membership.membership().get_node(&node_id).cloned();
        let own = own.ok_or_else(|| Error(format!("node {node_id} is not a member of its own cluster")))?;

        let recovered = wait(async {
            let log = &mut self.disk.log;
            vote(log, node_id, term).await?;
            let incarnation = self.disk.data_dir.renew_incarnation()?;
            let alone = crate::Member { incarnation, wants_vote: false, forget_after_ms: None, ..own };
            let membership = sole_voter(node_id, alone)?;
            // The only node must serve. For a node that is not drained this changes nothing.
            let undrain = Mutation::Drain { nodes: vec![node_id], undrain: true };
            let commands = [Mutation::Note { text: note(verdict) }, undrain];
            let payloads = std::iter::once(EntryPayload::Membership(membership))
                .chain(commands.into_iter().map(|mutation| command(ACTOR, mutation)));
            let at = append(log, last.index, node_id, term, payloads).await?;
            Ok(Recovered { node_id, at })
        })?;
        let data_dir = self.disk.data_dir.path();
        Owner::of(data_dir)?.take(data_dir)?;
        Ok(recovered)
    }
}

fn note(verdict: &Verdict) -> String {
    let Verdict { node_id, last, given_up, .. } = verdict;
    format!(
        "recovered from node {node_id} alone, at index {} of term {}; given up: {given_up:?}. what was acknowledged \
         after that may be lost",
        last.index, last.term
    )
}

/// Saves a vote for this node itself, durably.
pub(super) async fn vote(log: &mut LogStore, node_id: u64, term: u64) -> Result<(), Error> {
    let vote = Vote { leader_id: LeaderId { term, node_id }, committed: false };
    log.save_vote(&vote).await.map_err(Error::log("write the vote to"))
}

pub(super) fn sole_voter(node_id: u64, member: crate::Member) -> Result<Membership, Error> {
    Membership::new(vec![BTreeSet::from([node_id])], BTreeMap::from([(node_id, member)]))
        .map_err(|error| Error(format!("a membership of node {node_id} alone is impossible: {error}")))
}

pub(super) fn command(actor: &str, mutation: Mutation) -> EntryPayload {
    let command = Command::by_cluster(actor, mutation, now_ms());
    EntryPayload::Normal(EncodedCommand(wire::encode_command(&command)))
}

/// Appends entries durably, as the leader of `term` would. Returns the position of the first.
pub(super) async fn append(
    log: &mut LogStore,
    after: u64,
    node_id: u64,
    term: u64,
    payloads: impl Iterator<Item = EntryPayload>,
) -> Result<LogPoint, Error> {
    let leader_id = LeaderId { term, node_id };
    let entries: Vec<Entry> = (after + 1..)
        .zip(payloads)
        .map(|(index, payload)| Entry { log_id: LogId { leader_id, index }, payload })
        .collect();
    let (sender, durable) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(sender)).await.map_err(Error::log("append to"))?;
    let written = durable.await.map_err(std::io::Error::other);
    written.and_then(|written| written).map_err(Error::log("append to"))?;
    Ok(LogPoint { term, leader: node_id, index: after + 1 })
}
