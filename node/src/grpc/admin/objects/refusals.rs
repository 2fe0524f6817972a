//! Maps the errors about objects to gRPC statuses.

use meridian_model::Version;
use meridian_model::formats::{Finding, Severity, rule};
use meridian_model::objects::{Id, ObjectError, Shown};
use tonic::{Code, Status};

use crate::grpc::{reason, status};
use crate::objects::{Error, QuestionError};

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error {
            Error::TooMany(error) => object(error.into(), ""),
            Error::Busy => status::busy(error.to_string()),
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
                status::because(Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, error.to_string())
            }
        }
    }
}

/// `document` begins the message. It says for which of a rollout's two documents a change is refused.
pub(super) fn object(error: ObjectError, document: &str) -> Status {
    let text = format!("{document}{error}");
    let (code, reason, findings) = match error {
        ObjectError::Unknown(_) => (Code::NotFound, reason::UNKNOWN_OBJECT, Vec::new()),
        ObjectError::Ambiguous(_) => (Code::InvalidArgument, reason::AMBIGUOUS_OBJECT, Vec::new()),
        ObjectError::NoSwitch(_) => (Code::FailedPrecondition, reason::NO_SWITCH, Vec::new()),
        ObjectError::TooMany(_) => (Code::FailedPrecondition, reason::TOO_MANY_OBJECTS, Vec::new()),
        ObjectError::Referenced { findings, .. } => {
            (Code::FailedPrecondition, reason::OBJECT_REFERENCED, findings)
        }
        ObjectError::Invalid(findings) if document.is_empty() => return status::invalid_document(&findings),
        ObjectError::Invalid(findings) => (Code::InvalidArgument, reason::INVALID_DOCUMENT, findings),
        ObjectError::Impossible { .. } => return Status::invalid_argument(text),
        ObjectError::Cancelled => return Status::unavailable(text),
    };
    status::with_findings(code, reason, text, &findings)
}

/// Refuses a change if there are `ids`, which differ from the version that it is based on.
pub(super) fn conflict(ids: &[&Id], based_on: Version, is_kept: bool) -> Result<(), Status> {
    let [first, others @ ..] = ids else { return Ok(()) };
    let message = match is_kept {
        true => format!("changed after version {based_on}"),
        false => format!("cannot be compared with version {based_on}, which is not in the history"),
    };
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let finding = |id: &&Id| Finding {
        path: id.to_string(),
        rule: rule::OBJECTS_CONFLICT,
        message: message.clone(),
        severity: Severity::Error,
    };
    let (text, findings) =
        (format!("{}{more} {message}", Shown(first)), Vec::from_iter(ids.iter().map(finding)));
    Err(status::with_findings(Code::FailedPrecondition, reason::OBJECT_CONFLICT, text, &findings))
}

/// Refuses a whole object for all regions, because its text may come from the untested document.
pub(super) fn untested(id: &str) -> Status {
    let text = format!(
        "the running rollout changes {}, so neither all of it nor a changed list in it can go to all \
         regions at once: switch it, or merge single fields",
        Shown(id)
    );
    status::because(Code::FailedPrecondition, reason::ROLLOUT_RUNNING, text)
}
