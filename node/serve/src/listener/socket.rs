//! Wrappers around the socket of a connection: an abuse guard and write coalescing.
//!
//! **Backlog.** A client that does not read fills the kernel's buffer and then the node's. From the first
//! blocked write, the client must read at the minimum throughput, plus a grace period.
//!
//! **Control frames.** No request limit sees HTTP/2 pings, settings, resets or empty data frames. The guard
//! therefore counts received bytes up to [`MAX_CONTROL_BYTES`]. A request resets the count. Body bytes, time
//! and sent data, which the client has to acknowledge, reduce it.

use std::io::{self, IoSlice};
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use meridian_ratelimit::min_throughput::MinThroughput;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::proxy_protocol;

/// About 60,000 pings, or four receive windows.
const MAX_CONTROL_BYTES: u64 = 1 << 20;

/// Above this count, each read is followed by a pause. HTTP/2 hands over requests only when it cannot read, so
/// the headers of thousands of streams that a proxy opens at once would otherwise count as a flood.
const PAUSE_BYTES: u64 = MAX_CONTROL_BYTES / 4;

/// Decay per second. A client that pings once a second uses a thousandth of it.
const CONTROL_BYTES_PER_S: u64 = 16 << 10;

/// Credit per response frame: two window updates and a ping, each in its own TLS record. Without it,
/// thousands of streams with heartbeats on one connection would look like an attack.
const CONTROL_BYTES_PER_FRAME: u64 = 128;

/// Sent bytes per byte of credit. Clients acknowledge 16 KiB with 26 bytes.
const SENT_PER_CONTROL_BYTE: u64 = 64;

/// The headers of an HTTP/1 response, and a body such as "no updates".
const MAX_JOINED_BYTES: usize = 1 << 10;

/// Reports the traffic of a socket to its [`SocketGuard`].
#[derive(Debug)]
pub(super) struct GuardedSocket<S> {
    socket: S,
    guard: SocketGuard,
    is_first_read: bool,
    must_pause: bool,
    /// Mirrors [`Traffic::backlog`], so that an ordinary write and its flush take no lock.
    has_backlog: bool,
    /// Sent bytes that are not yet credited.
    sent_bytes: u64,
}

/// Detects a stalled reader and a flood of control frames. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct SocketGuard {
    traffic: Arc<Mutex<Traffic>>,
    /// Notified when a backlog starts.
    backlogged: Arc<Notify>,
}

#[derive(Debug)]
struct Traffic {
    /// Start of the backlog, and bytes sent since.
    backlog: Option<(Instant, u64)>,
    /// Unexplained received bytes as of `control_at`.
    control_bytes: u64,
    control_at: Instant,
    is_flooded: bool,
    has_seen_proxy_header: bool,
}

impl<S> GuardedSocket<S> {
    pub(super) fn new(socket: S) -> (Self, SocketGuard) {
        let traffic = Traffic {
            backlog: None,
            control_bytes: 0,
            control_at: Instant::now(),
            is_flooded: false,
            has_seen_proxy_header: false,
        };
        let guard = SocketGuard { traffic: Arc::new(Mutex::new(traffic)), backlogged: Arc::default() };
        let socket = Self {
            socket,
            guard: guard.clone(),
            is_first_read: true,
            must_pause: false,
            has_backlog: false,
            sent_bytes: 0,
        };
        (socket, guard)
    }
}

impl SocketGuard {
    pub(super) fn on_request(&self) {
        self.traffic.lock().control_bytes = 0;
    }

    pub(super) fn on_response_frame(&self) {
        let mut traffic = self.traffic.lock();
        traffic.control_bytes = traffic.control_bytes.saturating_sub(CONTROL_BYTES_PER_FRAME);
    }

    pub(super) fn on_body_frame(&self, bytes: usize) {
        let mut traffic = self.traffic.lock();
        traffic.control_bytes = traffic.control_bytes.saturating_sub(bytes as u64);
    }

