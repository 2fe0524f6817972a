//! Translates `Write` and its answer.

use meridian_flags::findings::rule;
use meridian_flags::formats::change::Accepted;
use meridian_model::Format;
use meridian_model::facts::{Origin, SchemaChange};
use meridian_model::id_list::IdHashes;
use meridian_model::queue::{Edit, EditKind, ObjectChange};
use meridian_proto::admin::{self, IdListChanged, object_change};
use meridian_proto::admin_v2 as pb;
use meridian_proto::admin_v2::{WriteRequest, WriteResponse, write_request};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::{mirrors, queue, wire};
use crate::admin::caller::Caller;
use crate::admin::change::parse_request_id;
use crate::admin::id_lists::invalid_list;
use crate::admin::writes::{known_format, submit};
use crate::status::objections;
use crate::writes::{
    Effect, Kind, ListChange, LostDocument, Mode, NamedChange, Objection, Options, Pace, Reading, Receipt,
    Route, Side, To, What, WhenBusy, Write, WriteError,
};

pub(super) async fn write(caller: &Caller, request: WriteRequest) -> Result<WriteResponse, Status> {
    let lists_only_pins = request.options.as_ref().is_some_and(|options| options.mode() == pb::Mode::Plan);
    let options = options(request.options.unwrap_or_default())?;
    let write = Write {
        at: lookup::environment_name(&request.project, &request.environment)?,
        id: parse_request_id(&request.request_id)?,
        what: if request.what.is_none() && !options.schemas.is_empty() {
            What::Schemas
        } else {
            what(request.what)?
        },
        options,
    };
    let freshness = (write.options.mode != Mode::Commit).then(|| caller.freshness());
    let source = caller.handle().catalog().view().directory.pinning(&write.at).and_then(|it| it.source);
    let mut receipt = submit(caller, write).await?;
    let is_listed = |it: &Objection| {
        matches!(it, Objection::Pinned { .. }) || !lists_only_pins && !it.remedies().is_empty()
    };
    let refusing: Vec<_> = receipt.objections.extract_if(.., |objection| !is_listed(objection)).collect();
    if !refusing.is_empty() {
        return Err(WriteError::Objections(refusing).into());
    }
    let entry = receipt.entry.take();
    let mut response = response(receipt);
    if let Some((queued, (number, change))) = response.queued.as_mut().zip(entry) {
        queued.change = Some(queue::entry(&caller.handle().catalog().view().directory, number, &change));
    }
    response.set_source(wire::origin(source));
    response.freshness = freshness;
    Ok(response)
}

/// Whether a request makes nothing but stops. Such a request has capacity of its own on its way to the leader.
pub(crate) fn is_stop(request: &WriteRequest) -> bool {
    let Some(write_request::What::Objects(objects)) = &request.what else { return false };
    request.options.as_ref().is_none_or(|options| options.mode() == pb::Mode::Unspecified)
        && changes(objects.clone()).is_ok_and(|changes| changes.iter().all(|named| named.change.is_stop()))
}

fn what(given: Option<write_request::What>) -> Result<What, Status> {
    use write_request::What as Given;
    Ok(match given {
        Some(Given::Document(document)) => What::Document {
            format: known_format(Format::from_name(&document.format))?,
            content: document.content,
        },
        Some(Given::Objects(objects)) => {
            What::Objects { format: first_format(&objects)?, changes: changes(objects)? }
        }
        Some(Given::Rollback(rollback)) => What::Rollback(match rollback.to_version {
            0 => To::Previous,
            version => To::Version(version),
        }),
        Some(Given::Abort(abort)) => {
            let to = if abort.unless_retreat { To::AbortUnlessMitigation } else { To::Abort };
            What::Rollback(to(Some(abort.version).filter(|version| *version > 0)))
        }
        Some(Given::List(list)) => What::List(list.name.parse().map_err(invalid_list)?, list_change(list)?),
        Some(Given::Reconciliation(reconciliation)) => What::Reconciliation(lost_document(reconciliation)?),
        Some(_) | None => {
            return Err(Status::invalid_argument(
                "the write is empty: set document, objects, rollback, abort or list",
            ));
        }
    })
}

fn lost_document(given: pb::Reconciliation) -> Result<Option<LostDocument>, Status> {
    if given.waive == given.source.is_some() {
        return Err(Status::invalid_argument(
            "a reconciliation has either a source or waive: set one of them",
        ));
    }
    let Some(source) = given.source else { return Ok(None) };
    let format = (!source.format.is_empty()).then(|| known_format(Format::from_name(&source.format)));
    let version = (given.source_version > 0).then_some(given.source_version);
    Ok(Some(LostDocument { format: format.transpose()?, version, content: source.content }))
}

pub(super) fn first_format(objects: &pb::Objects) -> Result<Option<Format>, Status> {
    (!objects.format.is_empty()).then(|| known_format(Format::from_name(&objects.format))).transpose()
}

