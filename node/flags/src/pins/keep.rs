//! Puts what is pinned into a document, instead of refusing it.
//!
//! An author's file is merged with the edits, so that no change of the file is dropped. A mirror and a rollback have no author to
//! ask, so the pinned fields win there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::pin::{Cause, Numbered, Pin, Pinned};

use super::hits::{changes_held, has_order, id_in, was_on_in_files};
use super::{Effect, PinHit, Writer};
use crate::checks::new_faults;
use crate::edits::{self, Change};
use crate::findings::Finding;
use crate::formats::Options;
use crate::json::Node;
use crate::json::text::set_field;
use crate::merge::{Base, Merged, merge};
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

/// Meets the pins that are no stops, in authored documents. What the write may keep goes into `next`, instead of refusing it.
pub(super) fn meet(
    writer: &Writer,
    pins: &[Numbered],
    served: &[Arc<Index>],
    next: &mut Arc<Index>,
) -> Vec<PinHit> {
    if !writer.merges() {
        return repair(writer, pins, served, next);
    }
    let (edits, others): (Vec<_>, Vec<_>) =
        pins.iter().cloned().partition(|(_, it)| it.cause == Cause::ByHand);
    let documents: Vec<_> = served.iter().map(Arc::as_ref).collect();
    let as_sent = writer.hits_of_document(&others, &documents, next);
    let mut hits = merge_edits(writer, writer.hits_of_document(&edits, &documents, next), served, next);
    let conflicts: BTreeSet<_> = refusing(&hits).map(|hit| hit.pin.id.clone()).collect();
    hits.extend(repair(writer, &others, served, next));
    // The file has adopted nothing that only a merged edit covers.
    let lacking: BTreeSet<_> = refusing(&as_sent).map(|hit| hit.number).collect();
    for hit in hits.iter_mut().filter(|hit| hit.effect != Effect::Stops && lacking.contains(&hit.number)) {
        hit.effect = if writer.keeps || hit.pin.cause == Cause::Off { Effect::Kept } else { Effect::Stops };
    }
    // Taking the file's form of such a flag would also switch it on, so the refusal names that.
    let is_disabled = |hit: &&mut PinHit| hit.effect == Effect::Kept && hit.pin.cause == Cause::Off;
    for hit in hits.iter_mut().filter(is_disabled).filter(|hit| conflicts.contains(&hit.pin.id)) {
        hit.effect = Effect::Stops;
    }
    hits
}

fn refusing(hits: &[PinHit]) -> impl Iterator<Item = &PinHit> {
    hits.iter().filter(|hit| hit.effect == Effect::Stops)
}

/// Merges the edits that a file lacks into it. Only the pins of a conflict still refuse it.
fn merge_edits(
    writer: &Writer,
    mut hits: Vec<PinHit>,
    served: &[Arc<Index>],
    next: &mut Arc<Index>,
) -> Vec<PinHit> {
    let (Some(settled), Some(newest)) = (served.first(), served.last()) else { return hits };
    if newest.format() != next.format() || next.format().is_opaque() {
        return hits;
    }
    // An edit that is still rolling out may go through the stages again, but not to all regions.
    let can_merge = |pin: &&Pin| {
        !pin.holds_all() && !has_order(next, pin) && (writer.is_staged || !changes_held(settled, newest, pin))
    };
    let mut by_id = BTreeMap::<Id, Vec<&Pin>>::new();
    for PinHit { pin, .. } in refusing(&hits) {
        by_id.entry(pin.id.clone()).or_default().push(pin);
    }
    let (mut effects, mut changes) = (BTreeMap::new(), Vec::new());
    for (id, pins) in by_id.into_iter().filter(|(_, pins)| pins.iter().all(can_merge)) {
        let mut base = Base::of_edits(&id, pins.iter().map(|pin| pin.fields()));
        if let Pinned::Object { was, .. } = &pins[0].pinned {
            base.add_older_forms(was);
        }
        match merge(&id, &base, newest, next) {
            Merged::Sent => drop(effects.insert(id, writer.if_agreed())),
            Merged::Text(json) => changes.push((id, Change::Put(json.into()))),
            Merged::Conflict(_) => {}
        }
    }
    if let Some((merged, _warnings)) = edited(next, &changes) {
        *next = Arc::new(merged);
        effects.extend(changes.into_iter().map(|(id, _)| (id, Some(Effect::Kept))));
    }
    hits.retain_mut(|hit| match effects.get(&hit.pin.id) {
        Some(effect) if hit.effect == Effect::Stops => effect.inspect(|it| hit.effect = *it).is_some(),
        _ => true,
    });
    hits
}

/// Gives `next` the state of the pins that the write keeps, whatever it has in their place.
fn repair(writer: &Writer, pins: &[Numbered], served: &[Arc<Index>], next: &mut Arc<Index>) -> Vec<PinHit> {
    let documents: Vec<_> = served.iter().map(Arc::as_ref).collect();
    let mut hits = writer.hits_of_document(pins, &documents, next);
    let mut kept = BTreeMap::new();
    for extent in ROUNDS {
        let round = Round { writer, served, next, extent };
        let Some(document) = round.keep(&hits) else { continue };
        *next = Arc::new(document);
        kept.extend(refusing(&hits).map(|hit| (hit.number, PinHit { effect: Effect::Kept, ..hit.clone() })));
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
        for PinHit { pin, .. } in
            refusing(hits).filter(|hit| self.writer.repairs() || self.is_merged(&hit.pin))
        {
            by_id.entry(id_in(self.next, pin)).or_default().push(pin);
        }
        let changes = by_id.into_iter().filter(|(_, pins)| !pins[0].holds_all());
        let changes = changes.filter_map(|(id, pins)| self.change(&id, &pins).map(|change| (id, change)));
        let (kept, warnings) = edited(self.next, &changes.collect::<Vec<_>>())?;
        let is_broken = !warnings.is_empty() && !new_faults(self.next, &kept).is_empty();
        (self.extent == Extent::Object || !is_broken).then_some(kept)
    }

    /// A switch-off conflicts with nothing.
    fn is_merged(&self, pin: &Pin) -> bool {
        self.writer.merges() && pin.cause == Cause::Off
    }

    fn change(&self, id: &Id, pins: &[&Pin]) -> Option<Change> {
        let is_on = self.next.get(id).and_then(|object| object.enabled);
        // A flag that is off already, and still stops the write, cannot give the pinned value in this form.
        let can_switch = is_on == Some(true) || is_on.is_some() && self.extent == Extent::Fields;
        // The files have had it off, so this one has switched it on.
        if is_on == Some(true) && pins.iter().all(|pin| self.is_merged(pin) && !was_on_in_files(pin)) {
            return None;
        }
        if can_switch && pins.iter().any(|pin| pin.cause == Cause::Off) {
            return Some(if pins.iter().any(|pin| pin.is_in_rules()) {
                Change::Stop
            } else {
                Change::Disable
            });
        } else if pins.iter().all(|pin| self.is_merged(pin)) {
            // The file has deleted the flag or its switch, which is the author's change.
            return None;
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
