//! The requests of a connection: their way to the handler, and the guards around their bodies.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::header::{CONNECTION, EXPECT};
use axum::http::{HeaderValue, Request, Response, StatusCode, Version};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{self, BoxFuture, Either};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use meridian_ratelimit::min_throughput::Paced;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tower::BoxError;

use super::connection_state::ConnectionState;
use super::duplex::Duplex;
use super::metrics::Reason;
use super::{Handler, RequestBody};
use crate::capacity::{CapacityPool, Client, Crowded};

/// HTTP/1 writes each slice by a system call of its own. The socket's guard sees a slow client within a slice.
const HTTP1_SLICE_BYTES: usize = 256 << 10;

pub(super) fn handle<S: Handler>(
    state: Arc<ConnectionState>,
    service: &S,
    mut request: Request<Incoming>,
) -> impl Future<Output = Result<Response<ResponseBody<S::Body>>, Infallible>> + use<S> {
    state.on_request();
    let is_http2 = request.version() >= Version::HTTP_2;
    let expects_continue = request.headers().contains_key(EXPECT);
    let duplex = Duplex::offer(&mut request);
    let origin = match &state.forwarding {
        None => Some(state.origin),
        Some(forwarding) => forwarding.client(state.origin, request.headers()),
    };
    let from = origin.unwrap_or(state.origin).address;
    let request = request.map(|body| TimedBody { duplex, ..TimedBody::new(body, from, state.clone()) });
    let request = request.map(|body| DrainOnDrop::new(body, expects_continue));
    let response = match origin {
        Some(origin) => Either::Left(service.handle(origin, request)),
        None => {
            state.counts.rejected(Reason::Denied);
            Either::Right(future::lazy(|_| forbidden::<S>()))
        }
    };
    // An async block would hold this future twice, and hyper copies it for each request.
    response.map(move |mut response| {
        if !is_http2 && state.is_expired() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response.map(|body| {
            let kind = match (is_http2, body.size_hint().exact()) {
                (true, _) => ResponseKind::Http2 { began: Instant::now() },
                (false, Some(_)) => ResponseKind::Http1,
                (false, None) => ResponseKind::Http1Stream,
            };
            let body = state.floor.pace(body);
            let body = if is_http2 { body } else { body.in_slices_of(HTTP1_SLICE_BYTES) };
            ResponseBody { body, state, kind }
        }))
    })
}

/// The connection stays open, because the proxy's other clients share it.
fn forbidden<S: Handler>() -> Response<S::Body> {
    let mut response = Response::new(S::empty_body());
    *response.status_mut() = StatusCode::FORBIDDEN;
    response
}

pub(super) struct ResponseBody<B> {
    body: Paced<B>,
    state: Arc<ConnectionState>,
    kind: ResponseKind,
}

enum ResponseKind {
    Http1,
    /// Its head may have left long before the node decides to close the connection.
    Http1Stream,
    Http2 {
        began: Instant,
    },
}

impl<B: Body<Data = Bytes> + Unpin> Body for ResponseBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        self.state.guard.on_response_frame();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B> Drop for ResponseBody<B> {
    fn drop(&mut self) {
        self.state.on_response_dropped();
        match self.kind {
            ResponseKind::Http1 => {}
            ResponseKind::Http1Stream => self.state.close_if_let_go(),
            ResponseKind::Http2 { began } => self.state.on_response_end(began),
        }
    }
}

/// A body that takes longer needs a place among the slow ones. Most take no place, and so no lock.
const QUICK_BODY: Duration = Duration::from_millis(100);

/// Fails a request body that arrives below the minimum throughput or loses its place, because it holds memory and a
/// stream.
struct TimedBody<B> {
    body: B,
    from: SocketAddr,
    state: Arc<ConnectionState>,
    /// Created lazily, because most bodies arrive with their header.
    wait: Option<Deadline>,
    duplex: Option<Duplex>,
}

