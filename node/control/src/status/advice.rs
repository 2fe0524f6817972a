//! The status detail that has the fact and the remedies of a refusal apart.

use meridian_api::released_texts;
use meridian_proto::admin_v2::Advice;
use prost::Message as _;
use tonic::Status;

const TYPE_URL: &str = "type.googleapis.com/meridian.admin.v2.Advice";

/// Clients reject trailers of more than 8 KiB.
const MAX_TRAILER_BYTES: usize = 7_500;

/// Adds the advice as the last detail, because a client may read only the first. Leaves out what does not fit.
pub(crate) fn with_advice(status: Status, mut advice: Advice) -> Status {
    // The message is percent-encoded, and the details are in base64.
    let message_bytes: usize =
        status.message().bytes().map(|byte| if byte.is_ascii_graphic() { 1 } else { 3 }).sum();
    let fits = |advice: &Advice| {
        message_bytes + (status.details().len() + TYPE_URL.len() + advice.encoded_len()) * 4 / 3
            < MAX_TRAILER_BYTES
    };
    while !fits(&advice) && advice.objections.len() > 1 {
        advice.objections.pop();
    }
    if !fits(&advice) {
        advice.objections.iter_mut().for_each(|objection| objection.names.clear());
    }
    if advice == Advice::default() || !fits(&advice) {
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
    use crate::writes::{Conflict, Objection, WriteError};

    fn running(fact: &str) -> WriteError {
        let at = meridian_serve::adoption::parse("shop/live").expect("it names an environment");
        Objection::RolloutRunning { at, fact: fact.to_owned(), step: None }.into()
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
            let released = released_texts::advice("rollout-running", status.message());
            assert_eq!((advice.fact, advice.remedies), (released.fact, released.remedies));
        }
    }

    #[test]
    fn long_fact_fits_into_trailers() {
        for bytes in [1_000, 1_500] {
            let fact = "é".repeat(bytes / 2);
            let status = Status::from(running(&fact));
            let wire_bytes = 3 * status.message().len() + status.details().len() * 4 / 3;
            assert!(wire_bytes < 7_500, "{wire_bytes}");
            assert_eq!(advice_of(&status).fact, fact);
        }
    }
}
