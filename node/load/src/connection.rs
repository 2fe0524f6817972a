//! One HTTP/2 connection, with or without TLS.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::Error;

pub(crate) type Sender = SendRequest<Bytes>;

#[derive(Clone, Debug)]
pub struct Target {
    pub address: SocketAddr,
    /// The source address. On loopback, a node sees each `127.x.y.z` as a separate peer.
    pub from: Option<Ipv4Addr>,
    pub tls: Option<Tls>,
}

#[derive(Clone, Debug)]
pub struct Tls {
    /// Must offer only `h2` by ALPN.
    pub config: Arc<rustls::ClientConfig>,
    pub name: ServerName<'static>,
}

impl From<SocketAddr> for Target {
    fn from(address: SocketAddr) -> Self {
        Self { address, from: None, tls: None }
    }
}

/// HTTP/2 receive windows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows {
    stream_bytes: u32,
    connection_bytes: u32,
}

impl Windows {
    /// Holds thousands of responses of a few kilobytes.
    pub(crate) const LARGE: Self = Self { stream_bytes: 1 << 20, connection_bytes: 16 << 20 };
    /// Keeps unread data in the node, where its byte budget counts it, and out of the kernel.
    pub(crate) const SMALL: Self = Self { stream_bytes: 256 << 10, connection_bytes: 512 << 10 };
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Applies until the server announces its own limit.
const INITIAL_MAX_STREAMS: usize = 100;

/// A task drives the connection until the last sender is dropped and its calls have ended.
pub(crate) async fn open(target: &Target, windows: Windows) -> Result<Sender, Error> {
    let address = target.address;
    let failed = |source| Error::Connect { address, source };
    let connecting = timeout(CONNECT_TIMEOUT, connect(target));
    let socket = connecting.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(failed)?;
    let Some(Tls { config, name }) = &target.tls else { return handshake(socket, address, windows).await };
    let tls = TlsConnector::from(config.clone()).connect(name.clone(), socket);
    let tls = timeout(CONNECT_TIMEOUT, tls).await;
    let socket = tls.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(failed)?;
    handshake(socket, address, windows).await
}

async fn connect(target: &Target) -> io::Result<TcpStream> {
    let socket = if target.address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(from) = target.from {
        socket.bind((IpAddr::from(from), 0).into())?;
    }
    let socket = socket.connect(target.address).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

async fn handshake(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    address: SocketAddr,
    windows: Windows,
) -> Result<SendRequest<Bytes>, Error> {
    let (sender, connection) = Builder::new()
        .initial_window_size(windows.stream_bytes)
        .initial_connection_window_size(windows.connection_bytes)
        .initial_max_send_streams(INITIAL_MAX_STREAMS)
        .enable_push(false)
        .handshake(socket)
        .await
        .map_err(|source| Error::Handshake { address, source })?;
    // The calls on the connection report its error.
    tokio::spawn(async move { drop(connection.await) });
    Ok(sender)
}
