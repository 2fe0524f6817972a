//! Prepares the change of an ID list. A list is not staged, and has no releases.

use meridian_flags::findings::rule;
use meridian_flags::objects::Type;
use meridian_model::Mutation;
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdListChange, IdListName, IdListRef};
use meridian_model::pin::Pinned;

use super::attempt::{Attempt, Prepared};
use super::log::Log;
use super::pins::{PinCheck, warnings};
use super::{Effect, ListChange, ListChanged, Mode, Receipt, Write, WriteError};

/// Accepts the removal of more than half of a list, and nothing else.
const REMOVAL: &str = "removal";

pub(super) fn prepare_list(
    attempt: &Attempt<'_>,
    name: &IdListName,
    change: &ListChange,
) -> Result<Prepared, WriteError> {
    let pins = attempt.pins();
    let directory = attempt.directory;
    let Write { at, options, .. } = attempt.write;
    if options.mode != Mode::Commit {
        directory.find_environment(at)?;
    }
    let mutation = list_mutation(attempt.write, name, change);
    let ids = match &mutation {
        Mutation::ChangeIdList { change, .. } => Some(change),
        _ => None,
    };
    let origin = options.source.unwrap_or(Origin::Objects);
    let mut pin_check = PinCheck { facts: pins.facts(origin), ..PinCheck::default() };
    let head = directory.head(at);
    let mut receipt = Receipt::new(Effect::ListChanged(ListChanged::default()), head);
    let writer = pins.writer(origin);
    let id = Type::List.id(name.as_str());
    let pin = directory.pins(at).find(|(_, pin)| pin.id == id);
    let hit = pin.map(|(number, pin)| writer.hit_of_list((number, pin.clone()), ids));
    if origin.is_source() {
        pin_check.ruling.hits.extend(hit);
    } else if pin_check.facts.is_some() {
        // A change by hand joins the list's pin instead of ending it, so it only warns.
        let undone = hit.filter(|hit| {
            hit.pin.principal != writer.principal && matches!(hit.pin.pinned, Pinned::Ids { .. })
        });
        receipt.warnings.extend(warnings::of_hits(
            directory,
            at,
            undone.as_slice(),
            &writer.principal,
            origin,
            false,
            attempt.now_ms,
        ));
        // The log keeps the pin only if the environment has a source.
        pin_check.ruling.new.pins.extend(pins.maker(origin).list_pin(name, ids));
    }
    pins.refuse_pinned(&pin_check)?;
    let facts = pins.record(pin_check, &mut receipt);
    Ok(Prepared { mutation: Some(mutation), facts, receipt })
}

/// Answers a retry. The log compares it with the first attempt.
pub(super) async fn repeat_list(
    log: &Log<'_>,
    name: &IdListName,
    change: &ListChange,
) -> Result<Receipt, WriteError> {
    let first = log.propose(log.write.id, list_mutation(log.write, name, change), None).await?;
    log.complete(Receipt::new(Effect::ListChanged(ListChanged::default()), 0), first)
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
