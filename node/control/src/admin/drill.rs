//! Validates drill requests and records them in the journal. `meridian_replication` runs and ends the drill.

use std::ops::RangeInclusive;
use std::time::Duration;

use meridian_model::Mutation;
use meridian_proto::admin::{self, HoldDrillRequest, HoldDrillResponse};
use meridian_proto::reason;
use meridian_replication::Drill;
use tonic::{Code, Status};
use uuid::Uuid;

use super::caller::Caller;
use super::change;
use crate::status;

/// Long enough for a renewal over a bad link, and short enough to end soon after the operator's command dies.
const LEASE_MS: RangeInclusive<u64> = 1_000..=10_000;

pub(super) async fn hold_drill(
    caller: &Caller,
    request: HoldDrillRequest,
) -> Result<HoldDrillResponse, Status> {
    let HoldDrillRequest { node, drill, purpose, lease_ms, cut_from, undrain } = request;
    let here = caller.handle().node_id();
    if node != here {
        let text = format!("this is node {here}, not node {node}: see where its `grpc` address leads");
        return Err(status::because(Code::FailedPrecondition, reason::WRONG_NODE, text));
    }
    let id = Uuid::try_parse(&drill).map_err(|_| Status::invalid_argument("drill is not a UUID"))?;
    let id = id.into_bytes();
    let purpose = change::text("purpose", purpose)?;
    if lease_ms == 0 {
        if caller.handle().end_drill(id) {
            record_note(caller, format!("drill over: {purpose}")).await?;
        }
        return Ok(HoldDrillResponse {});
    }
    if !LEASE_MS.contains(&lease_ms) {
        let (shortest, longest) = LEASE_MS.into_inner();
        let text = format!("lease_ms is {lease_ms}: give {shortest} to {longest}, or 0 to end the drill");
        return Err(Status::invalid_argument(text));
    }
    let drill = Drill {
        id,
        purpose: purpose.clone(),
        operator: caller.operator.to_string(),
        cut_from: cut_from.into_iter().collect(),
        undrain: undrain.into_iter().collect(),
    };
    let begins = caller.handle().hold_drill(drill, Duration::from_millis(lease_ms)).await;
    if begins.map_err(|error| status::drill(&error))?
        && let Err(unwritten) = record_note(caller, format!("drill: {purpose}")).await
    {
        caller.handle().forget_drill(id);
        return Err(unwritten);
    }
    Ok(HoldDrillResponse {})
}

/// Only the leader writes the record, because every node gets the request.
async fn record_note(caller: &Caller, text: String) -> Result<(), Status> {
    if caller.check_leader().is_ok() {
        caller.change("")?.commit(Mutation::Note { text }).await?;
    }
    Ok(())
}

pub(super) fn to_proto(drill: &meridian_proto::raft::Drill) -> admin::Drill {
    admin::Drill {
        id: Uuid::from_slice(&drill.id).unwrap_or_default().to_string(),
        purpose: drill.purpose.clone(),
        operator: drill.operator.clone(),
        cut_from: drill.cut_from.clone(),
        ends_in_ms: drill.ends_in_ms,
    }
}
