//! Accepts connections from peers: address filter and TLS handshake.
//!
//! Handshakes run concurrently on Raft's thread, so they have a deadline and are bounded in total and per
//! address. The address filter comes first, because it costs almost nothing.

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use meridian_link::{Link, Meter};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use super::BULK;
use super::certificate::Certificate;
use super::tls::PeerTls;
use crate::platform::{TcpListener, TcpStream};

/// Accepting pauses at this many concurrent handshakes.
const MAX_HANDSHAKES: usize = 64;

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
                let may_accept = pending.len() < MAX_HANDSHAKES;
                tokio::select! {
                    Some(ready) = pending.next(), if !pending.is_empty() => {
                        if let Some(connection) = ready {
                            return Some((Ok(connection), (acceptor, listener, pending)));
                        }
                    }
                    accepted = accept(&listener), if may_accept => {
                        let Some((stream, from)) = accepted else { continue };
                        let ip = from.ip().to_canonical();
                        if acceptor.admits.as_ref().is_some_and(|admits| !admits.admits(ip)) {
                            tracing::debug!(%from, "a connection to the peer listener is not admitted");
                            continue;
                        }
                        let Some(tls) = acceptor.tls.clone() else {
                            let meter = Meter::default();
                            let connection = Connection::new(meter.attach(stream), meter, None);
                            return Some((Ok(connection), (acceptor, listener, pending)));
                        };
                        let same = pending.iter().filter(|other| other.ip == ip).count();
                        if same >= MAX_HANDSHAKES_PER_ADDRESS {
                            tls.count_refused();
                            continue;
                        }
                        pending.push(Handshake { ip, running: Box::pin(handshake(tls, stream, from)) });
                    }
                }
            }
        })
    }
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
    running: Pin<Box<dyn Future<Output = Option<Connection>> + Send>>,
}

impl Future for Handshake {
    type Output = Option<Connection>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.running.as_mut().poll(context)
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
            let certificate = configs.certificate(stream.get_ref().1.peer_certificates())?;
            Some(Connection::new(stream, meter, Some(certificate)))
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

pub(crate) struct Connection {
    stream: Pin<Box<dyn Socket>>,
    certificate: Option<Certificate>,
}

trait Socket: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Socket for T {}

impl Connection {
    fn new(stream: impl Socket + Unpin + 'static, meter: Meter, certificate: Option<Certificate>) -> Self {
        Self { stream: Box::pin(Link::server(stream, meter, BULK)), certificate }
    }
}

impl Connected for Connection {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        PeerInfo { certificate: self.certificate.clone() }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().stream.as_mut().poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().stream.as_mut().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().stream.as_mut().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream.as_mut().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream.as_mut().poll_shutdown(context)
    }
}
