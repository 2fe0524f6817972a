//! Decides what a write does to each pin, and which pins stop it. All writes pass these rules.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Cause, Pin, PinMode, Pinned, Pinning, Step, names};
use crate::facts::Origin;
use crate::id_list::IdListChange;
use crate::ids::Version;
use crate::objects::{Id, Index, Object, ObjectValue};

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
    /// The operator has asked to keep pins, so a publish undoes no kill switch.
    pub keeps: bool,
    pub pinning: Pinning,
}

/// A pin that a write meets.
#[derive(Clone, Debug)]
pub struct Met {
    pub number: u64,
    pub pin: Arc<Pin>,
    pub effect: Effect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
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

type Numbered = (u64, Arc<Pin>);

impl Writer {
    /// The pins that a whole document meets. `served` has the documents that regions serve, the newest last. It is
    /// empty if they cannot be read.
    pub fn meet_document(&self, pins: &[Numbered], served: &[&Index], next: &Index) -> Vec<Met> {
        let pins = pins.iter().filter(|(_, pin)| !pin.is_of_list());
        let returns = Vec::from_iter(pins.map(|(number, pin)| (*number, pin, return_in(next, pin))));
        // An operator who corrects one of the objects of a take-back has dealt with it.
        let corrected = returns
            .iter()
            .filter(|(_, pin, found)| pin.cause == Cause::TakenBack && *found != Return::WholeObject);
        let corrected = BTreeSet::from_iter(corrected.map(|(_, pin, _)| pin.version));
        let met = returns.into_iter().filter_map(|(number, pin, found)| {
            let is_whole = match pin.cause {
                Cause::TakenBack => !corrected.contains(&pin.version),
                Cause::Off | Cause::ByHand => found == Return::WholeObject,
            };
            // A deletion also takes an added field away. It passes all the same, because a vendor ends a flag by it.
            let is_deleted = self.origin == Origin::Mirror && next.get(&pin.id).is_none();
            let found = if is_deleted && found == Return::Field { Return::Nothing } else { found };
            let effect = match found {
                Return::Nothing => self.without_return(pin, served.last().copied(), next)?,
                // A document that could not be compared has brought the value back.
                _ if !served.is_empty() && served.iter().all(|served| has_returned(served, pin)) => {
                    Effect::Adopted
                }
                Return::Field | Return::WholeObject => self.with_return(pin, is_whole),
            };
            Some(Met { number, pin: pin.clone(), effect })
        });
        met.collect()
    }

    /// The pins that a change of objects undoes. It names its objects, so no pin stops it.
    pub fn meet_objects(&self, pins: &[Numbered], steps: &[Step<'_>], switched: &Switched) -> Vec<Met> {
        let undone = pins.iter().filter(|(_, pin)| {
            steps.iter().any(|Step { old, new }| {
                old.differs(new, &pin.id) && has_returned(new, pin) && !has_returned(old, pin)
            })
        });
        let met = undone.map(|(number, pin)| {
            let effect = match pin.cause {
                // A kill switch needs no warning, because the warning's way back would switch the object on.
                Cause::ByHand | Cause::TakenBack if switched.off.contains(&pin.id) => Effect::Adopted,
                _ if self.overrides(pin) => Effect::Overridden,
                Cause::Off | Cause::ByHand if switched.on.contains(&pin.id) => Effect::Overridden,
                Cause::Off if switched.off.contains(&pin.id) => Effect::Overridden,
                Cause::Off | Cause::ByHand | Cause::TakenBack => Effect::Undone,
            };
            Met { number: *number, pin: pin.clone(), effect }
        });
        met.collect()
    }

    /// What a source's change of a list does to the pin of that list. `None` as a change deletes the list.
    pub fn meet_list(&self, (number, pin): Numbered, change: Option<&IdListChange>) -> Met {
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
        Met { number, pin, effect }
    }

    /// Whether only an operator who has seen or named the pin may undo it.
    pub fn is_guarded(&self, pin: &Pin) -> bool {
        match self.pinning.mode {
            PinMode::Strict => true,
            PinMode::Warn => false,
            PinMode::Default => {
                pin.principal != self.principal && (pin.is_emergency || pin.cause == Cause::TakenBack)
            }
        }
    }

    /// For a write that brings the pinned value back.
    fn with_return(&self, pin: &Pin, is_whole: bool) -> Effect {
        if self.overrides(pin) {
            return Effect::Overridden;
        }
        let mode = self.pinning.mode;
        let is_seen = self.based_on.is_some_and(|version| version >= pin.version);
        let is_guarded = self.is_guarded(pin);
        let stops = match (self.origin, pin.cause) {
            (_, Cause::TakenBack) if self.again => false,
            // Changes of objects stopped `apply` before there were pins, so the mode `warn` leaves that.
            (Origin::Apply, _) => {
                mode != PinMode::Warn
                    || !pin.is_of_list() && matches!(pin.origin, Origin::Objects | Origin::Queue)
            }
            // In every mode, because no operator reads a mirror's warnings.
            (Origin::Mirror, _) => true,
            (Origin::Publish, Cause::Off) if self.keeps => true,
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
            (Cause::Off, _) => next.get(&pin.id).map(|_| Effect::Adopted),
            (Cause::ByHand, Pinned::Object { fields, .. }) => {
                let [now, then] = [newest?, next].map(|index| ObjectValue::of(index, &pin.id));
                let agrees = fields.iter().all(|field| now.hash_at(&field.path) == then.hash_at(&field.path));
                let overwrites = if self.overrides(pin) { Effect::Overridden } else { Effect::Undone };
                Some(if agrees { Effect::Adopted } else { overwrites })
            }
            (Cause::TakenBack | Cause::ByHand, _) => Some(Effect::Adopted),
        }
    }

    fn overrides(&self, pin: &Pin) -> bool {
        self.over.iter().any(|word| names(word, &pin.id))
    }
}

fn has_returned(document: &Index, pin: &Pin) -> bool {
    return_in(document, pin) != Return::Nothing
}

fn return_in(document: &Index, pin: &Pin) -> Return {
    let Pinned::Object { was, fields } = &pin.pinned else { return Return::Nothing };
    // An object that has lost its switch is not off any more.
    let is_off =
        |object: &Object| if pin.is_stop() { object.is_stopped } else { object.enabled == Some(false) };
    if pin.cause == Cause::Off && document.get(&pin.id).is_none_or(is_off) {
        return Return::Nothing;
    }
    let value = ObjectValue::of(document, &pin.id);
    if was.contains(&value.hash_at(&[])) {
        Return::WholeObject
    } else if pin.cause == Cause::Off || fields.iter().any(|field| value.hash_at(&field.path) == field.was) {
        Return::Field
    } else {
        Return::Nothing
    }
}
