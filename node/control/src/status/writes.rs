//! Maps the errors of writes to gRPC statuses.

use meridian_flags::findings::{Finding, rule};
use meridian_proto::reason;
use tonic::{Code, Status};

use crate::status::{
    advice_of, barrier, because, busy, invalid_document, object, objections, propose, read, refusal,
    with_advice, with_findings,
};
use crate::writes::{Conflict, WriteError};

impl From<WriteError> for Status {
    fn from(error: WriteError) -> Self {
        let text = error.to_string();
        let advice = error.advice();
        let status = match error {
            WriteError::Invalid(_) => Self::invalid_argument(text),
            WriteError::InvalidDocument(findings) => invalid_document(&findings),
            WriteError::Object { error, document } => object(error, &document),
            WriteError::Objections(objections) => return objections::refused(text, &objections),
            WriteError::Conflict(conflict) => self::conflict(conflict, text),
            WriteError::Refused(refused) => refusal(&refused),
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
        };
        let advice = advice.unwrap_or_else(|| advice_of(&status));
        with_advice(status, advice)
    }
}

fn conflict(conflict: Conflict, text: String) -> Status {
    let reason = match conflict {
        Conflict::NothingPublished(_) => return because(Code::NotFound, reason::NOTHING_PUBLISHED, text),
        Conflict::NotMirrored(_) => return because(Code::NotFound, reason::NOT_MIRRORED, text),
        Conflict::Mirrored(_) | Conflict::OtherSource { .. } => reason::MIRRORED,
        Conflict::QueueFull { .. } => return because(Code::ResourceExhausted, reason::LIMIT_REACHED, text),
        Conflict::Objects(objects) => {
            let findings: Vec<_> = objects
                .into_iter()
                .map(|(id, problem)| Finding::error(rule::OBJECTS_CONFLICT, problem).at(&id))
                .collect();
            return with_findings(Code::FailedPrecondition, reason::OBJECT_CONFLICT, text, &findings);
        }
        Conflict::UntestedObject(_) | Conflict::Undo { .. } | Conflict::UntestedVersion { .. } => {
            reason::ROLLOUT_RUNNING
        }
        Conflict::StoppedMeanwhile { .. } | Conflict::FinalChange { .. } => reason::OBJECT_CONFLICT,
        Conflict::TakenBack { .. } => reason::REVERTED_BEFORE,
        Conflict::JustTakenBack { .. } | Conflict::StopIsNewer { .. } | Conflict::FlagRolledBack { .. } => {
            reason::ROLLOUT_MOVED
        }
        Conflict::NoEarlierDocument(_) | Conflict::NoLastChange(_) => reason::NO_EARLIER_VERSION,
        Conflict::NoRollout(_) => reason::NO_ROLLOUT,
        Conflict::SchemaOff => reason::UPGRADE_NEEDED,
        Conflict::NoPayloads | Conflict::TooManyStops(_) | Conflict::TooManyFlags => reason::TOO_MANY_OBJECTS,
        Conflict::NeedsValue { ways, .. } => {
            return with_findings(Code::FailedPrecondition, reason::NO_SWITCH, text, &ways);
        }
        Conflict::StopHasNoEffect { .. } | Conflict::StopAmongChanges { .. } => reason::NO_SWITCH,
        Conflict::Locked(_) => {
            let locked = Finding::error(rule::RESTORE_LOCKED, text.clone()).at("");
            return with_findings(Code::FailedPrecondition, reason::IN_USE, text, &[locked]);
        }
        Conflict::UnusableSource { .. } | Conflict::EndedStop { .. } => reason::INVALID_DOCUMENT,
    };
    because(Code::FailedPrecondition, reason, text)
}
