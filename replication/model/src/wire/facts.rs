//! Protobuf conversions of facts, pins, queued changes and mirrors, in commands and in rows.

use bytes::Bytes;
use meridian_proto::raft as pb;
use prost::Message as _;

use super::plans::{
    change_from_proto, change_to_proto, halt_from_proto, halt_to_proto, pending_from_proto, pending_to_proto,
    plan_from_proto, plan_to_proto,
};
use super::rollouts::{nth, overrides_from_proto, overrides_to_proto};
use super::{DecodeError, array, format_from_proto};
use crate::command::Amendment;
use crate::facts::{
    ChangedId, ChangedIds, Cleared, DroppedChange, Facts, ObjectEdit, Origin, SchemaChange, Seen, TakenStep,
};
use crate::id_list::IdHashes;
use crate::ids::{Digest, KeyHash, RequestId};
use crate::mirror::{Mirror, MirrorChange, Pause, Source};
use crate::pin::{Cause, Field, Pin, PinMode, Pinned, Pinning, StopValue, ValueHash};
use crate::published::{Publication, Published, Since, Timeline};
use crate::queue::plan::Clearance;
use crate::queue::{Basis, QueuedChange, QueuedObject};

/// The length of facts in a log entry.
pub fn facts_bytes(facts: &Facts) -> usize {
    facts_to_proto(facts).encoded_len()
}

pub(super) fn facts_to_proto(facts: &Facts) -> pb::Facts {
    let dropped = |DroppedChange { number, why }| pb::DroppedChange { number, why };
    pb::Facts {
        origin: facts.origin as u32,
        principal: facts.principal.clone(),
        changed: facts.changed.as_ref().map(changed_to_proto),
        seen: facts.seen.map(|Seen { counter, rollout }| pb::facts::Seen { counter, rollout }),
        new_pins: facts.new_pins.iter().map(pin_to_proto).collect(),
        ended_pins: facts.ended_pins.clone(),
        undid: facts.undid.clone(),
        takes: facts.takes.clone(),
        drops: facts.drops.iter().cloned().map(dropped).collect(),
        order: facts.order,
        pauses_mirror: facts.pauses_mirror,
        kept_stops: facts.kept_stops.clone(),
        fingerprint: optional_bytes(facts.fingerprint),
        publications: facts.publications.iter().map(publication_to_proto).collect(),
        leaving_pins: facts.leaving_pins.clone(),
        schemas: facts
            .schemas
            .iter()
            .cloned()
            .map(|SchemaChange { id, text }| pb::facts::Schema { id, text })
            .collect(),
        cleared: facts
            .cleared
            .map(|Cleared { clearance, head }| pb::facts::Cleared { clearance: clearance as u32, head }),
        step: facts.step.as_ref().map(|step| pb::facts::Step {
            steps_done: step.steps_done,
            digests: step.digests.iter().map(|digest| optional_bytes(digest.map(|it| it.0))).collect(),
            end: step.end.as_ref().map(|end| pb::queued_change::Object {
                change: Some(change_to_proto(end)),
                ..Default::default()
            }),
        }),
    }
}

pub(super) fn facts_from_proto(facts: pb::Facts) -> Result<Facts, DecodeError> {
    let cleared = |pb::facts::Cleared { clearance, head }| {
        nth(&Clearance::ALL, clearance, "clearance").map(|clearance| Cleared { clearance, head })
    };
    let step = |pb::facts::Step { steps_done, digests, end }| {
        let end = end.map(|end| change_from_proto(end.change)).transpose()?;
        let digests = digests.iter().map(|digest| optional_array(digest, "digests").map(|it| it.map(Digest)));
        digests.collect::<Result<_, _>>().map(|digests| TakenStep { steps_done, digests, end })
    };
    Ok(Facts {
        origin: origin(facts.origin)?,
        principal: facts.principal,
        changed: facts.changed.map(changed_from_proto).transpose()?,
        seen: facts.seen.map(|pb::facts::Seen { counter, rollout }| Seen { counter, rollout }),
        new_pins: facts.new_pins.into_iter().map(pin_from_proto).collect::<Result<_, _>>()?,
        ended_pins: facts.ended_pins,
        undid: facts.undid,
        takes: facts.takes,
        order: facts.order,
        pauses_mirror: facts.pauses_mirror,
        kept_stops: facts.kept_stops,
        fingerprint: optional_array(&facts.fingerprint, "fingerprint")?,
        publications: facts.publications.iter().map(publication_from_proto).collect::<Result<_, _>>()?,
        leaving_pins: facts.leaving_pins,
        schemas: facts
            .schemas
            .into_iter()
            .map(|pb::facts::Schema { id, text }| SchemaChange { id, text })
            .collect(),
        cleared: facts.cleared.map(cleared).transpose()?,
        step: facts.step.map(step).transpose()?,
        drops: facts
            .drops
            .into_iter()
            .map(|pb::DroppedChange { number, why }| DroppedChange { number, why })
            .collect(),
    })
}

