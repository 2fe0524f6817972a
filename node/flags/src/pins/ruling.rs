//! The result of holding a write against pins.

use std::sync::Arc;

use meridian_model::facts::ChangedId;
use meridian_model::pin::{Cause, Numbered, Pin};
use meridian_model::published::Published;

use super::{Effect, NewPins, PinHit, Step};
use crate::objects::nested::{is_in_list, moved_to};
use crate::objects::{Id, Index};

#[derive(Default)]
pub struct Ruling {
    pub hits: Vec<PinHit>,
    pub new: NewPins,
    /// The authored form of the released document, if the sent one has an index.
    pub authored: Option<Arc<Index>>,
    /// The document to release instead of the sent one.
    pub kept: Option<Arc<Index>>,
    /// How the released document differs from the newest one, if the two were compared.
    pub changed: Option<Vec<ChangedId>>,
    /// How the authored document has each stopped flag.
    pub published: Vec<(Id, Published)>,
    /// The stops that stay, although the document has no boolean at their paths.
    pub without_flag: Vec<Arc<Pin>>,
    pub other_items: Vec<OtherItem>,
    /// One of the stops that refuse the write because its document cannot hold them.
    pub unheld: Option<Id>,
    /// The objects that the write would switch on, and that a mirror keeps off.
    pub off_at_source: Vec<Id>,
    /// A colleague's pin that the write undoes by naming its object, or by aborting the rollout of a stop. That needs the
    /// right of `--over`.
    pub guarded: Option<Arc<Pin>>,
}

/// A stop whose path may name another item of its list after the write. Its pin knows only the path.
pub struct OtherItem {
    pub pin: Arc<Pin>,
    /// Where the stopped item seems to be. `None` if the path returns, and so has no item to compare with.
    pub moved_to: Option<Id>,
}

impl Ruling {
    pub(super) fn find_other_items(&mut self, pins: &[Numbered], steps: &[Step<'_>]) {
        for (number, pin) in pins.iter().filter(|(_, pin)| pin.stop.is_some()) {
            let mut in_list = steps.iter().filter(|step| is_in_list(step.new, &pin.id));
            let other = in_list.find_map(|Step { old, new }| {
                let moved_to = moved_to(old, new, &pin.id);
                let is_unsure = moved_to.is_some() || old.get(&pin.id).is_none();
                is_unsure.then(|| OtherItem { pin: pin.clone(), moved_to })
            });
            if let Some(other) = other
                && self.hits.iter().all(|hit| hit.number != *number || hit.effect == Effect::Kept)
            {
                self.other_items.push(other);
            }
        }
    }

    /// Whether the leader has put an edit or a take-back into the document.
    pub fn keeps_change(&self) -> bool {
        self.hits.iter().any(|hit| hit.effect == Effect::Kept && hit.pin.stop.is_none())
    }

    /// Whether the operator has named all that a take-back took, which is as good as `again`.
    pub fn lifts_take_back(&self) -> bool {
        let hits = self.hits.iter();
        let mut returning =
            hits.filter(|hit| hit.pin.cause == Cause::TakenBack && hit.effect != Effect::Adopted).peekable();
        returning.peek().is_some() && returning.all(|hit| hit.effect == Effect::Overridden)
    }

    pub fn kept_stops(&self) -> impl Iterator<Item = &PinHit> {
        self.hits.iter().filter(|hit| hit.effect == Effect::Kept && hit.pin.stop.is_some())
    }

    /// For a write that makes no release.
    pub fn leave_pins(&mut self) {
        self.hits.retain(|hit| !hit.effect.ends_pin());
        self.new = Default::default();
    }
}
