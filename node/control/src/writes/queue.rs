//! What other writes need to know about the queue: what is due, what they overtake, and how a queued change is named.

pub(super) mod overtaken;

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::objects::Id;
use meridian_flags::pins::Maker;
use meridian_model::facts::Origin;
use meridian_model::queue::plan::Approval;
use meridian_model::queue::{QueuedChange, QueuedObject, ticket};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Shown};

use super::proposal::Attempt;
use super::wording::what_was_done;
use super::{Author, Mode, Queued, Write, WriteError};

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

pub(super) fn is_due(directory: &Directory, at: &EnvironmentRef) -> bool {
    !due_changes(directory, at).is_empty()
}

/// A closing step and an approved stop reach all regions immediately, also during a rollout.
pub(super) fn is_urgent(change: &QueuedChange) -> bool {
    change.plan.is_closing() || change.only_stops()
}

/// The changes to release now, in the order of their times: the urgent ones, or else the first one of each object.
pub(super) fn due_changes(directory: &Directory, at: &EnvironmentRef) -> Vec<Numbered> {
    let due = directory
        .queue(at)
        .filter(|(_, change)| !directory.is_locked(at) && directory.wait_of(change).is_none());
    let mut due: Vec<_> = due.map(|(number, change)| (number, change.clone())).collect();
    due.sort_by_key(|(_, change)| change.plan.time_ms().unwrap_or(change.time_ms));
    if directory.running_rollout(at).is_some() || due.iter().any(|(_, change)| is_urgent(change)) {
        due.retain(|(_, change)| is_urgent(change));
        return due;
    }
    let mut seen = BTreeSet::new();
    due.retain(|(_, change)| change.ids().filter(|id| !seen.insert(Id::clone(id))).count() == 0);
    due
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
