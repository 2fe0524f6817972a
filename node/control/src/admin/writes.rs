//! Translates the released calls that write. Their answers keep the warnings and the metadata that old clients read.

use meridian_flags::findings::{Finding, rule};
use meridian_flags::formats::change::{self, Accepted};
use meridian_flags::pins::PinHit;
use meridian_model::id_list::{IdHashes, IdListError};
use meridian_model::pin::Cause;
use meridian_model::queue::ObjectChange;
use meridian_model::{EnvironmentRef, Format};
use meridian_proto::admin::*;
use meridian_serve::grpc::lookup;
use prost::Message as _;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use super::caller::Caller;
use super::change::parse_request_id;
use super::write_headers::WriteHeaders;
use crate::writes::{
    Effect, ListChange, Mode, NamedChange, Options, Pace, Receipt, To, What, WhenBusy, Write, WriteError,
};
use crate::{status, wire};

/// Metadata with a warning of a rollback.
const WARNING: &str = "meridian-warning-bin";

/// Clients accept 8 KiB of metadata, and base64 adds a third.
const MAX_WARNING_BYTES: usize = 4 << 10;

const NO_POLICY: &str = "all regions get a publish immediately; `meridian rollout policy set default` rolls changes out region by region";

pub(super) async fn submit(caller: &Caller, write: Write) -> Result<Receipt, Status> {
    Ok(submit_if_ready(caller, &write).await??)
}

/// A node that is catching up would answer a dry run from an old view.
async fn submit_if_ready(caller: &Caller, write: &Write) -> Result<Result<Receipt, WriteError>, Status> {
    if write.options.mode != Mode::Commit {
        caller.access().ready()?;
    }
    Ok(caller.shared.writes.submit(&caller.sender(), write).await)
}

