//! Plans the end of stops, and tells the operator what each flag then serves (ADR 0039).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meridian_flags::edits::Change;
use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, Index, SafeValue, has_other_form, resolve};
use meridian_flags::pins::{Forms, held, stop_of};
use meridian_flags::stops::is_inverted;
use meridian_model::Shown;
use meridian_model::pin::{Cause, Numbered, Pin};
use meridian_model::queue::{Intent, ObjectChange, QueuedChange};

use super::Derived;
use super::stops::MAX_WARNINGS;
use crate::writes::attempt::Attempt;
use crate::writes::error::{Correction, as_argument};
use crate::writes::{Author, Conflict, MirrorState, Mode, NamedChange, Write, WriteError};

/// Each one holds an index in memory.
const MAX_EARLIER_DOCUMENTS: usize = 4;

/// An older sync says nothing about the source. `flag resume` waits this long for a new one.
const MAX_SYNC_AGE: Duration = Duration::from_secs(30);

/// The stops that a write resumes.
#[derive(Default)]
pub(super) struct Resumes(BTreeMap<Id, Resume>);

struct Resume {
    pin: Arc<Pin>,
    /// The document before the stop, if the stop has made a release.
    before: Option<Arc<Index>>,
    is_off_at_source: bool,
}

impl Resumes {
    pub(super) async fn of(
        attempt: &Attempt<'_>,
        changes: &[NamedChange],
        pins: &[Numbered],
    ) -> Result<Self, WriteError> {
        let mut earlier = BTreeMap::new();
        let mut resumes = BTreeMap::new();
        for named in changes.iter().filter(|named| named.change == ObjectChange::Resume) {
            let Ok(id) = resolve(&named.name, |id| stop_of(pins, id).is_some()) else { continue };
            let Some(pin) = stop_of(pins, &id) else { continue };
            if earlier.len() < MAX_EARLIER_DOCUMENTS
                && let Some(before) = attempt.pins().before_stop(pin).await?
            {
                earlier.insert((pin.version, pin.time_ms), before);
            }
            let before = earlier.get(&(pin.version, pin.time_ms)).cloned();
            let is_off_at_source =
                pin.was_off_at_source && attempt.directory.follows_mirror(&attempt.write.at);
            resumes.insert(id, Resume { pin: pin.clone(), before, is_off_at_source });
        }
        Ok(Self(resumes))
    }

    pub(super) fn id_of(&self, named: &NamedChange) -> Option<Id> {
        resolve(&named.name, |id| named.change == ObjectChange::Resume && self.0.contains_key(id)).ok()
    }

    /// The edit that comes with the resume of a flag, if it needs one.
    pub(super) fn edit(&self, id: &Id, authored: &Index) -> Option<Change> {
        let (resume, flag) = (self.0.get(id)?, authored.get(id)?);
        if resume.is_off_at_source && flag.enabled == Some(true) {
            return Some(Change::Switch(false));
        }
        // A stop does not keep the layout of what it replaces, and the document should get its old digest back.
        let before = resume.before.as_ref()?;
        let has_lost_layout = before.differs(authored, id) && !has_other_form(before, authored, id);
        has_lost_layout.then(|| Change::AsIn(before.clone()))
    }

    /// The flags whose stop has to stay in the `settled` document, because a resume would serve older rules there.
    pub(super) fn waiting(&self, settled: &Forms, newest: &Forms) -> Vec<Id> {
        let stopped = self.0.iter().filter(|(_, resume)| held(&settled.served, &resume.pin).is_some());
        let waiting = stopped.filter(|(id, _)| has_other_form(&settled.authored, &newest.authored, id));
        waiting.map(|(id, _)| id.clone()).collect()
    }

    /// The flags that the `resumed` document has as they were before their stop.
    pub(super) fn uncorrected(&self, resumed: &Index) -> Vec<Id> {
        let is_same = |id: &Id, resume: &Resume| {
            resume.before.as_ref().is_some_and(|before| !has_other_form(before, resumed, id))
        };
        self.0.iter().filter(|(id, resume)| is_same(id, resume)).map(|(id, _)| id.clone()).collect()
    }
}

/// Refuses to switch a stopped flag on, because users would not get it. A mirror only follows its source.
pub(super) fn refuse_enabling(attempt: &Attempt<'_>, derived: &Derived) -> Result<(), Conflict> {
    let Write { at, options, .. } = attempt.write;
    let pins = attempt.pins().all();
    let enabled =
        derived.ids.iter().zip(&derived.changes).filter(|(_, change)| change.intent() == Intent::On);
    match enabled.filter_map(|(id, _)| stop_of(&pins, id)).find(|stop| stop.ends_with.is_none()) {
        Some(stop) if options.mirror.is_none() => {
            Err(Conflict::Stopped { at: at.clone(), stop: stop.clone(), by: "Enabling the flag" })
        }
        _ => Ok(()),
    }
}

