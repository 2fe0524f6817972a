//! One node's connection and health.
//!
//! Connecting is separate from sending, so that each attempt knows whether its request left the process.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use meridian_link::{HYPER_PING_TIMEOUT, Link, Pings, Transfers};
use tokio::time::Instant;
use tower::service_fn;

use crate::Endpoint;
use crate::backpressure::{Pause, Throttle};
use crate::channel::Channel;
use crate::dial::{Dialer, Target};
use crate::endpoint::Scheme;
use crate::handshake_error::HandshakeFailure;
use crate::health::{Circuit, Health};
use crate::retry_policy::{AttemptError, root_cause};
use crate::sync::lock;
use crate::timeouts::Timeouts;

/// A smaller window would cost extra round trips for a 4 MB document.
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
    /// Nodes of one region have the same rank. Lower ranks are preferred.
    pub(crate) rank: usize,
    dialer: Arc<Dialer>,
    connection: Mutex<Option<Connection>>,
    /// The last attempt to connect ended with a [`HandshakeFailure`].
    handshake_failed: AtomicBool,
    /// Held while connecting, so that callers share one attempt; counts the connections made.
    connecting: tokio::sync::Mutex<u64>,
    health: Mutex<Health>,
    timeouts: Mutex<Timeouts>,
    /// Holds the node's retry-after.
    pub(crate) throttle: Throttle,
}

