//! What a connection and its requests share, and when the connection closes between requests.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use meridian_ratelimit::min_throughput::MinThroughput;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::connection::StreamTask;
use super::door::Signals;
use super::forwarded::Forwarding;
use super::metrics::{Counts, Reason};
use super::socket::SocketGuard;
use super::{Options, Origin};
use crate::capacity::CapacityPool;
use crate::lifecycle::{Arrival, Phase, ServingState};
use crate::tls::ServerTls;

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
    pub(super) slow_bodies: CapacityPool,
    door: Arc<Signals>,
    service: ServingState,
    arrival: Arrival,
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
    pub(super) fn new(options: &Options, origin: Origin, guard: SocketGuard, door: Arc<Signals>) -> Self {
        Self {
            origin,
            forwarding: Forwarding::of(options, origin),
            guard,
            floor: options.floor,
            header_timeout: options.header_timeout,
            counts: options.counts.clone(),
            slow_bodies: options.places.slow_bodies(),
            door,
            service: options.service.clone(),
            arrival: options.service.now().arrival(),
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

    pub(super) fn on_response_dropped(&self) {
        self.is_answering.store(false, Relaxed);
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

    /// Whether the client should reconnect, because the node is leaving or lets it go, or the connection is old or
    /// has no slot.
    pub(super) fn is_expired(&self) -> bool {
        let service = self.service.now();
        let is_due = service.lets_go_by(self.arrival).is_some() || self.expires_at <= Instant::now();
        service.phase != Phase::Serving || self.door.lacks_slot() || (is_due && self.can_reconnect())
    }

    /// While the certificate is expired, the client could not open another connection.
    fn can_reconnect(&self) -> bool {
        self.tls.as_ref().is_none_or(ServerTls::is_valid)
    }

    pub(super) fn close_if_let_go(&self) {
        if self.service.now().lets_go_by(self.arrival).is_some() && self.can_reconnect() {
            self.close();
        }
    }

    /// Closes a connection that has had no response during a round. That comes last, because a request may race with
    /// the close. Never resolves.
    pub(super) async fn close_after_round(&self) {
        self.service.round_ended(self.arrival).await;
        self.close_if_let_go();
        std::future::pending().await
    }

    /// Called at the end of an HTTP/2 response. The connection stays while other streams are open, because
    /// hyper clients stop pinging a closing connection and would not notice a dead node.
    pub(super) fn on_response_end(&self, began: Instant) {
        let was_stream = began.elapsed() > IDLE_TIME;
        if was_stream {
            // This waits for no other stream, because the client would open its next one on this connection.
            self.close_if_let_go();
        }
        let is_last = self.open_streams.load(Relaxed) <= 1;
        if !is_last || !self.is_expired() {
            return;
        }
        if was_stream {
            // Its client opens the next one at once.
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
