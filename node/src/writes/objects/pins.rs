//! The facts of a change of objects: the pins that it makes and undoes, and the queued changes that it overtakes.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::facts::{ChangedId, ChangedIds, DroppedChange, Facts, Origin};
use meridian_model::formats::{Finding, Severity, rule};
use meridian_model::objects::{Id, Index, ObjectEdit, Shown};
use meridian_model::pin::{Cause, Maker, NewPins, Step, Switched, Writer};
use meridian_model::state::Directory;
use meridian_replication::platform::offload;

use super::Derived;
use crate::writes::pins::Verdict;
use crate::writes::pipeline::Job;
use crate::writes::{Answer, Author, NamedChange, WriteError};

/// An object that gets a pin.
struct ToPin {
    id: Id,
    cause: Cause,
    maker: Maker,
}

impl Job<'_> {
    pub(super) async fn object_facts(
        &self,
        directory: &Directory,
        changes: &[NamedChange],
        derived: &Derived,
        answer: &mut Answer,
    ) -> Result<Option<Facts>, WriteError> {
        let Derived { draft, ids } = derived;
        let origin = if self.queued.is_empty() { Origin::Objects } else { Origin::Queue };
        let Some(mut facts) = self.facts(directory, origin) else { return Ok(None) };
        let changed = draft.positions.iter().filter_map(|position| {
            let id = &ids[*position];
            let edited = draft.documents().filter(|edited| edited.old.differs(&edited.new, id)).last()?;
            Some(ChangedId { id: id.clone(), edit: ObjectEdit::between(&edited.old, &edited.new, id) })
        });
        let head = directory.environment(&self.write.at).map_or(0, |environment| environment.head);
        facts.changed = Some(ChangedIds::new(head, &Vec::from_iter(changed)));
        facts.takes = self.queued.iter().map(|(number, _)| *number).collect();
        let set_to = |on| -> BTreeSet<Id> {
            let named = ids.iter().zip(changes).filter(|(_, named)| named.change.switch() == Some(on));
            named.map(|(id, _)| id.clone()).collect()
        };
        let switched = Switched { on: set_to(true), off: set_to(false) };
        if origin == Origin::Objects {
            facts.drops = self.overtake_queue(directory, &switched.off, answer);
        }

        let to_pin = self.to_pin(directory, origin, derived, &switched.off);
        let writer = self.writer(directory, origin);
        let pins = self.pins(directory);
        let documents: Vec<[Arc<Index>; 2]> =
            draft.documents().map(|edited| [edited.old.clone(), edited.new.clone()]).collect();
        // It takes no turn, because a kill switch has waited for one already, and this work is smaller than that.
        let held = offload(move || {
            let steps = Vec::from_iter(documents.iter().map(|[old, new]| Step { old, new }));
            let mut new = NewPins::default();
            for ToPin { id, cause, maker } in &to_pin {
                match cause {
                    Cause::Off => new.add_switch(maker, id, &steps),
                    Cause::TakenBack | Cause::ByHand => new.add_fields(maker, *cause, id, &steps),
                }
            }
            let met = writer.meet_objects(&pins, &steps, &switched);
            Verdict { facts: Some(facts), met, new, ..Verdict::default() }
        });
        let mut verdict = held.await.map_err(|_| WriteError::Interrupted)?;
        self.mark_off_at_source(directory, &draft.newest.old, &mut verdict.new.pins);
        self.must_leave_off(directory, &draft.newest)?;
        self.must_be_allowed_to_undo(&self.writer(directory, origin), &verdict)?;
        Ok(self.record(directory, verdict, answer))
    }

    /// Naming an object undoes its kill switch as `--over` does, so it needs the same right.
    fn must_be_allowed_to_undo(&self, writer: &Writer, verdict: &Verdict) -> Result<(), WriteError> {
        let mut undone = verdict.met.iter().map(|met| &met.pin);
        let guarded = undone.find(|pin| {
            pin.cause == Cause::Off && pin.principal != writer.principal && writer.is_guarded(pin)
        });
        let (Author::Operator(operator), Some(pin)) = (&self.sender.author, guarded) else { return Ok(()) };
        operator.must_override(&format!("{pin}; undoing that")).map_err(WriteError::NotAllowed)
    }

    /// Kill switches come first, so that a bound leaves out other objects.
    fn to_pin(
        &self,
        directory: &Directory,
        origin: Origin,
        Derived { draft, ids }: &Derived,
        off: &BTreeSet<Id>,
    ) -> Vec<ToPin> {
        let at = &self.write.at;
        let own = self.maker(origin);
        let maker = |id: &Id| {
            let queued =
                self.queued.iter().find(|(_, change)| change.objects.iter().any(|object| object.id == *id));
            queued.map_or_else(|| own.clone(), |(_, change)| crate::writes::queue::maker(change))
        };
        let changed: BTreeSet<&Id> = draft.positions.iter().map(|position| &ids[*position]).collect();
        // A switch that is off already gets a pin too, unless the operator has made one that is as strong.
        let pinned = directory.pins(at).map(|(_, pin)| pin).filter(|pin| {
            pin.cause == Cause::Off && pin.principal == own.principal && pin.is_emergency >= own.is_emergency
        });
        let pinned: BTreeSet<&Id> = pinned.map(|pin| &pin.id).collect();
        let switches =
            off.iter().filter(|id| changed.contains(id) || !pinned.contains(id)).map(|id| (id, Cause::Off));
        let has_source = directory.pinning(at).is_some_and(|pinning| pinning.source.is_some());
        let others =
            changed.iter().filter(|id| has_source && !off.contains(**id)).map(|id| (*id, Cause::ByHand));
        switches.chain(others).map(|(id, cause)| ToPin { id: id.clone(), cause, maker: maker(id) }).collect()
    }

    /// A kill switch drops the queued changes of its object, because one of them could switch it on.
    fn overtake_queue(
        &self,
        directory: &Directory,
        off: &BTreeSet<Id>,
        answer: &mut Answer,
    ) -> Vec<DroppedChange> {
        let overtaken = directory.queue(&self.write.at).filter_map(|(number, change)| {
            let id = Shown(&change.objects.iter().find(|object| off.contains(&object.id))?.id);
            let text = format!("the change of {id} that {} has queued is dropped", change.by);
            answer.warnings.push(Finding::at_root(Severity::Warning, rule::QUEUE_DROPPED, text));
            Some(DroppedChange { number, why: format!("{} switched {id} off", self.sender.author.name()) })
        });
        overtaken.collect()
    }
}
