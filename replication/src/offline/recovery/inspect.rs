//! Summarises the data of a stopped node, so that an operator can compare survivors.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use meridian_model::audit::Link;
use meridian_model::rollout::Step;
use meridian_model::{Command, Mutation, Outcome};
use meridian_proto::formats;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _};
use serde::{Deserialize, Serialize};

use super::owner::Owner;
use super::{Error, wait};
use crate::recovery_mark::Mark;
use crate::state::applied::AppliedState;
use crate::state::disk::Disk;
use crate::storage::identity::DataDir;
use crate::types::{LogId, Membership, Vote};

/// Enough environments to recognise the last changes.
const MAX_HEADS: usize = 20;

/// Further unconfirmed changes are only counted.
const MAX_UNCONFIRMED: usize = 1_000;

/// A position in the log. The log with the greater last position has every committed entry of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPoint {
    pub term: u64,
    /// Ranks leaders of the same term, as votes do.
    pub leader: u64,
    pub index: u64,
}

impl LogPoint {
    pub(super) fn of(id: LogId) -> Self {
        Self { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
    }
}

/// The summary of one stopped node. Operators pass it between machines as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inspection {
    /// [`formats::INSPECTION`].
    pub format: u32,
    pub cluster_id: String,
    pub node_id: u64,
    /// Of its data directory, as hex digits.
    pub incarnation: String,
    /// Highest term it took part in.
    pub term: u64,
    /// End of its log.
    pub last: Option<LogPoint>,
    /// The last entry that the node knows to be committed. Later entries may be committed too.
    pub committed: Option<LogPoint>,
    /// The last entry that a start applies without a leader.
    pub applied: Option<LogPoint>,
    /// Its newest snapshot.
    pub snapshot: Option<LogPoint>,
    /// The leader's clock at the end of the log, Unix milliseconds: everything acknowledged before is here.
    pub clock_ms: Option<u64>,
    /// Sets of voters, each of which must agree: one, or two while members were being changed.
    pub voter_sets: Vec<Vec<u64>>,
    /// Voters and learners, by id.
    pub members: BTreeMap<u64, MemberLocation>,
    /// Environments that changed last, newest first.
    pub heads: Vec<Head>,
    /// The first changes after `committed`.
    pub unconfirmed: Vec<Unconfirmed>,
    pub unconfirmed_total: u64,
}

/// A member, as the newest membership in the log has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLocation {
    pub region: String,
    pub zone: String,
    pub peer_address: String,
}

/// The newest version of an environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub environment: String,
    pub version: u64,
    /// When that was published, Unix milliseconds.
    pub time_ms: u64,
}

/// A change in the log that is not known to be committed. A recovery keeps it, acknowledged or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unconfirmed {
    pub index: u64,
    /// The leader's clock when it was proposed, Unix milliseconds.
    pub time_ms: u64,
    pub actor: String,
    pub what: String,
}

/// The data directory of a node that does not run, open and locked.
pub struct Stopped {
    pub(super) disk: Disk,
    pub(super) vote: Option<Vote>,
    pub(super) last: Option<LogId>,
    /// The state after the whole log. The store knows its documents.
    pub(super) applied: AppliedState,
    inspection: Inspection,
}

