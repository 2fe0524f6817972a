//! Decides what a write does to the pins of its environment, and what they do to the write. This blocks, and is pure.
//!
//! `hits` has the rules of the pins, which see only authored documents. Stops are forced last.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_model::Format;
use meridian_model::bounds::MAX_PINS;
use meridian_model::facts::Origin;
use meridian_model::pin::{Cause, Numbered, Pin, names};
use meridian_model::queue::Intent;

use super::keep::{edited, meet};
use super::stops::{Stops, held, in_force, is_dormant, only_stops, remade, stop_of};
use super::{Effect, Forms, Maker, PinHit, Ruling, Step, Switched, Writer};
use crate::edits::Change;
use crate::objects::nested::is_displaced;
use crate::objects::{Id, Index, SafeValue, changed_ids};
use crate::stops::{Stop, differs_only_in_switch, is_inverted, published_in};

pub enum Write<'a> {
    Document(WholeWrite<'a>),
    Objects(ObjectsWrite<'a>),
}

/// A change of objects. During a rollout it has two steps, and that of the newest document is the last.
pub struct ObjectsWrite<'a> {
    pub authored: &'a [Step<'a>],
    pub served: &'a [Step<'a>],
    pub named: &'a [Named],
}

/// A publish, a rollback, an abort or a revert.
pub struct WholeWrite<'a> {
    /// The settled document if a rollout runs, and the newest. Empty if they cannot be read.
    pub current: &'a [Forms],
    /// `None` if it has no index.
    pub sent: Option<Forms>,
    /// The cause of the pins that the write makes, if it makes any.
    pub makes: Option<Cause>,
    pub maker: &'a Maker,
}

/// An object that a write names.
pub struct Named {
    pub id: Id,
    pub intent: Intent,
    pub is_rollback: bool,
    pub ends_stop: bool,
    /// The write changes nothing of it but the switch.
    pub is_switch: bool,
    pub maker: Maker,
}

/// `pins` are all pins of the environment, oldest first.
pub fn judge(writer: &Writer, pins: &[Numbered], write: Write<'_>) -> Ruling {
    let (mut ruling, steps) = match &write {
        Write::Document(write) => {
            let both = write.current.last().zip(write.sent.as_ref());
            let step = both.map(|(old, new)| Step { old: &old.served, new: &new.served });
            (judge_document(writer, pins, write), Vec::from_iter(step))
        }
        Write::Objects(write) => (judge_objects(writer, pins, write), write.served.to_vec()),
    };
    ruling.find_other_items(pins, &steps);
    ruling
}

fn judge_document(writer: &Writer, pins: &[Numbered], write: &WholeWrite<'_>) -> Ruling {
    let Some(sent) = &write.sent else { return judge_unindexed(writer, pins) };
    let (stops, others): (Vec<_>, Vec<_>) = pins.iter().cloned().partition(|(_, pin)| pin.stop.is_some());
    let current: Vec<_> = write.current.iter().map(|it| it.authored.clone()).collect();

    // The pins meet the document as it is released, and so with the switches that a mirror keeps off.
    let mut next = sent.authored.clone();
    let mut off_at_source = keep_off_at_source(writer, pins, write, &mut next);
    let hits = meet(writer, &others, &current, &mut next);
    // Off wins over what a pin keeps, too.
    off_at_source.extend(keep_off_at_source(writer, pins, write, &mut next));
    let mut ruling = Ruling { hits, off_at_source: Vec::from_iter(off_at_source), ..Ruling::default() };

    if let (Origin::Apply, Some(newest)) = (writer.origin, current.last()) {
        ruling.new.narrow(&ruling.hits, newest, &sent.authored);
    }
    let released = force_stops(writer, &stops, write.current, sent, &next, &mut ruling);
    ruling.hits.sort_by_key(|hit| hit.number);
    if let Some(newest) = write.current.last() {
        ruling.changed = Some(changed_ids(&newest.served, &released));
        if let Some(cause) = write.makes {
            pin_document(writer, pins, write, cause, &next, &mut ruling);
        }
    }
    ruling.kept = (!Arc::ptr_eq(&sent.served, &released)).then_some(released);
    ruling.authored = Some(next);
    ruling
}

