//! Makes a stopped node the only voter of its cluster.
//!
//! Each step is durable before the next, and an interrupted recovery is repeated. The second cannot be undone.
//!
//! 1. The node votes for itself in a term above all that it has seen.
//! 2. It gets a new incarnation, so that it and any old member that still runs refuse each other. It records the
//!    old one first, by which those members recognise the recovery.
//! 3. It gets a snapshot of its whole log at a [later revision](super::continuation), with this node as the
//!    only member. That retires the ids of all other members.
//! 4. Its log is purged. A start does that too.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::raft::Recovery;
use openraft::storage::RaftLogStorage as _;

use super::continuation::{Continuation, begin_log};
use super::eligibility::Verdict;
use super::inspect::{LogPoint, Stopped};
use super::owner::Owner;
use super::{Error, wait};
use crate::recovery_mark::Mark;
use crate::storage::files;
use crate::storage::log::LogStore;
use crate::types::{Entry, EntryPayload, LeaderId, Membership, Vote};

/// The actor in the journal.
const ACTOR: &str = "recover";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The only voter.
    pub node_id: u64,
    /// Where its membership stands in the log.
    pub at: LogPoint,
    pub continuation: Continuation,
}

impl Stopped {
    /// Recovers from this node. Versions continue at `min_version` or above. On return everything is on disk,
    /// and the node may be started.
    ///
    /// # Errors
    /// If the verdict is of other data than this, or the disk fails: then repeat it.
    pub fn recover(mut self, verdict: &Verdict, min_version: u64) -> Result<Recovered, Error> {
        let node_id = self.disk.data_dir.node_id();
        let Some(last) = self.last.filter(|last| {
            let about = (verdict.cluster_id.as_str(), verdict.node_id, verdict.last);
            about == (self.disk.data_dir.cluster_id(), node_id, LogPoint::of(*last))
        }) else {
            return Err(Error("the verdict is of another node: inspect the survivors again".to_owned()));
        };
        let term = self.vote.map_or(0, |vote| vote.leader_id.term).max(last.leader_id.term) + 1;
        let own = self.applied.membership.membership().get_node(&node_id).cloned();
        let own = own.ok_or_else(|| Error(format!("node {node_id} is not a member of its own cluster")))?;

        let recovery = Recovery {
            node_id,
            incarnation: own.incarnation.to_vec().into(),
            last_index: last.index,
            audit_sequence: self.disk.applied.state.directory().audit_head().sequence,
        };

        let recovered = wait(async {
            // First, because the old peers refuse a node with a new incarnation.
            self.disk.store.require_space(&self.applied)?;
            let log = &mut self.disk.log;
            vote(log, node_id, term).await?;
            files::remove_file(&Mark::Retired.path(self.disk.data_dir.path()))?;
            Mark::Recovered.write(self.disk.data_dir.path(), &recovery)?;
            let incarnation = self.disk.data_dir.renew_incarnation()?;
            let alone = crate::Member { incarnation, wants_vote: false, forget_after_ms: None, ..own };
            let continuation = Continuation::after(&self.applied, min_version);
            let log_id = continuation.log_id(term, node_id);
            let payload = EntryPayload::Membership(sole_voter(node_id, alone)?);
            self.applied.apply(Entry { log_id, payload }, |_| ())?;
            continuation.apply(&mut self.applied, ACTOR, &note(verdict));
            let store = &self.disk.store;
            store.write_snapshot(&store.capture(&self.applied), &store.lock_snapshots().await)?;
            begin_log(log, log_id).await?;
            Ok(Recovered { node_id, at: LogPoint::of(log_id), continuation })
        });
        // Also after a failure, and only once the log has stopped creating files.
        drop((self.disk.log, self.disk.store));
        let data_dir = self.disk.data_dir.path();
        Owner::of(data_dir)?.take(data_dir)?;
        recovered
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