/// An open connection. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) channel: Channel,
    /// Distinguishes the successive connections to one node.
    pub(crate) number: u64,
    /// May be set just after the connection opens.
    pub(crate) handshake: HandshakeFailure,
    pub(crate) opened_at: Instant,
    pub(crate) transfers: Transfers,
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
            timeouts: Mutex::new(Timeouts::new(dialer.keepalive.timeout)),
            dialer,
            connection: Mutex::default(),
            handshake_failed: AtomicBool::default(),
            connecting: tokio::sync::Mutex::default(),
            health: Mutex::default(),
            throttle: Throttle::default(),
        }
    }

    /// Returns the shared connection, and opens it if necessary. After an error no request was sent.
    pub(crate) async fn connect(&self) -> Result<Connection, AttemptError> {
        let open = || lock(&self.connection).clone();
        if let Some(connection) = open() {
            return Ok(connection);
        }
        let asked = Instant::now();
        let mut count = self.connecting.lock().await;
        if let Some(connection) = open() {
            return Ok(connection);
        }
        // Waiting callers share the failure, so that they do not each try in turn.
        if let Some(why) = self.health().failure_since(asked) {
            return Err(self.unconnected(why));
        }
        let handshake = HandshakeFailure::default();
        let transfers = Transfers::default();
        let opened = match self.dialer.target(&self.endpoint, self.address) {
            Ok(target) => self.open(target, handshake.clone(), transfers.clone()).await,
            Err(why) => Err(handshake.set(why).to_string()),
        };
        self.handshake_failed.store(handshake.why().is_some(), Relaxed);
        match opened {
            Ok(channel) => {
                *count += 1;
                let connection =
                    Connection { channel, number: *count, handshake, opened_at: Instant::now(), transfers };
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

    fn unconnected(&self, why: String) -> AttemptError {
        if self.handshake_failed.load(Relaxed) {
            AttemptError::Handshake { why }
        } else {
            AttemptError::Unreachable { why }
        }
    }

    /// The same address without a connection. If that address is a balancer's, the twin may reach another node.
    pub(crate) fn twin(&self) -> Self {
        let twin = Self::new(self.endpoint.clone(), self.address, self.rank, self.dialer.clone());
        Self { label: self.label.clone(), timeouts: Mutex::new(*lock(&self.timeouts)), ..twin }
    }

    /// Uses the connection of a [`Self::twin`] from now on. Calls on the old connection go on.
    pub(crate) async fn adopt(&self, twin: &Self) {
        let mut count = self.connecting.lock().await;
        *count += 1;
        let adopted = lock(&twin.connection).take();
        *lock(&self.connection) = adopted.map(|connection| Connection { number: *count, ..connection });
    }

    /// Connects in the background, which saves a later hedge two round trips.
    pub(crate) fn warm_up(self: &Arc<Self>) {
        // A held lock means that another task is connecting.
        if lock(&self.connection).is_some() || self.connecting.try_lock().is_err() {
            return;
        }
        let peer = self.clone();
        tokio::spawn(async move {
            if let Err(failure) = peer.connect().await {
                tracing::debug!(endpoint = %peer.label, ?failure, "cannot connect ahead of need");
            }
        });
    }

    /// The channel dials the target again when its connection is gone.
    async fn open(
        &self,
        mut target: Target,
        handshake: HandshakeFailure,
        transfers: Transfers,
    ) -> Result<Channel, String> {
        target.step_timeout = self.timeouts().for_step();
        // The first connection determines the scheme that requests carry.
        let stream = target.dial(handshake).await.map_err(|error| {
            if error.kind() == io::ErrorKind::TimedOut {
                self.timeouts().connect_expired();
            }
            root_cause(&error)
        })?;
        let timeout = self.timeouts().connected(target.slowest_step);
        let pings = Pings { interval: self.dialer.keepalive.interval, timeout };
        let mut opened = Some(stream);
        // An https URI would make tonic do TLS itself. Requests carry only the origin.
        let transport = tonic::transport::Endpoint::from(self.endpoint.uri(Scheme::Http))
            .origin(self.endpoint.uri(target.scheme()))
            .http2_keep_alive_interval(pings.interval)
            .keep_alive_timeout(HYPER_PING_TIMEOUT)
            .keep_alive_while_idle(false)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_max_header_list_size(HEADER_LIST_BYTES);
        let dial = service_fn(move |_| {
            let (opened, mut target) = (opened.take(), target.clone());
            let transfers = transfers.clone();
            async move {
                let stream = match opened {
                    Some(stream) => stream,
                    // A failed later handshake proves nothing about requests on the first connection.
                    None => target.dial(HandshakeFailure::default()).await?,
                };
                let meter = stream.meter.clone();
                io::Result::Ok(TokioIo::new(Link::client(stream, meter, pings).reporting_to(transfers)))
            }
        });
        transport.connect_with_connector(dial).await.map(Channel::new).map_err(|error| root_cause(&error))
    }

    pub(crate) fn asked(&self) {
        self.health().asked(Instant::now());
    }

    /// Records a definite response and its latency.
    pub(crate) fn answered(&self, sent: Instant) {
        let now = Instant::now();
        let mut health = self.health();
        health.served(now);
        health.took(now.duration_since(sent));
    }

    /// Records a stream message.
    pub(crate) fn pushed(&self) {
        self.health().served(Instant::now());
    }

    /// Records a response that is neither a success nor a failure of the node.
    pub(crate) fn heard(&self) {
        self.health().heard(Instant::now());
    }

    /// Opens the node's circuit.
    pub(crate) fn failed(&self, why: &str) {
        self.health().failed(Instant::now(), why, fastrand::f64());
    }

    /// Drops a broken connection. Only the first caller records the failure. Calls on the old connection go
    /// on.
    pub(crate) fn broke(&self, number: u64, why: &str) {
        let broken = lock(&self.connection).take_if(|connection| connection.number == number);
        if let Some(broken) = broken {
            self.timeouts().broke(broken.opened_at.elapsed());
            self.failed(why);
        }
    }

    /// Records a timeout. The connection is dropped only if it carried no other response since `sent`, and is not
    /// receiving one.
    pub(crate) fn timed_out(&self, number: u64, sent: Instant, why: &str) {
        if self.health().was_heard_since(sent) {
            return;
        }
        let is_receiving = lock(&self.connection)
            .as_ref()
            .is_some_and(|open| open.number == number && open.transfers.is_under_way());
        if is_receiving { self.failed(why) } else { self.broke(number, why) }
    }

    pub(crate) fn health(&self) -> MutexGuard<'_, Health> {
        lock(&self.health)
    }

    pub(crate) fn timeouts(&self) -> MutexGuard<'_, Timeouts> {
        lock(&self.timeouts)
    }

    /// Whether the node has failed so recently, and has not served since.
    pub(crate) fn has_failed_within(&self, time: Duration) -> bool {
        self.health().failed_at().is_some_and(|at| at.elapsed() < time)
    }

    pub(crate) fn is_healthy(&self, now: Instant) -> bool {
        self.answers_at(Circuit::Closed, now)
    }

    /// Whether the node has this circuit state, and is neither paused nor silent.
    pub(crate) fn answers_at(&self, circuit: Circuit, now: Instant) -> bool {
        let health = self.health();
        self.throttle.is_open(now) && health.circuit(now) == circuit && !health.is_silent(now)
    }

    /// The pause that this node has asked for, while it is in force.
    pub(crate) fn pause(&self) -> Option<Pause> {
        self.throttle.pause(Instant::now())
    }
}