/// Nothing shows that a document without an index has what is pinned.
fn judge_unindexed(writer: &Writer, pins: &[Numbered]) -> Ruling {
    if writer.takes_rollout_back() {
        return Ruling::default();
    }
    let bound = pins.iter().filter(|(_, pin)| pin.stop.is_some() || writer.is_file() && !pin.is_of_list());
    let hits = bound.filter_map(|(number, pin)| {
        let effect = if pin.stop.is_some() { Effect::Stops } else { writer.if_undone(pin)? };
        Some(PinHit { number: *number, pin: pin.clone(), effect })
    });
    Ruling { hits: hits.collect(), ..Ruling::default() }
}

/// Returns the served form of the `authored` document, and adds what becomes of each stop to the ruling.
fn force_stops(
    writer: &Writer,
    stops: &[Numbered],
    current: &[Forms],
    sent: &Forms,
    authored: &Arc<Index>,
    ruling: &mut Ruling,
) -> Arc<Index> {
    let served: Vec<_> = current.iter().map(|it| &*it.served).collect();
    let (mut hits, in_force) = judge_stops(writer, stops, &served, &sent.served);
    let released = in_force.force(authored);
    hits.retain_mut(|PinHit { pin, effect, .. }| {
        let stop =
            in_force.get(&pin.id).filter(|stop| !displaces(writer, &served, &sent.served, &pin.id, stop));
        if *effect != Effect::Kept || stop.is_some_and(|stop| stop.holds_in(&released, &pin.id)) {
            return true;
        } else if stop.is_some_and(|stop| stop.misses(&released, &pin.id))
            || waits_for_flag(&served, &sent.served, pin)
        {
            ruling.without_flag.push(pin.clone());
            return false;
        }
        ruling.unheld = Some(pin.id.clone());
        *effect = Effect::Stops;
        true
    });
    if writer.origin == Origin::Abort {
        ruling.guarded = guarded(writer, hits.iter().filter(|hit| hit.effect == Effect::Undone));
    }
    ruling.hits.extend(hits);
    let published = |id: &Id| (id.clone(), published_in(authored, id, in_force.get(id)));
    ruling.published = stops.iter().map(|(_, pin)| published(&pin.id)).collect();

    // A document that came with its stops keeps its bytes.
    let has_its_stops =
        !Arc::ptr_eq(&sent.authored, &sent.served) && changed_ids(&sent.served, &released).is_empty();
    if has_its_stops { sent.served.clone() } else { released }
}

/// Makes the pins of a take-back, or of a publish beside a source.
fn pin_document(
    writer: &Writer,
    pins: &[Numbered],
    write: &WholeWrite<'_>,
    cause: Cause,
    next: &Index,
    ruling: &mut Ruling,
) {
    let steps: Vec<_> = write.current.iter().map(|old| Step { old: &old.authored, new: next }).collect();
    let changed = steps.iter().flat_map(|step| changed_ids(step.old, next));
    let ids: BTreeSet<_> = changed.map(|changed| changed.id).collect();
    for id in &ids {
        ruling.new.add_fields(write.maker, cause, id, &steps);
    }
    // Beside changed values, another order is mostly the work of a formatter. A mirror cannot keep an order.
    if ids.is_empty() && writer.pinning.mirror.is_none() {
        ruling.new.add_order(write.maker, cause, &steps);
    }
    // Each pin of a text stands for the lines that its own release has changed.
    if !next.format().is_opaque() {
        ruling.new.replace_earlier(pins);
    }
}

/// Whether a write puts something else at the path of a nested stop. A write that goes back may do that.
fn displaces(writer: &Writer, served: &[&Index], sent: &Index, id: &str, stop: &Stop) -> bool {
    let is_bound = stop.is_nested && writer.origin != Origin::Rollback && !writer.takes_rollout_back();
    is_bound && (sent.format() != Format::Json || served.iter().any(|old| is_displaced(old, sent, id)))
}

/// Whether the document has another format, in which a stop of the same name goes on.
fn is_handed_over(stops: &[Numbered], served: &[&Index], sent: &Index, pin: &Pin) -> bool {
    if !sent.is_foreign(&pin.id) {
        return false;
    }
    let Some((_, name)) = pin.id.split_once('/') else { return false };
    let mut others =
        stops.iter().map(|(_, it)| it).filter(|it| names(name, &it.id) && !sent.is_foreign(&it.id));
    others.any(|it| in_force(served, it).is_some())
}