    /// Whether the client exceeded [`MAX_CONTROL_BYTES`]. Reads fail from then on.
    pub(super) fn is_flooded(&self) -> bool {
        self.traffic.lock().is_flooded
    }

    /// Whether the client began with a PROXY header. That read fails.
    pub(super) fn has_seen_proxy_header(&self) -> bool {
        self.traffic.lock().has_seen_proxy_header
    }

    /// Resolves at most half a grace period after the reader became too slow.
    pub(super) async fn overdue(&self, floor: &MinThroughput) {
        loop {
            // Runs no timer without a backlog, because most connections are idle.
            if self.traffic.lock().backlog.is_none() {
                self.backlogged.notified().await;
            }
            tokio::time::sleep(floor.grace / 2).await;
            if self.is_overdue(floor) {
                return;
            }
        }
    }

    fn is_overdue(&self, floor: &MinThroughput) -> bool {
        let Some((since, bytes)) = self.traffic.lock().backlog else { return false };
        let allowed = floor.allowed(bytes as usize);
        since.elapsed() > floor.grace + allowed
    }
}

impl Traffic {
    /// Takes the credit out of `sent_bytes`. Returns whether the connection is flooded.
    fn received(&mut self, bytes: usize, sent_bytes: &mut u64) -> bool {
        // Spares an ordinary request the clock.
        let is_small = self.control_bytes + (bytes as u64) < CONTROL_BYTES_PER_S;
        let forgotten = if is_small { 0 } else { self.decay() };
        let answered = *sent_bytes / SENT_PER_CONTROL_BYTE;
        *sent_bytes %= SENT_PER_CONTROL_BYTE;
        self.control_bytes =
            self.control_bytes.saturating_sub(forgotten.saturating_add(answered)) + bytes as u64;
        self.is_flooded |= self.control_bytes > MAX_CONTROL_BYTES;
        self.is_flooded
    }

    /// The bytes that time has excused since the last call.
    fn decay(&mut self) -> u64 {
        let now = Instant::now();
        let passed_ms = now.saturating_duration_since(self.control_at).as_millis() as u64;
        if passed_ms > 0 {
            self.control_at = now;
        }
        passed_ms.saturating_mul(CONTROL_BYTES_PER_S) / 1_000
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GuardedSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, guard, is_first_read, must_pause, sent_bytes, .. } = &mut *self;
        if mem::take(must_pause) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(socket).poll_read(context, buffer))?;
        let read = &buffer.filled()[before..];
        let mut traffic = guard.traffic.lock();
        traffic.has_seen_proxy_header |= mem::take(is_first_read) && proxy_protocol::is_header(read);
        if traffic.received(read.len(), sent_bytes) || traffic.has_seen_proxy_header {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        *must_pause = traffic.control_bytes > PAUSE_BYTES;
        Poll::Ready(Ok(()))
    }
}

