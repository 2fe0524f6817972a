//! The rule for overwriting: a file may not undo what was done outside the files.
//!
//! An edit holds the present values of the fields that it changed. A take-back bars the values that it removed. A disabled
//! flag stays off.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_model::facts::Origin;
use meridian_model::ids::Version;
use meridian_model::pin::{Cause, Field, Numbered, Pin, Pinned, Pinning, names};

use super::Step;
use crate::merge::merged_path;
use crate::objects::{Id, Index, Object, ObjectValue, REST, SafeValue, changed_ids};
use crate::rule_model::{Reach, State};
use crate::rules;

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
    /// The operator has asked to keep what is pinned, instead of a refusal.
    pub keeps: bool,
    /// The document reaches the regions stage by stage.
    pub is_staged: bool,
    /// For a rollback, the release whose disabled flags it turns on again.
    pub undoes: Option<Version>,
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

impl Writer {
    /// The pins other than stops that a whole document meets. `served` has the authored documents of the regions, the
    /// newest last. It is empty if they cannot be read.
    pub(super) fn hits_of_document(&self, pins: &[Numbered], served: &[&Index], next: &Index) -> Vec<PinHit> {
        let hits = pins.iter().filter(|(_, pin)| !pin.is_of_list()).filter_map(|(number, pin)| {
            Some(PinHit { number: *number, pin: pin.clone(), effect: self.effect(pin, served, next)? })
        });
        hits.collect()
    }

    fn effect(&self, pin: &Pin, served: &[&Index], next: &Index) -> Option<Effect> {
        let has_flag = |document: &Index| document.get(&id_in(document, pin)).is_some();
        match pin.cause {
            Cause::ByHand => self.effect_on_edit(pin, served.last().copied(), next),
            // The pin must stay if the source is yet to catch up, or if kept edits may give the flag to users again.
            Cause::Off
                if matches!(self.origin, Origin::Publish | Origin::Apply)
                    && !self.is_beside_source()
                    && !self.keeps
                    && is_made_off(served, next, pin) =>
            {
                Some(Effect::Adopted)
            }
            _ if has_returned(next, pin) => {
                // A document that could not be compared has brought the value back.
                let is_obsolete = !served.is_empty() && served.iter().all(|it| has_returned(it, pin));
                if is_obsolete { Some(Effect::Adopted) } else { self.if_undone(pin) }
            }
            Cause::Off if self.origin != Origin::Mirror && loses_value(served, next, pin) => {
                self.if_undone(pin)
            }
            // The pin stays, because a later file may add the flag again.
            Cause::Off if !has_flag(next) => {
                let is_deleted = served.last().is_some_and(|newest| has_flag(newest));
                let is_bound = matches!(self.origin, Origin::Publish | Origin::Apply);
                if is_deleted && is_bound { self.if_undone(pin) } else { None }
            }
            Cause::Off | Cause::TakenBack => self.if_agreed(),
        }
    }

    fn effect_on_edit(&self, pin: &Pin, newest: Option<&Index>, next: &Index) -> Option<Effect> {
        let is_changed = newest.is_none_or(|newest| changes_held(newest, next, pin));
        if !self.is_file() {
            // After a way back to another edit's value, the pin holds that value.
            return (is_changed && is_before_edit(next, pin)).then_some(Effect::Undone);
        }
        // A vendor ends a flag by deleting it.
        let is_ended_at_source = self.origin == Origin::Mirror
            && next.get(&pin.id).is_none()
            && pin.fields().iter().all(|field| !field.path.is_empty() || field.was.is_some());
        match (is_changed, is_ended_at_source) {
            (true, true) => Some(Effect::Undone),
            (true, false) => self.if_undone(pin),
            (false, _) => self.if_agreed(),
        }
    }

