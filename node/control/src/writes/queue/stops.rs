//! A stop has precedence in the queue, because an alert has no operator who clears its way (ADR 0050).
//!
//! The changes in its way are dropped. The receipt, their tickets and the audit log say so.

use std::collections::BTreeMap;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::Id;
use meridian_flags::pins::stop_of;
use meridian_model::facts::{DroppedChange, Origin};
use meridian_model::queue::{Intent, ObjectChange, QueuedChange, QueuedObject};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, RequestId, Shown, Version};
use meridian_replication::failpoint::planted;

use crate::writes::attempt::Attempt;
use crate::writes::objects::Derived;
use crate::writes::{Receipt, Write};

/// An older stop may have outlived its incident, as after an undelete.
const MAX_URGENT_AGE_MS: u64 = 24 * 60 * 60 * 1_000;

/// Whether a change only stops flags, and names no value, which could be a launch. It takes no text from the document on
/// which it was made, so it fits each later one.
pub(super) fn is_plain_stop(change: &QueuedChange) -> bool {
    change.objects.iter().all(|object| object.change == ObjectChange::Stop(None))
}

/// Whether a change is a plain stop that is still wanted.
pub(super) fn is_urgent_stop(directory: &Directory, at: &EnvironmentRef, change: &QueuedChange) -> bool {
    let Some(environment) = directory.environment(at) else { return false };
    let floor = environment.version_floor;
    // An operator may have resumed the flag in the history that a restore has lost.
    let is_restored = floor > 0
        && directory
            .releases(at, floor..Version::MAX)
            .next()
            .is_none_or(|first| first.time_ms > change.time_ms);
    let age_ms = directory.clock_ms().unwrap_or(0).saturating_sub(change.time_ms);
    is_plain_stop(change) && age_ms < MAX_URGENT_AGE_MS && !is_restored
}

/// The ticket under which the same operator has queued this stop, so that a repeated alert takes one place.
pub(super) fn earlier_ticket(attempt: &Attempt<'_>, change: &QueuedChange) -> Option<RequestId> {
    let at = &attempt.write.at;
    let mut queue = attempt.directory.queue(at).map(|(_, earlier)| earlier);
    let earlier = queue.find(|earlier| {
        earlier.principal == change.principal
            && is_plain_stop(change)
            && is_urgent_stop(attempt.directory, at, earlier)
            && earlier.objects.iter().map(|it| &it.id).eq(change.objects.iter().map(|it| &it.id))
    });
    earlier.map(|earlier| earlier.ticket)
}

/// A kill switch drops the queued changes of its object, because one of them could switch it on.
pub(in crate::writes) fn overtake(
    attempt: &Attempt<'_>,
    Derived { draft, ids, changes, is_queued, .. }: &Derived,
    receipt: &mut Receipt,
) -> Vec<DroppedChange> {
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    let intents: BTreeMap<_, _> = ids.iter().zip(changes.iter().map(ObjectChange::intent)).collect();
    // An alert repeats its stop while the flag's correction waits. That correction cannot undo the stop.
    let repeated = if options.is_automatic && draft.changed.is_empty() {
        attempt.pins().writer(Origin::Objects).binding_stops(&attempt.pins().all())
    } else {
        Vec::new()
    };
    let is_in_the_way = |object: &&QueuedObject| {
        matches!(intents.get(&object.id), Some(Intent::Off | Intent::Stop))
            && (object.change.intent().lifts() || stop_of(&repeated, &object.id).is_none())
    };
    // A mirror's switch leaves no stop.
    let replaces = |stop: &QueuedChange| {
        options.mirror.is_none()
            && stop.objects.iter().all(|object| intents.get(&object.id) == Some(&Intent::Stop))
            && !(*is_queued && is_urgent_stop(directory, at, stop))
    };
    let mut drops = Vec::new();
    for (number, change) in directory.queue(at) {
        if let Some(QueuedObject { id, .. }) = change.objects.iter().find(is_in_the_way)
            && (!is_plain_stop(change) || replaces(change) || planted("switch-drops-queued-stop"))
        {
            receipt.warnings.push(warning(change, id));
            let why = format!("{} switched {} off", attempt.sender.author.name(), Shown(id));
            drops.push(DroppedChange { number, why });
        }
    }
    drops
}

/// Takes the newest change out of a full queue, and a kill switch last. `None` if only stops are left.
pub(super) fn evict_for_stop(
    stop: &QueuedChange,
    queue: &mut BTreeMap<u64, &QueuedChange>,
    receipt: &mut Receipt,
) -> Option<DroppedChange> {
    let switches_off =
        |change: &QueuedChange| change.objects.iter().any(|it| it.change.switch() == Some(false));
    let others = queue.iter().filter(|(_, change)| !change.only_stops());
    let (_, number) = others.map(|(number, change)| (!switches_off(change), *number)).max()?;
    let change = queue.remove(&number)?;
    receipt.warnings.extend(change.objects.first().map(|object| warning(change, &object.id)));
    Some(DroppedChange {
        number,
        why: format!("a kill switch by {} took its place in the full queue", stop.by),
    })
}

fn warning(dropped: &QueuedChange, id: &Id) -> Finding {
    let text = format!("the change of {} that {} has queued is dropped", Shown(id), dropped.by);
    Finding::warning(rule::QUEUE_DROPPED, text)
}
