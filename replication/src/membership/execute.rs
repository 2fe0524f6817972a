//! Executes membership changes on the leader, one at a time.
//!
//! A change is decided on the membership view in its [`ChangeLock`], and openraft refuses it if the membership has
//! changed since. A change continues after its caller is gone, because stopping in a joint configuration
//! would leave two majorities required.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_model::Mutation;
use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

use super::change::{ChangeError, ListedMember, MembersChanged, MembershipChange};
use super::rules::{self, Goal, RuleError};
use super::shared_settings::{self, Comparison};
use super::view::MembershipView;
use super::{Coordinator, enrollment, leadership, list_ids};
use crate::network::certificate::cannot_vote;
use crate::network::failure_detector::Silence;
use crate::network::identify::may_vote;
use crate::raft::Engine;
use crate::storable::{self, Proposal};
use crate::types::{LogId, Member, Membership, MembershipEdit, TypeConfig};

/// About one round trip.
const SETTLE_INTERVAL: Duration = Duration::from_millis(20);

/// The change is valid even if its journal note times out.
const NOTE_TIMEOUT: Duration = Duration::from_secs(2);

/// The `forget_after_ms` of a voter that a joint configuration removes. It tells the next leader how to finish.
const LEAVING: Option<u64> = Some(0);

#[derive(Clone, Debug)]
pub(crate) struct ChangeRequest {
    pub(crate) change: MembershipChange,
    pub(crate) force: bool,
    pub(crate) validate_only: bool,
    pub(crate) by: Actor,
}

impl ChangeRequest {
    /// Returns an unforced request that does not come from an operator.
    pub(super) fn automatic(change: MembershipChange, actor: &str) -> Self {
        Self { change, force: false, validate_only: false, by: Actor::internal(actor) }
    }
}

/// The author of a change and its address, for the journal and the audit log.
#[derive(Clone, Debug)]
pub(crate) struct Actor {
    pub(crate) actor: String,
    pub(crate) origin: String,
}

impl Actor {
    pub(crate) fn internal(actor: &str) -> Self {
        Self { actor: actor.to_owned(), origin: String::new() }
    }
}

type Changes = ChangeMembers<u64, Member>;

/// Keeps only the newer set of voters.
const LEAVE_JOINT: Changes = ChangeMembers::AddVoterIds(BTreeSet::new());

/// The exclusive right to change the membership, with the current view of it.
pub(super) struct ChangeLock {
    pub(super) membership: MembershipView,
    guard: OwnedMutexGuard<()>,
}

/// The changes for openraft, and their journal note.
pub(super) struct Step {
    pub(super) changes: Vec<Changes>,
    /// Voters that lose their vote stay as learners.
    pub(super) retain: bool,
    pub(super) by: Actor,
    pub(super) note: String,
}

/// See [`Handle::change_members`](crate::Handle::change_members).
pub(crate) async fn change(
    cluster: &Arc<Coordinator>,
    request: ChangeRequest,
    within: Duration,
) -> Result<MembersChanged, ChangeError> {
    let deadline = Instant::now() + within;
    let ChangeRequest { change, force, validate_only, by } = request;
    if let MembershipChange::Add { peer_address } = &change {
        return enrollment::add(cluster, peer_address, validate_only, by, deadline).await;
    }
    let mut lock = begin(cluster, deadline).await?;
    let retired = |node| cluster.retired_at_ms(node).is_some();
    let goal = rules::goal(&lock.membership, retired, &change).map_err(refused)?;
    let voters = lock.membership.voters();
    if goal.voters != voters {
        cluster.confirm(&mut lock.membership, &(&voters | &goal.voters), within / 2).await;
    }
    let mut overridden = allowed(rules::violations(&lock.membership, &goal), force)?;
    check_certificates(cluster, &lock.membership, &goal).await?;
    overridden.extend(check_settings(cluster, &lock.membership, &goal, force).await?);
    if !goal.never_joined.is_empty() && !validate_only {
        let retire = Mutation::Retire { nodes: goal.never_joined.iter().copied().collect() };
        let left = deadline.saturating_duration_since(Instant::now());
        cluster.raft.commit(&by.actor, &by.origin, retire, left).await.map_err(|_| ChangeError::Unknown)?;
    }
    let changes = changes(&lock.membership, &goal);
    if changes.is_empty() || validate_only {
        return Ok(MembersChanged { members: preview(&lock.membership, &goal), overridden });
    }
    let own_id = cluster.raft.id;
    if voters.contains(&own_id)
        && !goal.voters.contains(&own_id)
        && let Some(successor) = successor(&lock.membership, &goal)
    {
        return Err(step_down(cluster, successor, deadline).await);
    }
    let note = note(&change, &overridden);
    let step = Step { changes, retain: goal.leaving.is_empty(), by, note };
    write(cluster, lock, step, deadline).await?;
    Ok(MembersChanged { members: cluster.membership_view().listed(), overridden })
}

