//! Drops the queued changes that a write overtakes, and tells its author (ADR 0062). No write drops a closing step.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::harmless::{Harmless, prove};
use meridian_flags::mitigation::{lowers_share, takes_back};
use meridian_flags::objects::{Id, Index, ObjectError, ObjectValue, differs_in_value};
use meridian_flags::pins::{Forms, only_stops, stop_of};
use meridian_flags::queued::{instruction, revives_rule};
use meridian_flags::schemas::DOCUMENT;
use meridian_model::audit::truncate;
use meridian_model::facts::{DroppedChange, SchemaChange};
use meridian_model::queue::plan::Plan;
use meridian_model::queue::{Intent, QueuedChange, QueuedObject};
use meridian_model::{Mutation, Shown};

use super::Numbered;
use crate::writes::draft::Derived;
use crate::writes::proposal::{Attempt, Proposal};
use crate::writes::steps::{Steps, is_whole};
use crate::writes::wording::and_more;
use crate::writes::{Author, Effect, Kind, NamedChange, Objection, Route, Timing, WriteError, schemas};

/// The reasons for a whole queue must fit into the facts of one write.
const MAX_WHY_BYTES: usize = 500;

/// The warning about a dropped change names no more of its objects.
const MAX_NAMED: usize = 10;

/// What a write has done to a queued change.
enum Fate {
    SwitchedOff(Id),
    Lowered(Id),
    RolledBack(Id),
    /// For a change from below state version 10.
    Changed(Id),
    /// The change was meant to come before the write, and would undo it.
    Superseded(Id),
    /// The write is queued for the same moment, and would overwrite all of the change.
    Replaced(Id),
    /// With the reason why it cannot be made any more.
    Misfit(String),
    /// It needs this object, which the write deletes.
    Lacks(Id),
}

/// When a write takes effect.
#[derive(Clone, Copy)]
enum Moment {
    /// It is made now. The changes that were due before this time come before it.
    Made(u64),
    /// It joins the queue as one step, with its time if it has one.
    Queued(Option<u64>),
    /// It has several steps, or an approver may decline it.
    Planned,
}

impl Moment {
    fn of(attempt: &Attempt<'_>, proposal: &Proposal) -> Self {
        let Attempt { directory, write, queued, now_ms, .. } = *attempt;
        if proposal.receipt.route != Some(Route::Queued) || proposal.receipt.effect == Effect::Unchanged {
            let closing = queued.iter().find(|(_, change)| change.plan.is_closing());
            return Self::Made(closing.and_then(|(_, change)| change.plan.time_ms()).unwrap_or(now_ms));
        }
        match write.options.timing.clone().unwrap_or_default() {
            Timing { not_before_ms, until_ms: None, ramp: None, .. }
                if !directory.needs_approvals(&write.at) =>
            {
                Self::Queued(not_before_ms)
            }
            _ => Self::Planned,
        }
    }

    fn is_made(self) -> bool {
        matches!(self, Self::Made(_))
    }

    /// Whether the write has the last word over a change with this plan.
    fn overrules(self, plan: &Plan) -> bool {
        match self {
            Self::Made(now_ms) => plan.ramp.is_none() && plan.time_ms().is_none_or(|it| it < now_ms),
            Self::Queued(time_ms) => {
                plan.ramp.is_none() && plan.later.is_empty() && plan.time_ms() == time_ms
            }
            Self::Planned => false,
        }
    }
}

/// What the blocking work needs to know about a write.
struct Overtaking {
    old: Forms,
    new: Forms,
    is_rollback: bool,
    /// Whether a lower share or a switch-off counts as taking a flag back. That of a queued step was planned.
    is_take_back: bool,
    moment: Moment,
    edits: Vec<NamedChange>,
    schemas: Vec<SchemaChange>,
}

/// Adds the drops to the facts of a write. An author who deletes what a queued change needs gets an objection instead.
pub(in crate::writes) async fn overtake(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
) -> Result<(), WriteError> {
    drop_overtaken(attempt, proposal).await?;
    if attempt.queued.is_empty() && Moment::of(attempt, proposal).is_made() {
        let warnings = staying(attempt, proposal);
        proposal.receipt.warnings.extend(warnings);
    }
    Ok(())
}

