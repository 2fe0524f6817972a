//! Opens a connection: TCP, then TLS if needed.
//!
//! A permanent mismatch is recorded in a [`HandshakeFailure`]. It can appear after the connection is open,
//! because a node reports a missing client certificate in its first record after the handshake.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use meridian_link::Meter;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
#[cfg(not(any(test, feature = "simulation")))]
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
#[cfg(all(not(test), feature = "simulation"))]
use turmoil::net::TcpStream;

use crate::Endpoint;
#[cfg(test)]
use crate::cluster::network::TcpStream;
use crate::endpoint::Scheme;
use crate::handshake_error::HandshakeFailure;
use crate::sync::lock;
use crate::timeouts::CONNECT_TIMEOUT;
use crate::tls::{self, Ready, Trust};

/// HTTP/2 keepalive. The client closes a connection that stays silent after a ping, and moves its calls.
/// Any byte ends a silence, because the answer may wait behind a document.
///
/// Pings are sent only while a call or watch is open, because idle clients would otherwise load every node.
/// The first request on an idle connection pings at once. A watch detects a loss within `interval + timeout`.
///
/// On a slow link the timeout grows, up to 4 s. Nodes answer any number of pings. Lengthen the interval if
/// a proxy in between limits them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// The silence after which the client sends a ping.
    pub interval: Duration,
    /// The time to wait for the ping's answer. Each step of connecting gets at least this time too.
    pub timeout: Duration,
}

/// 350 ms and 550 ms: a silent partition is noticed within 0.9 s, and a round trip around the world fits in.
impl Default for Keepalive {
    fn default() -> Self {
        Self { interval: Duration::from_millis(350), timeout: Duration::from_millis(550) }
    }
}

/// The connection settings that all nodes of a client share.
pub(crate) struct Dialer {
    pub(crate) keepalive: Keepalive,
    /// Set if the options or an endpoint ask for TLS.
    pub(crate) tls: Option<Ready>,
    /// The scheme for endpoints that have none.
    pub(crate) scheme: Scheme,
}

#[derive(Clone)]
pub(crate) struct Target {
    /// With `None` the operating system resolves the host.
    address: Option<SocketAddr>,
    endpoint: Endpoint,
    security: Security,
    /// Read for each connection, because a channel reconnects through its first target.
    trust: Option<Arc<Mutex<Trust>>>,
    /// For each step of opening a connection, which takes one round trip.
    pub(crate) step_timeout: Duration,
    pub(crate) slowest_step: Duration,
}

#[derive(Clone)]
enum Security {
    Plaintext,
    Tls { config: Arc<ClientConfig>, name: ServerName<'static> },
}

impl Dialer {
    pub(crate) fn target(&self, endpoint: &Endpoint, address: Option<SocketAddr>) -> Result<Target, String> {
        let is_local = address.map_or_else(|| endpoint.is_local(), |address| address.ip().is_loopback());
        let security = match (endpoint.scheme().or(self.scheme), &self.tls) {
            (Scheme::Http, _) => Security::Plaintext,
            (Scheme::Unspecified, _) if is_local => Security::Plaintext,
            (Scheme::Unspecified, _) => {
                let name = tls::server_name(endpoint.host())
                    .map_err(|error| format!("{error}; write http:// before the address for plaintext"))?;
                Security::Tls { config: tls::system_config(), name }
            }
            (Scheme::Https, None) => return Err("this client was made without TLS".to_owned()),
            (Scheme::Https, Some(ready)) => {
                let name = match &ready.server_name {
                    Some(name) => name.clone(),
                    None => tls::server_name(endpoint.host()).map_err(|error| error.to_string())?,
                };
                Security::Tls { config: lock(&ready.current).config.clone(), name }
            }
        };
        let trust = self.tls.as_ref().map(|ready| ready.current.clone());
        Ok(Target { trust, ..Target::new(address, endpoint.clone(), security) })
    }
}

impl Target {
    fn new(address: Option<SocketAddr>, endpoint: Endpoint, security: Security) -> Self {
        Self {
            address,
            endpoint,
            security,
            trust: None,
            step_timeout: CONNECT_TIMEOUT,
            slowest_step: Duration::ZERO,
        }
    }