impl Stopped {
    /// Opens the directory as a start does, and reads the log to its end. Files that root writes on the way
    /// go to the owner of the directory.
    ///
    /// # Errors
    /// If there is no node's data, if the node runs, or if it could not start either.
    pub fn open(data_dir: &Path) -> Result<Self, Error> {
        let disk = Disk::open(DataDir::open_existing(data_dir)?);
        Owner::of(data_dir)?.take(data_dir)?;
        let mut disk = disk?;
        wait(async move {
            let vote = disk.log.read_vote().await.map_err(Error::log("read"))?;
            let last = disk.log.get_log_state().await.map_err(Error::log("read"))?.last_log_id;
            let committed = disk.applied.last;
            let tail = Tail::read(&disk, last)?;
            let inspection = Inspection {
                format: formats::INSPECTION,
                cluster_id: disk.data_dir.cluster_id().to_owned(),
                node_id: disk.data_dir.node_id(),
                incarnation: hex::encode(disk.data_dir.incarnation()),
                term: vote.map_or(0, |vote| vote.leader_id.term),
                last: last.map(LogPoint::of),
                committed: committed.map(LogPoint::of),
                applied: committed.map(LogPoint::of),
                snapshot: disk.store.newest_snapshot().map(|file| LogPoint::of(file.meta().last)),
                clock_ms: tail.applied.state.directory().clock_ms(),
                voter_sets: voter_sets(tail.applied.membership.membership()),
                members: members(tail.applied.membership.membership()),
                heads: heads(&tail.applied),
                unconfirmed: tail.unconfirmed,
                unconfirmed_total: tail.unconfirmed_total,
            };
            Ok(Self { disk, vote, last, applied: tail.applied, inspection })
        })
    }

    pub fn inspection(&self) -> &Inspection {
        &self.inspection
    }

    /// The audit records that the recovered cluster may lack. These are all of them, unless that cluster has retired this node.
    pub fn unshared_audit(&self) -> impl Iterator<Item = &Link> {
        let shared =
            Mark::Retired.read(self.disk.data_dir.path()).map_or(0, |recovery| recovery.audit_sequence);
        self.applied.state.directory().audit(shared).map(|(_, link)| link)
    }
}

impl std::fmt::Debug for Stopped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.inspection.fmt(f)
    }
}

/// The state after the whole log, and the changes that are not known to be committed.
struct Tail {
    applied: AppliedState,
    unconfirmed: Vec<Unconfirmed>,
    unconfirmed_total: u64,
}

impl Tail {
    fn read(disk: &Disk, last: Option<LogId>) -> Result<Self, Error> {
        let mut tail = Self { applied: disk.applied.clone(), unconfirmed: Vec::new(), unconfirmed_total: 0 };
        for entry in disk.log.entries_in(disk.applied.next_index()..last.map_or(0, |id| id.index + 1)) {
            let mut change = None;
            let result = tail.applied.apply(entry?, |command| change = describe(command))?;
            let Some(result) = result else { continue };
            disk.store.record(tail.applied.index(), &result.changes);
            let Some(mut change) = change else { continue };
            match result.outcome {
                Outcome::Refused(_) => continue,
                Outcome::Published { version, .. } => change.what += &format!(" as version {version}"),
                _ => {}
            }
            tail.unconfirmed_total += 1;
            if tail.unconfirmed.len() < MAX_UNCONFIRMED {
                tail.unconfirmed.push(Unconfirmed { index: tail.applied.index(), ..change });
            }
        }
        Ok(tail)
    }
}

