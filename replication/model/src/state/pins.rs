//! Stores pins. Each end of a pin is audited, and its texts are hashed state.

use std::ops::Bound;
use std::sync::Arc;

use meridian_proto::formats::{LASTING_STOPS_STATE_VERSION, LIST_PINS_STATE_VERSION};

use super::{Changes, Directory, State};
use crate::audit::action;
use crate::bounds::{MAX_HELD_IDS, MAX_PINNED_IDS};
use crate::facts::Origin;
use crate::ids::{EnvironmentRef, Version, beginning_of};
use crate::outcome::Refusal;
use crate::pin::{Pin, Pinning, evicted, names};
use crate::row::RowKey;

impl Directory {
    /// The number of the next pin, queued change or schema.
    pub(super) fn next_number(&self, at: &EnvironmentRef) -> u64 {
        self.pinning(at).map_or(0, |pinning| pinning.counter).saturating_add(1)
    }

    /// `None` if the environment has had no write since state version 4.
    pub fn pinning(&self, at: &EnvironmentRef) -> Option<&Pinning> {
        self.pinnings.get(at)
    }

    pub fn pinnings(&self) -> impl Iterator<Item = (&EnvironmentRef, &Pinning)> {
        self.pinnings.iter()
    }

    /// The pins of an environment with their numbers, oldest first.
    pub fn pins(&self, at: &EnvironmentRef) -> impl Iterator<Item = (u64, &Arc<Pin>)> + use<'_> {
        self.pins_after(at, 0)
    }

    /// The pins that operators see.
    pub fn listed_pins(&self, at: &EnvironmentRef) -> impl Iterator<Item = &Arc<Pin>> + use<'_> {
        self.pins(at).map(|(_, pin)| pin).filter(|pin| !pin.is_reminder)
    }

    pub(super) fn pins_after(
        &self,
        at: &EnvironmentRef,
        number: u64,
    ) -> impl Iterator<Item = (u64, &Arc<Pin>)> + use<'_> {
        let numbers = (Bound::Excluded((at.clone(), number)), Bound::Included((at.clone(), u64::MAX)));
        self.pins.range(numbers).map(|((_, number), pin)| (*number, pin))
    }
}

impl State {
    pub(super) fn add_pins(
        &mut self,
        at: &EnvironmentRef,
        pins: Vec<Pin>,
        version: Version,
        time_ms: u64,
        changes: &mut Changes,
    ) {
        if pins.is_empty() {
            return;
        }
        let last_publisher = self.directory.pinning(at).and_then(|pinning| pinning.last_publisher.clone());
        for pin in pins {
            if pin.is_of_list() && self.directory.state_version() < LIST_PINS_STATE_VERSION {
                self.add_list_pin_below_version_9(at, Pin { time_ms, ..pin }, changes);
            } else if pin.is_of_list() {
                self.add_list_pin(at, Pin { time_ms, ..pin }, changes);
            } else {
                let number = self.next_number(at, changes);
                // The reminder of an adopted pin tells of that pin's change.
                let pin = if pin.is_reminder && pin.version > 0 {
                    pin
                } else {
                    Pin { version, time_ms, last_publisher: last_publisher.clone(), ..pin }
                };
                self.put_pin(at, number, pin, changes);
            }
        }
        let evicted = evicted(self.directory.pins(at).map(|(number, pin)| (number, &**pin)));
        for number in evicted.into_iter().map(|(number, _)| number).collect::<Vec<_>>() {
            self.end_pin(at, number, "newer pins took its room", changes);
        }
    }

    /// The edits of a list have two pins at most, and so have its files, so that a job that adds ids all day displaces no
    /// other pin. The newer one collects small changes, which therefore never rewrite a large row.
    fn add_list_pin(&mut self, at: &EnvironmentRef, mut pin: Pin, changes: &mut Changes) {
        let is_file = |pin: &Pin| pin.origin == Origin::Publish;
        let earlier =
            self.directory.pins(at).filter(|(_, it)| it.id == pin.id && is_file(it) == is_file(&pin));
        let earlier: Vec<_> = earlier.map(|(number, earlier)| (number, earlier.clone())).collect();
        if let Some((number, last)) = earlier.last()
            && last.pinned.id_count() + pin.pinned.id_count() <= MAX_PINNED_IDS
        {
            pin.pinned = last.pinned.then(&pin.pinned, MAX_HELD_IDS);
            return self.put_pin(at, *number, pin, changes);
        }
        if let [(first, older), (second, newer)] = &earlier[..] {
            let pinned = older.pinned.then(&newer.pinned, MAX_HELD_IDS);
            self.put_pin(at, *first, Pin { pinned, ..Pin::clone(newer) }, changes);
            self.remove_row(RowKey::Pin(at.clone(), *second), changes);
        }
        let number = self.next_number(at, changes);
        self.put_pin(at, number, pin, changes);
    }