fn publication_to_proto(Publication { flag, settled, newest }: &Publication) -> pb::Publication {
    pb::Publication { flag: *flag, settled: settled.map(|settled| settled as u32), newest: *newest as u32 }
}

fn publication_from_proto(publication: &pb::Publication) -> Result<Publication, DecodeError> {
    let settled = publication.settled.map(published).transpose()?;
    Ok(Publication { flag: publication.flag, settled, newest: published(publication.newest)? })
}

fn published(number: u32) -> Result<Published, DecodeError> {
    nth(&Published::ALL, number, "published")
}

pub(super) fn origin(number: u32) -> Result<Origin, DecodeError> {
    nth(&Origin::ALL, number, "origin")
}

pub(super) fn changed_to_proto(changed: &ChangedIds) -> pb::ChangedIds {
    let id =
        |changed: &ChangedId| pb::changed_ids::Id { id: changed.id.to_string(), edit: changed.edit as u32 };
    pb::ChangedIds {
        compared_with: changed.compared_with,
        first: changed.first.iter().map(id).collect(),
        total: changed.total,
    }
}

pub(super) fn changed_from_proto(changed: pb::ChangedIds) -> Result<ChangedIds, DecodeError> {
    let id = |pb::changed_ids::Id { id, edit }| {
        nth(&ObjectEdit::ALL, edit, "edit").map(|edit| ChangedId { id: id.into(), edit })
    };
    let first = changed.first.into_iter().map(id).collect::<Result<_, _>>()?;
    Ok(ChangedIds { compared_with: changed.compared_with, first, total: changed.total })
}

pub(super) fn amendment_to_proto(amendment: &Amendment) -> pb::amend::Amendment {
    use pb::amend::{Amendment as To, Selection};
    match amendment {
        Amendment::Facts => To::Facts(true),
        Amendment::RemovePins(names) => To::RemovePins(Selection { names: names.clone() }),
        Amendment::SetPinMode(mode) => To::PinMode(*mode as u32),
        Amendment::Enqueue(change) => To::Enqueue(queued_to_proto(change)),
        Amendment::RemoveQueued(names) => To::RemoveQueued(Selection { names: names.clone() }),
        Amendment::Pending(change) => To::Pending(pending_to_proto(change.clone())),
        Amendment::ResumeQueue => To::ResumeQueue(true),
        Amendment::SetLargeDocuments(is_on) => To::LargeDocuments(*is_on),
        Amendment::SetKeptReleases(count) => To::KeptReleases(*count),
        Amendment::Mirror(change) => match change {
            MirrorChange::Add(source) => To::AddMirror(source_to_proto(source)),
            MirrorChange::Remove => To::RemoveMirror(true),
            MirrorChange::Pause => To::PauseMirror(true),
            MirrorChange::Resume { accepted } => To::ResumeMirror(Selection { names: accepted.clone() }),
            MirrorChange::EndAcceptance => To::EndAcceptance(true),
        },
    }
}

pub(super) fn amendment_from_proto(
    amendment: Option<pb::amend::Amendment>,
) -> Result<Amendment, DecodeError> {
    use pb::amend::Amendment as From;
    Ok(match amendment.ok_or(DecodeError::Field("amendment"))? {
        From::Facts(_) => Amendment::Facts,
        From::RemovePins(selection) => Amendment::RemovePins(selection.names),
        From::PinMode(mode) => Amendment::SetPinMode(nth(&PinMode::ALL, mode, "pin_mode")?),
        From::Enqueue(change) => Amendment::Enqueue(Box::new(queued_from_proto(change)?)),
        From::RemoveQueued(selection) => Amendment::RemoveQueued(selection.names),
        From::Pending(change) => Amendment::Pending(pending_from_proto(change)?),
        From::ResumeQueue(_) => Amendment::ResumeQueue,
        From::LargeDocuments(is_on) => Amendment::SetLargeDocuments(is_on),
        From::KeptReleases(count) => Amendment::SetKeptReleases(count),
        From::AddMirror(source) => Amendment::Mirror(MirrorChange::Add(source_from_proto(&source)?)),
        From::RemoveMirror(_) => Amendment::Mirror(MirrorChange::Remove),
        From::PauseMirror(_) => Amendment::Mirror(MirrorChange::Pause),
        From::ResumeMirror(selection) => {
            Amendment::Mirror(MirrorChange::Resume { accepted: selection.names })
        }
        From::EndAcceptance(_) => Amendment::Mirror(MirrorChange::EndAcceptance),
    })
}

