//! Where connections come in: one loop for every listener that speaks HTTP, gRPC among them.
//!
//! The way of a connection, in this order:
//!
//! | step | bound | who does not pass |
//! |---|---|---|
//! | door | allowed and denied networks | closed |
//! | [`ConnectionLimits`] of its address | `limits.connections_per_peer` | closed |
//! | [`ConnectionLimits`] of all | `limits.connections`, and file descriptors | waits in the kernel's queue |
//! | TLS handshake, where there is TLS | a deadline; so many at once | closed |
//! | first request | a deadline; size of headers | closed |
//! | further requests | streams at a time; resets and tiny frames; size of headers | closed |
//! | answers | a floor under how fast they are read | the answer is cut; if nobody else reads on it, the connection |
//! | the next request | the node is in service, and the connection not too old | told to connect anew |
//!
//! A client can neither stop a listener nor fill the memory, and what it does wrong ends its own connection only. Each
//! one turned away is counted by [`Reason`] and none is logged: one line every few seconds says how many there were.
//! Left to others: how many requests may be made (`admission`), and who is asking (`auth`).

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{Request, Response};
use bytes::Bytes;
use http_body::Body;
use meridian_ratelimit::min_throughput::MinThroughput;
use meridian_replication::platform::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tower::{BoxError, ServiceExt as _};

use crate::config::Door;
use crate::lifecycle::serving_state::ServingState;

mod answer;
mod connection;
mod connection_limits;
mod gathered;
mod handshake;
mod metrics;
mod rest;
mod state;
mod streams;
mod turns;
mod upload;
mod wire;

pub use connection_limits::ConnectionLimits;
pub use handshake::TlsSource;
pub use metrics::{Counts, Metrics, Reason};

use metrics::Summary;

/// How one listener treats those who connect.
#[derive(Clone)]
pub struct Options {
    /// What it speaks, and how much of it at a time.
    pub protocol: Protocol,
    /// Who may connect.
    pub door: Door,
    /// How many may be connected. Listeners that share it are bounded together.
    pub places: ConnectionLimits,
    /// Where the certificate comes from; without it nothing is encrypted.
    pub tls: Option<TlsSource>,
    /// From a place to the end of the TLS handshake, waiting for its turn included.
    pub handshake_timeout: Duration,
    /// From there, or from the last answer, to the end of the next header. Also how late the rest of a request may be.
    pub header_timeout: Duration,
    /// The least that readers must take, and senders must send.
    pub floor: MinThroughput,
    /// While it is not ready, an answer is the last one on its connection: clients choose a node for each connection.
    pub service: ServingState,
    /// The same is true of a connection of this age, so that load spreads again after nodes were restarted.
    pub age: Duration,
    /// What is counted.
    pub counts: Counts,
}

/// What a listener speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// HTTP/1.1 beside HTTP/2.
    pub http1: bool,
    /// Headers of one request. At least 8 KiB.
    pub header_bytes: u32,
    /// Requests of one HTTP/2 connection at a time.
    pub streams_per_connection: u32,
    /// Finds HTTP/2 clients that vanished, and keeps the way to the others open.
    pub ping_interval: Duration,
    /// How long such a client may take to answer.
    pub ping_timeout: Duration,
}

/// Who sent a request, in its extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The other end of the connection: a client, or a proxy in front of it. IPv4 is never mapped into IPv6.
    pub address: SocketAddr,
    /// Whether it has shown a client certificate that the listener trusts.
    pub certified: bool,
}

/// The body of a request.
pub trait Asked: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static {}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static> Asked for B {}

/// Answers the requests of a listener. Cheap to clone.
pub trait Answers: Clone + Send + Sync + 'static {
    /// Of an answer.
    type Body: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static;

    /// Answers a request that came from there.
    fn answer<B: Asked>(
        &self,
        from: Origin,
        request: Request<B>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static + use<Self, B>;
}

/// Handlers find the [`Origin`] in the extensions of the request.
impl Answers for Router {
    type Body = axum::body::Body;

    fn answer<B: Asked>(
        &self,
        from: Origin,
        mut request: Request<B>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static + use<B> {
        request.extensions_mut().insert(from);
        let answer = self.clone().oneshot(request);
        async move {
            let Ok(response) = answer.await;
            response
        }
    }
}

/// How long requests that are being answered may hold up a stop.
const DRAIN: Duration = Duration::from_secs(5);

/// Out of file descriptors, accepting fails at once, again and again.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(200);

/// Serves until cancelled, and then until all requests are answered, five seconds at most. Nothing else ends it.
pub async fn serve(
    listener: TcpListener,
    service: impl Answers,
    options: Options,
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    let connections = TaskTracker::new();
    // Cancelled when time is up, so that nothing outlives this function.
    let time_is_up = CancellationToken::new();
    let _on_return = time_is_up.clone().drop_guard();
    let summary = Summary::of(options.counts.clone());
    let hall = Arc::new(connection::Hall { service, options, stopping: stopping.clone(), time_is_up });
    tokio::select! {
        () = stopping.cancelled() => {}
        () = accept(&listener, &hall, &connections) => {}
        () = summary.keep_telling() => {}
    }
    drop(listener);
    connections.close();
    if tokio::time::timeout(DRAIN, connections.wait()).await.is_err() {
        tracing::warn!(connections = connections.len(), "left behind: they did not end in time");
    }
    Ok(())
}

/// Never ends.
async fn accept<S: Answers>(
    listener: &TcpListener,
    hall: &Arc<connection::Hall<S>>,
    connections: &TaskTracker,
) {
    let Options { door, places, counts, .. } = &hall.options;
    loop {
        let (socket, address) = match listener.accept().await {
            Ok((socket, address)) => (socket, canonical(address)),
            Err(_) => {
                counts.could_not_accept();
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                continue;
            }
        };
        // Cheapest first, and before anything is waited for: those who may not come in hold nobody up.
        if !door.admits(address.ip()) {
            counts.turned_away(Reason::Denied);
            continue;
        }
        let Some(share) = places.share_of(address.ip()) else {
            counts.turned_away(Reason::Peer);
            continue;
        };
        let place = match share.try_place() {
            Ok(place) => place,
            Err(share) => {
                counts.full();
                // Everybody else waits in the kernel's queue meanwhile.
                share.place().await
            }
        };
        let held: (connection_limits::Place, TaskTrackerToken) = (place, connections.token());
        let hall = hall.clone();
        tokio::spawn(async move {
            hall.serve(socket, address, &held.0).await;
            drop(held);
        });
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

#[cfg(test)]
mod tests;
