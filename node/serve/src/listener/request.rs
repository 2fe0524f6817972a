//! The requests of a connection: their shared state, and the guards around their bodies.

use std::convert::Infallible;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::header::{CONNECTION, EXPECT};
use axum::http::{HeaderValue, Request, Response, StatusCode, Version};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{self, Either};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use meridian_ratelimit::min_throughput::{MinThroughput, Paced};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};
use tower::BoxError;

use super::connection::StreamTask;
use super::forwarded::Forwarding;
use super::metrics::{Counts, Reason};
use super::socket::SocketGuard;
use super::{Handler, Options, Origin, RequestBody};
use crate::lifecycle::ServingState;
use crate::tls::ServerTls;

/// HTTP/1 writes each slice by a system call of its own. The socket's guard sees a slow client within a slice.
const HTTP1_SLICE_BYTES: usize = 256 << 10;

pub(super) fn handle<S: Handler>(
    state: Arc<ConnectionState>,
    service: &S,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<ResponseBody<S::Body>>, Infallible>> + use<S> {
    state.on_request();
    let is_http2 = request.version() >= Version::HTTP_2;
    let expects_continue = request.headers().contains_key(EXPECT);
    let request = request.map(|body| DrainOnDrop::new(TimedBody::new(body, state.clone()), expects_continue));
    let origin = match &state.forwarding {
        None => Some(state.origin),
        Some(forwarding) => forwarding.client(state.origin, request.headers()),
    };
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
            let body = state.floor.pace(body);
            match is_http2 {
                true => ResponseBody { body, state, began: Some(Instant::now()) },
                false => ResponseBody { body: body.in_slices_of(HTTP1_SLICE_BYTES), state, began: None },
            }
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
    /// Set for HTTP/2 only.
    began: Option<Instant>,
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
        self.state.is_answering.store(false, Relaxed);
        if let Some(began) = self.began {
            self.state.on_response_end(began);
        }
    }
}

/// A connection is closed after this idle time, or after [`MAX_IDLE_CHECKS`] checks, because a client may
/// lose a request that races with the GOAWAY (hyper does not retry it).
const IDLE_TIME: Duration = Duration::from_millis(200);
const MAX_IDLE_CHECKS: usize = 25;

/// State shared by a connection and its requests.
pub(super) struct ConnectionState {
    pub(super) origin: Origin,
    /// Set if the origin is a named HTTP proxy.
    pub(super) forwarding: Option<Forwarding>,
    pub(super) guard: SocketGuard,
    pub(super) floor: MinThroughput,
    pub(super) header_timeout: Duration,
    pub(super) counts: Counts,
    service: ServingState,
    expires_at: Instant,
    tls: Option<ServerTls>,
    requests: AtomicU64,
    /// From a request to the end of its response. Has a meaning for HTTP/1 only.
    is_answering: AtomicBool,
    is_http2: AtomicBool,
    /// Requests a close at the next idle moment.
    close_requested: Notify,
    is_closing: AtomicBool,
    open_streams: AtomicUsize,
    /// Streams that were opened in this turn and are still pending.
    opened: Mutex<Vec<StreamTask>>,
    stalled: AtomicBool,
    changed: Notify,
}