/// Whether a stop lets a document without its flag pass, because regions serve such a document already.
fn waits_for_flag(served: &[&Index], sent: &Index, pin: &Pin) -> bool {
    let is_served = served.iter().any(|it| it.format() == sent.format() && it.counterpart(&pin.id).is_none());
    sent.counterpart(&pin.id).is_none() && (sent.is_foreign(&pin.id) && is_served || is_dormant(served, pin))
}

/// The objects that `next` switches on although a mirror has them off. A write that repairs gets them switched off.
fn keep_off_at_source(
    writer: &Writer,
    pins: &[Numbered],
    write: &WholeWrite<'_>,
    next: &mut Arc<Index>,
) -> BTreeSet<Id> {
    let (off, pins) = match (&write.sent, write.current.last()) {
        _ if !writer.follows_mirror() => return BTreeSet::new(),
        (Some(sent), Some(_)) if writer.origin == Origin::Mirror => (&sent.authored, &[][..]),
        (_, Some(newest)) => (&newest.authored, pins),
        (_, None) => return BTreeSet::new(),
    };
    let ids = switched_on(off, next, pins);
    let switch = |id: &Id| {
        let is_stopped = off.get(id).is_some_and(|object| object.is_stopped);
        (id.clone(), if is_stopped { Change::Stop } else { Change::Switch(false) })
    };
    if writer.repairs() {
        let switches: Vec<_> = ids.iter().map(switch).collect();
        if let Some((switched, _warnings)) = edited(next, &switches) {
            *next = Arc::new(switched);
        }
    }
    BTreeSet::from_iter(ids)
}

/// What a document does to each stop, and the stops that stay.
fn judge_stops(writer: &Writer, pins: &[Numbered], served: &[&Index], sent: &Index) -> (Vec<PinHit>, Stops) {
    let (mut hits, mut staying) = (Vec::new(), Stops::default());
    for (number, pin) in pins {
        let stop = in_force(served, pin).or_else(|| remade(sent, pin));
        let has_served_targets = served.iter().any(|it| it.targets(&pin.id).eq(sent.targets(&pin.id)));
        let stop = stop.map(|stop| {
            // A target that the rollout has added goes with it, and must not take the stop along.
            if writer.takes_rollout_back() {
                Arc::new(stop.with_targets_of(sent, &pin.id))
            } else if has_served_targets {
                Arc::new(stop.in_version(sent, &pin.id))
            } else {
                stop
            }
        });
        let misses =
            |stop: &Stop| stop.misses(sent, &pin.id) || displaces(writer, served, sent, &pin.id, stop);
        let misses = stop.as_deref().is_some_and(misses);
        let holds = !misses && stop.as_ref().is_some_and(|stop| stop.holds_in(sent, &pin.id));
        let effect = if is_handed_over(pins, served, sent, pin) {
            Some(Effect::Adopted)
        } else if misses || waits_for_flag(served, sent, pin) {
            Some(Effect::Kept)
        } else if holds {
            None
        } else if writer.takes_rollout_back() {
            // A flag may go with its rollout, and its stop then waits until it returns. Otherwise the settled document
            // lacks only a stop that 0.6.0 has sent through the stages.
            sent.counterpart(&pin.id).map(|_| Effect::Undone)
        } else {
            Some(Effect::Kept)
        };
        if effect == Some(Effect::Kept) || effect.is_none() && holds {
            staying.0.extend(stop.map(|stop| (pin.id.clone(), stop)));
        }
        hits.extend(effect.map(|effect| PinHit { number: *number, pin: pin.clone(), effect }));
    }
    (hits, staying)
}