fn source_to_proto(source: &Source) -> pb::MirrorSource {
    pb::MirrorSource { format: source.format.number(), key: Bytes::copy_from_slice(&source.key.0) }
}

fn source_from_proto(source: &pb::MirrorSource) -> Result<Source, DecodeError> {
    Ok(Source { format: format_from_proto(source.format)?, key: Digest(array(&source.key, "key")?) })
}

fn mirror_to_proto(Mirror { source, pause, order, accepted }: Mirror) -> pb::MirrorRow {
    let pause = pause.map(|Pause { by, reason, time_ms }| pb::mirror_row::Pause { by, reason, time_ms });
    pb::MirrorRow { source: Some(source_to_proto(&source)), pause, order, accepted }
}

fn mirror_from_proto(
    pb::MirrorRow { source, pause, order, accepted }: pb::MirrorRow,
) -> Result<Mirror, DecodeError> {
    let source = source_from_proto(&source.ok_or(DecodeError::Field("source"))?)?;
    let pause = pause.map(|pb::mirror_row::Pause { by, reason, time_ms }| Pause { by, reason, time_ms });
    Ok(Mirror { source, pause, order, accepted })
}

pub(crate) fn pinning_row(pinning: &Pinning) -> Vec<u8> {
    pb::PinningRow {
        counter: pinning.counter,
        source: pinning.source.map(|source| source as u32),
        mode: pinning.mode as u32,
        last_publisher: pinning.last_publisher.clone(),
        mirror: pinning.mirror.clone().map(mirror_to_proto),
        needs_approvals: pinning.needs_approvals,
    }
    .encode_to_vec()
}

pub(crate) fn read_pinning_row(row: &[u8]) -> Result<Pinning, DecodeError> {
    let pb::PinningRow { counter, source, mode, last_publisher, mirror, needs_approvals } =
        pb::PinningRow::decode(row)?;
    Ok(Pinning {
        counter,
        source: source.map(origin).transpose()?,
        mode: nth(&PinMode::ALL, mode, "mode")?,
        last_publisher,
        mirror: mirror.map(mirror_from_proto).transpose()?,
        needs_approvals,
    })
}

pub(crate) fn pin_row(pin: &Pin) -> Vec<u8> {
    pin_to_proto(pin).encode_to_vec()
}

pub(crate) fn read_pin_row(row: &[u8]) -> Result<Pin, DecodeError> {
    pin_from_proto(pb::Pin::decode(row)?)
}

fn pin_to_proto(pin: &Pin) -> pb::Pin {
    let field = |field: &Field| pb::pin::Field { path: field.path.clone(), was: optional_bytes(field.was) };
    let since = |it: &Since| pb::pin::Since { version: it.version, published: it.published as u32 };
    let pinned = match &pin.pinned {
        Pinned::Object { was, fields } => pb::pin::Pinned::Object(pb::pin::Object {
            was: was.iter().copied().map(optional_bytes).collect(),
            fields: fields.iter().map(field).collect(),
        }),
        Pinned::Ids { added, removed } => pb::pin::Pinned::Ids(pb::pin::Ids {
            added: IdHashes::of(added).0,
            removed: IdHashes::of(removed).0,
        }),
        Pinned::WholeList => pb::pin::Pinned::WholeList(true),
    };
    pb::Pin {
        id: pin.id.to_string(),
        cause: pin.cause as u32,
        version: pin.version,
        origin: pin.origin as u32,
        by: pin.by.clone(),
        principal: pin.principal.clone(),
        reason: pin.reason.clone(),
        time_ms: pin.time_ms,
        is_emergency: pin.is_emergency,
        last_publisher: pin.last_publisher.clone(),
        ends_with: pin.ends_with,
        was_off_at_source: pin.was_off_at_source,
        stop: pin.stop.as_ref().map(|stop| pb::pin::Stop {
            value: Bytes::copy_from_slice(&stop.value.0),
            shown: stop.shown.clone(),
            timeline: stop.timeline.0.iter().map(since).collect(),
        }),
        is_reminder: pin.is_reminder,
        pinned: Some(pinned),
    }
}