    /// What becomes of a pin whose change the document undoes. `None` if the pin stays.
    pub fn if_undone(&self, pin: &Pin) -> Option<Effect> {
        let is_seen = self.origin == Origin::Publish
            && !self.keeps
            && self.based_on.is_some_and(|version| version >= pin.version);
        // The running rollout has been allowed to end the pin. Only an incident's pin outlasts that for `--now`.
        let is_ending = pin.ends_with.is_some() && (self.is_staged || pin.cause == Cause::ByHand);
        let is_allowed = match pin.cause {
            _ if self.overrides(pin) => true,
            Cause::Off if self.origin == Origin::Rollback => self.undoes == Some(pin.version),
            _ if !self.is_file() || is_seen || is_ending => true,
            Cause::Off => false,
            Cause::TakenBack => self.again,
            // An operator may correct their own file.
            Cause::ByHand => {
                [self.origin, pin.origin] == [Origin::Publish; 2] && pin.principal == self.principal
            }
        };
        if !is_allowed {
            Some(Effect::Stops)
        } else if pin.cause == Cause::ByHand && self.is_beside_source() {
            // The source still lacks the pin's other fields.
            None
        } else if self.overrides(pin) {
            Some(Effect::Overridden)
        } else {
            Some(Effect::Undone)
        }
    }

    /// What becomes of a pin whose change the document has.
    pub fn if_agreed(&self) -> Option<Effect> {
        (self.is_file() && !self.is_beside_source()).then_some(Effect::Adopted)
    }

