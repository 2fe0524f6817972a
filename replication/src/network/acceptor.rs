//! Connections from peers: whose address is admitted, and who has shown a certificate.
//!
//! A handshake costs a signature or two, and this runs on Raft's own thread. So only so many are under way at a time, in
//! all and from one address, each has a deadline, and none holds up another. Who may come at all is best said by an
//! allow list: it costs nothing to refuse by it.

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use super::certificate::Certificate;
use super::tls::PeerTls;
use crate::platform::{TcpListener, TcpStream};

/// Handshakes under way. While there are as many, nobody else is accepted.
const HANDSHAKES_MAX: usize = 64;

/// Of these from one address: several nodes on one machine, each with its few connections. More are closed unheard.
const HANDSHAKES_PER_ADDRESS_MAX: usize = 16;

/// A peer gives up after one second.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Out of file descriptors, accepting fails at once, again and again: it must not spin, beside Raft.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(200);

/// Decides by its address who may connect. Asked once for each connection, before anything is read from it.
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

/// Who may come in, and how.
#[derive(Clone, Debug)]
pub(crate) struct Door {
    pub(crate) tls: Option<PeerTls>,
    pub(crate) admits: Option<AddressFilter>,
}

impl Door {
    /// Connections as they become usable, for as long as they are taken. Never an error: those are dealt with here.
    pub(crate) fn incoming(
        self,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<Connection>> + Send + 'static {
        let under_way = FuturesUnordered::<Handshake>::new();
        stream::unfold((self, listener, under_way), |(door, listener, mut under_way)| async move {
            loop {
                let may_accept = under_way.len() < HANDSHAKES_MAX;
                tokio::select! {
                    Some(ready) = under_way.next(), if !under_way.is_empty() => {
                        if let Some(connection) = ready {
                            return Some((Ok(connection), (door, listener, under_way)));
                        }
                    }
                    accepted = accept(&listener), if may_accept => {
                        let Some((stream, from)) = accepted else { continue };
                        let ip = from.ip().to_canonical();
                        if door.admits.as_ref().is_some_and(|admits| !admits.admits(ip)) {
                            tracing::debug!(%from, "a connection to the peer listener is not admitted");
                            continue;
                        }
                        let Some(tls) = door.tls.clone() else {
                            let connection = Connection { stream: Box::pin(stream), certificate: None };
                            return Some((Ok(connection), (door, listener, under_way)));
                        };
                        let same = under_way.iter().filter(|other| other.ip == ip).count();
                        if same >= HANDSHAKES_PER_ADDRESS_MAX {
                            tls.count_refused();
                            continue;
                        }
                        under_way.push(Handshake { ip, running: Box::pin(handshake(tls, stream, from)) });
                    }
                }
            }
        })
    }
}

/// `None` after an error, which was logged and waited out.
async fn accept(listener: &TcpListener) -> Option<(TcpStream, SocketAddr)> {
    let accepted = listener.accept().await.and_then(|(stream, from)| {
        stream.set_nodelay(true)?;
        Ok((stream, from))
    });
    match accepted {
        Ok(accepted) => Some(accepted),
        Err(error) => {
            tracing::warn!(%error, "could not accept a peer");
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            None
        }
    }
}

/// One handshake and where it comes from.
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

/// `None` for who was refused, which was counted.
async fn handshake(tls: PeerTls, stream: TcpStream, from: SocketAddr) -> Option<Connection> {
    let acceptor = TlsAcceptor::from(tls.sides().accept.clone());
    let shaken = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await;
    match shaken.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => {
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let certificate = Certificate::new(chain.first()?);
            Some(Connection { stream: Box::pin(stream), certificate: Some(certificate) })
        }
        Err(error) => {
            tls.count_refused();
            tracing::debug!(%from, %error, "a connection to the peer listener came to nothing");
            None
        }
    }
}

/// What a call came in on. In the extensions of each request.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    /// What the caller has shown; `None` without TLS.
    pub(crate) certificate: Option<Certificate>,
}

/// A connection from a peer.
pub(crate) struct Connection {
    stream: Pin<Box<dyn Socket>>,
    certificate: Option<Certificate>,
}

trait Socket: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Socket for T {}

impl Connected for Connection {
    type ConnectInfo = Arrival;

    fn connect_info(&self) -> Arrival {
        Arrival { certificate: self.certificate.clone() }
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