impl<S> GuardedSocket<S> {
    fn written(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match &written {
            Poll::Ready(Ok(bytes)) => {
                self.sent_bytes += *bytes as u64;
                if self.has_backlog
                    && let Some((_, sent_bytes)) = &mut self.guard.traffic.lock().backlog
                {
                    *sent_bytes += *bytes as u64;
                }
            }
            Poll::Ready(Err(_)) => {}
            Poll::Pending => {
                if !mem::replace(&mut self.has_backlog, true) {
                    self.guard.traffic.lock().backlog = Some((Instant::now(), 0));
                    self.guard.backlogged.notify_one();
                }
            }
        }
        written
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GuardedSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(context, bytes);
        self.written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = Pin::new(&mut self.socket);
        // `send` skips the file layer that `writev` passes, which costs more than copying a short response.
        let written = match slices {
            [only] => socket.poll_write(context, only),
            [head, body] if head.len() + body.len() <= MAX_JOINED_BYTES => {
                let mut buffer = [0; MAX_JOINED_BYTES];
                let joined = &mut buffer[..head.len() + body.len()];
                joined[..head.len()].copy_from_slice(head);
                joined[head.len()..].copy_from_slice(body);
                socket.poll_write(context, joined)
            }
            _ => socket.poll_write_vectored(context, slices),
        };
        self.written(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    /// A flush means that the writer has no backlog.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.socket).poll_flush(context));
        if mem::take(&mut self.has_backlog) {
            self.guard.traffic.lock().backlog = None;
        }
        Poll::Ready(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

/// Four HTTP/2 frames of the default size. A larger write bypasses the buffer.
const MAX_BUFFER_BYTES: usize = 4 * ((16 << 10) + FRAME_HEAD_BYTES);

const FRAME_HEAD_BYTES: usize = 9;

/// glibc copies more than this with `rep movsb`. On AMD's processors that is ten times slower if the target lies a few
/// bytes behind the source within a page, and the head of each frame puts it there.
const MAX_COPY_BYTES: usize = 2 << 10;

/// Buffers the writes of one turn of the connection task and sends them in one system call, because a system
/// call costs more than the node's own work on a response.
///
/// HTTP/1 bypasses the buffer, because hyper writes such a response in one call and without a copy.
///
/// hyper and the connection task each hold a handle. The lock is never contended.
#[derive(Debug)]
pub(super) struct CoalescingWriter<T>(Arc<Mutex<WriteBuffer<T>>>);

#[derive(Debug)]
struct WriteBuffer<T> {
    stream: T,
    /// Freed after each send, so that idle connections hold no buffer.
    buffer: Vec<u8>,
    /// Size of the last send and capacity of the next buffer, because growing a buffer copies it.
    last_bytes: usize,
    sent: usize,
    /// Stays set after the buffer is empty, because TLS keeps what a full socket has not taken until it is flushed again.
    needs_flush: bool,
    /// Known from the first write.
    is_http1: Option<bool>,
}

impl<T> Clone for CoalescingWriter<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: AsyncWrite + Unpin> CoalescingWriter<T> {
    pub(super) fn new(stream: T) -> Self {
        let inner = WriteBuffer {
            stream,
            buffer: Vec::new(),
            last_bytes: 0,
            sent: 0,
            needs_flush: false,
            is_http1: None,
        };
        Self(Arc::new(Mutex::new(inner)))
    }

    pub(super) fn end_turn(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        if inner.needs_flush { inner.poll_send(context) } else { Poll::Ready(Ok(())) }
    }
}

impl<T: AsyncWrite + Unpin> WriteBuffer<T> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.buffer.len() {
            let rest = &self.buffer[self.sent..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.sent += bytes,
            }
        }
        if !self.buffer.is_empty() {
            self.last_bytes = self.buffer.len();
            (self.buffer, self.sent) = (Vec::new(), 0);
        }
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.needs_flush = false;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for CoalescingWriter<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        Pin::new(&mut inner.stream).poll_read(context, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.0.lock();
        let is_status_line = || slices.first().is_some_and(|slice| slice.starts_with(b"HTTP/1."));
        if *inner.is_http1.get_or_insert_with(is_status_line) {
            return Pin::new(&mut inner.stream).poll_write_vectored(context, slices);
        }
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        if inner.buffer.len() + bytes > MAX_BUFFER_BYTES {
            ready!(inner.poll_send(context))?;
        }
        inner.needs_flush = true;
        if bytes > MAX_BUFFER_BYTES {
            return Pin::new(&mut inner.stream).poll_write_vectored(context, slices);
        }
        if inner.buffer.is_empty() {
            inner.buffer = Vec::with_capacity(inner.last_bytes.max(bytes));
        }
        for piece in slices.iter().flat_map(|slice| slice.chunks(MAX_COPY_BYTES)) {
            inner.buffer.extend_from_slice(piece);
        }
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// HTTP/2's flushes wait for [`CoalescingWriter::end_turn`].
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        match inner.is_http1 {
            Some(true) => Pin::new(&mut inner.stream).poll_flush(context),
            Some(false) | None => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.0.lock();
        ready!(inner.poll_send(context))?;
        Pin::new(&mut inner.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