/// Refuses a resume that would overtake the flag's queued correction, because users would get the older rules.
pub(super) fn refuse_ahead_of_queue(
    attempt: &Attempt<'_>,
    derived: &Derived,
    joins_queue: bool,
) -> Result<(), Conflict> {
    let Write { at, options, .. } = attempt.write;
    let is_operator = matches!(attempt.sender.author, Author::Operator(_));
    if options.again || !is_operator {
        return Ok(());
    }
    let pins = attempt.pins().all();
    for (id, change) in derived.ids.iter().zip(&derived.changes) {
        if change.intent() == Intent::Resume
            && stop_of(&pins, id).is_some()
            && !is_off(derived, id)
            && queued_corrections(attempt, derived, id).iter().any(|it| !joins_queue || it.is_paused)
        {
            return Err(Conflict::AheadOfQueue { at: at.clone(), id: id.clone() });
        }
    }
    Ok(())
}

/// The queued changes of a flag, of the entry around it and of the segments that it uses, unless they only switch on.
fn queued_corrections<'a>(attempt: &Attempt<'a>, derived: &Derived, id: &Id) -> Vec<&'a QueuedChange> {
    let queue = || attempt.directory.queue(&attempt.write.at).map(|(_, change)| &**change);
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

/// Refuses a resume that may overtake the flag's correction at a mirror's source, because users would get the older rules.
pub(super) fn refuse_ahead_of_mirror(attempt: &Attempt<'_>, derived: &Derived) -> Result<(), Conflict> {
    let Write { at, options, .. } = attempt.write;
    if options.again || !attempt.directory.follows_mirror(at) {
        return Ok(());
    }
    let pins = attempt.pins().all();
    for (id, change) in derived.ids.iter().zip(&derived.changes) {
        if change.intent() == Intent::Resume
            && stop_of(&pins, id).is_some()
            && !is_off(derived, id)
            && let Some(correction) = missing_correction(attempt, derived, id)
        {
            return Err(Conflict::AheadOfMirror { at: at.clone(), id: id.clone(), correction });
        }
    }
    Ok(())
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

/// Warns where a resume serves something other than the operator may expect.
pub(super) fn warnings(attempt: &Attempt<'_>, derived: &Derived) -> Vec<Finding> {
    let pins = attempt.pins().all();
    let named = derived.ids.iter().zip(&derived.changes);
    let warnings = named.flat_map(|(id, change)| {
        let warnings = match (change.intent(), stop_of(&pins, id)) {
            (Intent::Resume, None) => vec![not_stopped(attempt, derived, id)],
            (Intent::Resume, Some(pin)) => of_resume(attempt, derived, pin),
            _ => Vec::new(),
        };
        warnings.into_iter().map(|warning| warning.at(Shown(id)))
    });
    warnings.take(MAX_WARNINGS).collect()
}

fn not_stopped(attempt: &Attempt<'_>, derived: &Derived, id: &Id) -> Finding {
    let way = if is_off(derived, id) { format!("; {}", enable_hint(attempt, id)) } else { String::new() };
    Finding::warning(rule::STOP_NONE, format!("it is not stopped, so a resume changes nothing{way}"))
}

fn of_resume(attempt: &Attempt<'_>, derived: &Derived, pin: &Pin) -> Vec<Finding> {
    let at = &attempt.write.at;
    let id = &pin.id;
    let is_known = pin.published_at(attempt.directory.head(at)).is_some();
    let mut warnings = Vec::new();
    if !is_known {
        let state = match derived.draft.newest.new.get(id) {
            None => "deleted",
            Some(_) if is_off(derived, id) => "off",
            Some(_) => "on",
        };
        let text = format!(
            "it is {state} as before the kill switch, even if a later write has switched it, because state \
             versions below 6 do not record that"
        );
        warnings.push(Finding::warning(rule::STOP_GUESSED, text));
    } else if is_off(derived, id) && !is_inverted(&derived.draft.newest.new, id) {
        // A flag that is published in the form of a stop may give any value.
        let state = match SafeValue::of(&derived.draft.newest.new, id).filter(|value| value.json != "false") {
            Some(value) => format!("all users still get {}", Shown(&value.json)),
            None => "it stays off".to_owned(),
        };
        let text = if pin.was_off_at_source && attempt.directory.follows_mirror(at) {
            format!("{state}, because the mirror's source has it off")
        } else {
            format!("{state}, because it was last published so; {}", enable_hint(attempt, id))
        };
        warnings.push(Finding::warning(rule::STOP_STILL_OFF, text));
    }
    if derived.uncorrected.contains(id) && !is_off(derived, id) && attempt.directory.mirror(at).is_some() {
        let text =
            "users get the rules that were stopped, because the newest version has no change of this flag";
        warnings.push(Finding::warning(rule::STOP_SAME_RULES, text.to_owned()));
    }
    if let Some(rollout) = attempt.directory.running_rollout(at)
        && derived.waiting.contains(id)
    {
        let text = format!(
            "a region keeps the flag stopped until it gets the rollout of version {}, because that changes this \
             flag; an abort stops it in all regions again",
            rollout.version
        );
        warnings.push(Finding::warning(rule::STOP_WAITS, text));
    }
    warnings
}

fn is_off(derived: &Derived, id: &str) -> bool {
    derived.draft.newest.new.get(id).is_some_and(|object| object.enabled == Some(false))
}

fn enable_hint(attempt: &Attempt<'_>, id: &str) -> String {
    format!("`meridian flag enable {} {}` switches it on", attempt.write.at, as_argument(id))
}