impl ConnectionState {
    pub(super) fn new(options: &Options, origin: Origin, guard: SocketGuard) -> Self {
        Self {
            origin,
            forwarding: Forwarding::of(options, origin),
            guard,
            floor: options.floor,
            header_timeout: options.header_timeout,
            counts: options.counts.clone(),
            service: options.service.clone(),
            expires_at: Instant::now() + meridian_ratelimit::age::draw(options.age),
            tls: options.tls.clone(),
            requests: AtomicU64::new(0),
            is_answering: AtomicBool::new(false),
            is_http2: AtomicBool::new(false),
            close_requested: Notify::new(),
            is_closing: AtomicBool::new(false),
            open_streams: AtomicUsize::new(0),
            opened: Mutex::default(),
            stalled: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    pub(super) fn on_request(&self) {
        self.requests.fetch_add(1, Relaxed);
        self.is_answering.store(true, Relaxed);
        self.guard.on_request();
    }

    /// The number of requests so far, unless an HTTP/1 response is under way.
    pub(super) fn idle_after(&self) -> Option<u64> {
        (!self.is_answering.load(Relaxed)).then(|| self.requests.load(Relaxed))
    }

    /// Known from the first request on.
    pub(super) fn is_http2(&self) -> bool {
        self.is_http2.load(Relaxed)
    }

    pub(super) fn has_requests(&self) -> bool {
        self.requests.load(Relaxed) > 0
    }

    /// Whether the client should reconnect, because the node is leaving or the connection is old. An old
    /// connection stays while the certificate is expired, because the client could not open another.
    pub(super) fn is_expired(&self) -> bool {
        let can_reconnect = || self.tls.as_ref().is_none_or(ServerTls::is_valid);
        self.service.ready().is_err() || (self.expires_at <= Instant::now() && can_reconnect())
    }

    /// Called at the end of an HTTP/2 response. The connection stays while other streams are open, because
    /// hyper clients stop pinging a closing connection and would not notice a dead node.
    pub(super) fn on_response_end(&self, began: Instant) {
        let is_last = self.open_streams.load(Relaxed) <= 1;
        if !is_last || !self.is_expired() {
            return;
        }
        if began.elapsed() > IDLE_TIME {
            // This was a long-lived stream, and its client opens the next one at once.
            self.close();
        } else {
            self.close_requested.notify_one();
        }
    }

    /// Closes an expired connection between requests. Never resolves.
    pub(super) async fn close_when_idle(&self) {
        loop {
            self.close_requested.notified().await;
            for _ in 0..MAX_IDLE_CHECKS {
                let before = self.requests.load(Relaxed);
                sleep(IDLE_TIME).await;
                if self.requests.load(Relaxed) == before {
                    break;
                }
            }
            if self.open_streams.load(Relaxed) == 0 {
                self.close();
            }
        }
    }

    /// Starts a graceful shutdown.
    pub(super) fn close(&self) {
        if !self.is_closing.swap(true, Relaxed) {
            self.changed.notify_one();
        }
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }

    pub(super) fn stream_opened(&self) {
        self.is_http2.store(true, Relaxed);
        self.open_streams.fetch_add(1, Relaxed);
    }

    pub(super) fn wait_for(&self, stream: StreamTask) {
        self.opened.lock().push(stream);
    }

    pub(super) fn take_opened(&self) -> Vec<StreamTask> {
        mem::take(&mut self.opened.lock())
    }

    pub(super) fn stream_ended(&self, was_too_slow: bool) {
        let was_last = self.open_streams.fetch_sub(1, Relaxed) == 1;
        if was_too_slow {
            self.counts.rejected(Reason::TooSlow);
            if was_last {
                self.stalled.store(true, Relaxed);
                self.changed.notify_one();
            }
        }
    }

    /// Resolves when the last stream was reset as too slow. [`close`](Self::close) also wakes the waiter.
    pub(super) async fn stalled(&self) {
        while !self.stalled.load(Relaxed) {
            self.changed.notified().await;
        }
    }
}

/// Fails a request body that arrives below the minimum throughput, because it holds memory and a stream.
struct TimedBody<B> {
    body: B,
    state: Arc<ConnectionState>,
    /// Created lazily, because most bodies arrive with their header.
    wait: Option<Deadline>,
}

struct Deadline {
    /// Extended for each received frame.
    due: Instant,
    timer: Pin<Box<Sleep>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the body of the request came too slowly")]
struct BodyTimeoutError;

impl<B> TimedBody<B> {
    fn new(body: B, state: Arc<ConnectionState>) -> Self {
        Self { body, state, wait: None }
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
        let Self { body, state, wait } = self.get_mut();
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
        let Deadline { due, timer } = wait.get_or_insert_with(|| {
            let due = Instant::now() + state.header_timeout;
            Deadline { due, timer: Box::pin(sleep_until(due)) }
        });
        if timer.deadline() != *due {
            timer.as_mut().reset(*due);
        }
        ready!(timer.as_mut().poll(context));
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
