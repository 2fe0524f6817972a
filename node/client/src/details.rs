//! The parts of a refusal that [`Error`] lacks.
//!
//! Applications construct and match the variants of `Error`, so these cannot gain fields. The parts travel beside the call.

use std::cell::Cell;

use meridian_proto::admin_v2::Advice;
use tonic::{Code, Status};

use crate::Error;
use crate::retry_policy::{AttemptError, detail};

/// Last part of the type URL of an [`Advice`] among the status details.
const ADVICE: &str = "/meridian.admin.v2.Advice";

tokio::task_local! {
    static LAST_REFUSAL: Cell<Option<Box<DetailedError>>>;
}

/// The failure of a call in [`with_details`].
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct DetailedError {
    /// What the call has returned.
    pub error: Error,
    /// With [`Error::Refused`]: the status code that the node gave.
    pub code: Option<Code>,
    /// With [`Error::Refused`]: its fact and its remedies, if the node gave them.
    pub advice: Option<Advice>,
}

/// Awaits one call, such as `client.write(request)`, and adds the status code and the advice to its refusal.
pub async fn with_details<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Box<DetailedError>> {
    let complete = |error| {
        let refusal = LAST_REFUSAL.with(Cell::take).filter(|refusal| refusal.error == error);
        refusal.unwrap_or_else(|| Box::new(DetailedError { error, code: None, advice: None }))
    };
    LAST_REFUSAL.scope(Cell::new(None), async { call.await.map_err(complete) }).await
}

/// Does nothing outside [`with_details`].
pub(crate) fn record(failure: &AttemptError, status: &Status) {
    let AttemptError::Final(error @ Error::Refused { .. }) = failure else { return };
    let _ = LAST_REFUSAL.try_with(|last| {
        let advice = detail(status, ADVICE);
        last.set(Some(Box::new(DetailedError { error: error.clone(), code: Some(status.code()), advice })));
    });
}
