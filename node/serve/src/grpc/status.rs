//! Maps errors to gRPC statuses. Each match is exhaustive, so that a new variant forces a decision here.

use std::time::Duration;

use meridian_flags::findings::Finding;
use meridian_model::Refusal;
use meridian_model::share::Shared;
use meridian_proto::{admin, reason};
use meridian_ratelimit::grpc::RETRY_PUSHBACK;
use meridian_replication::{BarrierError, NotReady, ReadError};
use prost::Message as _;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::wire;
use crate::auth::DeniedError;
use crate::lifecycle::NotServingError;
use crate::reads::access::AccessError;
use crate::reads::consistency::{ConsistencyError, HeaderError};
use crate::render::cache;

mod objects;

pub use objects::object;

const REFUSAL_TYPE_URL: &str = "type.googleapis.com/meridian.admin.v1.Refusal";

const STALE_TYPE_URL: &str = "type.googleapis.com/meridian.config.v1.Stale";

/// Encoded findings in the status details. Base64 adds a third, and clients reject trailers over 8 KiB.
const MAX_FINDINGS_BYTES: usize = 4 << 10;

/// Truncates a finding in the status text, because its path comes from the document and triples on the wire.
const MAX_TEXT_CHARS: usize = 400;

pub fn stopping() -> Status {
    Status::unavailable("this node is stopping: another one may serve")
}

/// Does not judge the credential, because the node may not know it yet.
pub fn not_ready(why: &NotReady) -> Status {
    Status::unavailable(format!("this node is not ready: {why}"))
}

pub(super) fn not_serving(not_serving: &NotServingError) -> Status {
    match not_serving {
        NotServingError::Stopping => stopping(),
        NotServingError::Draining | NotServingError::Drained => {
            Status::unavailable(format!("this node is {not_serving}: another one may serve"))
        }
    }
}

impl From<AccessError> for Status {
    fn from(ended: AccessError) -> Self {
        match &ended {
            AccessError::Revoked => Self::permission_denied(ended.to_string()),
            AccessError::NotServing(not_serving) => self::not_serving(not_serving),
            // The reason tells the client not to count this as a failure of the node.
            AccessError::Aged | AccessError::LetGo | AccessError::Displaced => {
                let why =
                    ErrorDetails::with_error_info(reason::STREAM_AGE, meridian_ratelimit::grpc::DOMAIN, []);
                Self::with_error_details(Code::Unavailable, ended.to_string(), why)
            }
            AccessError::Inconsistent(inconsistent) => self::inconsistent(inconsistent),
            AccessError::NoPayload(_) => Self::unavailable(ended.to_string()),
            AccessError::Limited(refused) => meridian_ratelimit::grpc::status(refused),
        }
    }
}