struct Deadline {
    /// Extended for each received frame.
    due: Instant,
    timer: Pin<Box<Sleep>>,
    /// Set after [`QUICK_BODY`].
    place: Option<future::Fuse<BoxFuture<'static, Result<(), Crowded>>>>,
}

/// Ends when the place is refused or lost.
async fn hold_place(pool: CapacityPool, from: SocketAddr) -> Result<(), Crowded> {
    pool.enter(Client::connection(from))?.unless_displaced(future::pending()).await
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the body of the request came too slowly")]
struct BodyTimeoutError;

impl<B> TimedBody<B> {
    fn new(body: B, from: SocketAddr, state: Arc<ConnectionState>) -> Self {
        Self { body, from, state, wait: None, duplex: None }
    }
}

impl<B> Body for TimedBody<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Self { body, from, state, wait, duplex } = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(context) {
            let bytes = match &frame {
                Some(Ok(frame)) => frame.data_ref().map_or(0, Bytes::len),
                _ => 0,
            };
            state.guard.on_body_frame(bytes);
            if let Some(wait) = wait {
                // Capped, because a fast start would otherwise buy minutes of silence.
                wait.due = (wait.due + state.floor.allowed(bytes)).min(Instant::now() + state.header_timeout);
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        if duplex.as_ref().is_some_and(Duplex::is_kept_open) {
            *wait = None;
            return Poll::Pending;
        }
        let Deadline { due, timer, place } = wait.get_or_insert_with(|| {
            let now = Instant::now();
            Deadline {
                due: now + state.header_timeout,
                timer: Box::pin(sleep_until(now + QUICK_BODY)),
                place: None,
            }
        });
        if place.is_none() {
            ready!(timer.as_mut().poll(context));
        }
        let place = place.get_or_insert_with(|| hold_place(state.slow_bodies.clone(), *from).boxed().fuse());
        if timer.deadline() != *due {
            timer.as_mut().reset(*due);
        }
        if place.poll_unpin(context).is_pending() {
            ready!(timer.as_mut().poll(context));
        }
        state.counts.rejected(Reason::BodyLate);
        Poll::Ready(Some(Err(BodyTimeoutError.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// More than a client sends by mistake.
const MAX_DRAIN_BYTES: usize = 64 << 20;

/// Several intercontinental round trips.
const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Drains the unread part of a request body when dropped, typically after a refusal.
///
/// In HTTP/2 an abandoned stream is reset, and late frames count as protocol errors that eventually close a
/// shared connection. In HTTP/1 a client that is still sending may never see the response.
struct DrainOnDrop<B: RequestBody> {
    /// `None` only during the drop.
    body: Option<B>,
    more_follows: bool,
}

impl<B: RequestBody> DrainOnDrop<B> {
    /// A client that sent `expect: 100-continue` sends no body unless the server starts to read it.
    fn new(body: B, expects_continue: bool) -> Self {
        Self { body: Some(body), more_follows: !expects_continue }
    }
}

impl<B: RequestBody> Body for DrainOnDrop<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = Pin::new(body).poll_frame(context);
        self.more_follows = matches!(frame, Poll::Pending | Poll::Ready(Some(Ok(_))));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl<B: RequestBody> Drop for DrainOnDrop<B> {
    fn drop(&mut self) {
        let Some(rest) = self.body.take_if(|rest| self.more_follows && !rest.is_end_stream()) else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let mut rest = Box::pin(drain(rest));
        // The rest has usually arrived already. Otherwise the task ends with the connection at the latest.
        if rest.as_mut().now_or_never().is_none() {
            runtime.spawn(rest);
        }
    }
}

async fn drain(mut rest: impl RequestBody) {
    let mut bytes = 0;
    while bytes < MAX_DRAIN_BYTES
        && let Ok(Some(Ok(frame))) = timeout(DRAIN_IDLE_TIMEOUT, rest.frame()).await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

#[cfg(test)]
mod tests;