    /// The scheme for requests.
    pub(crate) fn scheme(&self) -> Scheme {
        if matches!(self.security, Security::Plaintext) { Scheme::Http } else { Scheme::Https }
    }

    /// Connects, and records a permanent mismatch in `handshake`.
    pub(crate) async fn dial(&mut self, handshake: HandshakeFailure) -> io::Result<Stream> {
        let meter = Meter::default();
        let mut is_distrusted = Arc::default();
        if let (Security::Tls { config, .. }, Some(trust)) = (&mut self.security, &self.trust) {
            let trust = lock(trust);
            *config = trust.config.clone();
            is_distrusted = trust.has_ended.clone();
        }
        let inner = self.open(&handshake, &meter).await?;
        Ok(Stream {
            inner,
            meter,
            is_tls: self.scheme() == Scheme::Https,
            is_distrusted,
            has_received: false,
            handshake,
        })
    }

    async fn open(&mut self, handshake: &HandshakeFailure, meter: &Meter) -> io::Result<Box<dyn Socket>> {
        let socket = self.socket().await?;
        let (config, name) = match &self.security {
            Security::Plaintext => return Ok(Box::new(meter.attach(socket))),
            Security::Tls { config, name } => (config.clone(), name.clone()),
        };
        let stream = self.step(TlsConnector::from(config).connect(name, meter.attach(socket))).await?;
        Ok(Box::new(stream.map_err(|error| handshake.record(error))?))
    }

    /// Runs one step within its timeout, and measures it.
    async fn step<T>(&mut self, step: impl Future<Output = T>) -> io::Result<T> {
        let began = Instant::now();
        let ended = timeout(self.step_timeout, step).await;
        self.slowest_step = self.slowest_step.max(began.elapsed());
        ended.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "no answer in time"))
    }

    async fn socket(&mut self) -> io::Result<TcpStream> {
        let endpoint = self.endpoint.clone();
        let socket = match self.address {
            Some(address) => self.step(TcpStream::connect(address)).await??,
            None => self.step(TcpStream::connect(endpoint.host_and_port())).await??,
        };
        socket.set_nodelay(true)?;
        Ok(socket)
    }
}

