//! What goes over one connection, whatever is spoken on it: what the other end does not take, and what it says without
//! asking for anything.
//!
//! **Backlog.** A client that does not read fills the kernel's buffer and then ours, however many answers it asked for.
//! The rule is the one for answers: from the moment that something does not fit, what goes out may take as long as it
//! takes at the floor rate, and the grace longer.
//!
//! **Chatter.** HTTP/2 lets a client send frames for ever that no limit on requests ever sees: pings, settings, resets,
//! empty data. So what comes in is added up, and forgotten when a request or a part of a body has come with it; it
//! shrinks with time, and with what is answered, which the client has to confirm. Past [`CHATTER_BYTES`] it is enough.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use meridian_ratelimit::min_throughput::MinThroughput;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Duration, Instant};

/// What may come in at once without asking for anything: some sixty thousand pings, or all that may be under way of a
/// body, four times.
const CHATTER_BYTES: u64 = 1 << 20;

/// By so much it shrinks each second. Clients that ping once a second send a thousandth of it.
const CHATTER_BYTES_PER_S: u64 = 16 << 10;

/// By so much it shrinks for each part of an answer. However small that is, a client may confirm it with two windows
/// and time it with a ping, each in a TLS record of its own: thousands of streams on one connection that are stamped
/// each second are no attack.
const CHATTER_BYTES_PER_ANSWER: u64 = 128;

/// By one byte it shrinks for so many that go out. Clients confirm 16 KiB with 26 bytes.
const SENT_PER_CHATTER_BYTE: u64 = 64;

/// A socket that is watched.
#[derive(Debug)]
pub(super) struct Watched<S> {
    socket: S,
    wire: Wire,
}

/// What is known of one connection. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Wire {
    state: Arc<Mutex<State>>,
    /// Told when something begins to wait.
    backlogged: Arc<Notify>,
}

#[derive(Debug)]
struct State {
    /// Since when something has been waiting to go out, and how much went out meanwhile.
    backlog: Option<(Instant, u64)>,
    /// As of `chatter_at`.
    chatter: u64,
    chatter_at: Instant,
    /// Sent since `chatter` was last made smaller for it.
    sent: u64,
    has_had_enough: bool,
}

impl<S> Watched<S> {
    pub(super) fn new(socket: S) -> (Self, Wire) {
        let state =
            State { backlog: None, chatter: 0, chatter_at: Instant::now(), sent: 0, has_had_enough: false };
        let wire = Wire { state: Arc::new(Mutex::new(state)), backlogged: Arc::default() };
        (Self { socket, wire: wire.clone() }, wire)
    }
}

impl Wire {
    /// A request has come.
    pub(super) fn asked(&self) {
        self.state().chatter = 0;
    }

    /// A part of an answer is about to go out.
    pub(super) fn answered(&self) {
        let mut state = self.state();
        state.chatter = state.chatter.saturating_sub(CHATTER_BYTES_PER_ANSWER);
    }

    /// A part of a request's body has come.
    pub(super) fn uploaded(&self, bytes: usize) {
        let mut state = self.state();
        state.chatter = state.chatter.saturating_sub(bytes as u64);
    }

    /// Whether the other end has said too much that asked for nothing. It is not listened to any more.
    pub(super) fn has_had_enough(&self) -> bool {
        self.state().has_had_enough
    }

    /// Ends when the other end has fallen too far behind in reading. It is found within half a grace after that.
    pub(super) async fn overdue(&self, floor: &MinThroughput) {
        loop {
            // Nothing is timed while nothing waits: most connections are idle most of the time.
            if self.state().backlog.is_none() {
                self.backlogged.notified().await;
            }
            tokio::time::sleep(floor.grace / 2).await;
            if self.is_overdue(floor) {
                return;
            }
        }
    }

    fn is_overdue(&self, floor: &MinThroughput) -> bool {
        let Some((since, bytes)) = self.state().backlog else { return false };
        let allowed = Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / floor.bytes_per_s.max(1));
        since.elapsed() > floor.grace + allowed
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Whether that was too much.
    fn received(&mut self, bytes: usize) -> bool {
        let now = Instant::now();
        let passed_ms = now.saturating_duration_since(self.chatter_at).as_millis() as u64;
        let forgotten = passed_ms.saturating_mul(CHATTER_BYTES_PER_S) / 1_000;
        if forgotten > 0 {
            self.chatter_at = now;
        }
        let answered = self.sent / SENT_PER_CHATTER_BYTE;
        self.sent %= SENT_PER_CHATTER_BYTE;
        self.chatter = self.chatter.saturating_sub(forgotten.saturating_add(answered)) + bytes as u64;
        self.has_had_enough |= self.chatter > CHATTER_BYTES;
        self.has_had_enough
    }

    fn sent(&mut self, bytes: usize) {
        self.sent += bytes as u64;
        if let Some((_, out)) = &mut self.backlog {
            *out += bytes as u64;
        }
    }

