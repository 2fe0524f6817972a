//! The stops in force, as a layer over each document that is written.
//!
//! A pin has only the digest of its stop's value, because a value can have megabytes. The served document has the value.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::pin::{Numbered, Pin};

use crate::edits::{self, Change};
use crate::objects::{Id, Index};
use crate::stops::Stop;

#[derive(Clone, Debug, Default)]
pub struct Stops(pub(super) BTreeMap<Id, Arc<Stop>>);

impl Stops {
    /// The stops that these flags have in a document, pinned or not.
    pub fn in_document<'a>(document: &Index, ids: impl Iterator<Item = &'a Id>) -> Self {
        Self(ids.filter_map(|id| Some((id.clone(), Arc::new(Stop::of(document, id)?)))).collect())
    }

    /// The pinned stops that bind an edit of the `served` document, which may bring the flag of a waiting stop back.
    pub(super) fn of(served: &Index, edited: &Index, pins: &[Numbered]) -> Self {
        let stop = |pin: &Pin| {
            if is_dormant(&[served], pin) { remade(edited, pin) } else { in_force(&[served], pin) }
        };
        Self(pins.iter().filter_map(|(_, pin)| Some((pin.id.clone(), stop(pin)?))).collect())
    }

    pub(super) fn get(&self, id: &str) -> Option<&Stop> {
        self.0.get(id).map(Arc::as_ref)
    }

    /// The served document: the `authored` one with each stop that it can hold. Every write does this last.
    pub fn force(&self, authored: &Arc<Index>) -> Arc<Index> {
        let missing = self.0.iter().filter(|(id, stop)| !stop.holds_in(authored, id));
        let changes: Vec<_> = missing.map(|(id, stop)| (id.clone(), Change::Force(stop.clone()))).collect();
        if changes.is_empty() {
            return authored.clone();
        }
        let forced = edits::edit(authored, &changes).ok().filter(|forced| forced != authored.document());
        forced.and_then(|forced| authored.edited(forced).ok()).map_or_else(|| authored.clone(), Arc::new)
    }
}

/// The stop of a pin, if this document gives its value.
pub fn held(document: &Index, pin: &Pin) -> Option<Arc<Stop>> {
    let pinned = pin.stop.as_ref()?;
    Stop::of(document, &pin.id).filter(|stop| stop.value.digest() == pinned.value).map(Arc::new)
}

/// The stop of a pin, if one of the documents holds it, or lacks its nested flag. The newest document is the last.
pub(super) fn in_force(documents: &[&Index], pin: &Pin) -> Option<Arc<Stop>> {
    let value = pin.stop.as_ref()?.value;
    let waiting = || documents.iter().find_map(|document| Stop::without_flag(document, &pin.id, value));
    documents.iter().rev().find_map(|document| held(document, pin)).or_else(|| waiting().map(Arc::new))
}

/// Whether a stop waits for its flag, because a change of the format has taken that from all served versions.
pub(super) fn is_dormant(served: &[&Index], pin: &Pin) -> bool {
    !served.is_empty()
        && served.iter().all(|document| document.counterpart(&pin.id).is_none())
        && in_force(served, pin).is_none()
}

/// The stop of a pin whose value no served document has. That may be the flag's safe value, or short enough for the pin.
pub(super) fn remade(document: &Index, pin: &Pin) -> Option<Arc<Stop>> {
    let pinned = pin.stop.as_ref()?;
    let safe = Stop::new(document, &pin.id, None).ok()?;
    let mut stops = safe.into_iter().chain(Stop::named(&[document], &pin.id, &pinned.shown));
    stops.find(|stop| stop.value.digest() == pinned.value).map(Arc::new)
}

/// The newest stop of a flag.
pub fn stop_of<'a>(pins: &'a [Numbered], id: &str) -> Option<&'a Arc<Pin>> {
    pins.iter().map(|(_, pin)| pin).rfind(|pin| pin.stop.is_some() && *pin.id == *id)
}

pub fn only_stops(pins: &[Numbered]) -> Vec<Numbered> {
    pins.iter().filter(|(_, pin)| pin.stop.is_some()).cloned().collect()
}