pub(super) fn changes(objects: pb::Objects) -> Result<Vec<NamedChange>, Status> {
    let mut changes = named_changes(objects.changes)?;
    for pb::Edit { id, content, active, value, resume, .. } in objects.edits {
        if resume && (content.is_some() || active.is_some()) {
            return Err(Status::invalid_argument(
                "a resume has only its id: make the other change separately",
            ));
        }
        if value.is_some() && (content.is_some() || active != Some(false)) {
            return Err(Status::invalid_argument(
                "only a kill switch has a value: set active to false, and no content",
            ));
        }
        let edit = |kind, json| ObjectChange::Edit(Edit { kind, json, active });
        let change = match (content, active) {
            (Some(pb::edit::Content::Rules(json)), _) => edit(EditKind::Rules, json),
            (Some(pb::edit::Content::Create(json)), _) => edit(EditKind::Create, json),
            (Some(pb::edit::Content::Text(json)), _) => edit(EditKind::Text, json),
            (Some(pb::edit::Content::Adjust(json)), _) => edit(EditKind::Adjust, json),
            (None, None) if resume => ObjectChange::Resume,
            (None, Some(true)) => ObjectChange::Switch(true),
            (None, Some(false)) => ObjectChange::Stop(value),
            _ => {
                return Err(Status::invalid_argument(
                    "an edit is empty: set rules, create, text, adjust, active or resume",
                ));
            }
        };
        changes.push(NamedChange { name: id, change });
    }
    Ok(changes)
}

fn named_changes(changes: Vec<admin::ObjectChange>) -> Result<Vec<NamedChange>, Status> {
    let named = changes.into_iter().zip(1..).map(|(given, number)| {
        let change = match given.change {
            Some(object_change::Change::Put(json)) => ObjectChange::Put(json),
            Some(object_change::Change::Merge(json)) => ObjectChange::Merge(json),
            Some(object_change::Change::Enabled(on)) => ObjectChange::Switch(on),
            Some(object_change::Change::Delete(true)) => ObjectChange::Delete,
            Some(object_change::Change::AsInVersion(version)) => ObjectChange::AsInVersion(version),
            Some(object_change::Change::Delete(false)) | None => {
                let text =
                    format!("change {number} is empty: set put, merge, enabled, delete or as_in_version");
                return Err(Status::invalid_argument(text));
            }
        };
        Ok(NamedChange { name: given.id, change })
    });
    named.collect()
}

fn list_changed(answer: &Receipt) -> Option<IdListChanged> {
    let Effect::ListChanged(crate::writes::ListChanged { added, removed, ids, created }) = answer.effect
    else {
        return None;
    };
    Some(IdListChanged { added, removed, ids, created, revision: answer.revision })
}

fn list_change(list: pb::ListChange) -> Result<ListChange, Status> {
    let pb::ListChange { added, removed, replace, expect_checksum, delete, .. } = list;
    if !delete {
        let added = IdHashes::parse(added).map_err(invalid_list)?;
        let removed = IdHashes::parse(removed).map_err(invalid_list)?;
        return Ok(ListChange::Ids { added, removed, replace, expect_checksum });
    }
    if added.is_empty() && removed.is_empty() && !replace && expect_checksum.is_none() {
        return Ok(ListChange::Delete);
    }
    Err(Status::invalid_argument("the deletion of a list has only its name: leave out the other fields"))
}

/// Refuses each value that this node does not know, because ignoring it could skip a guard.
fn options(given: pb::Options) -> Result<Options, Status> {
    let unknown =
        |field: &str| Status::invalid_argument(format!("{field} has a value that this node does not take"));
    let mirror = given.mirror.map(mirrors::options).transpose()?;
    let readings = given.readings.into_iter().map(|reading| {
        let keep = match pb::Side::try_from(reading.keep) {
            Ok(pb::Side::Unspecified) => None,
            Ok(pb::Side::Mine) => Some(Side::Mine),
            Ok(pb::Side::Theirs) => Some(Side::Theirs),
            _ => return Err(unknown("keep")),
        };
        Ok((reading.id, Reading { version: reading.version, keep }))
    });
    Ok(Options {
        mirror,
        source: match pb::Origin::try_from(given.origin) {
            Ok(pb::Origin::Unspecified | pb::Origin::Mirror) if mirror.is_some() => Some(Origin::Mirror),
            Ok(_) if mirror.is_some() => return Err(unknown("origin")),
            Ok(pb::Origin::Unspecified) => None,
            Ok(pb::Origin::Apply) => Some(Origin::Apply),
            _ => return Err(unknown("origin")),
        },
        pace: match given.pace {
            None | Some(pb::options::Pace::Now(false)) => Pace::Policy,
            Some(pb::options::Pace::Now(true)) => Pace::Now,
            Some(pb::options::Pace::Policy(name)) => Pace::Named(lookup::name("policy", &name)?),
            Some(_) => return Err(unknown("pace")),
        },
        when_busy: match pb::WhenBusy::try_from(given.when_busy) {
            _ if given.timing.is_some() => WhenBusy::Queue,
            // The queue stores no schema.
            Ok(pb::WhenBusy::Unspecified) if given.yields_to_rollout && given.schemas.is_empty() => {
                WhenBusy::Yield
            }
            Ok(pb::WhenBusy::Unspecified) => WhenBusy::Refuse,
            Ok(pb::WhenBusy::Replace) => WhenBusy::Replace,
            Ok(pb::WhenBusy::Queue) => WhenBusy::Queue,
            _ => return Err(unknown("when_busy")),
        },
        mode: match pb::Mode::try_from(given.mode) {
            Ok(pb::Mode::Unspecified) => Mode::Commit,
            Ok(pb::Mode::DryRun) => Mode::DryRun,
            Ok(pb::Mode::Plan | pb::Mode::Objections) => Mode::Plan,
            _ => return Err(unknown("mode")),
        },
        accepted: accepted(given.accept)?,
        message: given.message,
        reason: given.reason,
        expect_version: given.expect_version,
        based_on: Some(given.based_on).filter(|version| *version > 0),
        readings: readings.collect::<Result<_, _>>()?,
        again: given.again,
        over: given.over,
        keep_pins: given.keep_pins,
        describes: given.with_descriptions,
        allow_new_environment: given.allow_new_environment,
        is_automatic: given.automatic,
        schemas: given.schemas.into_iter().map(|it| SchemaChange { id: it.flag, text: it.text }).collect(),
        timing: given.timing.filter(|it| *it != pb::Timing::default()).map(queue::timing).transpose()?,
    })
}