fn judge_objects(writer: &Writer, pins: &[Numbered], write: &ObjectsWrite<'_>) -> Ruling {
    let ObjectsWrite { served: steps, named, .. } = *write;
    let with_intent = |intent| -> BTreeSet<Id> {
        named.iter().filter(|named| named.intent == intent).map(|named| named.id.clone()).collect()
    };
    let switched = Switched { on: with_intent(Intent::On), off: with_intent(Intent::Off) };
    let others: Vec<_> = pins.iter().filter(|(_, pin)| pin.stop.is_none()).cloned().collect();
    let hits = writer.hits_of_objects(&others, write.authored, &switched);
    let mut ruling = Ruling { hits, ..Ruling::default() };

    let by_id: BTreeMap<_, _> = named.iter().map(|named| (&named.id, named)).collect();
    let served: Vec<_> = steps.iter().map(|step| step.old).collect();
    for (number, pin) in only_stops(pins) {
        // A stop that the running rollout ends does not bind the newest document.
        let bound = &steps[..steps.len().saturating_sub(usize::from(pin.ends_with.is_some()))];
        let owner = steps.iter().find_map(|step| step.old.owner(&pin.id).or_else(|| step.new.owner(&pin.id)));
        let around = owner.as_ref().and_then(|owner| by_id.get(owner));
        let is_rollback = by_id.get(&pin.id).or(around).is_some_and(|named| named.is_rollback);
        let is_lost = || {
            bound.iter().any(|Step { old, new }| match in_force(&[old], &pin) {
                Some(stop)
                    if stop.is_nested && (stop.misses(new, &pin.id) || stop.holds_in(new, &pin.id)) =>
                {
                    !is_rollback && is_displaced(old, new, &pin.id) && !is_displaced(old, old, &pin.id)
                }
                Some(_) => held(new, &pin).is_none(),
                None => {
                    new.counterpart(&pin.id).is_some()
                        && is_dormant(&served, &pin)
                        && held(new, &pin).is_none()
                }
            })
        };
        let effect = match by_id.get(&pin.id) {
            // The running rollout lifts it, and some regions still have it.
            Some(named) if pin.ends_with.is_some() && !named.maker.is_emergency && !is_lost() => continue,
            Some(named) if named.ends_stop => Effect::Overridden,
            Some(named) if named.intent == Intent::Stop && is_lost() => Effect::Overridden,
            _ if is_lost() => {
                ruling.unheld = Some(pin.id.clone());
                Effect::Stops
            }
            _ if owner.is_some() && bound.iter().any(|step| step.new.owner(&pin.id).is_none()) => {
                ruling.without_flag.push(pin);
                continue;
            }
            None if around.is_some_and(|named| named.intent == Intent::Other) && pin.ends_with.is_none() => {
                Effect::Kept
            }
            Some(named) if named.intent != Intent::Stop && pin.ends_with.is_none() => Effect::Kept,
            _ => continue,
        };
        ruling.hits.push(PinHit { number, pin, effect });
    }
    ruling.guarded = guarded(writer, ruling.hits.iter().filter(|hit| hit.effect.ends_pin()));

    pin_objects(pins, write, &mut ruling);
    if writer.follows_mirror()
        && let Some(Step { old, new }) = write.authored.last()
    {
        ruling.off_at_source = switched_on(old, new, pins);
        for pin in ruling.new.pins.iter_mut().filter(|pin| pin.cause == Cause::Off) {
            let was_off = old.get(&pin.id).is_some_and(|object| object.enabled == Some(false));
            pin.was_off_at_source = was_off && !is_switched_here(&pin.id, pins);
        }
    }
    ruling
}

/// The first of the `undone` kill switches that a colleague has made, and that binds the writer.
fn guarded<'a>(writer: &Writer, undone: impl Iterator<Item = &'a PinHit>) -> Option<Arc<Pin>> {
    undone.map(|hit| &hit.pin).find(|pin| writer.is_guarded(pin)).cloned()
}