/// Refuses to promote a node with the certificate of a learner, because the other voters would not talk to it.
async fn check_certificates(
    cluster: &Coordinator,
    membership: &MembershipView,
    goal: &Goal,
) -> Result<(), ChangeError> {
    for (node, progress) in &membership.members {
        if progress.voter || !goal.voters.contains(node) {
            continue;
        }
        let why = match may_vote(&cluster.peers, *node, &progress.member.peer_address).await {
            Ok(true) => continue,
            Ok(false) => cannot_vote(*node),
            Err(error) => format!("cannot check the certificate of node {node} at {error}"),
        };
        return Err(ChangeError::Refused(vec![why]));
    }
    Ok(())
}

/// Refuses to promote a node whose settings differ from this leader's. Returns the differences that `force` overrides.
async fn check_settings(
    cluster: &Coordinator,
    membership: &MembershipView,
    goal: &Goal,
    force: bool,
) -> Result<Vec<String>, ChangeError> {
    let mut overridden = Vec::new();
    let mut refusals = Vec::new();
    for (node, progress) in
        membership.members.iter().filter(|(node, it)| !it.voter && goal.voters.contains(node))
    {
        match shared_settings::compare(cluster, *node, &progress.member.peer_address).await {
            Comparison::Equal => {}
            Comparison::Untold => tracing::warn!(node, "the learner is too old to report its settings"),
            Comparison::Different(why) if force => overridden.push(why),
            Comparison::Different(why) => refusals.push(format!("{why} (can be forced)")),
            Comparison::Unfit(why) => refusals.push(why),
        }
    }
    if refusals.is_empty() { Ok(overridden) } else { Err(ChangeError::Refused(refusals)) }
}

fn refused(violations: Vec<RuleError>) -> ChangeError {
    ChangeError::Refused(violations.iter().map(RuleError::to_string).collect())
}

/// Returns the rules that `force` overrides, or refuses the change.
fn allowed(violations: Vec<RuleError>, force: bool) -> Result<Vec<String>, ChangeError> {
    if violations.iter().all(|rule| force && rule.can_be_forced()) {
        return Ok(violations.iter().map(RuleError::to_string).collect());
    }
    let say = |rule: &RuleError| {
        if rule.can_be_forced() && !force { format!("{rule} (can be forced)") } else { rule.to_string() }
    };
    Err(ChangeError::Refused(violations.iter().map(say).collect()))
}

/// Translates a goal for openraft. Empty if the goal is already reached.
fn changes(membership: &MembershipView, goal: &Goal) -> Vec<Changes> {
    let voters = membership.voters();
    let mut changes = Vec::new();
    let marked = membership.members.iter().filter_map(|(node, progress)| {
        let member = Member { wants_vote: false, ..progress.member.clone() };
        if voters.contains(node) && goal.leaving.contains(node) {
            return Some((*node, Member { forget_after_ms: LEAVING, ..member }));
        }
        (progress.member.wants_vote && goal.stay_learners.contains(node)).then_some((*node, member))
    });
    let marked: BTreeMap<u64, Member> = marked.collect();
    if !marked.is_empty() {
        changes.push(ChangeMembers::SetNodes(marked));
    }
    let learners: BTreeSet<u64> = goal.leaving.difference(&voters).copied().collect();
    if !learners.is_empty() {
        changes.push(ChangeMembers::RemoveNodes(learners));
    }
    if goal.voters != voters {
        changes.push(ChangeMembers::ReplaceAllVoters(goal.voters.clone()));
    }
    changes
}

