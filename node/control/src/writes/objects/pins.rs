//! The facts of a change of objects: the pins that it makes and undoes, and the queued changes that it overtakes.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::formats::{Finding, Severity, rule};
use meridian_flags::objects::{Id, Index, edit_between};
use meridian_flags::pins::{Named, Step, Write, judge};
use meridian_model::Shown;
use meridian_model::facts::{ChangedId, ChangedIds, DroppedChange, Facts, Origin};
use meridian_model::state::Directory;
use meridian_replication::platform::offload;

use super::Derived;
use crate::writes::pins::Verdict;
use crate::writes::pipeline::Job;
use crate::writes::{Answer, NamedChange, WriteError, queue};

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
        let Some(mut facts) = self.facts(directory, origin) else {
            self.describe_stops(directory, changes, derived, None, answer);
            return Ok(None);
        };
        let changed = draft.positions.iter().filter_map(|position| {
            let id = &ids[*position];
            let edited = draft.documents().filter(|edited| edited.old.differs(&edited.new, id)).last()?;
            Some(ChangedId { id: id.clone(), edit: edit_between(&edited.old, &edited.new, id) })
        });
        let head = directory.environment(&self.write.at).map_or(0, |environment| environment.head);
        facts.changed = Some(ChangedIds::new(head, &Vec::from_iter(changed)));
        facts.takes = self.queued.iter().map(|(number, _)| *number).collect();
        if origin == Origin::Objects {
            let off = ids.iter().zip(changes).filter(|(_, named)| named.change.switch() == Some(false));
            facts.drops = self.overtake_queue(directory, &off.map(|(id, _)| id.clone()).collect(), answer);
        }

        let own = self.maker(origin);
        let named = Vec::from_iter(ids.iter().zip(changes).map(|(id, named)| {
            let queued =
                self.queued.iter().find(|(_, change)| change.objects.iter().any(|object| object.id == *id));
            let maker = queued.map_or_else(|| own.clone(), |(_, change)| queue::maker(change));
            Named { id: id.clone(), intent: named.change.intent(), maker }
        }));
        let writer = self.writer(directory, origin);
        let pins = self.pins(directory);
        let documents: Vec<[Arc<Index>; 2]> =
            draft.documents().map(|edited| [edited.old.clone(), edited.new.clone()]).collect();
        // It takes no turn, because a kill switch has waited for one already, and this work is smaller than that.
        let ruling = offload(move || {
            let steps = Vec::from_iter(documents.iter().map(|[old, new]| Step { old, new }));
            judge(&writer, &pins, Write::Objects { steps: &steps, named: &named })
        });
        let ruling = ruling.await.map_err(|_| WriteError::Interrupted)?;
        let verdict = Verdict { facts: Some(facts), ruling, ..Verdict::default() };
        self.refuse_pinned(&verdict)?;
        self.refuse_guarded(&verdict)?;
        let facts = self.record(directory, verdict, answer);
        self.describe_stops(directory, changes, derived, facts.as_ref(), answer);
        Ok(facts)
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
