//! Makes the steps of queued changes on any document: on the served ones when they are due, and on others to see what they
//! would do (ADR 0062).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use meridian_flags::edits::Change;
use meridian_flags::formats::Options;
use meridian_flags::formats::change::Accepted;
use meridian_flags::mitigation::lowers_ramp;
use meridian_flags::objects::{Id, Index, ObjectError, ObjectValue};
use meridian_flags::pins::{self, Forms};
use meridian_flags::queued;
use meridian_flags::stop_values::{Choice, choose};
use meridian_model::id_list::IdListName;
use meridian_model::pin::{Numbered, Pin};
use meridian_model::queue::{Edit, EditKind, Intent, ObjectChange, QueuedChange};
use meridian_model::{Release, Version};

use super::merges;
use super::proposal::Attempt;
use super::request::old_versions;
use super::resolve::resolve;
use super::since::{Since, not_kept};
use super::validation::id_lists;
use super::{Conflict, NamedChange, WriteError};

/// The steps that are left of a queued change, with all that making them needs. Only loading them does not block.
#[derive(Clone)]
pub(super) struct Steps {
    pub(super) number: u64,
    /// Its objects have the next step.
    pub(super) change: QueuedChange,
    /// When the next step happens, if nothing holds it back. `None` after the last one.
    due_ms: Option<u64>,
    context: Arc<Context>,
}

struct Context {
    /// The authored document on which its whole objects were made, if the history still has that.
    read: Option<Arc<Index>>,
    since: Since,
    /// The versions that objects are taken from.
    restored: BTreeMap<Version, Arc<Index>>,
    pins: Vec<Numbered>,
    id_lists: Vec<IdListName>,
}

impl Steps {
    pub(super) async fn load(
        attempt: &Attempt<'_>,
        number: u64,
        change: &QueuedChange,
    ) -> Result<Self, WriteError> {
        let Attempt { directory, write, now_ms, .. } = *attempt;
        let at = &write.at;
        let has_whole = change.objects.iter().any(|object| is_whole(&object.change));
        let version = change.basis.as_ref().filter(|_| has_whole).map(|basis| basis.version);
        let read = match version {
            Some(version) => merges::as_read(attempt, version).await?,
            None => None,
        };
        let mut restored = BTreeMap::new();
        for release in old_versions(&named(change)).into_iter().filter_map(|it| directory.release(at, it)) {
            restored.insert(release.version, attempt.pins().restored_forms(release).await?.authored);
        }
        let since = Since::new(directory, at, version.unwrap_or(directory.head(at)));
        let context = Context {
            read,
            since,
            restored,
            pins: attempt.pins().all(),
            id_lists: id_lists(write, directory),
        };
        let baking_s =
            change.plan.ramp.as_ref().map(|it| it.bake_left_s(directory.ticks()).unwrap_or(it.bake_s));
        let due_ms = change.plan.time_ms().unwrap_or(now_ms + baking_s.unwrap_or(0) * 1_000);
        Ok(Self { number, change: change.clone(), due_ms: Some(due_ms), context: Arc::new(context) })
    }

    /// Those of the environment's queued changes that `is_wanted` selects.
    pub(super) async fn load_where(
        attempt: &Attempt<'_>,
        is_wanted: impl Fn(u64, &QueuedChange) -> bool,
    ) -> Result<Vec<Self>, WriteError> {
        let queue = attempt.directory.queue(&attempt.write.at);
        let wanted: Vec<_> = queue.filter(|(number, change)| is_wanted(*number, change)).collect();
        let mut all = Vec::new();
        for (number, change) in wanted {
            all.push(Self::load(attempt, number, change).await?);
        }
        Ok(all)
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.due_ms
    }

    /// The document after each step that is left.
    pub(super) fn each(mut self, first: &Forms) -> Result<Vec<Forms>, WriteError> {
        let mut documents = Vec::new();
        while self.due_ms.is_some() {
            documents.push(self.take(documents.last().unwrap_or(first))?);
        }
        Ok(documents)
    }

