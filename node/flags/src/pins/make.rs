//! Makes the pins of a write. A bound leaves objects unpinned, and the leader refuses the write if one is a stop.

use std::collections::{BTreeMap, BTreeSet};

use meridian_model::Shown;
use meridian_model::audit::truncate;
use meridian_model::bounds::{
    MAX_AUDIT_TEXT_BYTES, MAX_HELD_IDS, MAX_NEW_PINS, MAX_NEW_PINS_BYTES, MAX_PINNED_FIELDS,
};
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdListChange, IdListName};
use meridian_model::pin::{ALL, Cause, Field, Numbered, Pin, Pinned, StopValue, ValueHash};
use meridian_model::published::Timeline;

use super::hits::{Effect, PinHit, was_on_in_files};
use crate::formats::stopping;
use crate::merge::{merged_path, switch_field};
use crate::objects::{Id, Index, ObjectValue, REST, SafeValue, Type};
use crate::stops::switched_on;

/// Keeps the row of a pin small. Longer paths count as the whole object.
const MAX_PATHS_BYTES: usize = 2 << 10;

/// The text that is read for the pins of one write. Shared conditions can make each object as long as a document.
const MAX_READ_BYTES: usize = 64 << 20;

/// The write that makes pins.
#[derive(Clone, Debug)]
pub struct Maker {
    pub origin: Origin,
    pub is_emergency: bool,
    pub by: String,
    pub principal: String,
    pub reason: String,
}

/// A document that regions serve, and the one that replaces it. A write during a rollout has two.
#[derive(Clone, Copy)]
pub struct Step<'a> {
    pub old: &'a Index,
    pub new: &'a Index,
}

#[derive(Debug, Default)]
pub struct NewPins {
    pub pins: Vec<Pin>,
    /// The numbers of the earlier pins that the new ones make needless.
    pub replaced: Vec<u64>,
    /// The objects that a bound left without a pin.
    pub left_out: Vec<Id>,
    size_bytes: usize,
    read_bytes: usize,
}