/// `None` for a tick.
fn describe(command: &Command) -> Option<Unconfirmed> {
    let what = match &command.mutation {
        Mutation::Tick | Mutation::ListFirstTokens { .. } => return None,
        Mutation::CreateProject { project } => format!("create project {project}"),
        Mutation::CreateEnvironment { environment } => format!("create environment {environment}"),
        Mutation::CreateKey { environment, hash, .. } => format!("create key {} of {environment}", hash.id()),
        Mutation::RotateKey { id, hash, .. } => format!("rotate key {id} to {}", hash.id()),
        Mutation::RevokeKey { id } => format!("revoke key {id}"),
        Mutation::CreateOperator { name, hash, .. } => format!("create operator {name}, token {}", hash.id()),
        Mutation::RotateOperator { id, hash, .. } => format!("rotate operator's token {id} to {}", hash.id()),
        Mutation::RevokeOperator { id } => format!("revoke operator's token {id}"),
        Mutation::SetIssuer { name, issuer: Some(_) } => format!("set issuer {name}"),
        Mutation::SetIssuer { name, issuer: None } => format!("remove issuer {name}"),
        Mutation::SetIssuerRule { issuer, name, rule: Some(_) } => {
            format!("set rule {name} of issuer {issuer}")
        }
        Mutation::SetIssuerRule { issuer, name, rule: None } => {
            format!("remove rule {name} of issuer {issuer}")
        }
        Mutation::SignIn(it) => format!("sign in {}, token {}", it.name, it.hash.id()),
        Mutation::SignOut { id } => format!("sign out token {id}"),
        Mutation::Reinstate { id, .. } => format!("reinstate key or token {id}"),
        Mutation::SkipVersions { floor } => format!("continue versions at {floor}"),
        Mutation::SetQuota { target, quota: Some(quota) } => format!("limit {target} to {quota}"),
        Mutation::SetQuota { target, quota: None } => format!("clear the limit of {target}"),
        Mutation::ChangeIdList { list, .. } => format!("change {list}"),
        Mutation::Delete { owner, .. } => format!("delete {} {owner}", owner.noun()),
        Mutation::Undelete { owner } => format!("undelete {} {owner}", owner.noun()),
        Mutation::Purge { owner } => format!("purge {} {owner}", owner.noun()),
        Mutation::DeleteIdList { list, .. } => format!("delete {list}"),
        Mutation::Publish { environment, .. } => format!("publish {environment}"),
        Mutation::Rollback { environment, .. } => format!("roll back {environment}"),
        Mutation::Amend { environment, .. } => format!("change the pins or the queue of {environment}"),
        Mutation::SetRolloutPolicy { name, policy: Some(_) } => format!("set rollout policy {name}"),
        Mutation::SetRolloutPolicy { name, policy: None } => format!("remove rollout policy {name}"),
        Mutation::UseRolloutPolicy { environment, .. } => {
            format!("choose the rollout policy of {environment}")
        }
        Mutation::StepRollout { environment, version, step, .. } => {
            let verb = match step {
                Step::Baked { .. } | Step::Advance { .. } => "advance",
                Step::Pause { .. } => "pause",
                Step::Resume { .. } => "resume",
                Step::Passed { .. } => "pass a check of",
                Step::Abort => "abort",
                Step::Revert(_) => "revert",
                Step::Verdict(_) | Step::Lost(_) => "record a verdict on",
            };
            format!("{verb} the rollout of {environment} version {version}")
        }
        Mutation::MovePointer { environment, version, .. } => {
            format!("serve version {version} of {environment}")
        }
        Mutation::SetPlacement { .. } => "set the placement".to_owned(),
        Mutation::Drain { nodes, undrain: false } => format!("drain nodes {nodes:?}"),
        Mutation::Drain { nodes, undrain: true } => format!("undrain nodes {nodes:?}"),
        Mutation::Retire { nodes } => format!("retire nodes {nodes:?}"),
        Mutation::RaiseStateVersion { version } => format!("raise the state version to {version}"),
        Mutation::Settle => "settle a request".to_owned(),
        Mutation::Note { .. } => "write to the journal".to_owned(),
    };
    Some(Unconfirmed { index: 0, time_ms: command.time_ms, actor: command.actor.clone(), what })
}

fn voter_sets(membership: &Membership) -> Vec<Vec<u64>> {
    membership.get_joint_config().iter().map(|set| set.iter().copied().collect()).collect()
}

fn members(membership: &Membership) -> BTreeMap<u64, MemberLocation> {
    let standing = |member: &crate::Member| MemberLocation {
        region: member.region.clone(),
        zone: member.zone.clone(),
        peer_address: member.peer_address.clone(),
    };
    membership.nodes().map(|(id, member)| (*id, standing(member))).collect()
}

fn heads(applied: &AppliedState) -> Vec<Head> {
    let directory = applied.state.directory();
    let heads = directory.environments().filter_map(|(at, environment)| {
        let newest = directory.release(at, environment.head)?;
        Some(Head { environment: at.to_string(), version: newest.version, time_ms: newest.time_ms })
    });
    let mut heads: Vec<Head> = heads.collect();
    heads.sort_by_key(|head| Reverse(head.time_ms));
    heads.truncate(MAX_HEADS);
    heads
}
