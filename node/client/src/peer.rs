//! One node: the connection to it, and what is remembered of its health.
//!
//! Connecting is kept apart from sending, so that it is known of every attempt whether anything left this process.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use hyper_util::rt::TokioIo;
use tokio::time::Instant;
use tonic::transport::Channel;
use tower::service_fn;

use crate::Endpoint;
use crate::dial::{Dialer, Target};
use crate::endpoint::Scheme;
use crate::health::{Circuit, Health};
use crate::limit::Gate;
use crate::refusal::Refusal;
use crate::sync::lock;
use crate::verdict::{Verdict, root_cause};

/// A document takes 4 MB on a path that may hold megabytes: a smaller window would cost round trips.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// Findings travel in the trailers: the 16 KB that HTTP/2 libraries default to hold only about a hundred.
const HEADER_LIST_BYTES: u32 = 256 << 10;

/// One node at one address.
pub(crate) struct Peer {
    pub(crate) endpoint: Endpoint,
    /// The endpoint, and which of its addresses if its host is a name.
    pub(crate) label: Arc<str>,
    pub(crate) address: Option<SocketAddr>,
    /// Nodes of equal rank stand in one region; lower ranks are preferred.
    pub(crate) rank: usize,
    dialer: Arc<Dialer>,
    connection: Mutex<Option<Connection>>,
    /// The last attempt to connect ended with a [`Refusal`].
    is_unfit: AtomicBool,
    /// Held while connecting, so that callers share one attempt; counts the connections made.
    connecting: tokio::sync::Mutex<u64>,
    health: Mutex<Health>,
    /// Shut while the node has asked to be left alone.
    pub(crate) gate: Gate,
}

/// An open connection. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) channel: Channel,
    /// Which of the peer's connections it is.
    pub(crate) number: u64,
    /// What the node may say right after it is open.
    pub(crate) refusal: Refusal,
}

impl Peer {
    /// `resolved` is one of the addresses of the endpoint's name. Without it the transport resolves the name.
    pub(crate) fn new(
        endpoint: Endpoint,
        resolved: Option<SocketAddr>,
        rank: usize,
        dialer: Arc<Dialer>,
    ) -> Self {
        let label = resolved.map_or_else(|| endpoint.to_string(), |at| format!("{endpoint} at {at}")).into();
        let address = resolved.or(endpoint.address());
        Self {
            endpoint,
            label,
            address,
            rank,
            dialer,
            connection: Mutex::default(),
            is_unfit: AtomicBool::default(),
            connecting: tokio::sync::Mutex::default(),
            health: Mutex::default(),
            gate: Gate::default(),
        }
    }

    /// An open connection. The verdict says why there is none; nothing was sent then.
    pub(crate) async fn connect(&self) -> Result<Connection, Verdict> {
        let open = || lock(&self.connection).clone();
        if let Some(connection) = open() {
            return Ok(connection);
        }
        let asked = Instant::now();
        let mut count = self.connecting.lock().await;
        if let Some(connection) = open() {
            return Ok(connection);
        }
        // Whoever waited while another caller failed takes that answer: a queue of callers must not try in turn.
        if let Some(why) = self.health().failure_since(asked) {
            return Err(self.unconnected(why));
        }
        let refusal = Refusal::default();
        let opened = match self.dialer.target(&self.endpoint, self.address) {
            Ok(target) => self.open(target, refusal.clone()).await,
            Err(why) => Err(refusal.set(why).to_string()),
        };
        self.is_unfit.store(refusal.why().is_some(), Relaxed);
        match opened {
            Ok(channel) => {
                *count += 1;
                let connection = Connection { channel, number: *count, refusal };
                *lock(&self.connection) = Some(connection.clone());
                Ok(connection)
            }
            Err(why) => {
                let why = format!("cannot connect: {why}");
                self.failed(&why);
                Err(self.unconnected(why))
            }
        }
    }

