//! TCP in memory, which the client dials in its own tests. Each test has its own network, because it has its own thread.
//!
//! No byte is ever on its way in the kernel, so a paused clock moves only when all tasks wait for a timer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{ToSocketAddrs, lookup_host};
use tokio::sync::mpsc;

const FIRST_PORT: u16 = 10_000;

const BUFFER_BYTES: usize = 1 << 20;

thread_local! {
    /// Keeps closed ports too, so that no address is given out twice.
    static PORTS: RefCell<BTreeMap<SocketAddr, mpsc::UnboundedSender<DuplexStream>>> = RefCell::default();
}

/// Receives connections. Dropping it closes the port.
pub(crate) type Listener = mpsc::UnboundedReceiver<DuplexStream>;

pub(crate) fn listen() -> (Listener, SocketAddr) {
    let port = FIRST_PORT + u16::try_from(PORTS.with_borrow(BTreeMap::len)).unwrap();
    let address = (Ipv4Addr::LOCALHOST, port).into();
    (listen_at(address), address)
}

pub(crate) fn listen_at(address: SocketAddr) -> Listener {
    let (backlog, listener) = mpsc::unbounded_channel();
    PORTS.with_borrow_mut(|ports| ports.insert(address, backlog));
    listener
}

/// Has the methods of tokio's type that the client calls.
pub(crate) struct TcpStream {
    pipe: DuplexStream,
}

impl TcpStream {
    pub(crate) async fn connect(to: impl ToSocketAddrs) -> io::Result<Self> {
        for peer in lookup_host(to).await? {
            let (pipe, far) = tokio::io::duplex(BUFFER_BYTES);
            if PORTS.with_borrow(|ports| ports.get(&peer).is_some_and(|backlog| backlog.send(far).is_ok())) {
                return Ok(Self { pipe });
            }
        }
        Err(io::ErrorKind::ConnectionRefused.into())
    }

    pub(crate) fn set_nodelay(&self, _: bool) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_read(cx, buffer)
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.pipe).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(cx)
    }
}