async fn drop_overtaken(attempt: &Attempt<'_>, proposal: &mut Proposal) -> Result<(), WriteError> {
    let Attempt { directory, write, queued, .. } = *attempt;
    let others = directory.queue(&write.at).filter(|(number, change)| {
        !change.plan.is_closing() && !change.only_stops() && queued.iter().all(|(own, _)| own != number)
    });
    let others: Vec<Numbered> = others.map(|(number, change)| (number, change.clone())).collect();
    if others.is_empty() || proposal.facts.is_none() {
        return Ok(());
    }
    let mut fates = if is_rollback(attempt, proposal) {
        // A rollback neither fails nor waits for this, so it drops every launch if it cannot tell which.
        let comparing =
            tokio::time::timeout(attempt.sender.time_left() / 4, in_documents(attempt, proposal, &others));
        let launches = others.iter().filter(|(_, change)| !change.is_harmless());
        let all = launches
            .filter_map(|(number, change)| Some((*number, Fate::RolledBack(change.ids().next()?.clone()))));
        comparing.await.ok().and_then(Result::ok).unwrap_or_else(|| all.collect())
    } else if write.kind() == Kind::Stop {
        BTreeMap::new()
    } else {
        in_documents(attempt, proposal, &others).await?
    };
    if let Some(derived) = proposal.derived.as_deref().filter(|_| !is_planned(attempt)) {
        fates.extend(switched_off(attempt, derived, &others));
    }
    let may_object = matches!(attempt.sender.author, Author::Operator(_))
        && write.options.mirror.is_none()
        && !is_rollback(attempt, proposal);
    for (number, change) in &others {
        match fates.remove(number) {
            Some(Fate::Lacks(id)) if may_object => {
                let (at, number, by) = (write.at.clone(), *number, change.by.clone());
                proposal.needed_by_queue.get_or_insert(Objection::NeededByQueue { at, id, number, by });
            }
            Some(fate) => drop_queued(attempt, proposal, (*number, change), &fate),
            None => {}
        }
    }
    Ok(())
}

/// Whether the write is a step of a plan, so that it takes nothing back.
fn is_planned(attempt: &Attempt<'_>) -> bool {
    attempt.write.options.timing.as_ref().is_some_and(Timing::is_timed)
        || attempt.queued.iter().any(|(_, change)| !change.only_stops())
}

fn is_rollback(attempt: &Attempt<'_>, proposal: &Proposal) -> bool {
    let restores = attempt.write.only_rolls_back() && !is_planned(attempt);
    restores || matches!(proposal.mutation, Some(Mutation::Rollback { .. } | Mutation::StepRollout { .. }))
}

/// The launches of the flags that a write stops or disables, even if these are off already. It compares no documents.
fn switched_off(attempt: &Attempt<'_>, derived: &Derived, others: &[Numbered]) -> Vec<(u64, Fate)> {
    let document = &derived.draft.newest.old;
    let off: Vec<_> = derived.with_intent(Intent::Off).chain(derived.with_intent(Intent::Stop)).collect();
    let owners: Vec<_> = off.iter().filter_map(|id| document.owner(id)).collect();
    // An alert repeats its stop while the flag's correction waits. That correction cannot undo the stop.
    let is_repeat = attempt.write.options.is_automatic && derived.draft.changed.is_empty();
    let repeated = if is_repeat { only_stops(&attempt.pins().all()) } else { Vec::new() };
    let is_in_the_way = |QueuedObject { id, change, .. }: &&QueuedObject| {
        (off.contains(&id) || owners.contains(id))
            && (matches!(change.intent(), Intent::Resume | Intent::On) || stop_of(&repeated, id).is_none())
    };
    let launches = others.iter().filter(|(_, change)| !change.is_harmless());
    let found =
        launches.filter_map(|(number, change)| Some((*number, change.objects.iter().find(is_in_the_way)?)));
    found.map(|(number, object)| (number, Fate::SwitchedOff(object.id.clone()))).collect()
}

async fn in_documents(
    attempt: &Attempt<'_>,
    proposal: &Proposal,
    others: &[Numbered],
) -> Result<BTreeMap<u64, Fate>, WriteError> {
    let Some(write) = Overtaking::of(attempt, proposal).await? else { return Ok(BTreeMap::new()) };
    let (write, others) = (Arc::new(write), others.to_vec());
    let own = write.clone();
    let sort = move || {
        let concerned = others.iter().filter(|(_, change)| own.concerns(change));
        Ok(concerned.map(|(number, change)| (*number, own.plain_fate(change))).collect::<BTreeMap<_, _>>())
    };
    let concerned = attempt.documents.run(sort).await?;
    let is_open = |number: u64, change: &QueuedChange| {
        (write.moment.is_made() || write.moment.overrules(&change.plan))
            && change.basis.is_some()
            && concerned.get(&number).is_some_and(Option::is_none)
    };
    let open = Steps::load_where(attempt, is_open).await?;
    let decide = move || {
        let tried = open.iter().map(|steps| (steps.number, write.fate_of_steps(steps)));
        Ok(concerned.into_iter().chain(tried).filter_map(|(number, fate)| Some((number, fate?))).collect())
    };
    attempt.documents.run(decide).await
}

