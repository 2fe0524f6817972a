//! Proposes a change to the log, and validates its request id, texts and durations.

use std::ops::RangeInclusive;

use meridian_model::bounds::MAX_OVERLAP_MS;
use meridian_model::{Mutation, Outcome, RequestId};
use meridian_replication::{Committed, ProposeError};
use tonic::Status;
use uuid::Uuid;

use super::caller::Caller;
use crate::{status, writes};

/// From one second, the interval of the cluster's clock, to ten years.
const VALIDITY_MS: RangeInclusive<u64> = 1_000..=10 * 366 * 24 * 3_600 * 1_000;

/// A change before it is proposed.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    /// Retries carry the same id.
    pub(super) id: RequestId,
    pub(super) caller: &'a Caller,
}

impl Change<'_> {
    /// Proposes the change and waits for the decision. A refusal is an error.
    pub(super) async fn commit(self, mutation: Mutation) -> Result<Committed, Status> {
        let committed = self.decide(mutation).await?;
        match &committed.outcome {
            Outcome::Refused(refusal) => Err(status::refusal(refusal)),
            Outcome::Done | Outcome::IdListChanged { .. } | Outcome::Published { .. } => Ok(committed),
        }
    }

    /// Like [`Change::commit`], but returns a refusal as an outcome.
    pub(super) async fn decide(self, mutation: Mutation) -> Result<Committed, Status> {
        let Self { id, caller } = self;
        caller.check_token()?;
        let actor = caller.operator.to_string();
        let proposed =
            caller.handle().propose(id, actor, caller.origin(), mutation, caller.time_left()).await;
        proposed.map_err(|error: ProposeError| {
            status::propose(&error.hiding_unless(|at| caller.sees_environment(at)), id)
        })
    }
}

/// Generates an id if the request has none.
pub(super) fn parse_request_id(given: &str) -> Result<RequestId, Status> {
    if given.is_empty() {
        return Ok(RequestId(Uuid::new_v4().into_bytes()));
    }
    let id = Uuid::try_parse(given).map_err(|_| {
        Status::invalid_argument("request_id is not a UUID: send one, or leave it empty to be given one")
    })?;
    Ok(RequestId(id.into_bytes()))
}

pub(super) fn text(what: &str, given: String) -> Result<String, Status> {
    writes::text(what, &given)?;
    Ok(given)
}

pub(super) fn reason(given: String) -> Result<String, Status> {
    writes::reason(&given)?;
    Ok(given)
}

/// Validates the lifetime of a key or token.
pub(super) fn validity(requested_ms: Option<u64>) -> Result<Option<u64>, Status> {
    match requested_ms {
        Some(requested_ms) if !VALIDITY_MS.contains(&requested_ms) => Err(Status::invalid_argument(format!(
            "valid_for_ms is {requested_ms}: give {} to {}, or leave it out to be valid until it is revoked",
            VALIDITY_MS.start(),
            VALIDITY_MS.end()
        ))),
        requested_ms => Ok(requested_ms),
    }
}

/// A rotation keeps the old lifetime unless the request names another. 0 stands for no end.
pub(super) fn validity_after_rotation(
    requested_ms: Option<u64>,
    old_ms: Option<u64>,
) -> Result<Option<u64>, Status> {
    match requested_ms {
        None => Ok(old_ms),
        Some(0) => Ok(None),
        requested_ms => validity(requested_ms),
    }
}

/// Validates how long a rotated key or token stays valid beside its successor.
pub(super) fn overlap(requested_ms: u64) -> Result<u64, Status> {
    if requested_ms > MAX_OVERLAP_MS {
        return Err(Status::invalid_argument(format!(
            "overlap_ms is {requested_ms}: give at most {MAX_OVERLAP_MS}, which is 90 days; what should be valid for longer is \
             not being replaced"
        )));
    }
    Ok(requested_ms)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::bounds::MAX_TEXT_BYTES;
    use tonic::Code;

    use super::*;

    #[test]
    fn request_id_is_parsed_or_generated() {
        let id = parse_request_id("67e55044-10b1-426f-9247-bb680e5fe0c8").unwrap();
        assert_eq!(id.0[..4], [0x67, 0xe5, 0x50, 0x44]);
        assert_ne!(parse_request_id("").unwrap(), parse_request_id("").unwrap());
        for bad in ["1", "not-a-uuid", &"x".repeat(10 << 20)] {
            let refused = parse_request_id(bad).unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument);
            assert!(refused.message().len() < 200);
        }
    }

    #[test]
    fn text_refuses_excess_length_and_control_characters() {
        for good in ["", "why ✓", "two\nlines\tand a tab", &"x".repeat(MAX_TEXT_BYTES)] {
            assert_eq!(text("message", good.to_owned()).unwrap(), good);
        }
        for bad in ["nul\0", "\u{1b}[2J", "\u{9b}", &"x".repeat(MAX_TEXT_BYTES + 1)] {
            let refused = text("message", bad.to_owned()).unwrap_err();
            assert_eq!(refused.code(), Code::InvalidArgument);
            assert!(refused.message().starts_with("message has "), "{}", refused.message());
        }
    }

    #[test]
    fn validity_and_overlap_are_bounded() {
        let refused = |answer: Result<Option<u64>, Status>| answer.map_err(|status| status.code());
        for (requested_ms, kept) in [
            (None, true),
            (Some(1_000), true),
            (Some(VALIDITY_MS.end() - 1), true),
            (Some(*VALIDITY_MS.end()), true),
            (Some(0), false),
            (Some(999), false),
            (Some(VALIDITY_MS.end() + 1), false),
            (Some(u64::MAX), false),
        ] {
            let expected = if kept { Ok(requested_ms) } else { Err(Code::InvalidArgument) };
            assert_eq!(refused(validity(requested_ms)), expected, "{requested_ms:?}");
        }
        for (requested_ms, kept) in
            [(0, true), (MAX_OVERLAP_MS, true), (MAX_OVERLAP_MS + 1, false), (u64::MAX, false)]
        {
            assert_eq!(overlap(requested_ms).is_ok(), kept, "{requested_ms}");
        }
    }
}
