//! Plans the end of stops, and tells the operator what each flag then serves (ADR 0039).

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_flags::edits::Change;
use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, Index, SafeValue, has_other_form, resolve};
use meridian_flags::pins::{Forms, held, stop_of};
use meridian_flags::stops::is_inverted;
use meridian_model::Shown;
use meridian_model::pin::{Numbered, Pin};
use meridian_model::queue::{Intent, ObjectChange};

use crate::writes::draft::Derived;
use crate::writes::proposal::Attempt;
use crate::writes::receipt::MAX_WARNINGS;
use crate::writes::wording::as_argument;
use crate::writes::{NamedChange, WriteError};

/// Each one holds an index in memory.
const MAX_EARLIER_DOCUMENTS: usize = 4;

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
    let way = if derived.is_off(id) { format!("; {}", enable_hint(attempt, id)) } else { String::new() };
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
            Some(_) if derived.is_off(id) => "off",
            Some(_) => "on",
        };
        let text = format!(
            "it is {state} as before the kill switch, even if a later write has switched it, because state \
             versions below 6 do not record that"
        );
        warnings.push(Finding::warning(rule::STOP_GUESSED, text));
    } else if derived.is_off(id) && !is_inverted(&derived.draft.newest.new, id) {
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
    if derived.uncorrected.contains(id) && !derived.is_off(id) && attempt.directory.mirror(at).is_some() {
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

fn enable_hint(attempt: &Attempt<'_>, id: &str) -> String {
    format!("`meridian flag enable {} {}` switches it on", attempt.write.at, as_argument(id))
}
