//! Keeps the rule of approvals: one publisher alone cannot give users anything but a flag's safe value (ADR 0062).
//!
//! It judges the documents that a write has made, so no kind of write and no API can avoid it. The log calls a write
//! without its verdict stale.

use std::sync::Arc;

use meridian_flags::mitigation::{Compass, Direction, is_safe_when_off, is_safer};
use meridian_flags::objects::{Id, Index, changed_ids};
use meridian_flags::pins::Forms;
use meridian_model::credential::ApprovalRight;
use meridian_model::facts::Cleared;
use meridian_model::queue::ObjectChange;
use meridian_model::queue::plan::{Clearance, DAY_MS};
use meridian_model::rollout::Pace as LogPace;
use meridian_model::{Document, Mutation, Role, Version};

use super::objection::WayToApproval;
use super::proposal::{Attempt, Proposal};
use super::{Author, Kind, Mode, Objection, Pace, To, What, WriteError};

/// Records in the facts why the write needs no approval, or objects to it.
pub(super) async fn clear(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<Option<Objection>, WriteError> {
    let at = &attempt.write.at;
    let Some(mutation) = proposal.mutation.as_ref().filter(|it| !matches!(it, Mutation::Amend { .. })) else {
        return Ok(None);
    };
    // A reader plans what a pipeline applies with another token.
    if !attempt.directory.needs_approvals(at) || attempt.write.options.mode == Mode::Plan {
        return Ok(None);
    }
    let Some(clearance) = Box::pin(judge(attempt, mutation, proposal.undone_ms)).await? else {
        let way = match attempt.write.kind() {
            Kind::Resume | Kind::Switch | Kind::Edit => WayToApproval::Queue,
            Kind::Stop => WayToApproval::KnownValue,
            Kind::Rollback => WayToApproval::FlagRollback,
            Kind::List => WayToApproval::ListInGit,
            Kind::Document | Kind::Reconciliation | Kind::Schemas => WayToApproval::FileInGit,
        };
        return Ok(Some(Objection::NeedsApproval { at: at.clone(), way }));
    };
    if let Some(facts) = &mut proposal.facts {
        facts.cleared = Some(Cleared { clearance, head: attempt.directory.head(at) });
    }
    Ok(None)
}

/// The exception that the author of a write has, whatever it changes.
pub(super) fn exemption(attempt: &Attempt<'_>) -> Option<Clearance> {
    let Author::Operator(operator) = &attempt.sender.author else { return None };
    let (token, options) = (operator.token(), &attempt.write.options);
    // These kinds always reach all regions at once.
    let is_now =
        options.pace == Pace::Now || matches!(attempt.write.kind(), Kind::Stop | Kind::Rollback | Kind::List);
    if token.narrowing.approvals == ApprovalRight::Skips {
        Some(Clearance::ExemptToken)
    } else {
        let is_admin = token.may_in(Role::Admin, &attempt.write.at) && options.mirror.is_none();
        (is_admin && is_now && !options.reason.trim().is_empty()).then_some(Clearance::Emergency)
    }
}

async fn judge(
    attempt: &Attempt<'_>,
    mutation: &Mutation,
    undone_ms: Option<u64>,
) -> Result<Option<Clearance>, WriteError> {
    let kind = attempt.write.kind();
    Ok(match mutation {
        _ if attempt.write.options.is_approved || !attempt.queued.is_empty() => Some(Clearance::Approved),
        _ if kind == Kind::Reconciliation => Some(Clearance::Reconciliation),
        Mutation::StepRollout { .. } | Mutation::Rollback { to_version: 0, .. } => Some(Clearance::Abort),
        _ if let Some(exemption) = exemption(attempt) => Some(exemption),
        // The rule of stops has refused every value but the known one.
        _ if kind == Kind::Stop => Some(Clearance::Safer),
        Mutation::Publish { document, pace, .. } => {
            let mut current = attempt.pins().current_forms().await?;
            let newest = current.last().cloned();
            let settled = if let LogPace::Switch(settled) = pace { Some(&**settled) } else { None };
            // Disabling a flag that is stopped in one of the documents moves nobody there.
            let disables = matches!(&attempt.write.what, What::Objects { changes, .. } if changes.iter().all(|it| it.change == ObjectChange::Switch(false)));
            let holds = if disables { is_safe_to_disable } else { is_safer };
            let mut is_safe = true;
            for new in [document].into_iter().chain(settled) {
                is_safe &= compare(attempt, current.pop(), new, holds).await?;
            }
            if is_safe {
                Some(Clearance::Safer)
            } else {
                judge_undoing(attempt, newest, document, undone_ms).await?
            }
        }
        Mutation::Rollback { to_version, kept, .. } => {
            judge_rollback(attempt, *to_version, kept.as_ref()).await?
        }
        _ => None,
    })
}

async fn judge_rollback(
    attempt: &Attempt<'_>,
    to: Version,
    kept: Option<&Document>,
) -> Result<Option<Clearance>, WriteError> {
    let Attempt { directory, documents, write, .. } = *attempt;
    let new = match kept {
        Some(kept) => kept.clone(),
        None => documents.stored(&*directory.find_release(&write.at, to)?).await?,
    };
    let newest = attempt.pins().current_forms().await?.pop();
    if compare(attempt, newest.clone(), &new, is_safer).await? {
        return Ok(Some(Clearance::Safer));
    }
    let oldest = directory.releases(&write.at, to.saturating_add(1)..Version::MAX).next();
    let is_plain = matches!(write.what, What::Rollback(To::Previous));
    judge_undoing(attempt, newest, &new, oldest.filter(|_| is_plain).map(|oldest| oldest.time_ms)).await
}

/// A rollback that names no version may undo a change of the last day. `undone_ms` is the time of that change.
async fn judge_undoing(
    attempt: &Attempt<'_>,
    newest: Option<Forms>,
    new: &Document,
    undone_ms: Option<u64>,
) -> Result<Option<Clearance>, WriteError> {
    let undoes_no_mitigation = |newest: &Index, then: &Index| {
        changed_ids(then, newest).iter().all(|it| !is_mitigation(then, newest, &it.id))
    };
    let is_allowed = undone_ms.is_some_and(|time_ms| is_recent(attempt, time_ms))
        && compare(attempt, newest, new, undoes_no_mitigation).await?;
    Ok(is_allowed.then_some(Clearance::RecentRollback))
}

pub(super) fn is_recent(attempt: &Attempt<'_>, time_ms: u64) -> bool {
    attempt.now_ms.saturating_sub(time_ms) < DAY_MS
}

pub(super) fn is_mitigation(old: &Index, new: &Index, id: &Id) -> bool {
    Compass::new(&[]).direction(old, new, id) == Direction::Mitigation
}

fn is_safe_to_disable(old: &Index, new: &Index) -> bool {
    changed_ids(old, new).iter().all(|it| is_safe_when_off(old, &it.id)) || is_safer(old, new)
}

/// Compares what is served, and what a later resume would serve. False if a document has no index.
async fn compare(
    attempt: &Attempt<'_>,
    old: Option<Forms>,
    new: &Document,
    holds: fn(&Index, &Index) -> bool,
) -> Result<bool, WriteError> {
    let (Some(old), Ok(served)) = (old, attempt.documents.index(new).await?) else { return Ok(false) };
    let authored = attempt.documents.authored(new).filter(|_| !Arc::ptr_eq(&old.authored, &old.served));
    let compare = move || {
        let holds_below =
            |new: Arc<Index>| changed_ids(&old.authored, &new).is_empty() || holds(&old.authored, &new);
        Ok(holds(&old.served, &served) && authored.is_none_or(holds_below))
    };
    attempt.documents.run(compare).await
}