impl From<HeaderError> for Status {
    fn from(error: HeaderError) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

impl From<cache::Error> for Status {
    fn from(error: cache::Error) -> Self {
        tracing::error!(error = &error as &dyn std::error::Error, "a version cannot be served");
        let text = error.to_string();
        match error {
            // Another node may have an intact copy.
            cache::Error::Open(_) | cache::Error::Pack(_) | cache::Error::Interrupted => {
                Status::unavailable(text)
            }
            // Fails on every node.
            cache::Error::Format { .. } => Status::internal(text),
        }
    }
}

pub fn inconsistent(inconsistent: &ConsistencyError) -> Status {
    with_details(Code::FailedPrecondition, inconsistent.to_string(), STALE_TYPE_URL, &inconsistent.stale())
}

/// For an unknown credential or name on a node that may be lagging.
pub(super) fn uncertain(why: &BarrierError) -> Status {
    Status::unavailable(format!("this node cannot determine whether it knows what was asked for: {why}"))
}

pub(super) fn denied(denied: &DeniedError) -> Status {
    Status::permission_denied(denied.to_string())
}

/// `RESOURCE_EXHAUSTED` with a jittered retry delay.
pub fn busy(text: impl Into<String>) -> Status {
    /// About the duration of a large change.
    const RETRY_AFTER_MS: u64 = 500;
    let retry_after_ms = fastrand::u64(RETRY_AFTER_MS..2 * RETRY_AFTER_MS);
    let details = ErrorDetails::with_retry_info(Some(Duration::from_millis(retry_after_ms)));
    let mut status = Status::with_error_details(Code::ResourceExhausted, text, details);
    status.metadata_mut().insert(RETRY_PUSHBACK, MetadataValue::from(retry_after_ms));
    status
}

pub fn barrier(error: &BarrierError) -> Status {
    match error {
        BarrierError::NoLeader | BarrierError::TimedOut | BarrierError::Upstream(_) => {
            Status::unavailable(error.to_string())
        }
        BarrierError::Stopping => stopping(),
    }
}

/// A refusal with a machine-readable reason.
pub fn because(code: Code, reason: &'static str, text: impl Into<String>) -> Status {
    let details = admin::Refusal { reason: reason.to_owned(), ..Default::default() };
    refused(code, text.into(), details)
}

/// The code, the stable reason and the current version of a refusal.
pub fn reason(refusal: &Refusal) -> (Code, &'static str, u64) {
    match refusal {
        Refusal::UnknownProject(_) => (Code::NotFound, reason::UNKNOWN_PROJECT, 0),
        Refusal::UnknownEnvironment(_) => (Code::NotFound, reason::UNKNOWN_ENVIRONMENT, 0),
        Refusal::Deleted(owner) => match owner.environment {
            Some(_) => (Code::NotFound, reason::UNKNOWN_ENVIRONMENT, 0),
            None => (Code::NotFound, reason::UNKNOWN_PROJECT, 0),
        },
        Refusal::Reserved(_) => (Code::FailedPrecondition, reason::NAME_RESERVED, 0),
        Refusal::NotDeleted(_) => (Code::FailedPrecondition, reason::NOT_DELETED, 0),
        Refusal::DeletesRollout(_) => (Code::FailedPrecondition, reason::ROLLOUT_RUNNING, 0),
        Refusal::ProjectInUse { .. } | Refusal::SharedToken { .. } | Refusal::ProjectInRule { .. } => {
            (Code::FailedPrecondition, reason::PROJECT_IN_USE, 0)
        }
        Refusal::PolicyOfDeleted { .. } => (Code::FailedPrecondition, reason::POLICY_IN_USE, 0),
        Refusal::UnknownIssuer(_) => (Code::NotFound, reason::UNKNOWN_ISSUER, 0),
        Refusal::UnknownKey(_) => (Code::NotFound, reason::UNKNOWN_KEY, 0),
        Refusal::UnknownOperator(_) => (Code::NotFound, reason::UNKNOWN_OPERATOR, 0),
        Refusal::UnknownVersion { .. } => (Code::NotFound, reason::UNKNOWN_VERSION, 0),
        Refusal::NoEarlierVersion(_) => (Code::FailedPrecondition, reason::NO_EARLIER_VERSION, 0),
        Refusal::UnknownPolicy(_) => (Code::NotFound, reason::UNKNOWN_POLICY, 0),
        Refusal::InvalidPolicy(_) => (Code::InvalidArgument, reason::INVALID_POLICY, 0),
        Refusal::PolicyInUse { .. } => (Code::FailedPrecondition, reason::POLICY_IN_USE, 0),
        Refusal::RolloutRunning { .. } => (Code::FailedPrecondition, reason::ROLLOUT_RUNNING, 0),
        Refusal::RolloutMoved(_) => (Code::FailedPrecondition, reason::ROLLOUT_MOVED, 0),
        Refusal::RevertedBefore { .. } => (Code::FailedPrecondition, reason::REVERTED_BEFORE, 0),
        Refusal::UnknownIdList(_) => (Code::NotFound, reason::UNKNOWN_ID_LIST, 0),
        Refusal::IdListConflict(_) => (Code::FailedPrecondition, reason::ID_LIST_CONFLICT, 0),
        Refusal::MassRemoval { .. } => (Code::FailedPrecondition, reason::MASS_REMOVAL, 0),
        Refusal::Exists(_) => (Code::AlreadyExists, reason::EXISTS, 0),
        Refusal::VersionConflict { current, .. } => {
            (Code::FailedPrecondition, reason::VERSION_CONFLICT, *current)
        }
        Refusal::FormatChange { .. } => (Code::FailedPrecondition, reason::FORMAT_CHANGE, 0),
        Refusal::LimitReached { .. } | Refusal::ShareReached { .. } => {
            (Code::ResourceExhausted, reason::LIMIT_REACHED, 0)
        }
        Refusal::PlacementConflict { current, .. } => {
            (Code::FailedPrecondition, reason::PLACEMENT_CONFLICT, *current)
        }
        Refusal::NotExpired(_) => (Code::NotFound, reason::NOT_EXPIRED, 0),
        Refusal::LifetimeOver(_) => (Code::FailedPrecondition, reason::LIFETIME_OVER, 0),
        Refusal::NotPinned { .. } | Refusal::NotQueued { .. } => (Code::NotFound, reason::UNKNOWN_OBJECT, 0),
        Refusal::QueueDropped(_) => (Code::FailedPrecondition, reason::QUEUE_DROPPED, 0),
        Refusal::Stale => (Code::FailedPrecondition, reason::ROLLOUT_MOVED, 0),
        Refusal::Abandoned => (Code::Aborted, reason::ABANDONED, 0),
        Refusal::RequestIdReused => (Code::InvalidArgument, reason::REQUEST_ID_REUSED, 0),
    }
}

pub fn refusal(refusal: &Refusal) -> Status {
    let (code, reason, current_version) = reason(refusal);
    let details = admin::Refusal { reason: reason.to_owned(), findings: Vec::new(), current_version };
    let full = match refusal {
        Refusal::ShareReached { what, .. } => Some(*what),
        Refusal::LimitReached { what, .. } => Shared::ALL.into_iter().find(|it| it.noun() == what),
        _ => None,
    };
    let text =
        full.map_or_else(|| refusal.to_string(), |full| format!("{refusal}: {}", capacity_advice(full)));
    refused(code, text, details)
}

/// Not part of the refusal, because the audit chain hashes that text for ever.
fn capacity_advice(full: Shared) -> &'static str {
    match full {
        Shared::Projects => "free capacity with `meridian project delete` and then `meridian project purge`",
        Shared::Environments => "free capacity with `meridian env delete` and then `meridian env purge`",
        Shared::Tokens => "free capacity with `meridian operator revoke`, or rotate with `--overlap 0s`",
        Shared::Quotas => "free capacity with `meridian limit clear`",
        Shared::Lists => {
            "free capacity with `meridian list delete`, or with `meridian env purge` for a deleted environment"
        }
        Shared::Ids => "free capacity with `meridian list remove` or `meridian list delete`",
        Shared::Rollouts => {
            "wait for the rollouts that `meridian rollout status` lists, or in an emergency use --now --reason TEXT"
        }
    }
}

