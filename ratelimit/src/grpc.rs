//! Rejections as gRPC statuses: `RESOURCE_EXHAUSTED` with a reason and a retry delay.
//!
//! SDKs read `google.rpc.RetryInfo` and `google.rpc.ErrorInfo` in the status details. The retry policy built
//! into gRPC clients obeys `grpc-retry-pushback-ms`.

use std::collections::HashMap;
use std::time::Duration;

use http::{HeaderName, Response};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::rejection::LimitError;

pub const RETRY_PUSHBACK: &str = "grpc-retry-pushback-ms";

/// The domain in `ErrorInfo`.
pub const DOMAIN: &str = "meridian";

pub fn status(refused: &LimitError) -> Status {
    let mut details = ErrorDetails::with_retry_info(Some(refused.retry_after));
    details.set_error_info(refused.limit.reason(), DOMAIN, HashMap::new());
    with_pushback(refused.to_string(), refused.retry_after, details)
}

/// A rejection that does not come from a [`Limit`](crate::Limit).
pub fn exhausted(message: impl Into<String>, retry_after: Duration) -> Status {
    with_pushback(message.into(), retry_after, ErrorDetails::with_retry_info(Some(retry_after)))
}

fn with_pushback(message: String, retry_after: Duration, details: ErrorDetails) -> Status {
    let pushback_ms = retry_after.as_nanos().div_ceil(1_000_000) as u64;
    let mut metadata = MetadataMap::with_capacity(1);
    metadata.insert(RETRY_PUSHBACK, MetadataValue::from(pushback_ms));
    Status::with_error_details_and_metadata(Code::ResourceExhausted, message, details, metadata)
}

impl From<LimitError> for Status {
    fn from(refused: LimitError) -> Self {
        status(&refused)
    }
}

/// A rejection as a trailers-only response.
pub fn response<B: Default>(refused: &LimitError) -> Response<B> {
    let mut response = status(refused).into_http();
    for name in [Status::GRPC_MESSAGE, Status::GRPC_STATUS_DETAILS, HeaderName::from_static(RETRY_PUSHBACK)] {
        // These values never repeat. In the HPACK table they would evict headers that do.
        if let Some(value) = response.headers_mut().get_mut(name) {
            value.set_sensitive(true);
        }
    }
    response
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::quota::Quota;
    use crate::rejection::Limit;

    #[test]
    fn grpc_rejection_has_reason_and_delay() {
        let retry_after = Duration::from_micros(1_250_400);
        let refused = LimitError::new(Limit::Key, retry_after, Quota::new(100.0, 200).ok());
        let response: Response<tonic::body::Body> = response(&refused);
        assert!(http_body::Body::is_end_stream(response.body()));
        let headers = response.headers();
        assert_eq!(response.status(), 200);
        assert_eq!(headers["content-type"], "application/grpc");
        assert_eq!(headers["grpc-status"], "8");
        assert_eq!(headers[RETRY_PUSHBACK], "1251");

        let read = Status::from_header_map(headers).unwrap();
        assert_eq!((read.code(), read.message()), (Code::ResourceExhausted, refused.to_string().as_str()));
        assert_eq!(read.get_details_retry_info().unwrap().retry_delay, Some(retry_after));
        let why = read.get_details_error_info().unwrap();
        assert_eq!((why.reason.as_str(), why.domain.as_str()), ("LIMIT_KEY", "meridian"));
    }
}
