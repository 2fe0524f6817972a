//! Keeps the pins of an environment within their bound. Edits that lose their pins get one that holds the whole document.

use meridian_flags::findings::Finding;
use meridian_flags::pins::NewPins;
use meridian_model::facts::{Facts, Origin};
use meridian_model::pin::{Cause, Pin, evicted};

use super::{Pins, warnings};

#[derive(Default)]
pub(super) struct Bound {
    /// A change has no pin of its own.
    pub(super) is_reached: bool,
    /// About the take-backs and lists that lose their protection.
    pub(super) warnings: Vec<Finding>,
}

impl Pins<'_> {
    pub(super) fn keep_within_bound(&self, facts: &Facts, new: &mut NewPins) -> Bound {
        if new.pins.is_empty() && new.left_out.is_empty() {
            return Bound::default();
        }
        let is_take_back = matches!(facts.origin, Origin::Rollback | Origin::Abort | Origin::Revert);
        let is_edit = |pin: &Pin| pin.cause != Cause::TakenBack && !pin.is_of_list();
        let mut dropped = self.dropped(facts, new);
        if dropped.iter().any(is_edit) || !is_take_back && !new.left_out.is_empty() {
            new.hold_all(&self.maker(facts.origin), &self.all());
            dropped = self.dropped(facts, new);
        }
        let is_reached = !dropped.is_empty() || !new.left_out.is_empty();
        let lost: Vec<_> = dropped.into_iter().filter(|pin| !is_edit(pin)).map(|pin| pin.id).collect();
        let left_out = if is_take_back { &new.left_out[..] } else { &[] };
        Bound { is_reached, warnings: warnings::of_bounds(&self.write.at, left_out, &lost) }
    }

    /// The pins that the log drops for the new ones.
    fn dropped(&self, facts: &Facts, new: &NewPins) -> Vec<Pin> {
        // A staged write ends pins only when its rollout is done.
        let ends_now = !self.may_be_staged(facts.origin);
        let is_ended = |number: &u64| facts.ended_pins.contains(number) || new.replaced.contains(number);
        let staying =
            self.directory.pins(&self.write.at).filter(|(number, _)| !(ends_now && is_ended(number)));
        let staying = staying.map(|(number, pin)| (number, &**pin));
        let dropped = evicted(staying.chain(new.pins.iter().map(|pin| (u64::MAX, pin))));
        dropped.into_iter().map(|(_, pin)| pin).filter(|pin| !pin.is_reminder).cloned().collect()
    }
}
