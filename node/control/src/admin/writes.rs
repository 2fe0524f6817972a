//! Submits writes, and translates the plain `Publish` of `meridian.admin.v1`.

use std::sync::Arc;

use meridian_flags::findings::{Finding, rule};
use meridian_flags::formats::change;
use meridian_model::pin::{Cause, Pin};
use meridian_model::{EnvironmentRef, Format};
use meridian_proto::admin::{PublishRequest, PublishResponse};
use meridian_serve::grpc::lookup;
use tonic::Status;

use super::caller::Caller;
use super::change::parse_request_id;
use crate::writes::{Effect, Mode, Objection, Options, Receipt, What, Write, WriteError};
use crate::{status, wire};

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

pub(super) async fn publish(caller: &Caller, request: PublishRequest) -> Result<PublishResponse, Status> {
    let id = parse_request_id(&request.request_id)?;
    let at = lookup::environment_name(&request.project, &request.environment)?;
    let what = What::Document {
        format: known_format(Format::from_proto(request.format))?,
        content: request.document,
    };
    let options = Options {
        message: request.message,
        expect_version: request.expect_version,
        mode: if request.validate_only { Mode::DryRun } else { Mode::Commit },
        ..Options::default()
    };
    let answer = submit_if_ready(caller, &Write { at, id, what, options }).await?;
    let answer = answer.map_err(|error| match &error {
        WriteError::Objections(all) if let Objection::Pinned { at, pins, unheld: None, .. } = &all[0] => {
            status::objections::refused(format!("{error}; {}", way_past_pins(caller, at, pins)), all)
        }
        _ => error.into(),
    })?;
    // The response has no fields for these two facts.
    let unchanged = (answer.effect == Effect::Unchanged).then(|| change::none(answer.newest_version));
    let schedule = answer.schedule.map(|schedule| Finding::warning(rule::ROLLOUT_SCHEDULE, schedule.text));
    Ok(PublishResponse {
        release: answer.release.as_deref().map(wire::release),
        warnings: unchanged.iter().chain(&answer.warnings).chain(&schedule).map(wire::finding).collect(),
        revision: answer.revision,
    })
}

/// Tells a client that cannot name a pin how to pass it.
fn way_past_pins(caller: &Caller, at: &EnvironmentRef, pins: &[Arc<Pin>]) -> String {
    if caller.operator.is_policy_only() {
        return format!(
            "keep that change, or ask a colleague to run `meridian pin remove {at} ID --reason TEXT`"
        );
    }
    if pins.iter().all(|pin| pin.cause == Cause::TakenBack) {
        return "correct the document, or use `meridian publish --again`".to_owned();
    }
    let head = caller.handle().catalog().view().directory.head(at);
    format!("keep that change, or undo it with --expect-version {head}")
}

pub(super) fn known_format(format: Option<Format>) -> Result<Format, Status> {
    format.ok_or_else(|| {
        let known = Format::KNOWN.iter().map(|format| format.as_str()).collect::<Vec<_>>().join(", ");
        Status::invalid_argument(format!("format is unknown to this node: use one of {known}"))
    })
}