fn preview(membership: &MembershipView, goal: &Goal) -> Vec<ListedMember> {
    let staying = membership.listed().into_iter().filter(|listed| !goal.leaving.contains(&listed.node_id));
    let after = staying.map(|mut listed| {
        listed.voter = goal.voters.contains(&listed.node_id);
        listed.member.wants_vote &= !goal.stay_learners.contains(&listed.node_id);
        listed
    });
    after.collect()
}

fn note(change: &MembershipChange, overridden: &[String]) -> String {
    let what = match change {
        MembershipChange::Add { peer_address } => format!("added the node at {peer_address}"),
        MembershipChange::Promote(nodes) => format!("promoted {}", list_ids(nodes)),
        MembershipChange::Demote(nodes) => format!("demoted {}", list_ids(nodes)),
        MembershipChange::Remove(nodes) => format!("removed {}", list_ids(nodes)),
        MembershipChange::Replace { old, new } => format!("replaced {old} by {new}"),
    };
    match overridden {
        [] => format!("members: {what}"),
        rules => format!("members: {what} (forced: {})", rules.join("; ")),
    }
}

/// Picks the responding voter with the longest log among those that keep their vote.
fn successor(membership: &MembershipView, goal: &Goal) -> Option<u64> {
    let staying = goal.voters.iter().filter_map(|node| Some((*node, membership.members.get(node)?)));
    let staying = staying.filter(|(_, progress)| progress.voter && progress.answers);
    staying.min_by_key(|(_, progress)| progress.behind.entries).map(|(node, _)| node)
}

/// Transfers leadership, and returns the error that redirects the caller.
async fn step_down(cluster: &Coordinator, successor: u64, deadline: Instant) -> ChangeError {
    // An election takes about as long.
    let within = cluster
        .peers
        .detector
        .bound(Silence::Tolerated)
        .min(deadline.saturating_duration_since(Instant::now()));
    match leadership::transfer_to(cluster, successor, within).await {
        Ok(_) => not_leader(cluster),
        Err(error) => ChangeError::Refused(vec![format!(
            "node {} leads and has to hand over to node {successor} first, but {error}: ask again",
            cluster.raft.id
        )]),
    }
}

/// Takes the lock once no change is pending, including one of an earlier leader.
pub(super) async fn begin(cluster: &Arc<Coordinator>, deadline: Instant) -> Result<ChangeLock, ChangeError> {
    if cluster.raft.is_stopping() {
        return Err(ChangeError::Stopping);
    }
    if !cluster.raft.is_leader() {
        return Err(not_leader(cluster));
    }
    let guard = timeout_at(deadline, cluster.changing.clone().lock_owned()).await;
    let guard = guard.map_err(|_| ChangeError::Busy)?;
    let membership = settled(cluster, deadline).await?;
    let lock = ChangeLock { membership, guard };
    if !lock.membership.joint {
        return Ok(lock);
    }
    let step = finishing(&lock.membership);
    let guard = write(cluster, lock, step, deadline).await?;
    Ok(ChangeLock { membership: settled(cluster, deadline).await?, guard })
}

/// Leaves the joint configuration of a lost leader. Outgoing voters become learners unless they are [`LEAVING`].
fn finishing(membership: &MembershipView) -> Step {
    let removes = membership
        .members
        .values()
        .any(|progress| progress.voter && progress.member.forget_after_ms == LEAVING);
    Step {
        changes: vec![LEAVE_JOINT],
        retain: !removes,
        by: Actor::internal(CLUSTER),
        note: "members: finished a change whose leader was lost".to_owned(),
    }
}

/// The actor of automatic changes.
pub(crate) const CLUSTER: &str = "cluster";

/// Waits until the membership is committed and this leader has applied all earlier entries, so that it knows
/// every retired node.
async fn settled(cluster: &Coordinator, deadline: Instant) -> Result<MembershipView, ChangeError> {
    loop {
        if !cluster.raft.is_leader() {
            return Err(not_leader(cluster));
        }
        let membership = cluster.membership_view();
        // Compares leaders, because two of them can share a term.
        let applied_own_entry = cluster.raft.with_metrics(|metrics| {
            metrics.last_applied.is_some_and(|applied| applied.leader_id == metrics.vote.leader_id)
        });
        if !membership.uncommitted && applied_own_entry {
            return Ok(membership);
        }
        if Instant::now() + SETTLE_INTERVAL > deadline {
            return Err(ChangeError::Busy);
        }
        sleep(SETTLE_INTERVAL).await;
    }
}

