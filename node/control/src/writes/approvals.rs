//! Keeps the rule of approvals: one publisher alone cannot give users anything but a flag's safe value (ADR 0062).
//!
//! It judges the documents that a write has made, so no kind of write and no API can avoid it. The log calls a write
//! without its verdict stale.

use std::sync::Arc;

use meridian_flags::mitigation::{Compass, Direction};
use meridian_flags::objects::{Id, Index, changed_ids};
use meridian_model::credential::ApprovalRight;
use meridian_model::facts::Cleared;
use meridian_model::queue::QueuedChange;
use meridian_model::queue::plan::{Approval, Clearance, DAY_MS};
use meridian_model::{Mutation, Role, Version};

use super::objection::WayToApproval;
use super::proposal::{Attempt, Proposal};
use super::{Author, Kind, Mode, Objection, Pace, To, What, WriteError, harmlessness};

/// Records in the facts why the write needs no approval, or objects to it.
pub(super) async fn clear(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<Option<Objection>, WriteError> {
    let at = &attempt.write.at;
    if matches!(proposal.mutation, None | Some(Mutation::Amend { .. })) {
        return Ok(None);
    }
    // A reader plans what a pipeline applies with another token.
    if !attempt.directory.needs_approvals(at) || attempt.write.options.mode == Mode::Plan {
        return Ok(None);
    }
    let Some(clearance) = Box::pin(judge(attempt, proposal)).await? else {
        let way = match attempt.write.kind() {
            Kind::Resume | Kind::Switch | Kind::Edit => WayToApproval::Queue,
            Kind::Stop => WayToApproval::QueuedStop,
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

async fn judge(attempt: &Attempt<'_>, proposal: &Proposal) -> Result<Option<Clearance>, WriteError> {
    let kind = attempt.write.kind();
    Ok(match &proposal.mutation {
        _ if is_approved(attempt.queued) => Some(Clearance::Approved),
        _ if kind == Kind::Reconciliation => Some(Clearance::Reconciliation),
        Some(Mutation::StepRollout { .. } | Mutation::Rollback { to_version: 0, .. }) => {
            Some(Clearance::Abort)
        }
        _ if let Some(exemption) = exemption(attempt) => Some(exemption),
        // A kill switch waits for no comparison of documents.
        _ if kind == Kind::Stop => {
            proposal.derived.as_ref().is_some_and(|it| !it.has_doubtful_stop).then_some(Clearance::Safer)
        }
        _ if proposal.follows_switch_off || harmlessness::of_proposal(attempt, proposal).await?.is_some() => {
            Some(Clearance::Safer)
        }
        _ => is_recent_rollback(attempt, proposal).await?.then_some(Clearance::RecentRollback),
    })
}

/// For the queued changes that a write releases. Of several, each was judged alone.
fn is_approved(queued: &[(u64, Arc<QueuedChange>)]) -> bool {
    match queued {
        [(_, only)] => only.plan.approval != Approval::NotAsked || only.plan.steps_done > 0,
        several => !several.is_empty(),
    }
}

/// A rollback that names no version may undo a change of the last day, unless that was a mitigation.
async fn is_recent_rollback(attempt: &Attempt<'_>, proposal: &Proposal) -> Result<bool, WriteError> {
    let Attempt { directory, write, .. } = *attempt;
    let undone_ms = match (&write.what, &proposal.mutation) {
        (What::Rollback(To::Previous), Some(Mutation::Rollback { to_version, .. })) => directory
            .releases(&write.at, to_version.saturating_add(1)..Version::MAX)
            .next()
            .map(|it| it.time_ms),
        _ => proposal.undone_ms,
    };
    if !undone_ms.is_some_and(|time_ms| is_recent(attempt, time_ms)) {
        return Ok(false);
    }
    let newest = attempt.pins().current_forms().await?.pop();
    let Some((newest, then)) = newest.zip(attempt.forms_after(proposal).await?) else { return Ok(false) };
    let undoes_mitigation = |then: &Index, newest: &Index| {
        changed_ids(then, newest).iter().any(|it| is_mitigation(then, newest, &it.id))
    };
    // A later resume would serve the authored document.
    let compare = move || {
        Ok(!undoes_mitigation(&then.served, &newest.served)
            && !undoes_mitigation(&then.authored, &newest.authored))
    };
    attempt.documents.run(compare).await
}

pub(super) fn is_recent(attempt: &Attempt<'_>, time_ms: u64) -> bool {
    attempt.now_ms.saturating_sub(time_ms) < DAY_MS
}

pub(super) fn is_mitigation(old: &Index, new: &Index, id: &Id) -> bool {
    Compass::new(&[]).direction(old, new, id) == Direction::Mitigation
}