/// A connection that inspects the node's first bytes for a protocol mismatch.
pub(crate) struct Stream {
    inner: Box<dyn Socket>,
    pub(crate) meter: Meter,
    is_tls: bool,
    is_distrusted: Arc<AtomicBool>,
    has_received: bool,
    handshake: HandshakeFailure,
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Stream {
    /// Fails if the first bytes show a protocol other than HTTP/2.
    fn check_protocol(&self, bytes: &[u8]) -> io::Result<()> {
        // A TLS server answers plaintext with an alert record.
        let is_alert = !self.is_tls && bytes.starts_with(&[0x15, 0x03]);
        if is_alert {
            Err(self.handshake.set("the node speaks TLS at this port: write https://".to_owned()))
        } else if bytes.starts_with(b"HTTP/1") {
            Err(self.handshake.set("the node speaks HTTP, but not gRPC, at this port".to_owned()))
        } else {
            Ok(())
        }
    }

    /// Reads before it reports an early write error, because the node may have sent a reason before closing.
    fn written<T>(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match written {
            Poll::Ready(Err(error)) if !self.has_received => {
                let mut bytes = [0; 64];
                let read = ready!(self.as_mut().poll_read(cx, &mut ReadBuf::new(&mut bytes)));
                Poll::Ready(Err(read.err().unwrap_or(error)))
            }
            written => written,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_distrusted.load(Relaxed) {
            let why = "an authority is no longer trusted, so the node must show its certificate again";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)));
        }
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.inner).poll_read(cx, buffer));
        if self.has_received {
            return Poll::Ready(read);
        }
        self.has_received = true;
        let read = read.map_err(|error| self.handshake.record(error));
        let bytes = &buffer.filled()[before..];
        Poll::Ready(match read {
            Ok(()) if bytes.is_empty() => {
                let hint = if self.is_tls { "" } else { "; if it speaks TLS, write https://" };
                let why = format!("the node closed the connection without a word{hint}");
                Err(io::Error::new(io::ErrorKind::UnexpectedEof, why))
            }
            Ok(()) => self.check_protocol(bytes),
            Err(error) => Err(error),
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(cx, bytes);
        self.written(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(cx, slices);
        self.written(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(cx);
        self.written(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::sync::mpsc;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::cluster::network::listen;

    /// An empty SETTINGS frame of HTTP/2.
    const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";

    /// A node's reaction to the first bytes of a client.
    #[derive(Clone, Copy, PartialEq)]
    enum Node {
        /// Sends its settings to each client that connects, as HTTP/2 servers do.
        Plaintext,
        /// Speaks TLS, with a certificate of its own making.
        Tls,
        HangsUp,
        Silent,
    }

    /// Connects without a scheme. Returns the result, and the first bytes that the node got on each
    /// connection.
    async fn dial(node: Node) -> (Result<Scheme, String>, Vec<Vec<u8>>) {
        let (mut listener, address) = listen();
        let (heard, mut hears) = mpsc::unbounded_channel();
        let serving = tokio::spawn(async move {
            let made = rcgen::generate_simple_self_signed(["node.test".to_owned()]).unwrap();
            let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
            let config =
                config.unwrap().with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key);
            let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
            let mut open = Vec::new();
            loop {
                let mut socket = BufReader::new(listener.recv().await.unwrap());
                if node == Node::Plaintext {
                    socket.write_all(SETTINGS).await.unwrap();
                }
                let first = socket.fill_buf().await.unwrap().to_vec();
                heard.send(first.clone()).unwrap();
                match node {
                    Node::Tls => drop(acceptor.accept(socket).await),
                    Node::Silent => open.push(socket),
                    Node::Plaintext | Node::HangsUp => {}
                }
            }
        });
        let dialer = Dialer { keepalive: Keepalive::default(), tls: None, scheme: Scheme::Unspecified };
        let remote = dialer.target(&"node.test:7400".parse().unwrap(), None).unwrap();
        let mut target = Target { address: Some(address), ..remote };
        let opened = target.dial(HandshakeFailure::default()).await.map(|_| target.scheme());
        serving.abort();
        let mut connections = Vec::new();
        while let Some(first) = hears.recv().await {
            connections.push(first);
        }
        (opened.map_err(|error| error.to_string()), connections)
    }

    #[tokio::test(start_paused = true)]
    async fn dial_without_a_scheme_never_falls_back_to_plaintext() {
        for node in [Node::Plaintext, Node::HangsUp] {
            let (opened, heard) = dial(node).await;
            let why = opened.err().unwrap();
            assert!(node == Node::HangsUp || why.contains("write http://"), "{why}");
            assert!(heard.len() == 1 && heard[0].starts_with(&[0x16, 0x03]), "only TLS");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dial_tls_node_never_sends_plaintext() {
        let (opened, heard) = dial(Node::Tls).await;
        let why = opened.err().unwrap();
        assert!(why.contains("authority that is not trusted"), "{why}");
        assert_eq!(heard.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn dial_silent_node_times_out_once() {
        let began = Instant::now();
        let (opened, heard) = dial(Node::Silent).await;
        assert!(opened.is_err() && began.elapsed() < 2 * CONNECT_TIMEOUT);
        assert_eq!(heard.len(), 1);
    }
}
