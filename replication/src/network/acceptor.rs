//! Accepts connections from peers: address filter and TLS handshake.
//!
//! Handshakes run concurrently on Raft's thread, so they have a deadline and are bounded in total and per
//! address. The address filter comes first, because it costs almost nothing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt as _, Stream, StreamExt as _};
use meridian_link::{Link, Meter};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use super::BULK;
use super::certificate::Certificate;
use super::connection::Connection;
use super::tls::PeerTls;
use crate::platform::{TcpListener, TcpStream};

/// A further one displaces the oldest of a heavier address, or is closed.
const MAX_HANDSHAKES: usize = 256;

/// Enough for several nodes on one machine. Further connections are closed.
const MAX_HANDSHAKES_PER_ADDRESS: usize = 16;

/// Allows a round trip of over a second. A peer's handshake takes one and a half.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the loop from spinning on Raft's thread when file descriptors run out.
const ERROR_BACKOFF: Duration = Duration::from_millis(200);

/// Filters incoming connections by address, before anything is read from them.
#[derive(Clone)]
pub struct AddressFilter(Arc<dyn Fn(IpAddr) -> bool + Send + Sync>);

impl AddressFilter {
    /// `decide` runs on Raft's own thread: it must not block.
    pub fn new(decide: impl Fn(IpAddr) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(decide))
    }

    pub(crate) fn admits(&self, address: IpAddr) -> bool {
        (self.0)(address)
    }
}

impl fmt::Debug for AddressFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AddressFilter(..)")
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Acceptor {
    pub(crate) tls: Option<PeerTls>,
    pub(crate) admits: Option<AddressFilter>,
}

impl Acceptor {
    /// Yields established connections. Errors are handled here and never yielded.
    pub(crate) fn incoming(
        self,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<Connection>> + Send + 'static {
        let pending = FuturesUnordered::<Handshake>::new();
        stream::unfold((self, listener, pending), |(acceptor, listener, mut pending)| async move {
            loop {
                tokio::select! {
                    Some(ready) = pending.next(), if !pending.is_empty() => {
                        if let Some(connection) = ready {
                            return Some((Ok(connection), (acceptor, listener, pending)));
                        }
                    }
                    accepted = accept(&listener) => {
                        let Some((stream, from)) = accepted else { continue };
                        let ip = from.ip().to_canonical();
                        if acceptor.admits.as_ref().is_some_and(|admits| !admits.admits(ip)) {
                            tracing::debug!(%from, "a connection to the peer listener is not admitted");
                            continue;
                        }
                        let Some(tls) = acceptor.tls.clone() else {
                            let meter = Meter::default();
                            let connection = Connection::new(Link::server(meter.attach(stream), meter, BULK), None);
                            return Some((Ok(connection), (acceptor, listener, pending)));
                        };
                        if !admit_handshake(&pending, ip, &tls) {
                            tls.count_refused();
                            continue;
                        }
                        let (running, abort) = abortable(handshake(tls, stream, from).boxed());
                        pending.push(Handshake { ip, began: Instant::now(), running, abort });
                    }
                }
            }
        })
    }
}

/// Returns whether the address may begin another handshake.
fn admit_handshake(pending: &FuturesUnordered<Handshake>, ip: IpAddr, tls: &PeerTls) -> bool {
    let running = || pending.iter().filter(|handshake| !handshake.abort.is_aborted());
    let mut counts = BTreeMap::from([(ip, 0)]);
    for handshake in running() {
        *counts.entry(handshake.ip).or_default() += 1;
    }
    let own: usize = counts[&ip];
    if running().count() < MAX_HANDSHAKES {
        return own < MAX_HANDSHAKES_PER_ADDRESS;
    }
    let heaviest = running().max_by_key(|handshake| (counts[&handshake.ip], Reverse(handshake.began)));
    let Some(rival) = heaviest.filter(|rival| counts[&rival.ip] > own + 1) else { return false };
    rival.abort.abort();
    tls.count_refused();
    true
}

/// Logs an error, pauses, and returns `None`.
async fn accept(listener: &TcpListener) -> Option<(TcpStream, SocketAddr)> {
    let accepted = listener.accept().await.and_then(|(stream, from)| {
        stream.set_nodelay(true)?;
        Ok((stream, from))
    });
    match accepted {
        Ok(accepted) => Some(accepted),
        Err(error) => {
            tracing::warn!(%error, "could not accept a peer");
            tokio::time::sleep(ERROR_BACKOFF).await;
            None
        }
    }
}

struct Handshake {
    ip: IpAddr,
    began: Instant,
    running: Abortable<BoxFuture<'static, Option<Connection>>>,
    abort: AbortHandle,
}

impl Future for Handshake {
    type Output = Option<Connection>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.running.poll_unpin(context).map(Result::unwrap_or_default)
    }
}

/// Counts a failure and returns `None`.
async fn handshake(tls: PeerTls, stream: TcpStream, from: SocketAddr) -> Option<Connection> {
    let configs = tls.configs();
    let acceptor = TlsAcceptor::from(configs.accept.clone());
    let meter = Meter::default();
    let shaken = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(meter.attach(stream))).await;
    match shaken.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => {
            let trust = tls.trust(configs, stream.get_ref().1.peer_certificates())?;
            Some(Connection::new(Link::server(stream, meter, BULK), Some(trust)))
        }
        Err(error) => {
            tls.count_refused();
            tracing::debug!(%from, %error, "a connection to the peer listener came to nothing");
            None
        }
    }
}

/// Describes the connection in the extensions of each request.
#[derive(Clone, Debug)]
pub(crate) struct PeerInfo {
    /// `None` without TLS.
    pub(crate) certificate: Option<Certificate>,
}

impl Connected for Connection {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        PeerInfo { certificate: self.certificate.clone() }
    }
}