fn pin_from_proto(pin: pb::Pin) -> Result<Pin, DecodeError> {
    let hash = |bytes: &Bytes| -> Result<ValueHash, DecodeError> { optional_array(bytes, "was") };
    let field = |pb::pin::Field { path, was }| hash(&was).map(|was| Field { path, was });
    let hashes = |packed| {
        IdHashes::parse(packed).map(|ids| ids.iter().collect()).map_err(|_| DecodeError::Field("ids"))
    };
    let pinned = match pin.pinned.ok_or(DecodeError::Field("pinned"))? {
        pb::pin::Pinned::Object(object) => Pinned::Object {
            was: object.was.iter().map(hash).collect::<Result<_, _>>()?,
            fields: object.fields.into_iter().map(field).collect::<Result<_, _>>()?,
        },
        pb::pin::Pinned::Ids(ids) => Pinned::Ids { added: hashes(ids.added)?, removed: hashes(ids.removed)? },
        pb::pin::Pinned::WholeList(_) => Pinned::WholeList,
    };
    let since = |it: &pb::pin::Since| {
        published(it.published).map(|published| Since { version: it.version, published })
    };
    let stop = |pb::pin::Stop { value, shown, timeline }| {
        let timeline = Timeline(timeline.iter().map(since).collect::<Result<_, _>>()?);
        array(&value, "value").map(|value| StopValue { value: Digest(value), shown, timeline })
    };
    Ok(Pin {
        stop: pin.stop.map(stop).transpose()?,
        is_reminder: pin.is_reminder,
        id: pin.id.into(),
        cause: nth(&Cause::ALL, pin.cause, "cause")?,
        pinned,
        version: pin.version,
        origin: origin(pin.origin)?,
        is_emergency: pin.is_emergency,
        by: pin.by,
        principal: pin.principal,
        reason: pin.reason,
        time_ms: pin.time_ms,
        last_publisher: pin.last_publisher,
        ends_with: pin.ends_with,
        was_off_at_source: pin.was_off_at_source,
    })
}

pub(crate) fn queued_row(change: &QueuedChange) -> Vec<u8> {
    queued_to_proto(change).encode_to_vec()
}

pub(crate) fn read_queued_row(row: &[u8]) -> Result<QueuedChange, DecodeError> {
    queued_from_proto(pb::QueuedChange::decode(row)?)
}

fn queued_to_proto(change: &QueuedChange) -> pb::QueuedChange {
    let object = |object: &QueuedObject| pb::queued_change::Object {
        id: object.id.to_string(),
        digest: optional_bytes(object.digest.map(|digest| digest.0)),
        change: Some(change_to_proto(&object.change)),
    };
    pb::QueuedChange {
        ticket: Bytes::copy_from_slice(&change.ticket.0),
        token: Bytes::copy_from_slice(&change.token.0),
        by: change.by.clone(),
        principal: change.principal.clone(),
        objects: change.objects.iter().map(object).collect(),
        message: change.message.clone(),
        overrides: overrides_to_proto(&change.overrides),
        time_ms: change.time_ms,
        is_paused: change.is_paused,
        plan: plan_to_proto(&change.plan),
        halt: change.halt.clone().map(halt_to_proto),
        basis: change.basis.as_ref().map(|basis| pb::queued_change::Basis {
            version: basis.version,
            uses: basis.uses.iter().map(ToString::to_string).collect(),
            is_harmless: basis.is_harmless,
        }),
    }
}

fn queued_from_proto(change: pb::QueuedChange) -> Result<QueuedChange, DecodeError> {
    let object = |object: pb::queued_change::Object| {
        Ok(QueuedObject {
            id: object.id.into(),
            digest: optional_array(&object.digest, "digest")?.map(Digest),
            change: change_from_proto(object.change)?,
        })
    };
    Ok(QueuedChange {
        ticket: RequestId(array(&change.ticket, "ticket")?),
        token: KeyHash(array(&change.token, "token")?),
        by: change.by,
        principal: change.principal,
        objects: change.objects.into_iter().map(object).collect::<Result<_, DecodeError>>()?,
        message: change.message,
        overrides: overrides_from_proto(change.overrides),
        time_ms: change.time_ms,
        plan: plan_from_proto(change.plan)?,
        halt: change.halt.map(halt_from_proto),
        basis: change.basis.map(|pb::queued_change::Basis { version, uses, is_harmless }| Basis {
            version,
            uses: uses.into_iter().map(Into::into).collect(),
            is_harmless,
        }),
        is_paused: change.is_paused,
    })
}

/// Empty for `None`.
pub(super) fn optional_bytes<const N: usize>(array: Option<[u8; N]>) -> Bytes {
    array.map_or_else(Bytes::new, |array| Bytes::copy_from_slice(&array))
}

pub(super) fn optional_array<const N: usize>(
    bytes: &[u8],
    field: &'static str,
) -> Result<Option<[u8; N]>, DecodeError> {
    (!bytes.is_empty()).then(|| array(bytes, field)).transpose()
}
