//! Makes the pins of a write. A bound leaves objects unpinned, and the leader refuses the write if one is a stop.

use std::collections::BTreeSet;

use meridian_model::Shown;
use meridian_model::audit::truncate;
use meridian_model::bounds::{
    MAX_AUDIT_TEXT_BYTES, MAX_NEW_PINS, MAX_NEW_PINS_BYTES, MAX_PINNED_FIELDS, MAX_PINNED_IDS,
};
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdListChange, IdListName};
use meridian_model::pin::{Cause, Field, Pin, Pinned, StopValue};
use meridian_model::published::Timeline;

use crate::formats::stopping;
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
    /// The objects that a bound left without a pin.
    pub left_out: Vec<Id>,
    size_bytes: usize,
    read_bytes: usize,
}

impl NewPins {
    /// Pins the switch of an object that is off after these steps, or its stop with this value.
    pub fn add_switch(&mut self, maker: &Maker, id: &Id, value: Option<&SafeValue>, steps: &[Step<'_>]) {
        // The bound of an environment's pins limits the number of stops.
        let is_stop_that_fits = value.is_some() && self.has_bytes_left();
        if !is_stop_that_fits && !self.has_capacity(id) {
            return;
        }
        let was = steps.iter().map(|step| switched_on(&self.read(step.old, id), id).hash_at(&[]));
        let was = was.filter(Option::is_some).collect::<BTreeSet<_>>().into_iter().collect();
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

    /// Adds a reminder if these steps switch the object off, or a flag inside it.
    pub(super) fn add_reminder(&mut self, maker: &Maker, id: &Id, steps: &[Step<'_>]) {
        let nested = steps.last().into_iter().flat_map(|step| step.new.nested_in(id)).map(|flag| &flag.id);
        for id in [id].into_iter().chain(nested) {
            let state = |index: &Index| index.get(id).and_then(|object| object.enabled);
            if steps.iter().any(|step| (state(step.old), state(step.new)) == (Some(true), Some(false))) {
                self.remember(&maker.pin(id.clone(), Cause::Off, Pinned::WholeList));
            }
        }
    }

    /// Adds a reminder of this pin's change. A bound leaves it out silently, because it guards nothing.
    pub(super) fn remember(&mut self, pin: &Pin) {
        if self.is_within_bounds() {
            let pinned = Pinned::Object { was: Vec::new(), fields: Vec::new() };
            self.push(Pin {
                cause: Cause::Off,
                pinned,
                ends_with: None,
                stop: None,
                is_reminder: true,
                ..pin.clone()
            });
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

    /// Counts the object as left out if it does not fit.
    fn has_capacity(&mut self, id: &Id) -> bool {
        let has_capacity = self.is_within_bounds();
        self.left_out.extend((!has_capacity).then(|| id.clone()));
        has_capacity
    }

    fn is_within_bounds(&self) -> bool {
        self.pins.len() < MAX_NEW_PINS && self.has_bytes_left()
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
                    1..=MAX_PINNED_IDS => {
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