    /// The take-backs and disabled flags that a change of objects undoes. It names its objects, so no pin stops it.
    pub(super) fn hits_of_objects(
        &self,
        pins: &[Numbered],
        steps: &[Step<'_>],
        switched: &Switched,
    ) -> Vec<PinHit> {
        let undone = pins.iter().filter(|(_, pin)| {
            pin.cause != Cause::ByHand
                && steps.iter().any(|Step { old, new }| {
                    old.differs(new, &id_in(new, pin)) && has_returned(new, pin) && !has_returned(old, pin)
                })
        });
        let hits = undone.map(|(number, pin)| {
            let is_switched_on = steps.iter().any(|step| switched.on.contains(&id_in(step.new, pin)));
            let is_switched_off = switched.off.contains(&pin.id);
            let effect = match pin.cause {
                // A kill switch needs no warning, because the warning's way back would switch the object on.
                Cause::TakenBack if is_switched_off => Effect::Adopted,
                _ if self.overrides(pin) => Effect::Overridden,
                Cause::Off if is_switched_on || is_switched_off => Effect::Overridden,
                _ => Effect::Undone,
            };
            PinHit { number: *number, pin: pin.clone(), effect }
        });
        hits.collect()
    }

    /// Whether the pin is of a colleague's emergency, which a policy-only token may not undo.
    pub fn is_guarded(&self, pin: &Pin) -> bool {
        pin.cause == Cause::Off && pin.principal != self.principal && (pin.stop.is_some() || pin.is_emergency)
    }

    /// Whether this is a publish to an environment of git or a mirror. It meets pins as a file, and leaves them as an edit.
    pub fn is_beside_source(&self) -> bool {
        self.origin == Origin::Publish && self.pinning.source.is_some()
    }

    pub(super) fn is_file(&self) -> bool {
        self.origin == Origin::Publish || self.origin.is_source()
    }

    /// Whether the leader merges the edits into the file.
    pub(super) fn merges(&self) -> bool {
        self.origin == Origin::Apply || self.origin == Origin::Publish && self.keeps
    }

    /// Whether the leader puts any other pinned state into the document, instead of refusing the write.
    pub(super) fn repairs(&self) -> bool {
        self.origin == Origin::Rollback || self.keeps && !self.takes_rollout_back()
    }

    pub(super) fn takes_rollout_back(&self) -> bool {
        matches!(self.origin, Origin::Abort | Origin::Revert)
    }

    pub(super) fn follows_mirror(&self) -> bool {
        self.pinning.mirror.as_ref().is_some_and(|mirror| mirror.pause.is_none())
    }

    /// Only a resume ends a stop.
    pub fn overrides(&self, pin: &Pin) -> bool {
        pin.stop.is_none() && self.over.iter().any(|word| names(word, &pin.id))
    }
}

/// Whether the documents differ in what the pin of an edit holds.
pub(super) fn changes_held(old: &Index, new: &Index, pin: &Pin) -> bool {
    if pin.holds_all() {
        return !changed_ids(old, new).is_empty();
    } else if has_order(new, pin) && !has_order(old, pin) {
        return true;
    } else if !old.differs(new, &pin.id) {
        return false;
    }
    // A flag can be off by its rules, and so with the same switch.
    let is_on = |document: &Index| document.get(&pin.id).and_then(|object| object.enabled);
    let [before, after] = [old, new].map(|document| ObjectValue::of(document, &pin.id));
    let is_changed = |Field { path, was }: &Field| {
        let field = merged_path(&pin.id, path);
        before.hash_at(field) != after.hash_at(field) || after.has(path, *was) && !before.has(path, *was)
    };
    pin.has_switch() && is_on(old) != is_on(new) || pin.fields().iter().any(is_changed)
}

/// For the pin of a disabling.
pub(super) fn was_on_in_files(pin: &Pin) -> bool {
    matches!(&pin.pinned, Pinned::Object { was, .. } if !was.is_empty())
}

/// Whether each held field is as it was before its first edit.
fn is_before_edit(document: &Index, pin: &Pin) -> bool {
    // The pin of an enabling has no old forms, and has the switch as the files have it.
    if matches!(&pin.pinned, Pinned::Object { was, .. } if was.is_empty()) {
        return document.get(&pin.id).is_some_and(|flag| flag.enabled == Some(false));
    }
    let value = ObjectValue::of(document, &pin.id);
    let fields = pin.fields();
    // A write during a rollout has changed each field in two documents.
    let is_back = |path| fields.iter().any(|field| field.path == path && value.has(path, field.was));
    has_order(document, pin) || fields.iter().all(|field| is_back(&field.path[..]))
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

/// Whether the document has a value that was taken back, or has a disabled flag on.
fn has_returned(document: &Index, pin: &Pin) -> bool {
    if pin.cause != Cause::Off {
        let value = ObjectValue::of(document, &pin.id);
        return is_as_before(document, pin) || pin.fields().iter().any(|it| value.has(&it.path, it.was));
    }
    // The program may read the flag from a text, in which the leader cannot find it.
    if document.format().is_opaque() {
        return true;
    } else if document.is_foreign(&pin.id) {
        return document.get(&id_in(document, pin)).is_some_and(|flag| flag.enabled == Some(true));
    }
    // An object that has lost its switch is not off any more, nor is a disabled gate whose default is true.
    let gives_true = || SafeValue::of(document, &pin.id).is_some_and(|value| value.json == "true");
    let is_off = |object: &Object| {
        object.is_stopped || !pin.is_in_rules() && object.enabled == Some(false) && !gives_true()
    };
    !document.get(&pin.id).is_none_or(is_off)
}

/// Whether `next` takes a disabled flag from the users that it had. People do that in a file by its default or its percentage.
fn is_made_off(served: &[&Index], next: &Index, pin: &Pin) -> bool {
    let had_users =
        |newest: &&Index| rules::dormant_reach(newest, &pin.id).is_some_and(|it| it != Reach::Nobody);
    let is_for_nobody = |flag: rules::Brief| flag.state == State::Active && flag.reach == Some(Reach::Nobody);
    pin.is_disabling()
        && rules::brief(next, &pin.id).is_some_and(is_for_nobody)
        && served.last().is_some_and(had_users)
}

/// Whether a disabled flag gives all users one value, and `next` would leave that to each application's default.
fn loses_value(served: &[&Index], next: &Index, pin: &Pin) -> bool {
    let is_forced = |document: &Index| document.get(&pin.id).map(|flag| flag.is_stopped);
    served.last().is_some_and(|newest| is_forced(newest) == Some(true)) && is_forced(next) == Some(false)
}

/// Whether the whole object is as it was before the pinned change.
fn is_as_before(document: &Index, pin: &Pin) -> bool {
    let Pinned::Object { was, .. } = &pin.pinned else { return false };
    let value = ObjectValue::of(document, &pin.id);
    has_order(document, pin) || was.iter().any(|was| value.has(&[], *was))
}

/// Whether the entries of plain JSON are in the order that the pinned change has replaced.
pub(super) fn has_order(document: &Index, pin: &Pin) -> bool {
    &*pin.id == REST && pin.fields().iter().any(|field| document.has_place(field))
}
