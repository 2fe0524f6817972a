//! A connection between peers, which fails once this node no longer trusts the other end.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::certificate::Certificate;
use super::tls::Trust;

pub(crate) struct Connection {
    stream: Pin<Box<dyn Socket>>,
    /// `None` without TLS, as is `trust_ended`.
    pub(super) certificate: Option<Certificate>,
    trust_ended: Option<MaybeDone<BoxFuture<'static, ()>>>,
}

pub(super) trait Socket: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Socket for T {}

impl Connection {
    pub(super) fn new(stream: impl Socket + 'static, trust: Option<Trust>) -> Self {
        let (certificate, trust_ended) = trust.map(|it| (it.certificate, maybe_done(it.ended))).unzip();
        Self { stream: Box::pin(stream), certificate, trust_ended }
    }

    fn trusted(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut (dyn Socket + 'static)>> {
        if self.trust_ended.as_mut().is_some_and(|ended| ended.poll_unpin(context).is_ready()) {
            let problem = "this node no longer trusts the authority of the peer's certificate";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, problem));
        }
        Ok(self.stream.as_mut())
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().trusted(context)?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().trusted(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().trusted(context)?.poll_write_vectored(context, slices)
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
