//! Looks up or settles a change whose outcome the client does not know.

use meridian_model::{Mutation, Outcome, Refusal};
use meridian_proto::admin::get_outcome_response::State;
use meridian_proto::admin::{GetOutcomeRequest, GetOutcomeResponse};
use tonic::Status;

use super::caller::Caller;
use crate::status;

pub(super) async fn get_outcome(
    caller: &Caller,
    request: &GetOutcomeRequest,
) -> Result<GetOutcomeResponse, Status> {
    if request.request_id.is_empty() {
        return Err(Status::invalid_argument("request_id is empty: name the request that is asked about"));
    }
    let change = caller.change(&request.request_id)?;
    if request.settle {
        // The log decides: the change or this entry, whichever commits first.
        let settled = change.decide(Mutation::Settle).await?;
        return Ok(to_proto(Some(&settled.outcome), settled.revision));
    }
    let known = caller.handle().outcome(change.id, caller.time_left()).await;
    let (outcome, revision) = known.map_err(|error| status::barrier(&error))?;
    Ok(to_proto(outcome.as_ref(), revision))
}

fn to_proto(outcome: Option<&Outcome>, revision: u64) -> GetOutcomeResponse {
    let mut answer = GetOutcomeResponse { revision, ..Default::default() };
    let state = match outcome {
        None => State::Undecided,
        Some(Outcome::Done | Outcome::IdListChanged { .. }) => State::Done,
        Some(Outcome::Published { version, time_ms }) => {
            (answer.version, answer.time_ms) = (*version, *time_ms);
            State::Done
        }
        Some(Outcome::Refused(Refusal::Abandoned)) => State::Abandoned,
        Some(Outcome::Refused(refusal)) => {
            answer.reason = status::reason(refusal).1.to_owned();
            answer.message = refusal.to_string();
            State::Refused
        }
    };
    answer.set_state(state);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outcome_has_its_own_response_state() {
        let exists = Outcome::Refused(Refusal::Exists("shop".to_owned()));
        for (outcome, state, version, reason) in [
            (None, State::Undecided, 0, ""),
            (Some(Outcome::Done), State::Done, 0, ""),
            (Some(Outcome::Published { version: 7, time_ms: 9 }), State::Done, 7, ""),
            (Some(exists), State::Refused, 0, "exists"),
            (Some(Outcome::Refused(Refusal::Abandoned)), State::Abandoned, 0, ""),
        ] {
            let answer = to_proto(outcome.as_ref(), 5);
            assert_eq!((answer.state(), answer.version, answer.reason.as_str()), (state, version, reason));
            assert_eq!((answer.revision, answer.message.is_empty()), (5, reason.is_empty()));
        }
    }
}
