//! One attempt of a write: propose, judge, describe.

use meridian_model::Mutation;
use meridian_model::facts::Origin;

use super::changes::{Described, describe_document};
use super::enqueue::enqueue;
use super::lists::propose_list;
use super::objects::{propose_flag_rollback, propose_objects};
use super::proposal::{Attempt, Proposal};
use super::publish::propose_publish;
use super::queue::overtaken;
use super::reconciliation::propose_reconciliation;
use super::rollback::propose_rollback;
use super::route::{Stages, route};
use super::validation::Validated;
use super::{
    Conflict, Effect, Kind, Mode, Objection, Route, Timing, WhenBusy, Write, WriteError, judge, schemas,
};

pub(super) async fn prepare(attempt: &Attempt<'_>, what: &Validated<'_>) -> Result<Proposal, WriteError> {
    let options = &attempt.write.options;
    let mut proposal = propose(attempt, what).await?;
    let mut objections = judge::objections(attempt, &mut proposal).await?;
    let needs_approval = objections.iter().any(|it| matches!(it, Objection::NeedsApproval { .. }));
    if needs_approval && options.when_busy == WhenBusy::Queue {
        let mut request = attempt.write.clone();
        request.options.timing = Some(Timing::default());
        let attempt = &Attempt { write: &request, ..*attempt };
        proposal = Box::pin(propose(attempt, what)).await?;
        objections = Box::pin(judge::objections(attempt, &mut proposal)).await?;
    }
    if options.mode == Mode::Plan {
        proposal.receipt.objections = objections;
    } else {
        judge::refuse(attempt.write, objections)?;
    }
    describe(attempt, &mut proposal).await?;
    Ok(proposal)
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
    if route == Route::Queued && proposal.receipt.effect != Effect::Unchanged {
        proposal = Box::pin(enqueue(attempt, proposal)).await?;
    }
    if !options.schemas.is_empty() {
        Box::pin(schemas::change(attempt, &mut proposal)).await?;
    }
    if directory.schemas(at).next().is_some() {
        Box::pin(schemas::remove_inherited(attempt, &mut proposal)).await?;
    }
    Ok(proposal)
}

/// Adds what a refused write need not wait for: the words about a document, and the queued changes that it overtakes.
async fn describe(attempt: &Attempt<'_>, proposal: &mut Proposal) -> Result<(), WriteError> {
    let Write { at, options, .. } = attempt.write;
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
    if attempt.directory.queue(at).next().is_some() {
        Box::pin(overtaken::drop_with(attempt, proposal)).await?;
    }
    Ok(())
}
