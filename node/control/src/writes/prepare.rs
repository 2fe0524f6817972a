//! One attempt of a write: propose, judge, describe.

use meridian_flags::harmless::Harmless;
use meridian_model::Mutation;
use meridian_model::facts::Origin;

use super::changes::{Described, describe_document};
use super::enqueue::enqueue;
use super::lists::propose_list;
use super::objects::{propose_flag_rollback, propose_objects};
use super::proposal::{Attempt, Proposal};
use super::publish::propose_publish;
use super::queue::overtaken::overtake;
use super::reconciliation::propose_reconciliation;
use super::rollback::propose_rollback;
use super::route::{Stages, route};
use super::validation::Validated;
use super::yielding::is_unrelated_rollout;
use super::{
    Conflict, Effect, Kind, Mode, Objection, Options, Pace, Route, Timing, WhenBusy, Write, WriteError,
    harmlessness, judge, schemas,
};

/// A proposal with all that stands against it.
type Judged = (Proposal, Vec<Objection>);

pub(super) async fn prepare(attempt: &Attempt<'_>, what: &Validated<'_>) -> Result<Proposal, WriteError> {
    let options = &attempt.write.options;
    let first = judged(attempt, what).await?;
    let needs_approval = first.1.iter().any(|it| matches!(it, Objection::NeedsApproval { .. }));
    let (mut proposal, objections) = match options.when_busy {
        WhenBusy::Queue if needs_approval => {
            judged_with(attempt, what, Options { timing: Some(Timing::default()), ..options.clone() }).await?
        }
        WhenBusy::Yield if !needs_approval && is_unrelated_rollout(attempt, &first.0).await? => {
            Box::pin(beside_rollout(attempt, what, &first.0)).await?
        }
        _ => first,
    };
    if options.mode == Mode::Plan {
        proposal.receipt.objections = objections;
    } else {
        judge::refuse(attempt.write, objections)?;
    }
    describe(attempt, &mut proposal).await;
    Ok(proposal)
}

async fn judged(attempt: &Attempt<'_>, what: &Validated<'_>) -> Result<Judged, WriteError> {
    let mut proposal = propose(attempt, what).await?;
    let objections = judge::objections(attempt, &mut proposal).await?;
    Ok((proposal, objections))
}

/// Proposes the same write with other options.
async fn judged_with(
    attempt: &Attempt<'_>,
    what: &Validated<'_>,
    options: Options,
) -> Result<Judged, WriteError> {
    let write = &Write { options, ..attempt.write.clone() };
    Box::pin(judged(&Attempt { write, ..*attempt }, what)).await
}

/// An edit passes the running rollout if it only moves users to safe values in both of its versions, and otherwise waits for it.
async fn beside_rollout(
    attempt: &Attempt<'_>,
    what: &Validated<'_>,
    staged: &Proposal,
) -> Result<Judged, WriteError> {
    let options = &attempt.write.options;
    if harmlessness::of_proposal(attempt, staged).await? == Some(Harmless::Safer) {
        match judged_with(attempt, what, Options { pace: Pace::Unstaged, ..options.clone() }).await {
            Ok(passing) if harmlessness::of_proposal(attempt, &passing.0).await?.is_some() => {
                return Ok(passing);
            }
            Err(error) if !error.is_refusal() => return Err(error),
            // It may name a segment that only the rollout has.
            Ok(_) | Err(_) => {}
        }
    }
    judged_with(attempt, what, Options { when_busy: WhenBusy::Queue, ..options.clone() }).await
}

async fn propose(attempt: &Attempt<'_>, what: &Validated<'_>) -> Result<Proposal, WriteError> {
    let Attempt { directory, write: write @ Write { at, options, .. }, .. } = *attempt;
    let kind = write.kind();
    if options.source == Some(Origin::Apply) && directory.mirror(at).is_some() {
        return Err(Conflict::Mirrored(at.clone()).into());
    } else if directory.is_locked(at) && !matches!(kind, Kind::List | Kind::Reconciliation) {
        return Err(Conflict::Locked(at.clone()).into());
    }
    attempt.pins().refuse_over_stop()?;
    // Rare paths are boxed, so that they do not enlarge the future of a publish.
    let mut proposal = match what {
        Validated::Document(valid) => propose_publish(attempt, valid).await,
        Validated::Objects { changes, .. } if kind == Kind::Rollback => {
            Box::pin(propose_flag_rollback(attempt, changes)).await
        }
        Validated::Objects { changes, format } => Box::pin(propose_objects(attempt, changes, *format)).await,
        Validated::Rollback(to) => Box::pin(propose_rollback(attempt, *to)).await,
        Validated::List(name, change) => propose_list(attempt, name, change),
        Validated::Reconciliation(source) => Box::pin(propose_reconciliation(attempt, *source)).await,
        Validated::Schemas => Ok(Proposal::nothing(directory, at)),
    }?;
    let route = route(kind, options, Stages::of(directory, at));
    proposal.receipt.route = Some(route);
    if !options.schemas.is_empty() {
        Box::pin(schemas::change(attempt, &mut proposal)).await?;
    }
    if directory.schemas(at).next().is_some() {
        Box::pin(schemas::remove_inherited(attempt, &mut proposal)).await?;
    }
    if directory.queue(at).next().is_some() {
        Box::pin(overtake(attempt, &mut proposal)).await?;
    }
    if route == Route::Queued && proposal.receipt.effect != Effect::Unchanged {
        proposal = Box::pin(enqueue(attempt, proposal)).await?;
    }
    Ok(proposal)
}

/// Adds the words about a document, which a refused write need not wait for.
async fn describe(attempt: &Attempt<'_>, proposal: &mut Proposal) {
    let options = &attempt.write.options;
    let is_asked =
        attempt.write.kind() == Kind::Document && (options.describes || options.mode == Mode::DryRun);
    if let Some(Mutation::Publish { document, .. }) = &proposal.mutation
        && is_asked
        && proposal.receipt.effect == Effect::Released
        && let Some(Described { record, words }) = Box::pin(describe_document(attempt, document)).await
    {
        proposal.receipt.descriptions = words;
        if let Some(facts) = &mut proposal.facts {
            facts.changed.get_or_insert(record);
        }
    }
}
