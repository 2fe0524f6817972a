//! The accept loop of every listener that speaks HTTP, including gRPC.
//!
//! A connection passes these checks in order:
//!
//! | check | limit | on failure |
//! |---|---|---|
//! | PROXY header | required from named proxies, refused from others | closed |
//! | network filter | allowed and denied networks, also after a reload | closed; 403 behind an HTTP proxy |
//! | pending pool | `limits.connections`, `limits.connections_per_peer`, file descriptors | an older connection without a slot is closed |
//! | TLS handshake, while pending | timeout; the authority of a client certificate, also after a reload | closed |
//! | first request | timeout, header size | closed |
//! | slot, for a valid credential | the same limits, less the pending pool | no stream; closed after the response |
//! | further requests | concurrent streams, resets, control frames, header size | closed |
//! | request bodies | minimum throughput; as many slow ones as connections | one of the heaviest address fails |
//! | responses | minimum throughput | stream reset; closed if it was the last stream |
//! | next request | node in service and not letting go, connection age, idle timeout | client is told to reconnect |
//!
//! A client can neither stop a listener nor fill the memory, and a misbehaving client loses only its own
//! connection. Rejections are counted by [`Reason`] and logged as one summary every few seconds.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{Request, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::Body;
use meridian_ratelimit::min_throughput::MinThroughput;
use meridian_replication::PublicPort;
use meridian_replication::platform::TcpListener;
use rustix::io::Errno;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::{BoxError, ServiceExt as _};

use crate::config::{ForwardedHeader, IpFilter};
use crate::lifecycle::ServingState;
use crate::tls::ServerTls;

pub mod bind;
mod connection;
mod connection_limits;
mod connection_state;
mod door;
pub(crate) mod duplex;
mod forwarded;
mod metrics;
mod proxy_protocol;
mod request;
mod socket;
mod supervision;
mod turns;

pub use bind::bind;
pub use connection_limits::ConnectionLimits;
pub(crate) use connection_limits::{eviction, hold, is_lost, proxied_clients, show};
pub use metrics::{Counts, Metrics, Reason};

use door::Source;
use metrics::Summary;

#[derive(Clone)]
pub struct Options {
    pub protocol: Protocol,
    pub ip_filter: IpFilter,
    pub forwarded_header: ForwardedHeader,
    /// Listeners that share these limits are limited together.
    pub places: ConnectionLimits,
    /// `None` for plaintext.
    pub tls: Option<ServerTls>,
    /// A PROXY header has the same time before the handshake.
    pub handshake_timeout: Duration,
    /// Time from the handshake to the end of the first header. Also the grace for a body.
    pub header_timeout: Duration,
    /// Time from an HTTP/1 response to the end of the next header.
    pub idle_timeout: Duration,
    /// Minimum throughput of request and response bodies.
    pub floor: MinThroughput,
    /// A node that is not ready, or lets its clients go, closes connections after a response, because clients pick
    /// a node per connection.
    pub service: ServingState,
    /// An older connection is closed likewise, so that load evens out after restarts.
    pub age: Duration,
    pub counts: Counts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Accepts HTTP/1.1 in addition to HTTP/2.
    pub http1: bool,
    /// Maximum header size of a request. At least 8 KiB.
    pub header_bytes: u32,
    pub streams_per_connection: u32,
    /// HTTP/2 pings detect vanished clients and keep idle connections open.
    pub ping_interval: Duration,
    pub ping_timeout: Duration,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The client, also behind a named proxy. The port is 0 if the proxy gives none. IPv4 is never mapped
    /// into IPv6.
    pub address: SocketAddr,
    /// Whether the connection comes from this machine. A proxy's header has no say in that.
    pub is_local: bool,
    /// Whether the connection has a trusted client certificate.
    pub certified: bool,
    /// Whether the request comes through an HTTP proxy that the listener trusts.
    pub is_forwarded: bool,
}

pub trait RequestBody: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static {}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static> RequestBody for B {}

