//! What everything on one connection has in common: its requests, its answers, and what ends it.

use std::mem;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use meridian_ratelimit::min_throughput::MinThroughput;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::metrics::{Counts, Reason};
use super::streams::Stream;
use super::wire::Wire;
use super::{Options, Origin};
use crate::lifecycle::serving_state::ServingState;

/// Clients that send one request after the other may lose one if the connection is closed in between (hyper's does not send it
/// again). So it is closed when nothing came for so long, and after so many pauses in any case.
const PAUSE: Duration = Duration::from_millis(200);
const PAUSES: usize = 25;

/// The state of one connection.
pub(super) struct State {
    pub(super) origin: Origin,
    pub(super) wire: Wire,
    pub(super) floor: MinThroughput,
    pub(super) header_timeout: Duration,
    pub(super) counts: Counts,
    service: ServingState,
    old_at: Instant,
    requests: AtomicU64,
    /// The client shall send its next request on another connection.
    shall_close: Notify,
    is_closing: AtomicBool,
    /// Of HTTP/2.
    open_streams: AtomicUsize,
    /// Those that were opened in this turn and have to wait.
    opened: Mutex<Vec<Stream>>,
    nobody_reads: AtomicBool,
    changed: Notify,
}

impl State {
    pub(super) fn new(options: &Options, origin: Origin, wire: Wire) -> Self {
        Self {
            origin,
            wire,
            floor: options.floor,
            header_timeout: options.header_timeout,
            counts: options.counts.clone(),
            service: options.service.clone(),
            old_at: Instant::now() + meridian_ratelimit::age::draw(options.age),
            requests: AtomicU64::new(0),
            shall_close: Notify::new(),
            is_closing: AtomicBool::new(false),
            open_streams: AtomicUsize::new(0),
            opened: Mutex::default(),
            nobody_reads: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    /// A request has come.
    pub(super) fn asked(&self) {
        self.requests.fetch_add(1, Relaxed);
        self.wire.asked();
    }

    pub(super) fn has_asked(&self) -> bool {
        self.requests.load(Relaxed) > 0
    }

    /// Whether clients shall go elsewhere: they choose a node for each connection.
    pub(super) fn is_over(&self) -> bool {
        self.service.ready().is_err() || self.old_at <= Instant::now()
    }

    /// An answer over HTTP/2 has ended, which began then. While others are open the connection stays: hyper's clients send no more
    /// pings on one that is being closed, and would not notice that its node is gone.
    pub(super) fn answered(&self, began: Instant) {
        let is_last = self.open_streams.load(Relaxed) <= 1;
        if !is_last || !self.is_over() {
            return;
        }
        if began.elapsed() > PAUSE {
            // It was a stream, and its client opens the next one at once.
            self.close();
        } else {
            self.shall_close.notify_one();
        }
    }

    /// Closes the connection in a pause between requests, once clients shall go elsewhere. Never ends.
    pub(super) async fn close_in_a_pause(&self) {
        loop {
            self.shall_close.notified().await;
            for _ in 0..PAUSES {
                let before = self.requests.load(Relaxed);
                sleep(PAUSE).await;
                if self.requests.load(Relaxed) == before {
                    break;
                }
            }
            if self.open_streams.load(Relaxed) == 0 {
                self.close();
            }
        }
    }

    /// Takes no new requests, and ends with the last answer.
    pub(super) fn close(&self) {
        if !self.is_closing.swap(true, Relaxed) {
            self.changed.notify_one();
        }
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }

    pub(super) fn stream_opened(&self) {
        self.open_streams.fetch_add(1, Relaxed);
    }

    /// Leaves a stream to the task of the connection.
    pub(super) fn wait_for(&self, stream: Stream) {
        self.opened().push(stream);
    }

    pub(super) fn take_opened(&self) -> Vec<Stream> {
        mem::take(&mut self.opened())
    }

    fn opened(&self) -> MutexGuard<'_, Vec<Stream>> {
        self.opened.lock()
    }

    /// `was_cut`: because its reader was too slow. The connection is ended when that was the last one.
    pub(super) fn stream_ended(&self, was_cut: bool) {
        let was_last = self.open_streams.fetch_sub(1, Relaxed) == 1;
        if was_cut {
            self.counts.turned_away(Reason::TooSlow);
            if was_last {
                self.nobody_reads.store(true, Relaxed);
                self.changed.notify_one();
            }
        }
    }

    /// Ends when the client reads nothing of what is sent on this connection. Its waiter is woken by [`close`](Self::close) too.
    pub(super) async fn nobody_reads(&self) {
        while !self.nobody_reads.load(Relaxed) {
            self.changed.notified().await;
        }
    }
}
