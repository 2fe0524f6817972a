//! The body of a response with status 204 or 304.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http_body::Frame;

/// Has no known size, because axum gives an empty body `content-length: 0`. RFC 9110, 8.6 forbids that here, and a
/// cache could copy it onto the response that it holds. hyper removes it only for a GET in HTTP/1.
pub(super) struct NoContent;

impl http_body::Body for NoContent {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        true
    }
}

impl IntoResponse for NoContent {
    fn into_response(self) -> Response {
        Response::new(Body::new(self))
    }
}
