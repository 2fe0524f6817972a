//! TLS at the beginning of a connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::connection_limits::Place;
use super::metrics::Reason;

/// What the next handshake is made with. Asked each time, so that a renewed certificate needs no restart.
pub type TlsSource = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// Makes a handshake when it is this connection's turn.
pub(super) async fn shake<S>(
    socket: S,
    source: &TlsSource,
    place: &Place,
    timeout: Duration,
) -> Result<TlsStream<S>, Reason>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let shaken = async {
        let _turn = place.handshake().await;
        TlsAcceptor::from(source()).accept(socket).await
    };
    let shaken: io::Result<_> =
        tokio::time::timeout(timeout, shaken).await.map_err(|_| Reason::HandshakeLate)?;
    shaken.map_err(|error| {
        tracing::debug!(%error, "a tls handshake failed");
        Reason::HandshakeFailed
    })
}

/// Whether the client has shown a certificate, which was then verified.
pub(super) fn is_certified<S>(stream: &TlsStream<S>) -> bool {
    stream.get_ref().1.peer_certificates().is_some_and(|chain| !chain.is_empty())
}