/// Handles the requests of a listener. Cheap to clone.
pub trait Handler: Clone + Send + Sync + 'static {
    type Body: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static;

    /// For a request that the listener refuses by itself.
    fn empty_body() -> Self::Body;

    fn handle<B: RequestBody>(
        &self,
        from: Origin,
        request: Request<B>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static + use<Self, B>;
}

/// Handlers find the [`Origin`] in the extensions of the request.
impl Handler for Router {
    type Body = axum::body::Body;

    fn empty_body() -> Self::Body {
        axum::body::Body::empty()
    }

    fn handle<B: RequestBody>(
        &self,
        from: Origin,
        mut request: Request<B>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static + use<B> {
        request.extensions_mut().insert(from);
        let response = self.clone().oneshot(request);
        async move {
            let Ok(response) = response.await;
            response
        }
    }
}

/// How long requests in flight may delay a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Prevents a busy loop when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);

/// A running listener. Boxed, because the crate that awaits [`serve`] compiles hyper's server for its handler.
pub type Serving = BoxFuture<'static, Result<(), Infallible>>;

pub fn serve_router(
    listener: TcpListener,
    router: Router,
    options: Options,
    stopping: CancellationToken,
) -> Serving {
    Box::pin(serve(listener, router, options, stopping))
}

/// Serves until cancelled, then waits up to five seconds for requests in flight.
pub async fn serve(
    listener: TcpListener,
    service: impl Handler,
    options: Options,
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    let connections = TaskTracker::new();
    // Cancelled on return, so that no connection outlives this function.
    let abort = CancellationToken::new();
    let _on_return = abort.clone().drop_guard();
    let summary = Summary::of(options.counts.clone());
    let context =
        Arc::new(connection::ConnectionContext { service, options, stopping: stopping.clone(), abort });
    tokio::select! {
        () = stopping.cancelled() => {}
        () = accept(&listener, &context, &connections) => {}
        () = summary.run() => {}
    }
    drop(listener);
    connections.close();
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, connections.wait()).await.is_err() {
        tracing::warn!(connections = connections.len(), "left behind: they did not end in time");
    }
    Ok(())
}

async fn accept<S: Handler>(
    listener: &TcpListener,
    context: &Arc<connection::ConnectionContext<S>>,
    connections: &TaskTracker,
) {
    let Options { ip_filter, places, counts, .. } = &context.options;
    let public_port = counts.public_port();
    // A cluster on one machine has only local clients, so there they count as remote.
    let serves_loopback = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let mut notes = crate::ticks(PublicPort::NOTE_INTERVAL);
    let mut is_idle = false;
    loop {
        let accepted = tokio::select! {
            // A waiting connection comes first, so that a listener with a backlog never calls itself idle.
            biased;
            accepted = listener.accept() => accepted,
            _ = notes.tick(), if public_port.is_some() => {
                public_port.iter().for_each(|port| port.note(is_idle));
                is_idle = true;
                continue;
            }
        };
        is_idle &=
            !serves_loopback && accepted.as_ref().is_ok_and(|(_, from)| canonical(*from).ip().is_loopback());
        let (socket, address) = match accepted {
            Ok((socket, address)) => (socket, canonical(address)),
            Err(error) => {
                counts.accept_failed();
                if let Some(port) = public_port
                    && matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE))
                {
                    port.note_exhausted();
                }
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let has_header = ip_filter.sends_proxy_header(address.ip());
        let source =
            if has_header { Some(places.proxy(address.ip())) } else { admit(&context.options, address.ip()) };
        match source.map(|source| places.enter(source)) {
            None => counts.rejected_from(Reason::Denied, address.ip()),
            Some(Err(shortage)) => counts.count_shortage(shortage, address.ip()),
            Some(Ok(ticket)) => {
                connections.spawn(context.clone().serve(socket, address, has_header, Arc::new(ticket)));
                places.keep_pace().await;
            }
        }
    }
}

/// `None` if the address lists refuse the other end of a connection. An HTTP proxy passes, because each of its
/// requests is checked.
fn admit(options: &Options, address: IpAddr) -> Option<Source> {
    if options.ip_filter.forwards(address) {
        Some(options.places.proxy(address))
    } else {
        options.ip_filter.admits(address).then(|| options.places.client(address))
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
