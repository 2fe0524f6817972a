//! Decides what a write does to each kill switch, take-back and change by hand, and which of them refuse it.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::facts::Origin;
use meridian_model::id_list::IdListChange;
use meridian_model::ids::Version;
use meridian_model::pin::{Cause, Numbered, Pin, PinMode, Pinned, Pinning, names};
use meridian_model::project::Release;

use super::below::Below;
use super::{Maker, Step, planted};
use crate::formats::stopping;
use crate::objects::{Id, Index, Object, ObjectValue, REST, STOP_RECORD};
use crate::stops::is_inverted;

/// The objects whose switch a change of objects sets.
#[derive(Clone, Debug, Default)]
pub struct Switched {
    pub on: BTreeSet<Id>,
    pub off: BTreeSet<Id>,
}

/// The write that meets pins.
#[derive(Clone, Debug)]
pub struct Writer {
    pub origin: Origin,
    pub principal: String,
    /// The operator has read this version, and so has seen the pins up to it.
    pub based_on: Option<Version>,
    /// The ids or names whose pins the write may undo.
    pub over: Vec<String>,
    /// The write may undo take-backs.
    pub again: bool,
    /// The operator has asked to keep pins, so the write undoes no kill switch.
    pub keeps: bool,
    /// The log takes stops and reminders.
    pub has_stops: bool,
    pub pinning: Pinning,
}

/// A pin that a write meets.
#[derive(Clone, Debug)]
pub struct PinHit {
    pub number: u64,
    pub pin: Arc<Pin>,
    pub effect: Effect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The pin refuses the write.
    Stops,
    /// The leader has put the pinned state into the document, because the pin would stop it.
    Kept,
    /// The write undoes the pinned change, and the operator is warned.
    Undone,
    /// The write undoes the pinned change, and the operator has asked for just that.
    Overridden,
    /// The operator's files have the pinned change or a correction.
    Adopted,
}

impl Effect {
    pub fn ends_pin(self) -> bool {
        matches!(self, Self::Undone | Self::Overridden | Self::Adopted)
    }
}

/// How much of what a pin took away a document has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Return {
    Nothing,
    Field,
    WholeObject,
}

impl Writer {
    /// The pins that a whole document meets. `served` has the documents that regions serve, the newest last. It is
    /// empty if they cannot be read.
    pub fn hits_of_document(&self, pins: &[Numbered], served: &[&Index], next: &Index) -> Vec<PinHit> {
        self.hits_below_stops(pins, served, next, None)
    }

    pub(super) fn hits_below_stops(
        &self,
        pins: &[Numbered],
        served: &[&Index],
        next: &Index,
        below: Option<&Below>,
    ) -> Vec<PinHit> {
        let pins = pins.iter().filter(|(_, pin)| !pin.is_of_list());
        let returns: Vec<_> =
            pins.map(|(number, pin)| (*number, pin, return_in_write(next, below, pin))).collect();
        // An operator who corrects one of the objects of a take-back has dealt with it.
        let corrected = returns
            .iter()
            .filter(|(_, pin, found)| pin.cause == Cause::TakenBack && *found != Return::WholeObject);
        let corrected: BTreeSet<_> = corrected.map(|(_, pin, _)| pin.version).collect();
        let hits = returns.into_iter().filter_map(|(number, pin, found)| {
            let is_whole = match pin.cause {
                Cause::TakenBack if self.pinning.mode != PinMode::Strict => !corrected.contains(&pin.version),
                Cause::TakenBack | Cause::Off | Cause::ByHand => found == Return::WholeObject,
            };
            let below = below.filter(|below| below.covers(pin));
            let newest = below.map_or(served.last().copied(), |below| below.served.last());
            let written = below.map_or(next, |below| &below.next);
            // A deletion also takes an added field away. It passes all the same, because a vendor ends a flag by it.
            let is_deleted = self.origin == Origin::Mirror && written.get(&pin.id).is_none();
            let found = if is_deleted && found == Return::Field { Return::Nothing } else { found };
            let effect = match found {
                Return::Nothing if pin.is_reminder => return None,
                Return::Nothing => self.without_return(pin, newest, written)?,
                _ if below.is_some_and(|below| return_below(below, pin) != Return::Nothing) => {
                    self.with_return(pin, is_whole)
                }
                // A document that could not be compared has brought the value back.
                _ if !served.is_empty() && served.iter().all(|served| has_returned(served, pin)) => {
                    Effect::Adopted
                }
                // A mirror's switches go ahead of its document.
                _ if self.origin != Origin::Mirror && only_switches_off(next, pin) => Effect::Overridden,
                Return::Field | Return::WholeObject => self.with_return(pin, is_whole),
            };
            Some(PinHit { number, pin: pin.clone(), effect })
        });
        hits.collect()
    }