/// Makes the pins of a change of objects. Kill switches come first, so that a bound leaves out other objects.
fn pin_objects(pins: &[Numbered], write: &ObjectsWrite<'_>, ruling: &mut Ruling) {
    let ObjectsWrite { authored, served, named } = *write;
    let kept = ruling.hits.iter().filter(|hit| hit.effect == Effect::Kept).map(|hit| hit.pin.id.clone());
    let kept: BTreeSet<_> = kept.collect();
    let mut remaining = MAX_PINS.saturating_sub(pins.iter().filter(|(_, pin)| pin.stop.is_some()).count());
    let mut named = Vec::from_iter(named);
    named.sort_by_key(|named| (named.intent != Intent::Stop, named.intent != Intent::Off));
    for Named { id, intent, maker, .. } in &named {
        let steps = if *intent == Intent::Stop { served } else { authored };
        let is_changed = steps.iter().any(|step| step.old.differs(step.new, id));
        let own = pins
            .iter()
            .filter(|(_, pin)| pin.id == *id && pin.cause == Cause::Off && pin.principal == maker.principal);
        // A flag that is off already gets a pin too, unless the operator has made one that is as strong.
        let is_pinned = |is_alike: fn(&Pin) -> bool| {
            let mut own = own.clone().filter(|(_, pin)| is_alike(pin));
            !is_changed
                && own.any(|(_, pin)| pin.is_emergency >= maker.is_emergency && pin.ends_with.is_none())
        };
        let value = (*intent == Intent::Stop).then(|| one_value(id, steps)).flatten();
        match (intent, value) {
            (_, Some(_)) if is_pinned(|pin| pin.stop.is_some()) => {}
            (_, Some(_)) if remaining == 0 => ruling.new.left_out.push(id.clone()),
            (_, Some(value)) => {
                remaining -= 1;
                ruling.new.add_stop(maker, id, Some(&value), steps);
                if let Some(earlier) = stop_of(pins, id) {
                    ruling.new.continue_stop(earlier);
                }
                if ruling.new.left_out.last() != Some(id) {
                    let upgraded = own.filter(|(number, pin)| {
                        pin.is_of_stop() && ruling.hits.iter().all(|hit| hit.number != *number)
                    });
                    let upgraded: Vec<_> = upgraded
                        .map(|(number, pin)| PinHit {
                            number: *number,
                            pin: pin.clone(),
                            effect: Effect::Adopted,
                        })
                        .collect();
                    ruling.hits.extend(upgraded);
                }
            }
            (Intent::Stop, None) if is_pinned(|_| true) || kept.contains(id) => {}
            (Intent::Off, None) if is_pinned(Pin::is_disabling) => {}
            (Intent::Stop, None) => ruling.new.add_stop(maker, id, None, steps),
            (Intent::Off, None) => ruling.new.add_disabling(maker, id, steps, pins),
            (_, None) => {}
        }
    }
    for Named { id, intent, is_switch, maker, .. } in named {
        let has_only_switch = || authored.iter().all(|step| differs_only_in_switch(step.old, step.new, id));
        match intent {
            _ if authored.iter().all(|step| !step.old.differs(step.new, id)) => {}
            Intent::On if has_only_switch() => ruling.new.add_enabling(maker, id, authored, pins),
            // A switch-off has its pin, and a resume makes the flag as the files have it.
            Intent::Stop | Intent::Off | Intent::Resume if *is_switch || has_only_switch() => {}
            _ => ruling.new.add_fields(maker, Cause::ByHand, id, authored),
        }
    }
    ruling.new.replace_earlier(pins);
}

/// The value that all users get after these steps, if that is the same in each document of the flag's format.
fn one_value(id: &Id, steps: &[Step<'_>]) -> Option<SafeValue> {
    let mut values =
        steps.iter().filter(|step| step.new.get(id).is_some()).map(|step| SafeValue::of(step.new, id));
    let first = values.next()??;
    values.all(|other| other.is_some_and(|other| other.json == first.json)).then_some(first)
}

/// Whether an operator, and not the mirror, has set the switch of an object.
pub fn is_switched_here(id: &Id, pins: &[Numbered]) -> bool {
    pins.iter().any(|(_, pin)| pin.id == *id && pin.has_switch() && !pin.was_off_at_source)
}

/// The objects that are off in `off`, and on in `next`. An operator may switch on what an operator has switched off, and
/// an object for which on is the safe side.
fn switched_on(off: &Index, next: &Index, pins: &[Numbered]) -> Vec<Id> {
    let is_on = |id: &Id| next.get(id).is_some_and(|object| object.enabled == Some(true));
    let ids = off.objects().iter().filter(|object| object.enabled == Some(false)).map(|object| &object.id);
    ids.filter(|id| is_on(id) && !is_switched_here(id, pins) && !is_inverted(off, id)).cloned().collect()
}