    /// A list has one small pin, and only beside a source.
    fn add_list_pin_below_version_9(&mut self, at: &EnvironmentRef, mut pin: Pin, changes: &mut Changes) {
        if self.directory.pinning(at).is_none_or(|pinning| pinning.source.is_none()) {
            return;
        }
        let earlier = self.directory.pins(at).find(|(_, earlier)| earlier.id == pin.id);
        let number = match earlier {
            Some((number, earlier)) => {
                pin.pinned = earlier.pinned.then(&pin.pinned, MAX_PINNED_IDS);
                number
            }
            None => self.next_number(at, changes),
        };
        self.put_pin(at, number, pin, changes);
    }

    /// Removes the pins of these ids or names, or all pins if there is no name.
    pub(super) fn remove_pins(
        &mut self,
        at: &EnvironmentRef,
        words: &[String],
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let is_pinned = |word: &&String| self.directory.pins(at).any(|(_, pin)| names(word, &pin.id));
        if let Some(word) = words.iter().find(|word| !is_pinned(word)) {
            return Err(Refusal::NotPinned { environment: at.to_string(), name: beginning_of(word) });
        }
        // The leader refuses to remove a stop, but one may have come since it looked.
        let spares_stops = self.directory.state_version() >= LASTING_STOPS_STATE_VERSION;
        let is_named = |pin: &Pin| words.is_empty() || words.iter().any(|word| names(word, &pin.id));
        for number in self.numbers_of_pins(at, |pin| is_named(pin) && !(spares_stops && pin.stop.is_some())) {
            self.end_pin(at, number, "an operator removed it", changes);
        }
        Ok(())
    }

    /// Ends the pins that have waited for this rollout to be done.
    pub(super) fn end_pins_with(&mut self, at: &EnvironmentRef, rollout: Version, changes: &mut Changes) {
        for number in self.numbers_of_pins(at, |pin| pin.ends_with == Some(rollout)) {
            self.end_pin(at, number, &format!("the rollout of version {rollout} is done"), changes);
        }
    }

    /// Keeps the pins that this rollout would have ended.
    pub(super) fn keep_pins_of(&mut self, at: &EnvironmentRef, rollout: Version, changes: &mut Changes) {
        for number in self.numbers_of_pins(at, |pin| pin.ends_with == Some(rollout)) {
            self.edit_pin(at, number, changes, |pin| pin.ends_with = None);
        }
    }

    pub(super) fn end_pin(&mut self, at: &EnvironmentRef, number: u64, why: &str, changes: &mut Changes) {
        let Some(pin) = self.directory.pins.get(&(at.clone(), number)) else { return };
        let Pin { id, cause, version, by, .. } = &**pin;
        changes.audit(
            action::END_PIN,
            at,
            format!("{why}; {} in version {version} by {by}; {id}", cause.as_str()),
        );
        self.remove_row(RowKey::Pin(at.clone(), number), changes);
    }

    pub(super) fn edit_pin(
        &mut self,
        at: &EnvironmentRef,
        number: u64,
        changes: &mut Changes,
        edit: impl FnOnce(&mut Pin),
    ) {
        if let Some(mut pin) = self.directory.pins.get(&(at.clone(), number)).map(|pin| Pin::clone(pin)) {
            edit(&mut pin);
            self.put_pin(at, number, pin, changes);
        }
    }

    /// Writes no row if nothing changes, which is so for most publishes.
    pub(super) fn edit_pinning(
        &mut self,
        at: &EnvironmentRef,
        changes: &mut Changes,
        edit: impl FnOnce(&mut Pinning),
    ) {
        let old = self.directory.pinning(at);
        let mut new = old.cloned().unwrap_or_default();
        edit(&mut new);
        if old != Some(&new) {
            self.edit_row(RowKey::Pinning(at.clone()), changes, |directory| {
                directory.pinnings.insert_mut(at.clone(), new)
            });
        }
    }

    /// The number of a new pin or queued change.
    pub(super) fn next_number(&mut self, at: &EnvironmentRef, changes: &mut Changes) -> u64 {
        let number = self.directory.next_number(at);
        self.edit_pinning(at, changes, |pinning| pinning.counter = number);
        number
    }

    fn numbers_of_pins(&self, at: &EnvironmentRef, selects: impl Fn(&Pin) -> bool) -> Vec<u64> {
        self.directory.pins(at).filter(|(_, pin)| selects(pin)).map(|(number, _)| number).collect()
    }

    pub(super) fn put_pin(&mut self, at: &EnvironmentRef, number: u64, pin: Pin, changes: &mut Changes) {
        self.edit_row(RowKey::Pin(at.clone(), number), changes, |directory| {
            directory.pins.insert_mut((at.clone(), number), Arc::new(pin));
        });
    }
}