impl NewPins {
    /// Pins the stop of a flag. Without a value, it only pins the switch.
    pub fn add_stop(&mut self, maker: &Maker, id: &Id, value: Option<&SafeValue>, steps: &[Step<'_>]) {
        // The bound of an environment's pins limits the number of stops.
        let is_stop_that_fits = value.is_some() && self.has_bytes_left();
        if !is_stop_that_fits && !self.has_capacity(id) {
            return;
        }
        let was = self.forms_while_on(id, steps);
        let mut objects = steps.iter().filter_map(|step| step.new.get(id));
        let stopped =
            objects.next().filter(|first| first.is_stopped && objects.all(|other| other.is_stopped));
        let member = stopped.and_then(|object| stopping(object.of_type)?.rules_member);
        let fields = Vec::from_iter(member.map(|member| Field { path: vec![member.to_owned()], was: None }));
        let stop = value.map(|value| StopValue {
            value: value.digest(),
            shown: Shown(&value.json).to_string(),
            timeline: Timeline::default(),
        });
        self.push(Pin { stop, ..maker.pin(id.clone(), Cause::Off, Pinned::Object { was, fields }) });
    }

    /// Gives the last new pin what an earlier stop of its flag knows.
    pub(super) fn continue_stop(&mut self, earlier: &Pin) {
        let stop = self.pins.last_mut().filter(|pin| pin.id == earlier.id).and_then(|pin| pin.stop.as_mut());
        if let Some((stop, known)) = stop.zip(earlier.stop.as_ref()) {
            stop.timeline = known.timeline.clone();
            self.size_bytes += size_of_val(&stop.timeline.0[..]);
        }
    }

    /// Pins a flag as off, in whichever way its format has for that. The pin has the old forms only if the files have it on.
    pub fn add_disabling(&mut self, maker: &Maker, id: &Id, steps: &[Step<'_>], pins: &[Numbered]) {
        if !self.has_capacity(id) {
            return;
        }
        let off = [
            switch_field(id, false),
            Some(Field { path: Vec::new(), was: ObjectValue::new(Type::Entry, "false").hash_at(&[]) }),
        ];
        let edits = pins.iter().filter(|(_, pin)| pin.id == *id && pin.cause == Cause::ByHand);
        let was_enabled =
            edits.flat_map(|(_, pin)| pin.fields()).any(|field| off.iter().flatten().any(|it| it == field));
        let is_on = |step: &Step<'_>| step.old.get(id).is_some_and(|flag| flag.enabled == Some(true));
        let was =
            if !was_enabled && steps.iter().any(is_on) { self.forms_while_on(id, steps) } else { Vec::new() };
        self.push(maker.pin(id.clone(), Cause::Off, Pinned::Object { was, fields: Vec::new() }));
    }

    /// Holds only the switch of an enabled flag, although its rules may have held it off.
    pub(super) fn add_enabling(&mut self, maker: &Maker, id: &Id, steps: &[Step<'_>], pins: &[Numbered]) {
        if !self.has_capacity(id) {
            return;
        }
        // The files then still have the flag on, so a file that has it off is somebody's new decision.
        let ends_disabling =
            pins.iter().any(|(_, pin)| pin.id == *id && pin.is_disabling() && was_on_in_files(pin));
        let fields = steps.iter().map(|step| {
            let old = self.read(if ends_disabling { step.new } else { step.old }, id);
            // A boolean of plain JSON is its own switch.
            let switch =
                switch_field(id, ends_disabling).filter(|switch| old.hash_at(&switch.path).is_some());
            switch.unwrap_or_else(|| Field { path: Vec::new(), was: old.hash_at(&[]) })
        });
        let pinned = Pinned::Object { was: Vec::new(), fields: fields.collect() };
        self.push(maker.pin(id.clone(), Cause::ByHand, pinned));
    }

    /// Holds the whole document, in place of the edits for which a bound leaves no pin.
    pub fn hold_all(&mut self, maker: &Maker, pins: &[Numbered]) {
        let pinned = Pinned::Object { was: Vec::new(), fields: Vec::new() };
        self.push(maker.pin(ALL.into(), Cause::ByHand, pinned));
        self.replaced.extend(pins.iter().filter(|(_, pin)| pin.holds_all()).map(|(number, _)| number));
    }

    /// Lets each new edit take over the earlier ones of the same fields, so that daily edits do not fill the bound.
    pub(super) fn replace_earlier(&mut self, pins: &[Numbered]) {
        let edits = self.pins.iter_mut().filter(|pin| pin.cause == Cause::ByHand);
        let mut edits: BTreeMap<_, _> = edits.map(|pin| (pin.id.clone(), &mut pin.pinned)).collect();
        // The oldest comes last, because a rollback ends the pin only at the values from before all edits.
        for (number, earlier) in pins.iter().rev().filter(|(_, pin)| pin.cause == Cause::ByHand) {
            let Some(Pinned::Object { fields, .. }) = edits.get_mut(&earlier.id) else { continue };
            let has = |fields: &[Field], path: &[String]| fields.iter().any(|field| field.path == path);
            if earlier.fields().iter().all(|field| has(fields, &field.path)) {
                fields.retain(|field| !has(earlier.fields(), &field.path));
                fields.extend_from_slice(earlier.fields());
                self.replaced.push(*number);
            }
        }
    }

    /// Replaces each kept pin of which a file has taken over some fields. A later commit could not go back to their old values otherwise.
    pub(super) fn narrow(&mut self, hits: &[PinHit], newest: &Index, sent: &Index) {
        let kept = hits.iter().filter(|hit| hit.effect == Effect::Kept && hit.pin.cause == Cause::ByHand);
        for PinHit { number, pin, .. } in kept {
            let Pinned::Object { was, fields } = &pin.pinned else { continue };
            let [served, sent] = [newest, sent].map(|index| self.read(index, &pin.id));
            let is_taken_over = |Field { path, was }: &&Field| {
                let field = merged_path(&pin.id, path);
                !path.is_empty() && served.hash_at(field) == sent.hash_at(field) && !sent.has(path, *was)
            };
            let rest: Vec<_> = fields.iter().filter(|field| !is_taken_over(field)).cloned().collect();
            if (1..fields.len()).contains(&rest.len())
                && self.pins.len() < MAX_NEW_PINS
                && self.has_bytes_left()
            {
                self.push(Pin {
                    pinned: Pinned::Object { was: was.clone(), fields: rest },
                    ..Pin::clone(pin)
                });
                self.replaced.push(*number);
            }
        }
    }

    /// Pins the values that these steps take from an object, if they take any.
    pub fn add_fields(&mut self, maker: &Maker, cause: Cause, id: &Id, steps: &[Step<'_>]) {
        if !self.has_capacity(id) {
            return;
        }
        let mut was = Vec::new();
        let mut fields = Vec::new();
        for step in steps {
            let before = self.read(step.old, id);
            let after = self.read(step.new, id);
            let changed = before.fields_changed_in(&after);
            let whole = before.hash_against(&after);
            if !changed.is_empty() && !was.contains(&whole) {
                was.push(whole);
                fields.extend(changed);
            }
        }
        if fields.len() > MAX_PINNED_FIELDS
            || fields.iter().map(Field::path_bytes).sum::<usize>() > MAX_PATHS_BYTES
        {
            fields = was.iter().map(|was| Field { path: Vec::new(), was: *was }).collect();
        }
        if !fields.is_empty() {
            self.push(maker.pin(id.clone(), cause, Pinned::Object { was, fields }));
        }
    }

    /// Pins the order that these steps take from the entries of plain JSON.
    pub(super) fn add_order(&mut self, maker: &Maker, cause: Cause, steps: &[Step<'_>]) {
        let Some(field) = steps.iter().rev().find_map(|step| step.old.place_changed_in(step.new)) else {
            return;
        };
        if field.path_bytes() > MAX_PATHS_BYTES {
            self.left_out.push(REST.into());
        } else {
            self.push(maker.pin(
                REST.into(),
                cause,
                Pinned::Object { was: vec![field.was], fields: vec![field] },
            ));
        }
    }

    fn forms_while_on(&mut self, id: &Id, steps: &[Step<'_>]) -> Vec<ValueHash> {
        let forms = steps.iter().map(|step| switched_on(&self.read(step.old, id), id).hash_at(&[]));
        forms.filter(Option::is_some).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Counts the object as left out if it does not fit.
    fn has_capacity(&mut self, id: &Id) -> bool {
        let has_capacity = self.pins.len() < MAX_NEW_PINS && self.has_bytes_left();
        self.left_out.extend((!has_capacity).then(|| id.clone()));
        has_capacity
    }

    fn has_bytes_left(&self) -> bool {
        self.size_bytes < MAX_NEW_PINS_BYTES && self.read_bytes < MAX_READ_BYTES
    }

    fn read(&mut self, index: &Index, id: &str) -> ObjectValue {
        let value = ObjectValue::of(index, id);
        self.read_bytes += value.size_bytes();
        value
    }

    fn push(&mut self, pin: Pin) {
        self.size_bytes += pin.size_bytes();
        self.pins.push(pin);
    }
}

impl Maker {
    /// The pin of a change of a list, or of its deletion. `None` if the change names no id.
    pub fn list_pin(&self, name: &IdListName, change: Option<&IdListChange>) -> Option<Pin> {
        let pinned = match change {
            Some(IdListChange { added, removed, replace: false, .. }) => {
                match added.iter().len() + removed.iter().len() {
                    0 => return None,
                    1..=MAX_HELD_IDS => {
                        let added: BTreeSet<_> = added.iter().collect();
                        let removed = removed.iter().filter(|hash| !added.contains(hash)).collect();
                        Pinned::Ids { added, removed }
                    }
                    _ => Pinned::WholeList,
                }
            }
            Some(_) | None => Pinned::WholeList,
        };
        Some(self.pin(Type::List.id(name.as_str()), Cause::ByHand, pinned))
    }

    fn pin(&self, id: Id, cause: Cause, pinned: Pinned) -> Pin {
        Pin {
            id,
            cause,
            pinned,
            version: 0,
            origin: self.origin,
            is_emergency: self.is_emergency,
            by: truncate(self.by.clone(), MAX_AUDIT_TEXT_BYTES),
            principal: self.principal.clone(),
            reason: truncate(self.reason.clone(), MAX_AUDIT_TEXT_BYTES),
            time_ms: 0,
            last_publisher: None,
            ends_with: None,
            was_off_at_source: false,
            stop: None,
            is_reminder: false,
        }
    }
}