    /// Makes the next step, and moves on as the log does. A step that fails is the last one.
    pub(super) fn take(&mut self, old: &Forms) -> Result<Forms, WriteError> {
        let due_ms = self.due_ms.take();
        let new = self.make(old, self.next_changes(old)?)?;
        let end = end_of(&self.change, &old.authored)?;
        let plan = &mut self.change.plan;
        if !plan.later.is_empty() {
            let next = plan.later.remove(0);
            let bake_ms = plan.ramp.as_ref().map_or(0, |ramp| ramp.bake_s * 1_000);
            self.due_ms = next.start.time_ms().or(due_ms.map(|due_ms| due_ms + bake_ms));
            plan.start = next.start;
            let change = end.unwrap_or(next.change);
            self.change.objects.iter_mut().for_each(|object| object.change = change.clone());
        }
        Ok(new)
    }

    /// Makes any changes on a document, as this entry's own are made.
    pub(super) fn make(&self, old: &Forms, named: Vec<NamedChange>) -> Result<Forms, WriteError> {
        let Context { restored, pins, id_lists, .. } = &*self.context;
        if let Some(lost) = old_versions(&named).into_iter().find(|version| !restored.contains_key(version)) {
            return Err(Conflict::Objects(vec![(named[0].name.as_str().into(), not_kept(lost))]).into());
        }
        let asked: Vec<_> = named.iter().map(|it| it.change.clone()).collect();
        let mut changes = resolve(named, &[&old.authored, &old.served], restored)?;
        let mut resumed = Vec::new();
        for ((id, change), asked) in changes.iter_mut().zip(asked) {
            match asked {
                ObjectChange::Switch(false) => *change = Change::Disable,
                ObjectChange::Resume => resumed.push(id.clone()),
                ObjectChange::Stop(value) => {
                    if let Choice::Known(stop) | Choice::Named(stop) =
                        choose(id, value.as_deref(), &[&old.served], pins)?
                    {
                        *change = Change::Force(Arc::new(stop));
                    }
                }
                _ => {}
            }
        }
        let accepted = Accepted(self.change.overrides.accepted.clone());
        let options = Options { accepted: &accepted, id_lists, is_cancelled: &|| false };
        Ok(pins::edit(old, pins, &|pin: &Pin| resumed.contains(&pin.id), &changes, options)?.new)
    }

    /// The next step, as it applies to this document.
    fn next_changes(&self, old: &Forms) -> Result<Vec<NamedChange>, WriteError> {
        let QueuedChange { objects, basis: Some(basis), plan, .. } = &self.change else {
            return Ok(named(&self.change));
        };
        let edited = objects.iter().enumerate().filter(|(_, object)| {
            is_whole(&object.change) && object.digest != ObjectValue::of(&old.authored, &object.id).digest()
        });
        let edited = edited.map(|(position, _)| position).collect();
        let Context { read, since, .. } = &*self.context;
        let changes = merges::with_edits(
            named(&self.change),
            edited,
            (basis.version, read.clone()),
            &old.authored,
            since,
        )?;
        // No user loses the flag on the way up, although a colleague has gone further than this step.
        if plan.ramp.as_ref().is_some_and(|ramp| ramp.shares.is_sorted()) {
            let new = self.make(old, changes.clone())?;
            if self.change.ids().any(|id| lowers_ramp(&old.authored, &new.authored, id)) {
                return Ok(self.no_changes());
            }
        }
        Ok(changes)
    }

    fn no_changes(&self) -> Vec<NamedChange> {
        let nothing = |id: &Id| NamedChange {
            name: id.to_string(),
            change: ObjectChange::Merge(Bytes::from_static(b"{}")),
        };
        self.change.ids().map(nothing).collect()
    }
}

/// The changes of a write that releases queued ones.
pub(super) struct Due {
    pub(super) on_newest: Vec<NamedChange>,
    /// Only if they differ. A closing step is made on each document of a rollout by itself, so that it carries nothing
    /// untested into the other regions.
    pub(super) on_settled: Option<Vec<NamedChange>>,
}