pub(super) async fn publish(
    caller: &Caller,
    request: PublishRequest,
    headers: WriteHeaders,
) -> Result<PublishResponse, Status> {
    let id = parse_request_id(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let what = What::Document {
        format: known_format(Format::from_proto(request.format))?,
        content: request.document,
    };
    let options = Options {
        message: request.message,
        expect_version: request.expect_version,
        mode: mode(request.validate_only),
        ..headers.options
    };
    let answer = submit_released(caller, Write { at, id, what, options }).await?;
    let mut warnings = warnings(&answer);
    let schedule = answer.schedule.map(|schedule| (rule::ROLLOUT_SCHEDULE, schedule.text));
    let hint =
        (headers.hint && answer.has_no_policy).then(|| (rule::ROLLOUT_NO_POLICY, NO_POLICY.to_owned()));
    warnings.extend(schedule.or(hint).map(|(rule, text)| wire::finding(&Finding::warning(rule, text))));
    Ok(PublishResponse {
        release: answer.release.as_deref().map(wire::release),
        warnings,
        revision: answer.revision,
    })
}

pub(super) async fn rollback(
    caller: &Caller,
    request: RollbackRequest,
    headers: WriteHeaders,
) -> Result<Response<RollbackResponse>, Status> {
    let id = parse_request_id(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let options = Options {
        message: request.message,
        expect_version: request.expect_version,
        pace: Pace::Policy,
        when_busy: WhenBusy::Refuse,
        ..headers.options
    };
    let answer =
        submit_released(caller, Write { at, id, what: rollback_to(request.to_version), options }).await?;
    let release = answer.release.as_deref().map(wire::release);
    let mut response = Response::new(RollbackResponse { release, revision: answer.revision });
    let mut bytes = 0;
    for warning in warnings(&answer) {
        bytes += warning.encoded_len();
        if bytes > MAX_WARNING_BYTES {
            break;
        }
        response.metadata_mut().append_bin(WARNING, MetadataValue::from_bytes(&warning.encode_to_vec()));
    }
    Ok(response)
}

pub(super) async fn change_objects(
    caller: &Caller,
    request: ChangeObjectsRequest,
    headers: WriteHeaders,
) -> Result<ChangeObjectsResponse, Status> {
    let changes = named_changes(request.changes)?;
    let is_now = !request.now_reason.is_empty();
    if is_now && request.now_reason.trim().is_empty() {
        return Err(Status::invalid_argument(
            "now_reason is blank: say why all regions get the change immediately",
        ));
    }
    // Only the names of rules reach the log.
    let given = Accepted([headers.options.accepted.0, request.accept].concat());
    let accepted = rule::ALL.iter().filter(|rule| given.has(rule)).filter_map(|rule| rule.rsplit('/').next());
    let options = Options {
        message: request.message,
        reason: if is_now { request.now_reason } else { request.reason },
        based_on: Some(request.based_on_version).filter(|version| *version > 0),
        pace: if is_now { Pace::Now } else { Pace::Policy },
        accepted: Accepted(accepted.map(str::to_owned).collect()),
        again: request.again,
        mode: mode(request.validate_only),
        ..Options::default()
    };
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let what = What::Objects { changes, format: Format::from_proto(request.format) };
    let answer =
        submit(caller, Write { at, id: parse_request_id(&request.request_id)?, what, options }).await?;
    let mut response = ChangeObjectsResponse {
        release: answer.release.as_deref().map(wire::release),
        changed: answer.changed,
        warnings: answer.warnings.iter().map(wire::finding).collect(),
        diff: answer.diff,
        revision: answer.revision,
        targets: answer.targets,
        newest_version: answer.newest_version,
        ..Default::default()
    };
    if let Some(schedule) = answer.schedule {
        response.everywhere_in_ms = schedule.everywhere_in_s * 1_000;
        response.blocks_for_ms = schedule.blocks_for_s * 1_000;
        response.rollout = schedule.text;
    }
    Ok(response)
}

pub(super) async fn change_id_list(
    caller: &Caller,
    request: ChangeIdListRequest,
) -> Result<IdListChanged, Status> {
    let id = parse_request_id(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let change = ListChange::Ids {
        added: IdHashes::parse(request.added).map_err(invalid_list)?,
        removed: IdHashes::parse(request.removed).map_err(invalid_list)?,
        replace: request.replace,
        expect_checksum: request.expect_checksum,
    };
    let what = What::List(request.name.parse().map_err(invalid_list)?, change);
    let options = Options { message: request.message, ..accepting_removal(request.accept_removal) };
    Ok(list_changed(&submit(caller, Write { at, id, what, options }).await?).unwrap_or_default())
}

pub(super) async fn delete_id_list(
    caller: &Caller,
    request: DeleteIdListRequest,
) -> Result<IdListChanged, Status> {
    let id = parse_request_id(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let what = What::List(request.name.parse().map_err(invalid_list)?, ListChange::Delete);
    let options = accepting_removal(request.accept_removal);
    Ok(list_changed(&submit(caller, Write { at, id, what, options }).await?).unwrap_or_default())
}

/// Tells a client that cannot name a pin how to pass it.
async fn submit_released(caller: &Caller, write: Write) -> Result<Receipt, Status> {
    submit_if_ready(caller, &write).await?.map_err(|error| match &error {
        WriteError::Pinned { at, pins, unheld: None } => {
            status::pinned(format!("{error}; {}", way_past_pins(caller, at, pins)), pins, None)
        }
        _ => error.into(),
    })
}

fn way_past_pins(caller: &Caller, at: &EnvironmentRef, pins: &[PinHit]) -> String {
    if caller.operator.is_policy_only() {
        return format!(
            "keep that change, or ask a colleague to run `meridian pin remove {at} ID --reason TEXT`"
        );
    }
    if pins.iter().all(|hit| hit.pin.is_of_list()) {
        return format!("keep that change, or first run `meridian pin remove {at} ID --reason TEXT`");
    } else if pins.iter().all(|hit| hit.pin.cause == Cause::TakenBack) {
        return "correct the document, or use --again".to_owned();
    }
    let head = caller.handle().catalog().view().directory.head(at);
    format!("keep that change, or undo it with --expect-version {head}")
}

pub(super) fn rollback_to(version: u64) -> What {
    What::Rollback(if version == 0 { To::Previous } else { To::Version(version) })
}

pub(super) fn known_format(format: Option<Format>) -> Result<Format, Status> {
    format.ok_or_else(|| {
        let known = Format::KNOWN.iter().map(|format| format.as_str()).collect::<Vec<_>>().join(", ");
        Status::invalid_argument(format!("format is unknown to this node: use one of {known}"))
    })
}

pub(super) fn named_changes(
    changes: Vec<meridian_proto::admin::ObjectChange>,
) -> Result<Vec<NamedChange>, Status> {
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

pub(super) fn list_changed(answer: &Receipt) -> Option<IdListChanged> {
    let Effect::ListChanged(crate::writes::ListChanged { added, removed, ids, created }) = answer.effect
    else {
        return None;
    };
    Some(IdListChanged { added, removed, ids, created, revision: answer.revision })
}

pub(super) fn invalid_list(error: IdListError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn accepting_removal(accepts: bool) -> Options {
    Options {
        accepted: Accepted(Vec::from_iter(accepts.then(|| "removal".to_owned()))),
        ..Options::default()
    }
}

fn mode(validate_only: bool) -> Mode {
    if validate_only { Mode::DryRun } else { Mode::Commit }
}

/// The warnings of a document, the first of which says that it makes no version.
fn warnings(answer: &Receipt) -> Vec<meridian_proto::admin::Finding> {
    let unchanged = (answer.effect == Effect::Unchanged).then(|| change::none(answer.newest_version));
    unchanged.iter().chain(&answer.warnings).map(wire::finding).collect()
}