/// Writes a step and its note, and returns the lock. After a timeout the step keeps the lock until it ends.
pub(super) async fn write(
    cluster: &Arc<Coordinator>,
    lock: ChangeLock,
    step: Step,
    deadline: Instant,
) -> Result<OwnedMutexGuard<()>, ChangeError> {
    // A step that only removes learners or leaves a joint configuration makes the membership smaller.
    if step.changes.iter().any(|change| !matches!(change, Changes::RemoveNodes(_))) && !lock.membership.joint
    {
        let checked = largest_membership(&lock.membership, &step.changes)
            .and_then(|largest| storable::check(Proposal::Membership(&largest)));
        checked.map_err(|why| ChangeError::Refused(vec![why]))?;
    }
    let cluster = cluster.clone();
    let written = tokio::spawn(async move {
        let ChangeLock { membership, guard } = lock;
        let Step { changes, retain, by, note } = step;
        let engine = cluster.raft.engine().map_err(|_| not_leader(&cluster))?;
        match commit(&engine, membership.log_id, changes, retain).await {
            Ok(()) => tracing::info!(actor = by.actor, "{note}"),
            Err(error) => return Err(failed(&cluster, &membership, error)),
        }
        write_note(&cluster, by, note).await;
        Ok(guard)
    });
    match timeout_at(deadline, written).await {
        Ok(Ok(written)) => written,
        // Still under way, or ended with the runtime.
        Ok(Err(_)) | Err(_) => Err(ChangeError::Unknown),
    }
}

/// Commits changes to the membership of the entry `base`, and leaves the joint configuration if they need one.
async fn commit(
    engine: &Engine,
    base: Option<LogId>,
    changes: Vec<Changes>,
    retain: bool,
) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
    let edit = |changes, last_membership_log_id| {
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
        engine.change_membership_if(MembershipEdit(changes), retain, [unchanged])
    };
    let written = edit(ChangeMembers::Batch(changes), base).await?;
    if written.membership.is_some_and(|membership| membership.get_joint_config().len() > 1) {
        edit(LEAVE_JOINT, Some(written.log_id)).await?;
    }
    Ok(())
}

/// The largest membership on the way of these changes: the joint one if the voters change.
pub(super) fn largest_membership(
    membership: &MembershipView,
    changes: &[Changes],
) -> Result<Membership, String> {
    let mut nodes: BTreeMap<_, _> =
        membership.members.iter().map(|(id, progress)| (*id, progress.member.clone())).collect();
    let mut voters = vec![membership.voters()];
    for change in changes {
        match change {
            Changes::AddNodes(set) | Changes::SetNodes(set) => nodes.extend(set.clone()),
            Changes::RemoveNodes(removed) => nodes.retain(|id, _| !removed.contains(id)),
            Changes::ReplaceAllVoters(next) => voters.push(next.clone()),
            other => return Err(format!("the size of the membership after {other:?} is unknown")),
        }
    }
    Membership::new(voters, nodes).map_err(|error| error.to_string())
}

fn failed(
    cluster: &Coordinator,
    membership: &MembershipView,
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> ChangeError {
    tracing::warn!(%error, "the members did not change, or not to the end");
    // An entry was appended, so it may still be committed.
    if cluster.membership_view().log_id != membership.log_id {
        return ChangeError::Unknown;
    }
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => not_leader(cluster),
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_) => {
            ChangeError::Unknown
        }
        RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => ChangeError::Busy,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                ChangeError::Busy
            }
            other => ChangeError::Refused(vec![other.to_string()]),
        },
    }
}

/// Writes a note to the cluster's journal. A failure is only logged.
pub(crate) async fn write_note(cluster: &Coordinator, by: Actor, text: String) {
    if let Err(error) =
        cluster.raft.commit(&by.actor, &by.origin, Mutation::Note { text }, NOTE_TIMEOUT).await
    {
        tracing::warn!(%error, "a change of the members may not be in the journal");
    }
}

pub(super) fn not_leader(cluster: &Coordinator) -> ChangeError {
    ChangeError::NotLeader { leader: cluster.raft.other_leader() }
}

#[cfg(test)]
mod tests;