impl Due {
    pub(super) async fn of(
        attempt: &Attempt<'_>,
        newest: &Release,
        settled: Option<&Release>,
    ) -> Result<Self, WriteError> {
        let mut due = Self { on_newest: Vec::new(), on_settled: None };
        for (number, change) in attempt.queued {
            // A switch means the same in each document.
            if change.objects.iter().all(|object| object.change.is_switch()) {
                due.on_newest.extend(named(change));
                continue;
            }
            let steps = Steps::load(attempt, *number, change).await?;
            let newest = attempt.pins().forms(newest).await?;
            let Some(settled) = settled.filter(|_| change.plan.is_closing()) else {
                due.on_newest.extend(attempt.documents.run(move || steps.next_changes(&newest)).await?);
                continue;
            };
            let settled = attempt.pins().forms(settled).await?;
            return attempt.documents.run(move || Self::on_each(&steps, &newest, &settled)).await;
        }
        Ok(due)
    }

    /// The rollout may add or remove what the step is about, so one document suffices.
    fn on_each(steps: &Steps, newest: &Forms, settled: &Forms) -> Result<Self, WriteError> {
        let fitting = |old: &Forms| {
            let changes = steps.next_changes(old)?;
            steps.make(old, changes.clone()).map(|_| changes)
        };
        match (fitting(newest), fitting(settled)) {
            (Err(error), Err(_)) => Err(error),
            (on_newest, on_settled) => Ok(Self {
                on_newest: on_newest.unwrap_or_else(|_| steps.no_changes()),
                on_settled: Some(on_settled.unwrap_or_else(|_| steps.no_changes())),
            }),
        }
    }
}

/// The position of the change whose next step happens first. A sale ends before the next one begins at the same time.
pub(super) fn first_due(all: &[Steps]) -> Option<usize> {
    let waiting = all.iter().zip(0..).filter_map(|(steps, position)| {
        Some((steps.due_ms?, !steps.change.plan.is_closing(), steps.number, position))
    });
    waiting.min().map(|(.., position)| position)
}

/// The document after the steps that are due until this time, except for those that no longer apply by then.
pub(super) fn forecast(mut all: Vec<Steps>, mut document: Forms, until_ms: u64) -> Forms {
    while let Some(position) = first_due(&all).filter(|it| all[*it].due_ms <= Some(until_ms)) {
        let must_be_harmless = all[position].change.is_harmless();
        let made = all[position].take(&document).ok();
        document = made
            .filter(|new| !must_be_harmless || document.prove_harmless(new).is_some())
            .unwrap_or(document);
    }
    document
}

/// The end of a change that sets a value until some time, if it begins on this document.
pub(super) fn end_of(change: &QueuedChange, authored: &Index) -> Result<Option<ObjectChange>, ObjectError> {
    match &change.objects[..] {
        [only] if change.plan.until_ms().is_some() && !only.change.is_switch() => {
            queued::end(authored, &only.id, &only.change).map(Some)
        }
        _ => Ok(None),
    }
}

pub(super) fn named(change: &QueuedChange) -> Vec<NamedChange> {
    change
        .objects
        .iter()
        .map(|it| NamedChange { name: it.id.to_string(), change: it.change.clone() })
        .collect()
}

/// Whether a change has content that its author has made from one form of the object. Any other is an instruction.
pub(super) fn is_whole(change: &ObjectChange) -> bool {
    match change {
        ObjectChange::Put(_) | ObjectChange::Merge(_) => change.intent() != Intent::Delete,
        ObjectChange::Edit(Edit { kind, .. }) => matches!(kind, EditKind::Rules | EditKind::Text),
        ObjectChange::AsInVersion(_) => true,
        ObjectChange::Switch(_) | ObjectChange::Stop(_) | ObjectChange::Resume | ObjectChange::Delete => {
            false
        }
    }
}