    fn unconnected(&self, why: String) -> Verdict {
        if self.is_unfit.load(Relaxed) { Verdict::Unfit { why } } else { Verdict::Unreachable { why } }
    }

    /// Connects in the background, if there is no connection: whoever turns to this node in need shall not wait for two
    /// more round trips.
    pub(crate) fn warm_up(self: &Arc<Self>) {
        // Held by whoever is at it already.
        if lock(&self.connection).is_some() || self.connecting.try_lock().is_err() {
            return;
        }
        let peer = self.clone();
        tokio::spawn(async move {
            if let Err(verdict) = peer.connect().await {
                tracing::debug!(endpoint = %peer.label, ?verdict, "cannot connect ahead of need");
            }
        });
    }

    /// The channel dials the target again when its connection is gone.
    async fn open(&self, mut target: Target, refusal: Refusal) -> Result<Channel, String> {
        // It shows what the node speaks, which each request names.
        let mut opened = Some(target.dial(refusal).await.map_err(|error| root_cause(&error))?);
        let keepalive = self.dialer.keepalive;
        // The transport takes a URI for a wish to do TLS itself; the origin alone goes into requests.
        let transport = tonic::transport::Endpoint::from(self.endpoint.uri(Scheme::Http))
            .origin(self.endpoint.uri(target.scheme()))
            .http2_keep_alive_interval(keepalive.interval)
            .keep_alive_timeout(keepalive.timeout)
            .keep_alive_while_idle(false)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_max_header_list_size(HEADER_LIST_BYTES);
        let dial = service_fn(move |_| {
            let (opened, mut target) = (opened.take(), target.clone());
            async move {
                match opened {
                    Some(stream) => Ok(stream),
                    // What a later connection is told says nothing of the requests on this one.
                    None => target.dial(Refusal::default()).await,
                }
                .map(TokioIo::new)
            }
        });
        transport.connect_with_connector(dial).await.map_err(|error| root_cause(&error))
    }

    /// A request goes out.
    pub(crate) fn asked(&self) {
        self.health().asked(Instant::now());
    }

    /// The node gave an answer, whatever it was, to a request that was sent then.
    pub(crate) fn answered(&self, sent: Instant) {
        let now = Instant::now();
        let mut health = self.health();
        health.served(now);
        health.took(now.duration_since(sent));
    }

    /// The node said something without being asked.
    pub(crate) fn pushed(&self) {
        self.health().served(Instant::now());
    }

    /// The node answered that it does not do what was asked; it may do other things.
    pub(crate) fn heard(&self) {
        self.health().heard(Instant::now());
    }

    /// The node did not serve; it is asked last for a while.
    pub(crate) fn failed(&self, why: &str) {
        self.health().failed(Instant::now(), why, fastrand::f64());
    }

    /// This connection broke. Of all calls that were under way on it, one tells that the node failed. The next call
    /// opens a new connection; calls that are still on the old one go on.
    pub(crate) fn broke(&self, number: u64, why: &str) {
        let was_current = lock(&self.connection).take_if(|connection| connection.number == number).is_some();
        if was_current {
            self.failed(why);
        }
    }

    /// A request that was sent then was not answered in time. Where others were, the request is to blame and not the
    /// connection.
    pub(crate) fn kept_silent(&self, number: u64, sent: Instant, why: &str) {
        if !self.health().was_heard_since(sent) {
            self.broke(number, why);
        }
    }

    pub(crate) fn health(&self) -> MutexGuard<'_, Health> {
        lock(&self.health)
    }

    pub(crate) fn is_sound(&self, now: Instant) -> bool {
        self.answers_at(Circuit::Closed, now)
    }

    /// Whether this is its circuit, and nothing else speaks against it.
    pub(crate) fn answers_at(&self, circuit: Circuit, now: Instant) -> bool {
        let health = self.health();
        self.gate.is_open(now) && health.circuit(now) == circuit && !health.is_silent(now)
    }
}