    /// Whether that is news.
    fn does_not_fit(&mut self) -> bool {
        let is_news = self.backlog.is_none();
        self.backlog.get_or_insert_with(|| (Instant::now(), 0));
        is_news
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(context, buffer))?;
        if self.wire.state().received(buffer.filled().len() - before) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S> Watched<S> {
    fn written(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        match &written {
            Poll::Ready(Ok(bytes)) => self.wire.state().sent(*bytes),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => {
                if self.wire.state().does_not_fit() {
                    self.wire.backlogged.notify_one();
                }
            }
        }
        written
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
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
        let written = Pin::new(&mut self.socket).poll_write_vectored(context, slices);
        self.written(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    /// Whoever flushes has written all it had.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.socket).poll_flush(context));
        self.wire.state().backlog = None;
        Poll::Ready(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const FLOOR: MinThroughput = MinThroughput { bytes_per_s: 1_000, grace: Duration::from_secs(5) };

    #[tokio::test(start_paused = true)]
    async fn a_reader_is_overdue_only_while_something_waits_for_it() {
        let (near, mut far) = tokio::io::duplex(1_000);
        let (mut near, wire) = Watched::new(near);
        near.write_all(&[0; 1_000]).await.unwrap();
        tokio::time::advance(Duration::from_secs(3_600)).await;
        assert!(!wire.is_overdue(&FLOOR), "all of it fitted");

        assert!(near.write(&[0; 1]).now_or_never().is_none());
        tokio::time::advance(Duration::from_secs(5)).await;
        assert!(!wire.is_overdue(&FLOOR));
        // It reads on, and that gives it time.
        far.read_exact(&mut [0; 1_000]).await.unwrap();
        near.write_all(&[0; 1_000]).await.unwrap();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!wire.is_overdue(&FLOOR));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(wire.is_overdue(&FLOOR));
        near.flush().await.unwrap();
        assert!(!wire.is_overdue(&FLOOR), "nothing is left to write");
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_stands_still_is_found() {
        let (near, _far) = tokio::io::duplex(1_000);
        let (mut near, wire) = Watched::new(near);
        let watch = wire.clone();
        let overdue = tokio::spawn(async move { watch.overdue(&FLOOR).await });
        near.write_all(&[0; 1_000]).await.unwrap();
        tokio::time::sleep(Duration::from_secs(3_600)).await;
        assert!(!overdue.is_finished());
        let began = Instant::now();
        assert!(near.write(&[0; 1]).now_or_never().is_none());
        overdue.await.unwrap();
        assert!((5..=8).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    }

    /// Something that happens on a connection.
    #[derive(Clone)]
    enum Step {
        Received(u64),
        Sent(u64),
        Asked,
        Answered(u64),
        Uploaded(u64),
        Waited(u64),
    }

    #[tokio::test(start_paused = true)]
    async fn what_asks_for_nothing_is_heard_for_a_while() {
        use Step::{Answered, Asked, Received, Sent, Uploaded, Waited};
        const HALF: u64 = CHATTER_BYTES / 2;
        for (steps, expected) in [
            (vec![Received(CHATTER_BYTES)], false),
            (vec![Received(CHATTER_BYTES), Received(1)], true),
            (vec![Received(CHATTER_BYTES), Asked, Received(CHATTER_BYTES)], false),
            (vec![Received(HALF), Uploaded(HALF), Received(HALF), Received(HALF)], false),
            // A proxy whose five thousand streams hear a few words each second, and which times and confirms each.
            (
                [Received(5_000 * 100), Answered(5_000), Waited(1)].into_iter().cycle().take(300).collect(),
                false,
            ),
            (
                [Received(5_000 * 200), Answered(5_000), Waited(1)].into_iter().cycle().take(300).collect(),
                true,
            ),
            // One byte of a body in each frame of ten.
            (vec![Received(HALF), Uploaded(HALF / 10), Received(HALF), Received(HALF)], true),
            (vec![Received(CHATTER_BYTES), Waited(32), Received(HALF)], false),
            (vec![Received(CHATTER_BYTES), Waited(31), Received(HALF)], true),
            // Time that passed in silence is no credit.
            (vec![Waited(3_600), Received(CHATTER_BYTES), Received(1)], true),
            // A client that takes four gigabytes confirms them.
            (vec![Received(HALF), Sent(4 << 30), Received(CHATTER_BYTES)], false),
            // Pings are answered byte for byte.
            (vec![Received(HALF), Sent(HALF), Received(HALF), Sent(HALF), Received(HALF)], true),
        ] {
            let (_, wire) = Watched::new(tokio::io::empty());
            for step in &steps {
                match step {
                    Received(bytes) => drop(wire.state().received(*bytes as usize)),
                    Sent(bytes) => wire.state().sent(*bytes as usize),
                    Asked => wire.asked(),
                    Answered(parts) => (0..*parts).for_each(|_| wire.answered()),
                    Uploaded(bytes) => wire.uploaded(*bytes as usize),
                    Waited(seconds) => tokio::time::advance(Duration::from_secs(*seconds)).await,
                }
            }
            assert_eq!(wire.has_had_enough(), expected);
        }
    }
}
