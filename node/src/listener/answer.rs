//! The answer to one request, on its way.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::http::header::{CONNECTION, EXPECT};
use axum::http::{HeaderValue, Request, Response, Version};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use meridian_ratelimit::min_throughput::Paced;
use tokio::time::Instant;

use super::Answers;
use super::rest::HeardOut;
use super::state::State;
use super::upload::Upload;

/// Has a request answered that came on this connection.
pub(super) fn answer<S: Answers>(
    state: Arc<State>,
    service: &S,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<Sent<S::Body>>, Infallible>> + use<S> {
    state.asked();
    let is_http2 = request.version() >= Version::HTTP_2;
    let asks_first = request.headers().contains_key(EXPECT);
    let request = request.map(|body| HeardOut::new(Upload::new(body, state.clone()), asks_first));
    let answer = service.answer(state.origin, request);
    async move {
        let mut response = answer.await;
        if !is_http2 && state.is_over() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response.map(|body| Sent {
            body: state.floor.pace(body),
            state,
            began: is_http2.then(Instant::now),
        }))
    }
}

/// The body of an answer.
pub(super) struct Sent<B> {
    body: Paced<B>,
    state: Arc<State>,
    /// In HTTP/2.
    began: Option<Instant>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Sent<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.state.wire.answered();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B> Drop for Sent<B> {
    fn drop(&mut self) {
        if let Some(began) = self.began {
            self.state.answered(began);
        }
    }
}
