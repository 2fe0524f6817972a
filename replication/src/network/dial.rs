//! Lazy, reconnecting channels to peers.
//!
//! A TLS connection counts as established only after both sides have accepted the other's certificate, so
//! that errors can say which side refused.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use meridian_link::{HYPER_PING_TIMEOUT, Link, Meter, Metered, Pings};
use parking_lot::Mutex;
use rustls::AlertDescription;
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{Service as _, service_fn};

use super::certificate::{Certificate, cannot_vote};
use super::connection::Connection;
use super::route::{NameError, Route, Routes};
use super::tls::{PeerTls, Trust, peer_name};
use super::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};

/// For TCP's handshake alone. It does not grow, because the kernel repeats a lost first packet ever more seldom, and a
/// healed link would wait for that.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The peer's certificate on the newest connection. Empty without TLS.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertificateSlot(Arc<Mutex<Option<Certificate>>>);

impl CertificateSlot {
    pub(crate) fn certificate(&self) -> Option<Certificate> {
        self.0.lock().clone()
    }

    fn put(&self, certificate: Certificate) {
        *self.0.lock() = Some(certificate);
    }
}

#[derive(Clone, Debug)]
pub(super) enum Expected {
    Node(u64),
    /// Any node of the cluster. The caller must compare the claimed id with the certificate.
    AnyNode(CertificateSlot),
}

#[derive(Clone, Debug)]
pub(super) struct Dialler {
    pub(super) cluster_id: String,
    pub(super) tls: Option<PeerTls>,
    /// The nodes that must show the certificate of a voter.
    pub(super) voters: Arc<Mutex<BTreeSet<u64>>>,
    pub(super) routes: Routes,
    /// A ping gets at least this time, so that no connection ends in a pause that Raft's timers allow.
    pub(super) lease: Duration,
}

impl Dialler {
    /// Dials when first used.
    pub(super) fn channel(&self, address: &str, expected: Expected, pings: Pings) -> Channel {
        let pings = Pings { timeout: pings.timeout.max(self.lease), ..pings };
        // A malformed address becomes an unreachable one, so that the error surfaces in calls.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .unwrap_or_else(|_| Endpoint::from_static("http://malformed-peer-address.invalid"));
        let endpoint = endpoint
            .http2_keep_alive_interval(pings.interval)
            .keep_alive_timeout(HYPER_PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let route = self.routes.to(address);
        let Some(tls) = self.tls.clone() else { return plain(endpoint, route, pings) };
        let dialler = self.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |_| {
            let (tls, expected, dialler, way) =
                (tls.clone(), expected.clone(), dialler.clone(), route.clone());
            apart(route.clone(), async move {
                let meter = Meter::default();
                let stream = meter.attach(connect(&way).await?);
                let secured = way.handshake(secure(stream, &way.address, &tls, &expected, &dialler)).await;
                let (stream, trust) = secured
                    .map_err(|error| ConnectError::Untrusted(way.address.clone(), HandshakeError(error)))??;
                Ok(Connection::new(Link::client(stream, meter, pings), Some(trust)))
            })
        }))
    }
}

#[cfg(not(feature = "simulation"))]
fn plain(endpoint: Endpoint, route: Arc<Route>, pings: Pings) -> Channel {
    endpoint.connect_with_connector_lazy(service_fn(move |_| {
        let way = route.clone();
        apart(route.clone(), async move { Ok(plain_link(connect(&way).await?, pings)) })
    }))
}

#[cfg(feature = "simulation")]
fn plain(endpoint: Endpoint, _: Arc<Route>, pings: Pings) -> Channel {
    endpoint.connect_timeout(CONNECT_TIMEOUT).connect_with_connector_lazy(service_fn(
        move |uri: Uri| async move {
            let address = (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or_default());
            crate::platform::TcpStream::connect(address)
                .await
                .map(|socket| TokioIo::new(plain_link(socket, pings)))
        },
    ))
}

fn plain_link<S>(socket: S, pings: Pings) -> Link<Metered<S>> {
    let meter = Meter::default();
    Link::client(meter.attach(socket), meter, pings)
}

