//! Maps the objections against a write to a gRPC status, and to their messages.

use meridian_flags::findings::{Finding, rule};
use meridian_model::pin::Cause;
use meridian_proto::admin_v2::{self as pb, Advice};
use meridian_proto::{admin, reason};
use tonic::{Code, Status};

use crate::status::{self, advice_of, because, details, refusal, with_advice, with_findings};
use crate::writes::{Objection, describe_pin};

/// A longer line is no longer read before it is pasted.
const MAX_NAMES: usize = 10;

/// Of each objection after the first, so that several fit into the trailers.
const MAX_FACT_BYTES: usize = 300;

/// The status is that of the first objection, with this `text`. Its advice has them all.
pub(crate) fn refused(text: String, objections: &[Objection]) -> Status {
    let status = of_one(text, &objections[0]);
    let mut all: Vec<_> = objections.iter().map(message).collect();
    let fact = std::mem::take(&mut all[0].fact);
    let fact =
        if status.message().starts_with(&fact) && status.message() != fact { fact } else { String::new() };
    for other in all.iter_mut().filter(|it| it.fact.len() > MAX_FACT_BYTES) {
        other.fact.truncate(other.fact.floor_char_boundary(MAX_FACT_BYTES));
        other.fact.push('…');
    }
    let mut advice = Advice::new(&fact, &objections[0].remedies());
    advice.objections = all;
    with_advice(status, advice)
}

pub(crate) fn message(objection: &Objection) -> pb::Objection {
    let status = of_one(objection.to_string(), objection);
    let admin::Refusal { reason, current_version, .. } = details(&status);
    let mut message = pb::Objection::default();
    message.reason = reason;
    message.version = current_version;
    // The log has worded its own advice.
    message.fact =
        Some(advice_of(&status).fact).filter(|it| !it.is_empty()).unwrap_or_else(|| objection.fact());
    message.remedies = objection.remedies().into_iter().map(i32::from).collect();
    message.switches_on = objection.switches_on();
    let names = objection.names();
    if names.len() <= MAX_NAMES {
        message.names = names.into_iter().map(str::to_owned).collect();
    }
    message
}

/// Each has an older reason, because released clients take an unknown one for a decision of the log.
fn of_one(text: String, objection: &Objection) -> Status {
    let code = Code::FailedPrecondition;
    let reason = match objection {
        Objection::Log(refused) => return refusal(refused),
        Objection::Guarded(_) => return Status::permission_denied(text),
        Objection::Pinned { pins, unheld, .. } => {
            let is_take_back = pins.iter().all(|pin| pin.cause == Cause::TakenBack);
            let reason = if is_take_back { reason::REVERTED_BEFORE } else { reason::OBJECT_CONFLICT };
            let findings =
                pins.iter().map(|pin| Finding::error(rule::PIN_STOPS, describe_pin(pin)).at(&pin.id));
            let unheld = unheld.iter().map(|id| {
                Finding::error(rule::STOP_UNFORCED, "the document cannot hold this kill switch".to_owned())
                    .at(id)
            });
            return with_findings(code, reason, text, &findings.chain(unheld).collect::<Vec<_>>());
        }
        Objection::Overwrites { head, .. } => {
            let reason = reason::VERSION_CONFLICT.to_owned();
            let conflict = admin::Refusal { reason, findings: Vec::new(), current_version: *head };
            return status::refused(code, text, conflict);
        }
        Objection::Schema(findings) => {
            return with_findings(
                code,
                reason::SCHEMA_REFUSED,
                "a schema does not allow this".to_owned(),
                findings,
            );
        }
        Objection::Unaccepted { findings, .. } => {
            let changes_format = findings.iter().any(|finding| finding.rule == rule::CHANGE_FORMAT);
            let reason = if changes_format { reason::FORMAT_CHANGE } else { reason::UNACCEPTED_CHANGE };
            return with_findings(code, reason, text, findings);
        }
        Objection::RolloutRunning { .. } => reason::ROLLOUT_RUNNING,
        Objection::OffAtSource { .. } | Objection::AheadOfMirror { .. } => reason::MIRRORED,
        Objection::Stopped { .. } | Objection::AheadOfQueue { .. } | Objection::NeededByQueue { .. } => {
            reason::OBJECT_CONFLICT
        }
        Objection::NeedsApproval { .. } => reason::APPROVAL_NEEDED,
    };
    because(code, reason, text)
}