impl Overtaking {
    /// `None` if the documents cannot be compared, or if the write changes nothing that a queued change could need.
    async fn of(attempt: &Attempt<'_>, proposal: &Proposal) -> Result<Option<Self>, WriteError> {
        let schemas = proposal.facts.as_ref().map(|facts| facts.schemas.clone()).unwrap_or_default();
        let documents = match (&proposal.derived, &proposal.mutation) {
            (Some(derived), _) => Some(derived.draft.newest.forms()),
            (None, None) if schemas.is_empty() => None,
            (None, None) => attempt.pins().current_forms().await?.pop().map(|it| [it.clone(), it]),
            (None, Some(_)) => {
                let new = attempt.forms_after(proposal).await?;
                attempt.pins().current_forms().await?.pop().zip(new).map(Into::into)
            }
        };
        let derived =
            proposal.derived.iter().filter(|_| attempt.queued.iter().all(|(_, it)| it.plan.is_closing()));
        let edits = derived.flat_map(|it| it.ids.iter().zip(&it.changes));
        Ok(documents.map(|[old, new]| Self {
            old,
            new,
            is_rollback: is_rollback(attempt, proposal),
            is_take_back: !is_planned(attempt),
            moment: Moment::of(attempt, proposal),
            edits: edits
                .map(|(id, change)| NamedChange { name: id.to_string(), change: change.clone() })
                .collect(),
            schemas,
        }))
    }

    fn concerns(&self, change: &QueuedChange) -> bool {
        let is_concerned = |id: &Id| {
            self.old.authored.differs(&self.new.authored, id)
                || self.old.served.differs(&self.new.served, id)
                || self.edits.iter().any(|edit| edit.name == **id)
                || self.schemas.iter().any(|schema| schema.id == **id || schema.id == DOCUMENT)
        };
        change.ids().any(is_concerned) || self.deleted_use(change).is_some()
    }

    fn deleted_use<'a>(&self, change: &'a QueuedChange) -> Option<&'a Id> {
        change
            .uses()
            .iter()
            .find(|id| self.old.authored.get(id).is_some() && self.new.authored.get(id).is_none())
    }

    /// The fate that needs no trial of the change.
    fn plain_fate(&self, change: &QueuedChange) -> Option<Fate> {
        let (old, new) = (&*self.old.authored, &*self.new.authored);
        // The abort of a resume changes only what is served.
        let differs = |id: &Id| {
            differs_in_value(old, new, id) || differs_in_value(&self.old.served, &self.new.served, id)
        };
        let taken_back = |id: &Id| match id.clone() {
            id if self.is_rollback => differs(&id).then_some(Fate::RolledBack(id)),
            id if lowers_share(old, new, &id) => Some(Fate::Lowered(id)),
            id => takes_back(old, new, &id).then_some(Fate::SwitchedOff(id)),
        };
        let fate =
            if self.is_take_back && !change.is_harmless() { change.ids().find_map(taken_back) } else { None };
        // A change that waits only for a rollout is compared at its release, because an abort may bring its flag back.
        let is_watched = self.moment.is_made() && !change.plan.is_plain();
        fate.or_else(|| changed_object(change, &self.new.served).filter(|_| is_watched).map(Fate::Changed))
    }

    fn fate_of_steps(&self, steps: &Steps) -> Option<Fate> {
        let change = &steps.change;
        let documents = match steps.clone().each(&self.new) {
            Ok(documents) => documents,
            // The write comes after the change, so it takes nothing away that the change needs.
            Err(_) if !self.moment.is_made() => return None,
            Err(error) => {
                return Some(
                    self.deleted_use(change)
                        .cloned()
                        .map_or_else(|| Fate::Misfit(cause(&error)), Fate::Lacks),
                );
            }
        };
        let around_step = [&*self.old.authored, &self.new.authored, &documents.first()?.authored];
        if self.moment.is_made() && change.ids().any(|id| revives_rule(around_step, id)) {
            return Some(Fate::Misfit("the rule that it changes is gone".to_owned()));
        }
        if let Some(finding) =
            documents.iter().find_map(|it| schemas::first_error(&self.schemas, &it.authored))
        {
            return Some(Fate::Misfit(finding.message));
        }
        let after = documents.first().filter(|_| self.moment.overrules(&change.plan))?;
        change.ids().find_map(|id| {
            let repeated = self.repeat(steps, after, id)?;
            if !differs_in_value(&after.authored, &repeated.authored, id) {
                None
            } else if self.moment.is_made() {
                Some(Fate::Superseded(id.clone()))
            } else {
                let is_all_lost = prove(&self.new.authored, &repeated.authored) == Some(Harmless::Same);
                is_all_lost.then(|| Fate::Replaced(id.clone()))
            }
        })
    }

    /// Makes the write's edit of this object once more. `None` for a whole flag, which would overwrite any change.
    fn repeat(&self, steps: &Steps, document: &Forms, id: &Id) -> Option<Forms> {
        let edit = self.edits.iter().find(|edit| edit.name == **id)?;
        let change = instruction([&self.old.authored, &self.new.authored], id, &edit.change).ok()?;
        if is_whole(&change) {
            return None;
        }
        steps.make(document, vec![NamedChange { name: edit.name.clone(), change }]).ok()
    }
}

