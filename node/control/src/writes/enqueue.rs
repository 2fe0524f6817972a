//! Turns the proposal of a change of objects into that of an entry in the queue.

mod neighbours;
mod plan;

use std::sync::Arc;

use meridian_model::bounds::{MAX_QUEUE_BYTES, MAX_QUEUED_CHANGE_BYTES, MAX_QUEUED_CHANGES};
use meridian_model::command::Amendment;
use meridian_model::facts::{Facts, Origin};
use meridian_model::queue::{QueuedChange, QueuedObject, ticket};
use meridian_model::{EnvironmentRef, Mutation, Refusal};

use super::proposal::{Attempt, Proposal};
use super::queue::place_in_queue;
use super::{Author, Conflict, Effect, Queued, Write, WriteError};

/// The receipt goes on describing the change as it would be made on the newest document.
pub(super) async fn enqueue(attempt: &Attempt<'_>, mut proposal: Proposal) -> Result<Proposal, WriteError> {
    let directory = attempt.directory;
    let Write { at, id, options, .. } = attempt.write;
    let Author::Operator(operator) = &attempt.sender.author else { return Err(Refusal::Stale.into()) };
    let Some(derived) = proposal.derived.as_deref() else { return Ok(proposal) };
    let objects = derived.ids.iter().zip(&derived.changes);
    let asked = QueuedChange {
        ticket: ticket(*id),
        token: *operator.hash(),
        by: attempt.sender.author.name(),
        principal: attempt.sender.author.principal(),
        objects: objects
            .map(|(id, change)| QueuedObject { id: id.clone(), digest: None, change: change.clone() })
            .collect(),
        message: options.message.clone(),
        overrides: options.overrides(),
        time_ms: 0,
        is_paused: false,
        plan: plan::asked(attempt)?,
        halt: None,
        basis: None,
    };
    // Also before the planning, which takes time for each object.
    must_be_small(at, &asked)?;
    let drops = proposal.facts.as_ref().map(|facts| facts.drops.clone()).unwrap_or_default();
    let staying: Vec<_> =
        directory.queue(at).filter(|(number, _)| drops.iter().all(|it| it.number != *number)).collect();
    neighbours::must_fit(attempt, &asked, &staying)?;
    let change = plan::complete(attempt, &proposal, derived.draft.newest.forms(), asked, &staying).await?;
    must_be_small(at, &change)?;
    let queue: Vec<_> = staying.iter().map(|(_, other)| &***other).collect();
    if let Some(problem) = why_full(&queue, &change) {
        return Err(Conflict::QueueFull { at: at.clone(), problem }.into());
    }
    let place = place_in_queue(attempt.write, directory);
    proposal.receipt.effect = Effect::Queued(Queued { others: queue.len(), ..place });
    proposal.receipt.entry = Some((0, Arc::new(change.clone())));
    proposal.receipt.stops.clear();
    let amendment = Amendment::Enqueue(Box::new(change));
    let mutation =
        Some(Mutation::Amend { environment: at.clone(), amendment, reason: options.reason.clone() });
    Ok(Proposal { mutation, facts: Some(Facts { drops, ..attempt.pins().facts(Origin::Queue) }), ..proposal })
}

fn must_be_small(at: &EnvironmentRef, change: &QueuedChange) -> Result<(), WriteError> {
    if change.size_bytes() <= MAX_QUEUED_CHANGE_BYTES {
        return Ok(());
    }
    Err(WriteError::Invalid(format!(
        "the change takes {} bytes, and a queued one may take {MAX_QUEUED_CHANGE_BYTES}: merge single fields, split it, or \
         wait with `meridian rollout wait {at}`",
        change.size_bytes()
    )))
}

fn why_full(queue: &[&QueuedChange], change: &QueuedChange) -> Option<String> {
    if queue.len() >= MAX_QUEUED_CHANGES {
        return Some(format!("holds its {MAX_QUEUED_CHANGES} changes"));
    }
    // Long waits leave space for the changes that only wait for a rollout.
    let planned: Vec<_> = queue.iter().copied().chain([change]).filter(|it| !it.plan.is_plain()).collect();
    let planned_bytes: usize = planned.iter().map(|it| it.size_bytes()).sum();
    if !change.plan.is_plain()
        && (planned.len() > MAX_QUEUED_CHANGES / 4 * 3 || planned_bytes > MAX_QUEUE_BYTES / 4 * 3)
    {
        return Some(format!(
            "holds as many requests, schedules and ramps as it can, namely {}",
            planned.len() - 1
        ));
    }
    let queued_bytes: usize = queue.iter().map(|other| other.size_bytes()).sum();
    (queued_bytes + change.size_bytes() > MAX_QUEUE_BYTES)
        .then(|| format!("holds {queued_bytes} of its {MAX_QUEUE_BYTES} bytes"))
}
