//! The status detail that has the fact and the remedies of a refusal apart.

use meridian_api::released_texts;
use meridian_proto::admin_v2::Advice;
use prost::Message as _;
use tonic::Status;

const TYPE_URL: &str = "type.googleapis.com/meridian.admin.v2.Advice";

/// The trailers have the message twice already, and clients reject more than 8 KiB. Only refusals without findings have
/// a fact.
const MAX_FACT_BYTES: usize = 1 << 10;

/// Adds the advice as the last detail, because a client may read only the first. Leaves it out if it is too long.
pub(crate) fn with_advice(status: Status, advice: &Advice) -> Status {
    if advice.remedies.is_empty() || advice.fact.len() > MAX_FACT_BYTES {
        return status;
    }
    let mut outer = tonic_types::Status::decode(status.details()).unwrap_or_default();
    outer.details.push(prost_types::Any { type_url: TYPE_URL.to_owned(), value: advice.encode_to_vec() });
    Status::with_details(status.code(), status.message(), outer.encode_to_vec().into())
}

/// The detail, or else the advice that follows from the reason and the released text.
pub(crate) fn advice_of(status: &Status) -> Advice {
    let details = tonic_types::Status::decode(status.details()).unwrap_or_default().details;
    let detail = details.iter().find(|any| any.type_url == TYPE_URL);
    let advice = detail.and_then(|any| Advice::decode(any.value.as_slice()).ok());
    advice.unwrap_or_else(|| released_texts::advice(&super::details(status).reason, status.message()))
}

#[cfg(test)]
mod tests {
    use meridian_model::Refusal;

    use super::*;
    use crate::writes::{Conflict, WriteError};

    fn running(fact: &str) -> WriteError {
        let at = meridian_serve::adoption::parse("shop/live").expect("it names an environment");
        WriteError::RolloutRunning { at, fact: fact.to_owned(), step: None }
    }

    #[test]
    fn advice_agrees_with_released_text() {
        for error in [
            running("shop/live is rolling out version 2"),
            Conflict::UntestedObject("gate/a".into()).into(),
            Refusal::RolloutRunning { environment: "shop/live".to_owned(), version: 2, left_s: None }.into(),
        ] {
            let status = Status::from(error);
            let advice = advice_of(&status);
            assert!(!advice.fact.is_empty(), "{status}");
            assert_eq!(advice, released_texts::advice("rollout-running", status.message()));
        }
    }

    #[test]
    fn long_fact_fits_into_trailers() {
        for bytes in [MAX_FACT_BYTES, 1_500] {
            let fact = "é".repeat(bytes / 2);
            let status = Status::from(running(&fact));
            let wire_bytes = 3 * status.message().len() + status.details().len() * 4 / 3;
            assert!(wire_bytes < 7_500, "{wire_bytes}");
            assert_eq!(advice_of(&status).fact, fact);
        }
    }
}
