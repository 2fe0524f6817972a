//! The rules for ending a stop: only a resume does it, and it must not serve older rules than the operator expects (ADR 0039).

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_flags::objects::{Id, has_other_form};
use meridian_flags::pins::stop_of;
use meridian_model::pin::Cause;
use meridian_model::queue::plan::Start;
use meridian_model::queue::{Intent, ObjectChange, QueuedChange};

use super::draft::Derived;
use super::objection::Correction;
use super::proposal::Attempt;
use super::{Author, MirrorState, Mode, Objection};

/// An older sync says nothing about the source. `flag resume` waits this long for a new one.
const MAX_SYNC_AGE: Duration = Duration::from_secs(30);

/// Objects to switching a stopped flag on, because users would not get it.
pub(super) fn enabling(attempt: &Attempt<'_>, derived: &Derived) -> Option<Objection> {
    let pins = attempt.pins().all();
    let mut stops = derived.with_intent(Intent::On).filter_map(|id| stop_of(&pins, id));
    let stop = stops.find(|stop| stop.ends_with.is_none())?.clone();
    Some(Objection::Stopped { at: attempt.write.at.clone(), stop, by: "Enabling the flag" })
}

/// Objects to a resume that would overtake the flag's queued correction.
pub(super) fn ahead_of_queue(
    attempt: &Attempt<'_>,
    derived: &Derived,
    joins_queue: bool,
) -> Option<Objection> {
    let Author::Operator(_) = attempt.sender.author else { return None };
    let id = launched(attempt, derived)
        .find(|id| queued_corrections(attempt, derived, id).iter().any(|it| !joins_queue || it.is_paused))?;
    Some(Objection::AheadOfQueue { at: attempt.write.at.clone(), id: id.clone() })
}

/// Objects to a resume that may overtake the flag's correction at a mirror's source.
pub(super) fn ahead_of_mirror(attempt: &Attempt<'_>, derived: &Derived) -> Option<Objection> {
    let at = &attempt.write.at;
    if !attempt.directory.follows_mirror(at) {
        return None;
    }
    launched(attempt, derived).find_map(|id| {
        let correction = missing_correction(attempt, derived, id)?;
        Some(Objection::AheadOfMirror { at: at.clone(), id: id.clone(), correction })
    })
}

/// The stopped flags that the write gives to users again, unless the operator has confirmed that.
fn launched<'a>(attempt: &Attempt<'_>, derived: &'a Derived) -> impl Iterator<Item = &'a Id> + use<'a> {
    let pins = if attempt.write.options.again { Vec::new() } else { attempt.pins().all() };
    derived.with_intent(Intent::Resume).filter(move |id| stop_of(&pins, id).is_some() && !derived.is_off(id))
}

/// The queued changes of a flag, of the entry around it and of the segments that it uses, unless they only switch on or
/// have a time of their own.
fn queued_corrections<'a>(attempt: &Attempt<'a>, derived: &Derived, id: &Id) -> Vec<&'a QueuedChange> {
    let queue = || {
        let all = attempt.directory.queue(&attempt.write.at).map(|(_, change)| &**change);
        all.filter(|change| change.plan.start == Start::Soon)
    };
    if queue().next().is_none() {
        return Vec::new();
    }
    let document = &derived.draft.newest.new;
    let used = document.indirectly_from(&[&**id], |reference| reference.connection.follows());
    let mut ids: BTreeSet<_> = used.iter().map(|reference| reference.to.clone()).collect();
    ids.insert(id.clone());
    ids.extend(document.owner(id));
    let corrects = |change: &&QueuedChange| {
        let mut objects = change.objects.iter().filter(|object| ids.contains(&object.id));
        objects.any(|object| !matches!(object.change, ObjectChange::Resume | ObjectChange::Switch(true)))
    };
    queue().filter(corrects).collect()
}

fn missing_correction(attempt: &Attempt<'_>, derived: &Derived, id: &Id) -> Option<Correction> {
    let Attempt { directory, syncs, write, .. } = attempt;
    let at = &write.at;
    let is_uncorrected = derived.uncorrected.contains(id);
    let source = syncs.source(at);
    let last = syncs.last(at);
    let is_current = last.as_ref().is_some_and(|(last, _)| last.state == MirrorState::Current);
    if source.as_ref().is_some_and(|source| has_other_form(&derived.draft.newest.new, source, id)) {
        let is_pinned = directory.pins(at).any(|(_, pin)| pin.id == *id && pin.cause != Cause::Off);
        return match directory.running_rollout(at) {
            // The mirror does not replace what an operator has corrected here.
            _ if is_current || is_pinned => is_uncorrected.then_some(Correction::BehindPin),
            Some(_) => Some(Correction::BehindRollout),
            None => Some(Correction::Held),
        };
    }
    let knows_source = last.is_some_and(|(last, age)| {
        let is_judged = source.is_some() && matches!(last.state, MirrorState::Waiting | MirrorState::Held);
        age < MAX_SYNC_AGE && (is_current || is_judged)
    });
    // A follower answers dry runs too, and gets no reports.
    (is_uncorrected && !knows_source && write.options.mode == Mode::Commit).then_some(Correction::Unknown)
}
