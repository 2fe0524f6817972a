//! Gives the proof of [`meridian_flags::harmless`] each version that a region serves, as it is and with the approved changes
//! of the queue made (ADR 0062).

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::harmless::Harmless;
use meridian_flags::objects::Id;
use meridian_flags::pins::Forms;
use meridian_model::Mutation;
use meridian_model::queue::QueuedChange;
use meridian_model::queue::plan::Approval;
use meridian_model::rollout::Pace;

use super::WriteError;
use super::proposal::{Attempt, Proposal};
use super::steps::{Steps, first_due};

/// Each queued step is made on two documents and compared. With more of them, nothing is proved.
const MAX_STEPS: usize = 64;

/// A served document, and the one that replaces it.
type Replacement = [Forms; 2];

/// `None` unless the proposal is provably harmless.
pub(super) async fn of_proposal(
    attempt: &Attempt<'_>,
    proposal: &Proposal,
) -> Result<Option<Harmless>, WriteError> {
    let replacements = replacements(attempt, proposal).await?;
    let is_leaving = |number: &u64| {
        proposal
            .facts
            .iter()
            .any(|facts| facts.takes.contains(number) || facts.drops.iter().any(|it| it.number == *number))
    };
    let queue = attempt.directory.queue(&attempt.write.at);
    let approved =
        queue.filter(|(number, change)| change.plan.approval != Approval::Wanted && !is_leaving(number));
    let approved: Vec<_> = approved.map(|(number, change)| (number, change.clone())).collect();
    let compared = replacements.clone();
    let as_they_are = move || {
        let effects: Option<Vec<_>> = compared.iter().map(|[old, new]| old.prove_harmless(new)).collect();
        let effect = effects.and_then(|effects| effects.into_iter().max());
        Ok(effect.map(|effect| (effect, related(&compared, &approved))))
    };
    let Some((effect, related)) = attempt.documents.run(as_they_are).await? else { return Ok(None) };
    if related.is_empty() {
        return Ok(Some(effect));
    }
    let all = Steps::load_where(attempt, |number, _| related.contains(&number)).await?;
    let with_changes_made = move || {
        let is_bounded =
            all.iter().map(|steps| 1 + steps.change.plan.later.len()).sum::<usize>() <= MAX_STEPS;
        // Any publisher can remove a launch, so none of them may hide what another one does.
        let mut groups = all.chunks(1).chain((all.len() > 1).then_some(&all[..]));
        let holds =
            is_bounded && groups.all(|group| replacements.iter().all(|it| holds_after(it.clone(), group)));
        Ok(holds.then_some(effect))
    };
    attempt.documents.run(with_changes_made).await
}

/// Empty if a document cannot be compared.
async fn replacements(attempt: &Attempt<'_>, proposal: &Proposal) -> Result<Vec<Replacement>, WriteError> {
    if let Some(derived) = &proposal.derived {
        return Ok(derived.draft.documents().map(|edited| edited.forms()).collect());
    }
    let Some(newest) = attempt.forms_after(proposal).await? else { return Ok(Vec::new()) };
    let mut current = attempt.pins().current_forms().await?;
    let settled = match &proposal.mutation {
        Some(Mutation::Publish { pace: Pace::Switch(settled), .. }) => attempt.forms_of(settled).await?,
        // It waits for the running rollout, so only the newest document comes before it.
        Some(Mutation::Publish { pace: Pace::Policy | Pace::Named(_), overrides, .. })
            if !overrides.replace =>
        {
            return Ok(Vec::from_iter(current.pop().map(|old| [old, newest])));
        }
        _ => Some(newest.clone()),
    };
    let Some(settled) = settled else { return Ok(Vec::new()) };
    Ok(current.into_iter().rev().zip([newest, settled]).map(|(old, new)| [old, new]).collect())
}

/// The queued changes that change or use a changed object, or one that depends on it.
fn related(replacements: &[Replacement], queue: &[(u64, Arc<QueuedChange>)]) -> BTreeSet<u64> {
    let mut related = BTreeSet::new();
    if queue.is_empty() {
        return related;
    }
    let changed = replacements.iter().flat_map(|[old, new]| {
        old.authored.differing(&new.authored).into_iter().chain(old.served.differing(&new.served))
    });
    let mut reached: BTreeSet<&Id> = changed.collect();
    let documents: Vec<_> = replacements.iter().flatten().map(|forms| &forms.authored).collect();
    loop {
        let names: Vec<&str> = reached.iter().map(|id| &***id).collect();
        for document in &documents {
            reached.extend(
                document.indirectly_to(&names, |it| it.connection.follows()).into_iter().map(|it| &it.from),
            );
        }
        let is_reached = |id: &Id| {
            reached.contains(id)
                || documents.iter().any(|it| it.owner(id).is_some_and(|it| reached.contains(&it)))
        };
        let mut further = queue.iter().filter(|(number, _)| !related.contains(number));
        let Some((number, change)) =
            further.find(|(_, change)| change.ids().chain(change.uses()).any(is_reached))
        else {
            return related;
        };
        related.insert(*number);
        reached.extend(change.ids());
    }
}

/// Whether the replacement is still harmless after each step of these changes.
fn holds_after([mut old, mut new]: Replacement, queued: &[Steps]) -> bool {
    let (mut on_old, mut on_new) = (queued.to_vec(), queued.to_vec());
    while let Some(position) = first_due(&on_new) {
        let is_closing = on_new[position].change.plan.is_closing();
        match on_new[position].take(&new) {
            Ok(next) => new = next,
            // Users would keep what this step should take from them.
            Err(_) if is_closing => {}
            Err(_) => continue,
        }
        if on_old[position].due_ms().is_some() {
            old = on_old[position].take(&old).unwrap_or(old);
        }
        if old.prove_harmless(&new).is_none() {
            return false;
        }
    }
    true
}
