//! Proposes the change of an ID list. A list is not staged, and has no releases.

use meridian_flags::findings::rule;
use meridian_flags::objects::Type;
use meridian_flags::pins::{Effect as PinEffect, HeldIds, PinHit};
use meridian_model::Mutation;
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdListChange, IdListName, IdListRef};

use super::pins::PinCheck;
use super::proposal::{Attempt, Proposal};
use super::{Effect, ListChange, ListChanged, Mode, Receipt, Write, WriteError};

/// Accepts the removal of more than half of a list, and nothing else.
const REMOVAL: &str = "removal";

pub(super) fn propose_list(
    attempt: &Attempt<'_>,
    name: &IdListName,
    change: &ListChange,
) -> Result<Proposal, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    if options.mode != Mode::Commit {
        directory.find_environment(at)?;
    }
    let origin = options.source.unwrap_or(if change.is_file() { Origin::Publish } else { Origin::Objects });
    let writer = pins.writer(origin);
    let mut pin_check = PinCheck::unguarded(pins.facts(origin));
    let mut receipt = Receipt::new(Effect::ListChanged(ListChanged::default()), directory.head(at));
    let mut mutation = list_mutation(attempt.write, name, change);
    let mut ids = match &mut mutation {
        Mutation::ChangeIdList { change, .. } => Some(change),
        _ => None,
    };

    let id = Type::List.id(name.as_str());
    let held = if origin == Origin::Objects { None } else { HeldIds::of(&pins.all(), &id, origin) };
    let mut effect = PinEffect::Adopted;
    if let Some(held) = &held {
        let mut met = held.pins.clone();
        match ids.as_deref_mut() {
            Some(ids) if !held.is_undone_by(ids) => {}
            _ if writer.overrides(&met[0].1) => effect = PinEffect::Overridden,
            Some(ids) => {
                met = Vec::from_iter(held.culprit(ids));
                effect = if options.keep_pins { PinEffect::Kept } else { PinEffect::Stops };
                match held.keep_in(ids).filter(|kept| !kept.is_empty()) {
                    _ if !options.keep_pins => {}
                    Some(kept) => *ids = kept,
                    None => receipt.effect = Effect::Unchanged,
                }
            }
            None => effect = PinEffect::Stops,
        }
        pin_check.ruling.hits = met.into_iter().map(|(number, pin)| PinHit { number, pin, effect }).collect();
    }
    let met = pins.met(&pin_check);

    let is_changed = receipt.effect != Effect::Unchanged;
    if is_changed && (origin == Origin::Objects || writer.is_beside_source()) {
        let mut pin = pins.maker(origin).list_pin(name, ids.as_deref());
        // The source still lacks the edits that this file has taken over.
        if let Some(held) = held
            && effect.ends_pin()
        {
            match &mut pin {
                Some(pin) => pin.pinned = held.then(&pin.pinned),
                None => pin_check.ruling.hits.clear(),
            }
        }
        pin_check.ruling.new.pins.extend(pin);
    }
    let facts = Some(pins.record(pin_check, &mut receipt));
    Ok(Proposal { pins: met, ..Proposal::new(is_changed.then_some(mutation), facts, receipt) })
}

pub(super) fn list_mutation(write: &Write, name: &IdListName, change: &ListChange) -> Mutation {
    let Write { at, options, .. } = write;
    let list = IdListRef { environment: at.clone(), name: name.clone() };
    let accept_removal = options.accepted.has(REMOVAL) || options.accepted.has(rule::CHANGE_REMOVED);
    match change {
        ListChange::Delete => Mutation::DeleteIdList { list, accept_removal },
        ListChange::Ids { added, removed, replace, expect_checksum } => {
            let change = IdListChange {
                added: added.clone(),
                removed: removed.clone(),
                replace: *replace,
                expect_checksum: *expect_checksum,
                accept_removal,
                message: options.message.clone(),
            };
            Mutation::ChangeIdList { list, change }
        }
    }
}
