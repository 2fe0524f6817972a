//! The facts of a change of objects: the pins that it makes and undoes, and the queued changes that it releases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_flags::description::{Values, describe};
use meridian_flags::objects::{Index, ObjectValue, edit_between};
use meridian_flags::pins::{Named, NewPins, ObjectsWrite, Step, Write, judge};
use meridian_model::Mutation;
use meridian_model::facts::{ChangedId, ChangedIds, Facts, Origin, TakenStep};
use meridian_model::queue::{Edit, EditKind, Intent, ObjectChange};
use meridian_replication::platform::offload;

use super::stops::{describe_stops, must_be_pinned};
use super::{counterparts, resumes};
use crate::writes::draft::{Derived, Draft};
use crate::writes::pins::{MetPins, PinCheck};
use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::steps::end_of;
use crate::writes::{Receipt, WriteError, queue};

pub(super) async fn with_facts(
    attempt: &Attempt<'_>,
    derived: Derived,
    mutation: Option<Mutation>,
    mut receipt: Receipt,
) -> Result<Proposal, WriteError> {
    let (facts, pins) = object_facts(attempt, &derived, &mut receipt).await?;
    Ok(Proposal { pins, derived: Some(Box::new(derived)), ..Proposal::new(mutation, Some(facts), receipt) })
}

async fn object_facts(
    attempt: &Attempt<'_>,
    derived: &Derived,
    receipt: &mut Receipt,
) -> Result<(Facts, MetPins), WriteError> {
    let pins = attempt.pins();
    let Derived { draft, ids, changes, .. } = derived;
    let origin = if attempt.queued.is_empty() { Origin::Objects } else { Origin::Queue };
    let mut facts = pins.facts(origin);
    let changed = draft.positions.iter().filter_map(|position| {
        let id = &ids[*position];
        let (old, new) = draft.documents().filter_map(|edited| edited.sides(id)).last()?;
        let id = new.owner(id).or_else(|| old.owner(id)).unwrap_or_else(|| id.clone());
        Some(ChangedId { edit: edit_between(old, new, &id), id })
    });
    let mut seen = BTreeSet::new();
    let changed = changed.filter(|changed| seen.insert(changed.id.clone()));
    let head = attempt.directory.head(&attempt.write.at);
    facts.changed = Some(ChangedIds::new(head, &changed.collect::<Vec<_>>()));
    facts.takes = attempt.queued.iter().map(|(number, _)| *number).collect();
    if let [(_, change)] = attempt.queued
        && !change.plan.later.is_empty()
    {
        let (change, [old, new]) = (change.clone(), draft.newest.forms());
        let step = move || {
            let digests = change.ids().map(|id| ObjectValue::of(&new.served, id).digest()).collect();
            Ok(TakenStep {
                steps_done: change.plan.steps_done,
                digests,
                end: end_of(&change, &old.authored)?,
            })
        };
        facts.step = Some(attempt.documents.run(step).await?);
    }

    let own = pins.maker(origin);
    let mut queued = BTreeMap::new();
    for (_, change) in attempt.queued {
        for object in &change.objects {
            let id = draft.newest.old.counterpart(&object.id).unwrap_or_else(|| object.id.clone());
            queued.entry(id).or_insert(change);
        }
    }
    let named: Vec<_> = ids
        .iter()
        .zip(changes)
        .map(|(id, change)| {
            let maker = queued.get(id).map_or_else(|| own.clone(), |change| queue::maker(change));
            let is_rollback = matches!(change, ObjectChange::AsInVersion(_));
            let intent = match change {
                // A flag that is created off has no users yet, so there is nothing to stop.
                ObjectChange::Edit(Edit { kind: EditKind::Create, active: Some(false), .. }) => Intent::Off,
                change => change.intent(),
            };
            Named {
                id: id.clone(),
                intent,
                is_rollback,
                ends_stop: derived.ending.contains(id),
                is_switch: change.is_switch(),
                maker,
            }
        })
        .collect();
    let writer = pins.writer(origin);
    let all = pins.all();
    let documents = draft.documents().map(|it| [&it.old_authored, &it.new_authored, &it.old, &it.new]);
    let documents: Vec<[Arc<Index>; 4]> = documents.map(|forms| forms.map(Arc::clone)).collect();
    // It takes no turn, because a kill switch has waited for one already, and this work is smaller than that.
    let ruling = offload(move || {
        let authored: Vec<_> = documents.iter().map(|[old, new, ..]| Step { old, new }).collect();
        let served: Vec<_> = documents.iter().map(|[.., old, new]| Step { old, new }).collect();
        judge(
            &writer,
            &all,
            Write::Objects(ObjectsWrite { authored: &authored, served: &served, named: &named }),
        )
    });
    let mut ruling = ruling.await.map_err(|_| WriteError::Interrupted)?;
    // What a mirror switches is in its files.
    if attempt.write.options.mirror.is_some() {
        ruling.new = NewPins::default();
    }
    must_be_pinned(attempt, derived, &ruling.new.left_out)?;
    let pin_check = PinCheck { ruling, ..PinCheck::unguarded(facts) };
    let met = pins.met(&pin_check);
    let mut facts = pins.record(pin_check, receipt);
    counterparts::hand_over(attempt, &draft.newest.new, &mut facts);
    let waiting =
        attempt.directory.pins(&attempt.write.at).filter(|(_, pin)| derived.waiting.contains(&pin.id));
    facts.leaving_pins = waiting.filter(|(_, pin)| pin.stop.is_some()).map(|(number, _)| number).collect();
    facts.ended_pins.retain(|number| !facts.leaving_pins.contains(number));
    facts.publications.clone_from(&derived.publications);
    receipt.warnings.splice(..0, resumes::warnings(attempt, derived));
    describe_stops(attempt, derived, &facts.new_pins, receipt);
    describe_actions(attempt, draft, &facts, receipt).await?;
    // So a later `rollback` knows not to undo it.
    if attempt.write.only_rolls_back() && attempt.write.options.mirror.is_none() {
        facts.origin = Origin::Rollback;
    }
    Ok((facts, met))
}

/// Describes the stops and resumes anew, because only the facts tell them from other edits.
async fn describe_actions(
    attempt: &Attempt<'_>,
    draft: &Draft,
    facts: &Facts,
    receipt: &mut Receipt,
) -> Result<(), WriteError> {
    for (id, action) in attempt.directory.actions(&attempt.write.at, facts) {
        let position = receipt.changed.iter().position(|changed| *changed.id == *id);
        let Some(consequence) = position.and_then(|it| receipt.consequences.get_mut(it)) else { continue };
        let (old, new) = (draft.edited(&id).old.clone(), draft.edited(&id).new.clone());
        // A draft leaves out the words for which a kill switch should not wait.
        if !consequence.description.is_empty() {
            let described = offload(move || describe(&old, &new, &id, Some(action), Values::Shown));
            consequence.description = described.await.map_err(|_| WriteError::Interrupted)?;
        }
    }
    Ok(())
}
