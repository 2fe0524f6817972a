//! The stream below hyper. It passes all of hyper's bytes unchanged, adds the receipts, and removes their answers.

use std::io::{self, IoSlice};
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::frames::{Frames, PING_BYTES, Ping, RECEIPT, RECEIPT_FRAME};
use crate::liveness::{Arrival, Liveness, Pings};
use crate::{Meter, Transfers};

/// A client gives its ping 550 ms by default, of which a round trip takes a part.
const SERVER_RECEIPT_INTERVAL: Duration = Duration::from_millis(100);

/// Holds the receipts of 90 s. With a full inbox, a blocked writer hears nothing more.
const MAX_INBOX_BYTES: usize = 16 << 10;

/// Fails with [`io::ErrorKind::TimedOut`] once the other end is silent. One task must both read and write it, as hyper does.
#[derive(Debug)]
pub struct Link<S> {
    stream: S,
    meter: Meter,
    metered_bytes: u64,
    /// Known from the first write. HTTP/1 passes untouched.
    is_http1: Option<bool>,
    incoming: Frames,
    outgoing: Frames,
    liveness: Liveness,
    alarm: Option<Pin<Box<Sleep>>>,
    /// What has been read, and hyper has not got yet.
    inbox: Vec<u8>,
    /// The rest of a receipt. No other byte may pass it.
    unsent: &'static [u8],
    unanswered_receipts: u64,
    transfers: Option<Transfers>,
}

impl<S> Link<S> {
    /// The end that has dialled. It sends receipts no more often than pings, because a proxy may limit those.
    pub fn client(stream: S, meter: Meter, pings: Pings) -> Self {
        let mut link = Self::new(stream, meter, pings, pings.interval);
        link.outgoing = Frames::of_client();
        link
    }

    /// The end that has accepted.
    pub fn server(stream: S, meter: Meter, pings: Pings) -> Self {
        let mut link = Self::new(stream, meter, pings, SERVER_RECEIPT_INTERVAL);
        link.incoming = Frames::of_client();
        link
    }

    pub fn reporting_to(mut self, transfers: Transfers) -> Self {
        self.transfers = Some(transfers);
        self
    }

    fn new(stream: S, meter: Meter, pings: Pings, receipt_interval: Duration) -> Self {
        Self {
            stream,
            metered_bytes: meter.bytes(),
            meter,
            is_http1: None,
            incoming: Frames::default(),
            outgoing: Frames::default(),
            liveness: Liveness::new(pings, receipt_interval, Instant::now()),
            alarm: None,
            inbox: Vec::new(),
            unsent: &[],
            unanswered_receipts: 0,
            transfers: None,
        }
    }
}

