//! What other writes need to know about the queue: what is due, what they overtake, and how a queued change is named.

pub(super) mod overtaken;

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::pins::{Maker, only_stops, stop_of};
use meridian_model::facts::{DroppedChange, Origin};
use meridian_model::queue::plan::Approval;
use meridian_model::queue::{Intent, ObjectChange, QueuedChange, QueuedObject, ticket};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Shown};

use super::draft::Derived;
use super::proposal::Attempt;
use super::wording::what_was_done;
use super::{Author, Mode, Queued, Receipt, Write, WriteError};

/// The part of a message that names the objects of one queued change.
const MAX_NAMED_BYTES: usize = 256;

pub(super) type Numbered = (u64, Arc<QueuedChange>);

pub(super) fn place_in_queue(write: &Write, directory: &Directory) -> Queued {
    let Write { at, id, .. } = write;
    let running = directory.running_rollout(at);
    Queued {
        behind: directory.last_rollout(at).map_or(0, |rollout| rollout.version),
        others: directory.queue(at).filter(|(_, change)| change.ticket != ticket(*id)).count(),
        begins_in_s: running.filter(|it| !it.waits_for_operator()).map(|it| it.left_s(directory.ticks())),
        ticket: ticket(*id),
    }
}

/// The entry that a write has made, with its number.
pub(super) fn entry_of(write: &Write, directory: &Directory) -> Option<Numbered> {
    let found = directory.queue(&write.at).find(|(_, change)| change.ticket == ticket(write.id));
    found.map(|(number, change)| (number, change.clone()))
}

/// A stop or a switch to off drops the queued changes of its flag, because one of them could switch it on.
pub(super) fn overtake(
    attempt: &Attempt<'_>,
    derived: &Derived,
    receipt: &mut Receipt,
) -> Vec<DroppedChange> {
    let Write { at, options, .. } = attempt.write;
    let intents: BTreeMap<_, _> =
        derived.ids.iter().zip(derived.changes.iter().map(ObjectChange::intent)).collect();
    // An alert repeats its stop while the flag's correction waits. That correction cannot undo the stop.
    let repeated = if options.is_automatic && derived.draft.changed.is_empty() {
        only_stops(&attempt.pins().all())
    } else {
        Vec::new()
    };
    let is_in_the_way = |object: &&QueuedObject| {
        matches!(intents.get(&object.id), Some(Intent::Off | Intent::Stop))
            && (matches!(object.change.intent(), Intent::Resume | Intent::On)
                || stop_of(&repeated, &object.id).is_none())
    };
    let mut drops = Vec::new();
    for (number, change) in
        attempt.directory.queue(at).filter(|(_, change)| !change.only_stops() && !change.plan.is_closing())
    {
        if let Some(QueuedObject { id, .. }) = change.objects.iter().find(is_in_the_way) {
            let text = format!("the change of {} that {} has queued is dropped", Shown(id), change.by);
            receipt.warnings.push(Finding::warning(rule::QUEUE_DROPPED, text).at(id));
            let mut why = format!("{} switched {} off", attempt.sender.author.name(), Shown(id));
            if !attempt.write.options.reason.is_empty() {
                why = format!("{why}: {}", attempt.write.options.reason);
            }
            drops.push(DroppedChange { number, why });
        }
    }
    drops
}

pub(super) fn is_due(directory: &Directory, at: &EnvironmentRef) -> bool {
    due_changes(directory, at).next().is_some()
}

pub(super) fn due_changes<'a>(
    directory: &'a Directory,
    at: &'a EnvironmentRef,
) -> impl Iterator<Item = (u64, &'a Arc<QueuedChange>)> {
    let is_free = directory.running_rollout(at).is_none() && !directory.is_locked(at);
    directory.queue(at).filter(move |(_, change)| is_free && directory.wait_of(change).is_none())
}

/// A staged write waits for a queue that is due, because it would hold that up for another rollout.
pub(super) fn let_queue_go_first(attempt: &Attempt<'_>) -> Result<(), WriteError> {
    let at = &attempt.write.at;
    let is_operator = matches!(attempt.sender.author, Author::Operator(_));
    if is_operator && attempt.write.options.mode == Mode::Commit && is_due(attempt.directory, at) {
        return Err(WriteError::Busy(format!(
            "the queued changes of {at} go first: see `meridian queue list {at}`"
        )));
    }
    Ok(())
}

/// What a queued change does, and its message: `flag/banner on: winter sale`.
pub(crate) fn describe(change: &QueuedChange) -> String {
    let Some(ramp) = &change.plan.ramp else { return with_message(done_to(&change.objects), change) };
    let mut shares: Vec<_> =
        ramp.shares.iter().skip(1).map(|share| (f64::from(*share) / 100.0).to_string()).collect();
    shares.dedup();
    let id = change.objects.first().map_or("", |object| &object.id);
    with_message(format!("{} ramp {} %", Shown(id), shares.join(", ")), change)
}

/// The part of a release's message for one queued change: `flag/banner on (ann): winter sale`.
pub(super) fn describe_release(change: &QueuedChange) -> String {
    let approval = match &change.plan.approval {
        Approval::Given { by, .. } => format!(", approved by {by}"),
        Approval::NotAsked | Approval::Wanted | Approval::Waived => String::new(),
    };
    with_message(format!("{} (queued by {}{approval})", done_to(&change.objects), change.by), change)
}

/// The pins of a queued change are those of its operator.
pub(super) fn maker(change: &QueuedChange) -> Maker {
    let reason = if change.message.is_empty() { &change.overrides.reason } else { &change.message };
    Maker {
        origin: Origin::Queue,
        is_emergency: false,
        by: change.by.clone(),
        principal: change.principal.clone(),
        reason: reason.clone(),
    }
}

fn done_to<'a>(objects: impl IntoIterator<Item = &'a QueuedObject>) -> String {
    what_was_done(objects.into_iter().map(|object| (&*object.id, &object.change)), MAX_NAMED_BYTES)
}

fn with_message(done: String, change: &QueuedChange) -> String {
    if change.message.is_empty() { done } else { format!("{done}: {}", change.message) }
}