fn drop_queued(
    attempt: &Attempt<'_>,
    proposal: &mut Proposal,
    (number, change): (u64, &QueuedChange),
    fate: &Fate,
) {
    let (by, reason) = (attempt.sender.author.name(), &attempt.write.options.reason);
    let mut why = match fate {
        Fate::SwitchedOff(id) => format!("{by} switched {} off", Shown(id)),
        Fate::Lowered(id) => format!("{by} lowered a share of {}", Shown(id)),
        Fate::RolledBack(id) => format!("{by} rolled {} back", Shown(id)),
        Fate::Changed(id) => format!("{by} changed {}", Shown(id)),
        Fate::Superseded(id) => format!("it would undo a later change of {} by {by}", Shown(id)),
        Fate::Replaced(id) => format!("{by} has queued another change of {} in its place", Shown(id)),
        Fate::Misfit(cause) => format!("it no longer applies after a change by {by} ({cause})"),
        Fate::Lacks(id) => format!("{by} deleted {}, which it needs", Shown(id)),
    };
    let id = change.ids().next().map_or("", |id| id);
    let named: Vec<_> = change.ids().take(MAX_NAMED).map(|id| Shown(id).to_string()).collect();
    let text = format!(
        "change {number} of {}{}, which {} has queued, is dropped, because {why}",
        named.join(", "),
        and_more(change.objects.len() - named.len()),
        change.by
    );
    proposal.receipt.warnings.push(Finding::warning(rule::QUEUE_DROPPED, text).at(id));
    if !reason.is_empty() {
        why = format!("{why}: {reason}");
    }
    if let Some(facts) = &mut proposal.facts {
        facts.drops.push(DroppedChange { number, why: truncate(why, MAX_WHY_BYTES) });
    }
}

/// Whoever has made a flag as they want it must learn that it will not stay so.
fn staying(attempt: &Attempt<'_>, proposal: &Proposal) -> Vec<Finding> {
    let at = &attempt.write.at;
    let is_dropped = |number| proposal.facts.iter().flat_map(|it| &it.drops).any(|it| it.number == number);
    let warning = |(number, change): (u64, &Arc<QueuedChange>)| {
        let written = &proposal.derived.as_ref()?.ids;
        let id = change.ids().find(|id| written.contains(id))?;
        let text = format!(
            "change {number} of {}, which {} has queued, stays in the queue: `meridian queue show {at} {number}` shows what it will do",
            Shown(id),
            change.by,
        );
        Some(Finding::warning(rule::QUEUE_WAITING, text).at(id))
    };
    attempt.directory.queue(at).filter(|(number, _)| !is_dropped(*number)).filter_map(warning).collect()
}

/// Why a step cannot be made, without the advice for its author.
pub(in crate::writes) fn cause(error: &WriteError) -> String {
    match error {
        WriteError::Object { error: ObjectError::Invalid(findings), .. } if !findings.is_empty() => {
            findings[0].message.clone()
        }
        error => error.to_string(),
    }
}

/// For a change from below state version 10, its first object that differs in this document. Layout does not count, because an
/// abort may bring the object back from a file that was formatted differently. This blocks.
pub(in crate::writes) fn changed_object(change: &QueuedChange, served: &Index) -> Option<Id> {
    let mut watched = change.objects.iter().filter(|_| change.basis.is_none());
    watched
        .find(|object| object.digest != ObjectValue::of(served, &object.id).digest())
        .map(|object| object.id.clone())
}