/// Where the bytes of a read go.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Destination {
    Hyper,
    Inbox,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Link<S> {
    /// Reads once, and returns the number of bytes.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        to: Destination,
    ) -> Poll<io::Result<usize>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer)?;
        let bytes = &buffer.filled()[before..];
        let has_receipt = self.scan(bytes, to);
        let metered_before = mem::replace(&mut self.metered_bytes, self.meter.bytes());
        let arrived = self.metered_bytes - metered_before;
        if arrived > 0 || !bytes.is_empty() {
            let is_unfinished = read.is_pending() || self.incoming.is_unfinished();
            if let Some(transfers) = &self.transfers
                && (is_unfinished || self.liveness.is_receiving())
            {
                transfers.record(arrived, is_unfinished);
            }
            self.liveness.heard(Arrival { is_unfinished, has_receipt }, Instant::now());
        }
        read.map(|()| Ok(bytes.len()))
    }

    /// Returns whether the bytes have a receipt.
    fn scan(&mut self, mut bytes: &[u8], to: Destination) -> bool {
        let mut has_receipt = false;
        while !bytes.is_empty() {
            let before = bytes;
            let ping = self.incoming.next_ping(&mut bytes);
            if to == Destination::Inbox {
                self.inbox.extend_from_slice(&before[..before.len() - bytes.len()]);
            }
            match ping {
                // h2 would log a warning for each. With a shorter inbox, the answer has begun before the receipt was sent.
                Some(Ping::Answer(RECEIPT))
                    if self.unanswered_receipts > 0 && self.inbox.len() >= PING_BYTES =>
                {
                    self.inbox.truncate(self.inbox.len() - PING_BYTES);
                    self.unanswered_receipts -= 1;
                }
                Some(Ping::Answer(payload)) => self.liveness.answered(payload),
                Some(Ping::Question(payload)) => has_receipt |= payload == RECEIPT,
                None => {}
            }
        }
        has_receipt
    }

    /// Not inlined, because each read would then probe a stack frame of this size.
    #[inline(never)]
    fn poll_fill_inbox(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut space = [mem::MaybeUninit::uninit(); MAX_INBOX_BYTES];
        self.poll_receive(cx, &mut ReadBuf::uninit(&mut space[self.inbox.len()..]), Destination::Inbox)
    }

    fn poll_deliver(&mut self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.inbox.is_empty() && self.unanswered_receipts == 0 {
            return self.poll_receive(cx, buffer, Destination::Hyper).map_ok(drop);
        }
        while self.inbox.len() <= self.incoming.undecided_bytes() {
            if ready!(self.poll_fill_inbox(cx))? == 0 {
                return Poll::Ready(Ok(()));
            }
        }
        let count = buffer.remaining().min(self.inbox.len() - self.incoming.undecided_bytes());
        buffer.put_slice(&self.inbox[..count]);
        // Frees the memory too, because most connections are idle.
        self.inbox = self.inbox[count..].to_vec();
        Poll::Ready(Ok(()))
    }

    /// Ready once the deadline has passed. That proves a silence only just after a read.
    fn poll_alarm(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = self.liveness.deadline() else {
            self.alarm = None;
            return Poll::Pending;
        };
        let alarm = self.alarm.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if alarm.deadline() != deadline {
            alarm.as_mut().reset(deadline);
        }
        alarm.as_mut().poll(cx)
    }

    fn poll_silence<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        self.poll_alarm(cx)
            .map(|()| Err(io::Error::new(io::ErrorKind::TimedOut, "no answer to a ping in time")))
    }

    /// Makes a write, a flush or a shutdown, after the rest of a receipt.
    fn poll_send<T>(
        &mut self,
        cx: &mut Context<'_>,
        send: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.is_http1 != Some(false) {
            return send(Pin::new(&mut self.stream), cx);
        }
        if self.poll_unsent(cx)?.is_ready()
            && let Poll::Ready(sent) = send(Pin::new(&mut self.stream), cx)
        {
            self.liveness.unblocked();
            return Poll::Ready(sent);
        }
        self.liveness.blocked(Instant::now());
        // h2 reads nothing while it cannot write a ping or an answer.
        while self.inbox.len() < MAX_INBOX_BYTES && matches!(self.poll_fill_inbox(cx)?, Poll::Ready(1..)) {
            // h2 may be waiting for these bytes.
            cx.waker().wake_by_ref();
        }
        self.poll_silence(cx)
    }

    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent = &self.unsent[count..],
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Follows what hyper has written.
    fn wrote(&mut self, cx: &mut Context<'_>, mut bytes: &[u8]) {
        self.liveness.wrote();
        while let Some(ping) = self.outgoing.next_ping(&mut bytes) {
            let Ping::Question(payload) = ping else { continue };
            self.liveness.asked(payload, Instant::now());
            if self.poll_alarm(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Link<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.is_http1 == Some(true) {
            return Pin::new(&mut self.stream).poll_read(cx, buffer);
        }
        let read = self.poll_deliver(cx, buffer);
        if read.is_ready() { read } else { self.poll_silence(cx) }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Link<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let is_status_line = || slices.first().is_some_and(|slice| slice.starts_with(b"HTTP/1."));
        if *self.is_http1.get_or_insert_with(is_status_line) {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        }
        let count = ready!(self.poll_send(cx, |stream, cx| stream.poll_write_vectored(cx, slices)))?;
        let mut rest = count;
        for slice in slices {
            let written = &slice[..rest.min(slice.len())];
            self.wrote(cx, written);
            rest -= written.len();
        }
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// h2 flushes whenever it has read all that has arrived, so a receipt needs no timer.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.outgoing.may_insert_ping() && self.liveness.owes_receipt() && self.unsent.is_empty() {
            self.unsent = RECEIPT_FRAME;
            self.unanswered_receipts += 1;
            self.liveness.wrote();
        }
        self.poll_send(cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx, AsyncWrite::poll_shutdown)
    }
}

impl<S> Drop for Link<S> {
    fn drop(&mut self) {
        if let Some(transfers) = &self.transfers {
            transfers.break_off();
        }
    }
}
