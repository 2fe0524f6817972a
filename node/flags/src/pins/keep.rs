//! Puts what is pinned into a document, for `--keep-pins`, a mirror and a rollback.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::pin::{Cause, Numbered, Pin};

use super::hits::{changes_held, id_in};
use super::{Effect, PinHit, Writer};
use crate::checks::new_faults;
use crate::edits::{self, Change};
use crate::findings::Finding;
use crate::formats::Options;
use crate::json::Node;
use crate::json::text::set_field;
use crate::objects::{Id, Index, ObjectValue};

/// How much of an object one round keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Fields,
    Object,
}

/// A whole object is kept if its fields alone give a faulty flag, or do not satisfy its pin. What is kept can meet another
/// pin: the switch may give an object that was taken back, and the settled object may have the switch on.
const ROUNDS: [Extent; 5] = [Extent::Fields, Extent::Fields, Extent::Object, Extent::Object, Extent::Object];

/// Meets the pins that are no stops, in authored documents. A write that repairs gets their state into `next`, instead of being refused.
pub(super) fn meet(
    writer: &Writer,
    pins: &[Numbered],
    served: &[Arc<Index>],
    next: &mut Arc<Index>,
) -> Vec<PinHit> {
    let documents: Vec<_> = served.iter().map(Arc::as_ref).collect();
    let mut hits = writer.hits_of_document(pins, &documents, next);
    if !writer.repairs() {
        return hits;
    }
    let mut kept = BTreeMap::new();
    for extent in ROUNDS {
        let round = Round { writer, served, next, extent };
        let Some(document) = round.keep(&hits) else { continue };
        *next = Arc::new(document);
        let stopping = hits.into_iter().filter(|hit| hit.effect == Effect::Stops);
        kept.extend(stopping.map(|hit| (hit.number, PinHit { effect: Effect::Kept, ..hit })));
        hits = writer.hits_of_document(pins, &documents, next);
    }
    // The files have not adopted what the leader has put in.
    let kept_ids: BTreeSet<_> = kept.values().map(|hit| hit.pin.id.clone()).collect();
    hits.retain(|hit| hit.effect != Effect::Adopted || !kept_ids.contains(&hit.pin.id));
    kept.extend(hits.into_iter().map(|hit| (hit.number, hit)));
    kept.into_values().collect()
}

/// The changed document with the warnings about it. `None` without changes, or if they give no valid document.
pub(super) fn edited(next: &Index, changes: &[(Id, Change)]) -> Option<(Index, Vec<Finding>)> {
    if changes.is_empty() {
        return None;
    }
    let options = Options { accepted: &Default::default(), id_lists: &[], is_cancelled: &|| false };
    edits::check(next, changes, edits::edit(next, changes).ok()?, options).ok()
}

struct Round<'a> {
    writer: &'a Writer,
    served: &'a [Arc<Index>],
    next: &'a Index,
    extent: Extent,
}

impl Round<'_> {
    /// The document with the state of each pin that stops it.
    fn keep(&self, hits: &[PinHit]) -> Option<Index> {
        let mut by_id = BTreeMap::<Id, Vec<&Pin>>::new();
        for PinHit { pin, .. } in hits.iter().filter(|hit| hit.effect == Effect::Stops) {
            by_id.entry(id_in(self.next, pin)).or_default().push(pin);
        }
        let changes = by_id.into_iter().filter(|(_, pins)| !pins[0].holds_all());
        let changes = changes.filter_map(|(id, pins)| self.change(&id, &pins).map(|change| (id, change)));
        let (kept, warnings) = edited(self.next, &changes.collect::<Vec<_>>())?;
        let is_broken = !warnings.is_empty() && !new_faults(self.next, &kept).is_empty();
        (self.extent == Extent::Object || !is_broken).then_some(kept)
    }

    fn change(&self, id: &Id, pins: &[&Pin]) -> Option<Change> {
        let is_on = self.next.get(id).and_then(|object| object.enabled);
        // A flag that is off already, and still stops the write, cannot give the pinned value in this form.
        let can_switch = is_on == Some(true) || is_on.is_some() && self.extent == Extent::Fields;
        if can_switch && pins.iter().any(|pin| pin.cause == Cause::Off) {
            return Some(if pins.iter().any(|pin| pin.is_in_rules()) {
                Change::Stop
            } else {
                Change::Disable
            });
        }
        let (settled, newest) = (self.served.first()?, self.served.last()?);
        // An edit that is still rolling out may go through the stages again, but not to all regions.
        let is_rolling_out = |pin: &&Pin| pin.cause == Cause::ByHand && changes_held(settled, newest, pin);
        let from = if self.writer.is_staged && pins.iter().any(is_rolling_out) { newest } else { settled };
        match self.extent {
            Extent::Fields => with_fields(self.next, from, id, pins).map(|json| Change::Put(json.into())),
            Extent::Object => Some(Change::AsIn(from.clone())),
        }
    }
}

/// The object of `next`, with the fields in which it undoes these pins as `from` has them.
fn with_fields(next: &Index, from: &Index, id: &Id, pins: &[&Pin]) -> Option<String> {
    let sent = ObjectValue::of(next, id);
    let source = from.text(from.get(id)?);
    let mut text = next.text(next.get(id)?);
    for pin in pins {
        for field in pin.fields().iter().filter(|it| pin.cause == Cause::ByHand || sent.has(&it.path, it.was))
        {
            let value = field.path.iter().try_fold(Node::of(&source), |node, key| node.member(key));
            text = set_field(Node::of(&text), &field.path, value.map(Node::text))?;
        }
    }
    Some(text)
}
