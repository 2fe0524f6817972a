//! Connections to peers, made when they are first used, and made again when they were lost.
//!
//! With TLS a connection is up once each side has accepted the other's certificate, not before: the error that a caller
//! sees then says which one was refused, and by whom.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::AlertDescription;
use rustls::pki_types::ServerName;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{Service as _, service_fn};

use super::certificate::Certificate;
use super::tls::{PeerTls, peer_name};
use super::{
    CONNECTION_WINDOW_BYTES, CONTROL_KEEPALIVE, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
};

/// From the first packet to an established connection, handshakes included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a connection may be silent, and then how long a ping may stay unanswered.
pub(super) type Patience = (Duration, Duration);
pub(super) const CONTROL: Patience = (CONTROL_KEEPALIVE, CONTROL_KEEPALIVE);
pub(super) const BULK: Patience = (KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT);

/// What the other end has shown on the newest connection to it. Empty without TLS.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shown(Arc<Mutex<Option<Certificate>>>);

impl Shown {
    pub(crate) fn certificate(&self) -> Option<Certificate> {
        self.0.lock().clone()
    }

    fn put(&self, certificate: Certificate) {
        *self.0.lock() = Some(certificate);
    }
}

/// Who is expected at an address.
#[derive(Clone, Debug)]
pub(super) enum Expected {
    /// This node of the cluster, and nobody else.
    Node(u64),
    /// Any node of the cluster. Whoever asks compares what it says with what it has shown.
    Anyone(Shown),
}

/// How this node reaches others.
#[derive(Clone, Debug)]
pub(super) struct Dialler {
    pub(super) cluster_id: String,
    pub(super) tls: Option<PeerTls>,
}

impl Dialler {
    /// Dials when first used.
    pub(super) fn channel(&self, address: &str, expected: Expected, (silence, ping): Patience) -> Channel {
        // A text that is no URI becomes one that cannot be reached, so that the error shows where it is used.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .unwrap_or_else(|_| Endpoint::from_static("http://malformed-peer-address.invalid"));
        let endpoint = endpoint
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(silence)
            .keep_alive_timeout(ping)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let Some(tls) = self.tls.clone() else { return plain(&endpoint) };
        let cluster_id = self.cluster_id.clone();
        endpoint.connect_with_connector_lazy(service_fn(move |uri: Uri| {
            let (tls, expected, cluster_id) = (tls.clone(), expected.clone(), cluster_id.clone());
            async move { secure(uri, &tls, &expected, &cluster_id).await.map(TokioIo::new) }
        }))
    }
}

#[cfg(not(feature = "simulation"))]
fn plain(endpoint: &Endpoint) -> Channel {
    endpoint.connect_lazy()
}

#[cfg(feature = "simulation")]
fn plain(endpoint: &Endpoint) -> Channel {
    endpoint.connect_with_connector_lazy(service_fn(async |uri: Uri| {
        let address = (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or_default());
        crate::platform::TcpStream::connect(address).await.map(TokioIo::new)
    }))
}

/// Why there is no connection, in words that name the other end.
#[derive(Debug, thiserror::Error)]
enum Unconnected {
    #[error(transparent)]
    Unreached(Box<dyn std::error::Error + Send + Sync>),
    #[error("no TLS with {0}: {1}")]
    Untrusted(String, Reason),
}

async fn secure(
    uri: Uri,
    tls: &PeerTls,
    expected: &Expected,
    cluster_id: &str,
) -> Result<TlsStream<TcpStream>, Unconnected> {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let address = uri.authority().map(ToString::to_string).unwrap_or_default();
    let stream =
        connector.call(uri).await.map_err(|error| Unconnected::Unreached(error.into()))?.into_inner();

    let sides = tls.sides();
    let (config, name) = match expected {
        Expected::Node(node_id) => (sides.dial.clone(), peer_name(cluster_id, *node_id)),
        // Sent along, and not compared with anything.
        Expected::Anyone(_) => (sides.meet.clone(), format!("{cluster_id}.meridian")),
    };
    let who = match expected {
        Expected::Node(_) => format!("{name} at {address}"),
        Expected::Anyone(_) => address,
    };
    let untrusted = |error: io::Error| Unconnected::Untrusted(who.clone(), Reason(error));
    let server_name = ServerName::try_from(name).map_err(|error| untrusted(io::Error::other(error)))?;
    let mut stream = TlsConnector::from(config).connect(server_name, stream).await.map_err(untrusted)?;
    // It looks at our certificate last, and says nothing if all is well. Its settings are the first thing it sends then.
    if stream.fill_buf().await.map_err(untrusted)?.is_empty() {
        return Err(untrusted(io::ErrorKind::UnexpectedEof.into()));
    }
    if let Expected::Anyone(shown) = expected {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let own = chain.first().ok_or_else(|| untrusted(io::Error::other("it shows no certificate")))?;
        shown.put(Certificate::new(own));
    }
    Ok(stream)
}

/// What a handshake failed of, and what that means where it is not plain.
#[derive(Debug)]
struct Reason(io::Error);

impl fmt::Display for Reason {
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