    /// The pins that a change of objects undoes. It names its objects, so no pin stops it.
    pub fn hits_of_objects(&self, pins: &[Numbered], steps: &[Step<'_>], switched: &Switched) -> Vec<PinHit> {
        let undone = pins.iter().filter(|(_, pin)| {
            steps.iter().any(|Step { old, new }| {
                old.differs(new, &id_in(new, pin)) && has_returned(new, pin) && !has_returned(old, pin)
            })
        });
        let hits = undone.map(|(number, pin)| {
            let is_switched_on = steps.iter().any(|step| switched.on.contains(&id_in(step.new, pin)));
            let effect = match pin.cause {
                // A kill switch needs no warning, because the warning's way back would switch the object on.
                Cause::ByHand | Cause::TakenBack if switched.off.contains(&pin.id) => Effect::Adopted,
                _ if self.overrides(pin) => Effect::Overridden,
                Cause::Off | Cause::ByHand if is_switched_on => Effect::Overridden,
                Cause::Off if switched.off.contains(&pin.id) => Effect::Overridden,
                Cause::Off | Cause::ByHand | Cause::TakenBack => Effect::Undone,
            };
            PinHit { number: *number, pin: pin.clone(), effect }
        });
        hits.collect()
    }

    /// What a source's change of a list does to the pin of that list. `None` as a change deletes the list.
    pub fn hit_of_list(&self, (number, pin): Numbered, change: Option<&IdListChange>) -> PinHit {
        let returns = match (&pin.pinned, change) {
            (Pinned::Ids { added, removed }, Some(change)) => {
                let stays = change.added.iter().filter(|hash| added.contains(hash)).count();
                change.added.iter().any(|hash| removed.contains(&hash))
                    || change.removed.iter().any(|hash| added.contains(&hash))
                    || change.replace && stays < added.len()
            }
            (_, Some(change)) => {
                change.replace || change.added.iter().len() + change.removed.iter().len() > 0
            }
            (_, None) => true,
        };
        let effect = if returns { self.with_return(&pin, true) } else { Effect::Adopted };
        PinHit { number, pin, effect }
    }

    /// Whether only an operator who has seen or named the pin may undo it.
    pub(super) fn is_guarded(&self, pin: &Pin) -> bool {
        match self.pinning.mode {
            _ if pin.is_reminder => false,
            PinMode::Default if pin.stop.is_some() => true,
            PinMode::Strict => true,
            PinMode::Warn => false,
            PinMode::Default => {
                pin.principal != self.principal && (pin.is_emergency || pin.cause == Cause::TakenBack)
            }
        }
    }

    /// Whether an operator who takes back the newest release corrects their own slip, and so pins nothing. A colleague who has
    /// repeated its switch has made no release, but wants it to stay.
    pub fn corrects_slip(&self, pins: &[Numbered], newest: &Release) -> bool {
        let pins =
            pins.iter().map(|(_, pin)| pin).filter(|pin| pin.version == newest.version && !pin.is_reminder);
        let is_own = |pin: &Arc<Pin>| pin.principal == self.principal;
        pins.clone().any(|pin| is_own(pin) && pin.by == newest.author)
            && pins.clone().all(|pin| is_own(pin) || pin.cause != Cause::Off)
    }

    /// The stops that a write keeps. In the mode `warn` they are ordinary kill switches.
    pub fn binding_stops(&self, pins: &[Numbered]) -> Vec<Numbered> {
        pins.iter()
            .filter(|(_, pin)| pin.stop.is_some() && self.pinning.mode != PinMode::Warn)
            .cloned()
            .collect()
    }

    /// Whether the leader puts the pinned state into the document, instead of refusing the write.
    pub(super) fn repairs(&self) -> bool {
        self.origin == Origin::Rollback || self.keeps && !self.takes_rollout_back()
    }

    pub(super) fn takes_rollout_back(&self) -> bool {
        matches!(self.origin, Origin::Abort | Origin::Revert)
    }

    pub(super) fn follows_mirror(&self) -> bool {
        self.pinning.mirror.as_ref().is_some_and(|mirror| mirror.pause.is_none())
    }

    /// Whether an object that this write switches off without a pin gets a reminder.
    pub(super) fn reminds(&self, maker: &Maker) -> bool {
        self.has_stops && maker.is_emergency && !self.origin.is_source()
    }

    /// For a write that brings the pinned value back.
    pub fn with_return(&self, pin: &Pin, is_whole: bool) -> Effect {
        if self.overrides(pin) {
            return Effect::Overridden;
        }
        let mode = self.pinning.mode;
        let is_seen = self.based_on.is_some_and(|version| version >= pin.version);
        let is_guarded = self.is_guarded(pin);
        let stops = match (self.origin, pin.cause) {
            _ if pin.is_reminder => false,
            (_, Cause::TakenBack) if self.again => false,
            // Changes of objects stopped `apply` before there were pins, so the mode `warn` leaves that.
            (Origin::Apply, _) => {
                mode != PinMode::Warn
                    || !pin.is_of_list() && matches!(pin.origin, Origin::Objects | Origin::Queue)
            }
            // In every mode, because no operator reads a mirror's warnings.
            (Origin::Mirror, _) => true,
            (Origin::Publish | Origin::Rollback, Cause::Off) if self.keeps => true,
            (Origin::Publish, Cause::Off) => is_guarded && !is_seen && (is_whole || mode == PinMode::Strict),
            (Origin::Publish, Cause::TakenBack) => is_guarded && !is_seen && is_whole,
            (Origin::Rollback, Cause::Off) => is_guarded && !is_seen,
            (Origin::Publish | Origin::Rollback, _) => false,
            (Origin::Objects | Origin::Queue | Origin::Abort | Origin::Revert, _) => false,
        };
        if stops { Effect::Stops } else { Effect::Undone }
    }

    /// For a document without the pinned value. The pin stays, unless the document comes from the files that had the value.
    fn without_return(&self, pin: &Pin, newest: Option<&Index>, next: &Index) -> Option<Effect> {
        let stands_in = self.origin == Origin::Publish
            && self.pinning.source.is_none()
            && pin.last_publisher.as_ref() == Some(&self.principal);
        if !self.origin.is_source() && !stands_in {
            return None;
        }
        match (pin.cause, &pin.pinned) {
            // The files may add the flag again.
            (Cause::Off, _) => next.get(&id_in(next, pin)).map(|_| Effect::Adopted),
            (Cause::ByHand, Pinned::Object { fields, .. }) => {
                let [now, then] = [newest?, next].map(|index| ObjectValue::of(index, &pin.id));
                let agrees = fields.iter().all(|field| now.hash_at(&field.path) == then.hash_at(&field.path));
                let overwrites = if self.overrides(pin) { Effect::Overridden } else { Effect::Undone };
                Some(if agrees { Effect::Adopted } else { overwrites })
            }
            (Cause::TakenBack | Cause::ByHand, _) => Some(Effect::Adopted),
        }
    }

    pub fn overrides(&self, pin: &Pin) -> bool {
        self.over.iter().any(|word| names(word, &pin.id))
    }
}

/// Whether all that returns of a take-back or a change by hand is that the object is off. No pin guards the unsafe state.
fn only_switches_off(document: &Index, pin: &Pin) -> bool {
    let Pinned::Object { fields, .. } = &pin.pinned else { return false };
    let Some(object) = document.get(&pin.id).filter(|object| object.enabled == Some(false)) else {
        return false;
    };
    let rules = if object.is_stopped {
        stopping(object.of_type).and_then(|stopping| stopping.rules_member)
    } else {
        None
    };
    let members = [object.of_type.switch().map(|switch| switch.member), Some(STOP_RECORD), rules];
    let is_switch = |path: &[String]| match path.first() {
        Some(first) => members.contains(&Some(first.as_str())),
        None => document.source(object) == "false",
    };
    let value = ObjectValue::of(document, &pin.id);
    let mut returning = fields.iter().filter(|field| value.has(&field.path, field.was));
    pin.cause != Cause::Off
        && !is_inverted(document, &pin.id)
        && returning.all(|field| is_switch(&field.path))
}

/// A kill switch follows its flag into another format.
pub(super) fn id_in(document: &Index, pin: &Pin) -> Id {
    if pin.cause == Cause::Off
        && let Some(counterpart) = document.counterpart(&pin.id)
    {
        return counterpart;
    }
    pin.id.clone()
}

fn has_returned(document: &Index, pin: &Pin) -> bool {
    return_in(document, pin) != Return::Nothing
}

pub(super) fn returns_in_write(next: &Index, below: Option<&Below>, pin: &Pin) -> bool {
    return_in_write(next, below, pin) != Return::Nothing
}

/// Whether a new stop only covers the fields of this pin, although the stop's form may have one of their old values.
pub(super) fn outlasts_stop(pin: &Pin, steps: &[Step<'_>]) -> bool {
    !pin.has_switch()
        && steps.iter().all(|step| return_in(step.new, pin) != Return::WholeObject)
        && !planted("stop-ends-other-pins")
}

fn return_in_write(next: &Index, below: Option<&Below>, pin: &Pin) -> Return {
    match (return_in(next, pin), below.filter(|below| below.covers(pin))) {
        // A pin that 0.4.0 made during a stop has the stop's form.
        (found @ Return::WholeObject, _) | (found, None) => found,
        (Return::Nothing | Return::Field, Some(below)) => return_below(below, pin),
    }
}

/// A field that all regions have below the stop does not count, and so the switch never does.
fn return_below(below: &Below, pin: &Pin) -> Return {
    let Pinned::Object { fields, .. } = &pin.pinned else { return Return::Nothing };
    let next = ObjectValue::of(&below.next, &pin.id);
    let served: Vec<_> = below.served.iter().map(|served| ObjectValue::of(served, &pin.id)).collect();
    let returns = fields.iter().any(|field| {
        next.has(&field.path, field.was) && served.iter().any(|served| !served.has(&field.path, field.was))
    });
    if returns { return_in(&below.next, pin) } else { Return::Nothing }
}

fn return_in(document: &Index, pin: &Pin) -> Return {
    let Pinned::Object { was, fields } = &pin.pinned else { return Return::Nothing };
    // The program may read the flag from a text, in which the leader cannot find it.
    if pin.cause == Cause::Off && document.format().is_opaque() {
        return Return::WholeObject;
    }
    if pin.cause == Cause::Off && document.is_foreign(&pin.id) {
        let is_on = document.get(&id_in(document, pin)).is_some_and(|flag| flag.enabled == Some(true));
        return if is_on { Return::WholeObject } else { Return::Nothing };
    }
    // An object that has lost its switch is not off any more.
    let is_off =
        |object: &Object| if pin.is_in_rules() { object.is_stopped } else { object.enabled == Some(false) };
    if pin.cause == Cause::Off && document.get(&pin.id).is_none_or(is_off) {
        return Return::Nothing;
    }
    let value = ObjectValue::of(document, &pin.id);
    let has_order = &*pin.id == REST && fields.iter().any(|field| document.has_place(field));
    if has_order || was.iter().any(|was| value.has(&[], *was)) {
        Return::WholeObject
    } else if pin.cause == Cause::Off || fields.iter().any(|field| value.has(&field.path, field.was)) {
        Return::Field
    } else {
        Return::Nothing
    }
}
