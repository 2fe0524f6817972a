//! Maps the errors of writes and of objects to gRPC statuses.

use meridian_flags::formats::{Finding, Severity, rule};
use meridian_flags::objects::ObjectError;
use meridian_flags::pins::Met;
use meridian_model::pin::Cause;
use tonic::{Code, Status};

use super::{barrier, because, busy, invalid_document, propose, read, refusal, with_findings};
use crate::grpc::reason;
use crate::objects::{Error, QuestionError};
use crate::writes::{Conflict, WriteError};

impl From<WriteError> for Status {
    fn from(error: WriteError) -> Self {
        let text = error.to_string();
        match error {
            WriteError::Invalid(_) => Self::invalid_argument(text),
            WriteError::InvalidDocument(findings) => invalid_document(&findings),
            WriteError::Unaccepted { findings, .. } => {
                let changes_format = findings.iter().any(|finding| finding.rule == rule::CHANGE_FORMAT);
                let reason = if changes_format { reason::FORMAT_CHANGE } else { reason::UNACCEPTED_CHANGE };
                with_findings(Code::FailedPrecondition, reason, text, &findings)
            }
            WriteError::Object { error, document } => object(error, &document),
            WriteError::Pinned { pins, .. } => pinned(text, &pins),
            WriteError::Conflict(conflict) => self::conflict(conflict, text),
            WriteError::Refused(refused) => refusal(&refused),
            WriteError::RolloutRunning(_) => because(Code::FailedPrecondition, reason::ROLLOUT_RUNNING, text),
            WriteError::LaxPolicy { .. } | WriteError::NotAllowed(_) | WriteError::Revoked => {
                Self::permission_denied(text)
            }
            WriteError::Busy(_) => busy(text),
            WriteError::ReleaseGone => Self::unavailable(text),
            WriteError::Interrupted => Self::internal(text),
            WriteError::Index(error) => error.into(),
            WriteError::Read(error) => read(&error),
            WriteError::Barrier(error) => barrier(&error),
            WriteError::Propose { error, id } => propose(&error, id),
        }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error {
            Error::TooMany(error) => object(error.into(), ""),
            Error::Busy => busy(error.to_string()),
            Error::Render(error) => error.into(),
        }
    }
}

impl From<QuestionError> for Status {
    fn from(error: QuestionError) -> Self {
        match error {
            QuestionError::Index(error) => error.into(),
            QuestionError::Object(error) => object(error, ""),
            QuestionError::Invalid(text) => Self::invalid_argument(text),
            QuestionError::TooLarge => {
                because(Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, error.to_string())
            }
        }
    }
}

/// Pins have no reason of their own, because released clients take an unknown one for a decision of the log.
pub(in crate::grpc) fn pinned(text: String, pins: &[Met]) -> Status {
    let is_take_back = pins.iter().any(|met| met.pin.cause == Cause::TakenBack);
    let reason = if is_take_back { reason::REVERTED_BEFORE } else { reason::OBJECT_CONFLICT };
    let findings = pins.iter().map(|Met { pin, .. }| error_at(&pin.id, rule::PIN_STOPS, pin.to_string()));
    with_findings(Code::FailedPrecondition, reason, text, &Vec::from_iter(findings))
}

fn conflict(conflict: Conflict, text: String) -> Status {
    let reason = match conflict {
        Conflict::NothingPublished(_) => return because(Code::NotFound, reason::NOTHING_PUBLISHED, text),
        Conflict::NotMirrored(_) => return because(Code::NotFound, reason::NOT_MIRRORED, text),
        Conflict::Mirrored(_) | Conflict::OtherSource { .. } | Conflict::OffAtSource { .. } => {
            reason::MIRRORED
        }
        Conflict::QueueFull { .. } => return because(Code::ResourceExhausted, reason::LIMIT_REACHED, text),
        Conflict::Objects(objects) => {
            let findings = Vec::from_iter(
                objects.into_iter().map(|(id, problem)| error_at(&id, rule::OBJECTS_CONFLICT, problem)),
            );
            return with_findings(Code::FailedPrecondition, reason::OBJECT_CONFLICT, text, &findings);
        }
        Conflict::UntestedObject(_) | Conflict::UntestedVersion { .. } => reason::ROLLOUT_RUNNING,
        Conflict::TakenBack { .. } => reason::REVERTED_BEFORE,
        Conflict::JustTakenBack { .. } => reason::ROLLOUT_MOVED,
        Conflict::NoEarlierDocument(_) => reason::NO_EARLIER_VERSION,
        Conflict::NoRollout(_) => reason::NO_ROLLOUT,
        Conflict::PinsOff | Conflict::StopValueOff => reason::UPGRADE_NEEDED,
        Conflict::NoPayloads => reason::TOO_MANY_OBJECTS,
    };
    because(Code::FailedPrecondition, reason, text)
}

fn error_at(id: &str, rule: &'static str, message: String) -> Finding {
    Finding { path: id.to_owned(), rule, message, severity: Severity::Error }
}

/// `document` begins the message. It says for which of a rollout's two documents a change is refused.
fn object(error: ObjectError, document: &str) -> Status {
    let text = format!("{document}{error}");
    let (code, reason, findings) = match error {
        ObjectError::Unknown(_) | ObjectError::UnknownFlag { .. } => {
            (Code::NotFound, reason::UNKNOWN_OBJECT, Vec::new())
        }
        ObjectError::Ambiguous(_) => (Code::InvalidArgument, reason::AMBIGUOUS_OBJECT, Vec::new()),
        ObjectError::NoSwitch(_) => (Code::FailedPrecondition, reason::NO_SWITCH, Vec::new()),
        ObjectError::TooMany(_) => (Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, Vec::new()),
        ObjectError::Referenced { findings, .. } => {
            (Code::FailedPrecondition, reason::OBJECT_REFERENCED, findings)
        }
        ObjectError::Invalid(findings) if document.is_empty() => return invalid_document(&findings),
        ObjectError::Invalid(findings) => (Code::InvalidArgument, reason::INVALID_DOCUMENT, findings),
        ObjectError::Impossible { .. } => return Status::invalid_argument(text),
        ObjectError::Cancelled => return Status::unavailable(text),
    };
    with_findings(code, reason, text, &findings)
}