#[derive(Debug, thiserror::Error)]
enum ConnectError {
    #[error(transparent)]
    Name(#[from] NameError),
    #[error(transparent)]
    Unreached(Box<dyn std::error::Error + Send + Sync>),
    #[error("no TLS with {0}: {1}")]
    Untrusted(String, HandshakeError),
}

/// Connects in a task of its own. A channel drives a connection only while a call waits, and most calls give up sooner
/// than a far peer is connected.
async fn apart<S: Send + 'static>(
    route: Arc<Route>,
    connecting: impl Future<Output = Result<S, ConnectError>> + Send + 'static,
) -> Result<TokioIo<S>, ConnectError> {
    let task = tokio::spawn(async move {
        let connected = connecting.await;
        route.note(connected.as_ref().err().map(with_cause));
        connected
    });
    task.await.map_err(|error| ConnectError::Unreached(error.into()))?.map(TokioIo::new)
}

fn with_cause(error: &ConnectError) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

/// Leaves the choice among the addresses to hyper, which tries IPv4 and IPv6 side by side.
async fn connect(route: &Arc<Route>) -> Result<TcpStream, ConnectError> {
    let addresses: Vec<SocketAddr> = route.addresses().await?;
    let known = service_fn(move |_| std::future::ready(Ok::<_, io::Error>(addresses.clone().into_iter())));
    let mut connector = HttpConnector::new_with_resolver(known);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    // Without a port in the URI, hyper keeps the port of each address.
    let connected = connector.call(Uri::from_static("http://peer")).await;
    Ok(connected.map_err(|error| ConnectError::Unreached(error.into()))?.into_inner())
}

async fn secure(
    stream: Metered<TcpStream>,
    address: &str,
    tls: &PeerTls,
    expected: &Expected,
    Dialler { cluster_id, voters, .. }: &Dialler,
) -> Result<(TlsStream<Metered<TcpStream>>, Trust), ConnectError> {
    let configs = tls.configs();
    let (config, name) = match expected {
        Expected::Node(node_id) => (configs.dial.clone(), peer_name(cluster_id, *node_id)),
        // Sent as SNI, but not verified.
        Expected::AnyNode(_) => (configs.identify.clone(), format!("{cluster_id}.meridian")),
    };
    let who = match expected {
        Expected::Node(_) => format!("{name} at {address}"),
        Expected::AnyNode(_) => address.to_owned(),
    };
    let untrusted = |error: io::Error| ConnectError::Untrusted(who.clone(), HandshakeError(error));
    let server_name = ServerName::try_from(name).map_err(|error| untrusted(io::Error::other(error)))?;
    let mut stream = TlsConnector::from(config).connect(server_name, stream).await.map_err(untrusted)?;
    // The server verifies our certificate last. Its HTTP/2 settings are the first sign that it accepted.
    if stream.fill_buf().await.map_err(untrusted)?.is_empty() {
        return Err(untrusted(io::ErrorKind::UnexpectedEof.into()));
    }
    let trust = tls.trust(configs, stream.get_ref().1.peer_certificates());
    let trust = trust.ok_or_else(|| untrusted(io::Error::other("it shows no certificate")))?;
    match expected {
        Expected::AnyNode(shown) => shown.put(trust.certificate.clone()),
        Expected::Node(node_id) if !trust.certificate.may_vote && voters.lock().contains(node_id) => {
            return Err(untrusted(io::Error::other(cannot_vote(*node_id))));
        }
        Expected::Node(_) => {}
    }
    Ok((stream, trust))
}

/// Explains a failed handshake to an operator.
#[derive(Debug)]
struct HandshakeError(io::Error);

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = self.0.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
        match error {
            Some(rustls::Error::AlertReceived(alert)) if is_about_certificates(*alert) => {
                write!(f, "it refuses this node's certificate ({alert:?}): look at its log")
            }
            Some(rustls::Error::InvalidMessage(_)) => {
                f.write_str("it speaks no TLS there: [peer_tls] must be set on every node or on none")
            }
            Some(error) => error.fmt(f),
            None if self.0.kind() == io::ErrorKind::UnexpectedEof => f.write_str("it closed the connection"),
            None => self.0.fmt(f),
        }
    }
}

fn is_about_certificates(alert: AlertDescription) -> bool {
    use AlertDescription as Is;
    matches!(
        alert,
        Is::BadCertificate
            | Is::CertificateExpired
            | Is::CertificateRequired
            | Is::CertificateRevoked
            | Is::CertificateUnknown
            | Is::DecryptError
            | Is::UnknownCA
            | Is::UnsupportedCertificate
    )
}
