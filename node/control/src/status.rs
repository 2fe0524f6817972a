//! Maps the errors of changes to gRPC statuses. Each match is exhaustive, so that a new variant forces a decision here.

use meridian_api::released_texts;
use meridian_flags::findings::Finding;
use meridian_model::RequestId;
use meridian_proto::reason;
use meridian_replication::{ChangeError, DrillError, Leader, ProposeError, TransferError};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

mod advice;
pub(crate) mod objections;
mod writes;

pub(crate) use advice::{advice_of, with_advice};
pub(crate) use meridian_serve::grpc::status::*;

/// The metadata in which a follower names the leader.
pub(crate) const LEADER_HEADER: &str = "meridian-leader";

pub(crate) fn propose(error: &ProposeError, id: RequestId) -> Status {
    let text = error.to_string();
    match error {
        ProposeError::NotLeader { leader } => not_leader(leader.as_ref()),
        ProposeError::Unavailable { leader, .. } => redirect(text, leader.as_ref()),
        // Has no retry delay, so that clients give up at once. Has no reason, because released clients take an
        // unknown reason for a decision of the log.
        ProposeError::ReadOnly(_) | ProposeError::NoSpace(_) => Status::resource_exhausted(text),
        ProposeError::Busy | ProposeError::SlowDisk { .. } => busy(text),
        ProposeError::TooLarge(_) => Status::invalid_argument(text),
        ProposeError::Unknown => {
            Status::deadline_exceeded(format!("{text}, {}", uuid::Uuid::from_bytes(id.0).hyphenated()))
        }
        ProposeError::Stopping => stopping(),
        ProposeError::UpgradeNeeded { .. } => because(Code::FailedPrecondition, reason::UPGRADE_NEEDED, text),
    }
}

/// For a step without a request id, such as a raise of the state version. Only an unknown outcome would name the id.
pub(crate) fn of_step(error: ProposeError) -> Status {
    propose(&error, RequestId([0; 16]))
}

/// The request had no effect.
pub(crate) fn not_leader(leader: Option<&Leader>) -> Status {
    redirect(ProposeError::NotLeader { leader: leader.cloned() }.to_string(), leader)
}

fn redirect(text: String, leader: Option<&Leader>) -> Status {
    let mut status = Status::unavailable(text);
    // The text names the address even if it is not a valid header value.
    let hint = leader.and_then(|leader| MetadataValue::try_from(&leader.grpc_address).ok());
    if let Some(hint) = hint {
        status.metadata_mut().insert(LEADER_HEADER, hint);
    }
    status
}

pub(crate) fn members(error: &ChangeError) -> Status {
    let text = error.to_string();
    match error {
        ChangeError::NotLeader { leader } => not_leader(leader.as_ref()),
        ChangeError::Refused(rules) => {
            let findings: Vec<Finding> =
                rules.iter().map(|rule| Finding::error(reason::MEMBER_RULES, rule.clone()).at("")).collect();
            let advice = released_texts::advice(reason::MEMBER_RULES, &text);
            with_advice(
                with_findings(Code::FailedPrecondition, reason::MEMBER_RULES, text, &findings),
                advice,
            )
        }
        ChangeError::Busy => because(Code::Aborted, reason::CHANGE_UNDER_WAY, text),
        ChangeError::Unknown => Status::deadline_exceeded(text),
        ChangeError::Stopping => stopping(),
    }
}

pub(crate) fn transfer(error: &TransferError) -> Status {
    let text = error.to_string();
    match error {
        TransferError::NotLeader { leader } => not_leader(leader.as_ref()),
        TransferError::Refused(_) => because(Code::FailedPrecondition, reason::CANNOT_LEAD, text),
        TransferError::TimedOut => Status::deadline_exceeded(text),
    }
}

pub(crate) fn drill(error: &DrillError) -> Status {
    let reason = match error {
        DrillError::Busy { .. } => reason::OTHER_DRILL,
        DrillError::Over(_) => reason::DRILL_OVER,
        DrillError::NoPeer(_) => reason::UNKNOWN_NODE,
        DrillError::NoMajority { .. } => reason::NO_MAJORITY,
    };
    because(Code::FailedPrecondition, reason, error.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic_types::StatusExt as _;

    use super::*;

    #[test]
    fn propose_error_carries_leader_and_retry_hints() {
        let id = RequestId([7; 16]);
        let leader = Leader { node_id: 2, grpc_address: "10.0.0.2:7400".to_owned() };
        for (error, code, hint, part) in [
            (
                ProposeError::NotLeader { leader: Some(leader) },
                Code::Unavailable,
                Some("10.0.0.2:7400"),
                "node 2",
            ),
            (ProposeError::NotLeader { leader: None }, Code::Unavailable, None, "no leader"),
            (ProposeError::Busy, Code::ResourceExhausted, None, "too many"),
            (
                ProposeError::Unknown,
                Code::DeadlineExceeded,
                None,
                "the outcome is unknown: repeat the request with the same id, 07070707-0707-0707-0707-070707070707",
            ),
            (ProposeError::Stopping, Code::Unavailable, None, "stopping"),
        ] {
            let status = propose(&error, id);
            let retry_after = status.get_details_retry_info().and_then(|retry| retry.retry_delay);
            assert_eq!(retry_after.is_some(), code == Code::ResourceExhausted);
            assert_eq!(status.code(), code, "{error:?}");
            assert_eq!(status.metadata().get(LEADER_HEADER).map(|hint| hint.to_str().unwrap()), hint);
            assert!(status.message().contains(part), "{}", status.message());
        }
    }
}
