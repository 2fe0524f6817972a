//! The ids that were added to a list or removed from it by hand, and that a file must leave so.

use meridian_model::bounds::MAX_HELD_IDS;
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdHashes, IdListChange};
use meridian_model::pin::{Numbered, Pinned};

pub struct HeldIds {
    /// The pins of the list that bind the file.
    pub pins: Vec<Numbered>,
    pinned: Pinned,
}

impl HeldIds {
    /// `None` if no pin binds a file of this origin. The pin of a `list set` binds only git and a mirror.
    pub fn of(pins: &[Numbered], id: &str, origin: Origin) -> Option<Self> {
        let mut pins: Vec<_> = pins.iter().filter(|(_, pin)| *pin.id == *id).cloned().collect();
        pins.retain(|(_, pin)| origin.is_source() || pin.origin != Origin::Publish);
        // A `list set` that changes a held id takes over its pin, so the remaining edits are the later word.
        pins.sort_by_key(|(_, pin)| pin.origin != Origin::Publish);
        let all = pins.iter().map(|(_, pin)| pin.pinned.clone());
        let pinned = all.reduce(|earlier, later| earlier.then(&later, MAX_HELD_IDS))?;
        Some(Self { pins, pinned })
    }

    pub fn is_undone_by(&self, change: &IdListChange) -> bool {
        self.keep_in(change).as_ref() != Some(change)
    }

    /// The newest pin whose ids the change touches, which names their author.
    pub fn culprit(&self, change: &IdListChange) -> Option<Numbered> {
        let is_touched =
            |(_, pin): &&Numbered| Self { pins: Vec::new(), pinned: pin.pinned.clone() }.is_undone_by(change);
        self.pins.iter().rfind(is_touched).cloned()
    }

    /// The change without its effect on the held ids. `None` if the whole list is held, and the change is not empty.
    pub fn keep_in(&self, change: &IdListChange) -> Option<IdListChange> {
        let Pinned::Ids { added, removed } = &self.pinned else {
            return change.is_empty().then(|| change.clone());
        };
        let mut kept = change.clone();
        kept.added = change.added.without(removed);
        kept.removed = change.removed.without(added);
        if change.replace {
            kept.added = IdHashes::of(&kept.added.iter().chain(added.iter().copied()).collect());
        }
        Some(kept)
    }

    /// The held ids together with a later change.
    pub fn then(&self, later: &Pinned) -> Pinned {
        self.pinned.then(later, MAX_HELD_IDS)
    }
}