/// The text carries the first finding, and the details carry as many as fit.
pub fn invalid_document(errors: &[Finding]) -> Status {
    let mut text = "the document is refused".to_owned();
    if let [first, others @ ..] = errors {
        text.push_str(": ");
        text.extend(first.to_string().chars().take(MAX_TEXT_CHARS));
        if !others.is_empty() {
            text.push_str(&format!(", and {} more", others.len()));
        }
    }
    with_findings(Code::InvalidArgument, reason::INVALID_DOCUMENT, text, errors)
}

pub fn with_findings(code: Code, reason: &str, text: String, findings: &[Finding]) -> Status {
    let (reason, findings) = (reason.to_owned(), fitting(findings));
    refused(code, text, admin::Refusal { reason, findings, current_version: 0 })
}

pub fn nothing_published(environment: &meridian_model::EnvironmentRef) -> Status {
    because(Code::NotFound, reason::NOTHING_PUBLISHED, format!("nothing is published in {environment} yet"))
}

/// For a failed disk read, which may succeed on another node.
pub fn read(error: &ReadError) -> Status {
    match error {
        ReadError::Damaged(_) | ReadError::ReadOnly(_) | ReadError::Empty => {
            Status::unavailable(error.to_string())
        }
        ReadError::Busy => busy(error.to_string()),
        ReadError::Machine(_) => Status::failed_precondition(error.to_string()),
        ReadError::Stopping => stopping(),
    }
}

/// The reason and the findings of a status. Both are empty if it is not a refusal.
pub fn details(status: &Status) -> admin::Refusal {
    let details = tonic_types::Status::decode(status.details()).unwrap_or_default().details;
    let refusal = details.iter().find(|any| any.type_url == REFUSAL_TYPE_URL);
    refusal.and_then(|any| admin::Refusal::decode(any.value.as_slice()).ok()).unwrap_or_default()
}

pub fn refused(code: Code, text: String, refusal: admin::Refusal) -> Status {
    with_details(code, text, REFUSAL_TYPE_URL, &refusal)
}

fn with_details(code: Code, text: String, type_url: &str, message: &impl prost::Message) -> Status {
    let any = prost_types::Any { type_url: type_url.to_owned(), value: message.encode_to_vec() };
    let details = tonic_types::Status { code: code.into(), message: text.clone(), details: vec![any] };
    Status::with_details(code, text, details.encode_to_vec().into())
}

/// The findings that fit, followed by a count of the rest.
fn fitting(findings: &[Finding]) -> Vec<admin::Finding> {
    let mut remaining_bytes = MAX_FINDINGS_BYTES;
    let mut shown: Vec<admin::Finding> = findings
        .iter()
        .map(wire::finding)
        .take_while(|finding| {
            let left = remaining_bytes.checked_sub(finding.encoded_len());
            remaining_bytes = left.unwrap_or(0);
            left.is_some()
        })
        .collect();
    let left_out = findings.len() - shown.len();
    if left_out > 0 {
        shown.push(admin::Finding {
            path: "$".to_owned(),
            rule: "document/more".to_owned(),
            message: format!("{left_out} more findings do not fit into the answer"),
            severity: admin::finding::Severity::Error.into(),
        });
    }
    shown
}

#[cfg(test)]
mod tests;