pub(super) fn accepted(names: Vec<String>) -> Result<Accepted, Status> {
    let is_check =
        |name: &str| name == "removal" || rule::ALL.iter().any(|rule| rule.rsplit('/').next() == Some(name));
    let mut accepted = Vec::new();
    for name in names {
        if !is_check(&name) {
            return Err(Status::invalid_argument(format!(
                "accept names no check with {:?}: give the last part of a rule, such as `removed`",
                format!("{name:.40}")
            )));
        }
        if !accepted.contains(&name) {
            accepted.push(name);
        }
    }
    Ok(Accepted(accepted))
}

pub(crate) fn response(answer: Receipt) -> WriteResponse {
    let mut response = WriteResponse::default();
    response.objections = answer.objections.iter().map(objections::message).collect();
    response.changed_schemas.clone_from(&answer.changed_schemas);
    response.set_effect(match answer.effect {
        Effect::Released => pb::Effect::Released,
        Effect::Unchanged => pb::Effect::Unchanged,
        Effect::Queued(_) => pb::Effect::Queued,
        Effect::Aborted => pb::Effect::Aborted,
        Effect::ListChanged(_) => pb::Effect::ListChanged,
    });
    response.set_kind(match answer.kind {
        None | Some(Kind::Schemas) => pb::WriteKind::Unspecified,
        Some(Kind::Stop) => pb::WriteKind::Stop,
        Some(Kind::Resume) => pb::WriteKind::Resume,
        Some(Kind::Switch) => pb::WriteKind::Switch,
        Some(Kind::Edit) => pb::WriteKind::Edit,
        Some(Kind::Document) => pb::WriteKind::Document,
        Some(Kind::Rollback) => pb::WriteKind::Rollback,
        Some(Kind::List) => pb::WriteKind::List,
        Some(Kind::Reconciliation) => pb::WriteKind::Reconciliation,
    });
    response.set_route(match answer.route {
        None => pb::Route::Unspecified,
        Some(Route::Immediate) => pb::Route::Immediate,
        Some(Route::Staged) => pb::Route::Staged,
        Some(Route::Queued) => pb::Route::Queued,
    });
    if let Effect::Queued(queued) = answer.effect {
        let message = response.queued.insert(pb::Queued::default());
        message.behind_version = queued.behind;
        message.others = queued.others as u32;
        message.begins_in_ms = queued.begins_in_s.map(|seconds| seconds * 1_000);
        message.ticket = wire::ticket(queued.ticket);
    }
    response.list = list_changed(&answer);
    response.release = answer.release.as_deref().map(crate::wire::release);
    response.newest_version = answer.newest_version;
    response.revision = answer.revision;
    response.warnings = answer.warnings.iter().map(crate::wire::finding).collect();
    response.pins = answer.pins.iter().map(wire::pin_hit).collect();
    for (met, hit) in response.pins.iter_mut().zip(&answer.pins) {
        met.is_off = answer.off_in_document.contains(&hit.pin.id);
    }
    response.settled_version = answer.settled_version;
    response.stops = answer.stops.iter().map(wire::pin).collect();
    if let Some(schedule) = answer.schedule {
        let message = response.schedule.insert(pb::Schedule::default());
        message.version = schedule.version;
        message.text = schedule.text;
        message.everywhere_in_ms = schedule.everywhere_in_s * 1_000;
        message.blocks_for_ms = schedule.blocks_for_s * 1_000;
    }
    response.hold = answer.hold.map(mirrors::look);
    response.ignored = answer.ignored.unwrap_or_default();
    response.has_no_policy = answer.has_no_policy;
    response.changed = answer.changed;
    response.consequences = answer.consequences;
    response.descriptions = answer.descriptions;
    response.diff = answer.diff;
    response.targets = answer.targets;
    if let Some(revert) = answer.git_revert {
        response.reverts_rollout = revert.rollout;
        response.abort_suffices = revert.abort_suffices;
    }
    response
}
