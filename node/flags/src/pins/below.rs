//! Shows take-backs and edits the flags below their stops, because a resume serves those (ADR 0039).
//!
//! Both sides of a comparison get the same switch, because the switch belongs to the stop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::Version;
use meridian_model::pin::{Cause, Numbered, Pin};
use meridian_model::published::Published;

use super::{Step, held, planted};
use crate::edits::{self, Change};
use crate::objects::{Id, Index};
use crate::stops::Resumption;

/// The documents of a whole write, without the stops of objects that have other pins.
pub(super) struct Below {
    objects: BTreeSet<Id>,
    pub(super) served: Vec<Arc<Index>>,
    pub(super) next: Index,
}

impl Below {
    /// `stopped` says how the write has each stopped flag. `None` if no stop covers a pin.
    pub(super) fn new(
        pins: &[Numbered],
        stopped: &[(Id, Published)],
        served: &[&Index],
        next: &Index,
    ) -> Option<Self> {
        let pinned: BTreeSet<_> =
            pins.iter().filter(|(_, pin)| pin.cause != Cause::Off).map(|(_, pin)| &pin.id).collect();
        let flags = stopped.iter().filter(|(id, _)| pinned.contains(&object_of(next, id)));
        let flags: BTreeMap<_, _> = flags.cloned().collect();
        Some(Self {
            objects: flags.keys().map(|id| object_of(next, id)).collect(),
            served: served.iter().map(|served| lift(served, &flags).map(Arc::new)).collect::<Option<_>>()?,
            next: lift(next, &flags)?,
        })
    }

    pub(super) fn covers(&self, pin: &Pin) -> bool {
        pin.cause != Cause::Off && self.objects.contains(&pin.id)
    }
}

/// Steps without the stops that both of their sides have. Only a change of a stopped object costs a further pass.
pub(super) struct StepsBelow<'a> {
    served: &'a [Step<'a>],
    lifted: Vec<Option<[Index; 2]>>,
}

impl<'a> StepsBelow<'a> {
    pub(super) fn new(pins: &[Numbered], served: &'a [Step<'a>]) -> Self {
        let lifted = served.iter().map(|Step { old, new }| {
            let stops = pins.iter().map(|(_, pin)| pin).filter(|pin| {
                pin.stop.is_some()
                    && old.differs(new, &object_of(new, &pin.id))
                    && held(old, pin).is_some()
                    && held(new, pin).is_some()
            });
            let flags: BTreeMap<_, _> = stops.map(|pin| (pin.id.clone(), last_published(pin))).collect();
            Some([lift(old, &flags)?, lift(new, &flags)?])
        });
        Self { served, lifted: lifted.collect() }
    }

    pub(super) fn steps(&self) -> Vec<Step<'_>> {
        let pairs = self.served.iter().zip(&self.lifted);
        pairs
            .map(|(served, lifted)| lifted.as_ref().map_or(*served, |[old, new]| Step { old, new }))
            .collect()
    }
}

pub(super) fn last_published(stop: &Pin) -> Published {
    stop.published_at(Version::MAX).unwrap_or(Published::On)
}

fn object_of(document: &Index, flag: &Id) -> Id {
    document.owner(flag).unwrap_or_else(|| flag.clone())
}

/// `None` without flags, or if the result has no index.
fn lift(document: &Index, flags: &BTreeMap<Id, Published>) -> Option<Index> {
    if flags.is_empty() || planted("pins-see-the-stop") {
        return None;
    }
    let present = flags.iter().filter(|(id, _)| document.get(id).is_some_and(|flag| flag.enabled.is_some()));
    let resumes: Vec<_> = present
        .map(|(id, published)| {
            // A resume deletes a stub with either switch.
            let published = if *published == Published::Off { Published::Off } else { Published::On };
            (id.clone(), Change::Resume(Resumption::of(published)))
        })
        .collect();
    document.edited(edits::edit(document, &resumes).ok()?).ok()
}
