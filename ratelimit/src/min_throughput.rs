//! Disconnects clients that read too slowly, because their pending responses hold memory.
//!
//! A client may take as long as the minimum rate allows. Extra time adds up as lateness, and saved time
//! reduces it. A client that is late by more than the grace period is disconnected.
//!
//! A [`Paced`] body records the bytes handed over. [`MinThroughput::watch`] polls the future that sends the
//! body, and fails when the client is too late. Both run on the same thread, so they share a thread-local and
//! need no lock.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::time::{Instant, Sleep, sleep_until};

/// Bodies are handed over in slices, because HTTP/2 would otherwise buffer a whole document and hide the
/// client's progress. The unsent part stays one shared copy.
const SLICE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinThroughput {
    /// At least 1.
    pub bytes_per_s: u64,
    /// The maximum lateness.
    pub grace: Duration,
}

/// The client fell behind the minimum rate by more than the grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooSlowError;

impl MinThroughput {
    /// Wraps a future that sends [`Paced`] bodies. It fails if the client is too late.
    pub fn watch<F: Future>(self, sender: F) -> Watched<F> {
        Watched { sender, minimum: self, progress: Progress::NEW, alarm: None }
    }

    /// Slices a body for a [watched](Self::watch) sender.
    pub fn pace<B>(self, body: B) -> Paced<B> {
        Paced { body, rest: Bytes::new(), slice_bytes: SLICE_BYTES, minimum: self }
    }

    /// The time that `bytes` take at the minimum rate.
    pub fn allowed(&self, bytes: usize) -> Duration {
        Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / self.bytes_per_s.max(1))
    }
}

/// One client's progress.
#[derive(Clone, Copy, Debug)]
struct Progress {
    /// Accumulated time beyond the minimum rate.
    late: Duration,
    /// Bytes that the client has not taken yet.
    handed_bytes: usize,
    /// The start of the wait. Set lazily, so that a slice taken at once costs no clock read.
    since: Option<Instant>,
}

thread_local! {
    /// The progress of the sender that this thread is polling.
    static PROGRESS: Cell<Progress> = const { Cell::new(Progress::NEW) };
}

impl Progress {
    const NEW: Self = Self { late: Duration::ZERO, handed_bytes: 0, since: None };

    /// Records that the client took all bytes.
    fn taken(&mut self, minimum: &MinThroughput) {
        let took = self.since.map_or(Duration::ZERO, |since| since.elapsed());
        self.late = (self.late + took).saturating_sub(minimum.allowed(self.handed_bytes));
        (self.handed_bytes, self.since) = (0, None);
    }

    /// The client's deadline. `None` if no bytes are pending.
    fn due(&mut self, minimum: &MinThroughput) -> Option<Instant> {
        if self.handed_bytes == 0 {
            return None;
        }
        let since = *self.since.get_or_insert_with(Instant::now);
        let due = since + minimum.allowed(self.handed_bytes) + minimum.grace;
        Some(due.checked_sub(self.late).unwrap_or(since))
    }
}

pin_project! {
    /// See [`MinThroughput::watch`].
    #[derive(Debug)]
    pub struct Watched<F> {
        #[pin]
        sender: F,
        minimum: MinThroughput,
        progress: Progress,
        // Set while bytes are pending.
        alarm: Option<Pin<Box<Sleep>>>,
    }
}

impl<F> Watched<F> {
    pub fn sender(self: Pin<&mut Self>) -> Pin<&mut F> {
        self.project().sender
    }
}

impl<F: Future> Future for Watched<F> {
    type Output = Result<F::Output, TooSlowError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let scope = ProgressScope::new(this.progress);
        let polled = this.sender.poll(context);
        drop(scope);
        if let Poll::Ready(output) = polled {
            return Poll::Ready(Ok(output));
        }
        let Some(due) = this.progress.due(this.minimum) else {
            *this.alarm = None;
            return Poll::Pending;
        };
        let alarm = this.alarm.get_or_insert_with(|| Box::pin(sleep_until(due)));
        loop {
            ready!(alarm.as_mut().poll(context));
            if Instant::now() >= due {
                return Poll::Ready(Err(TooSlowError));
            }
            // The timer belongs to an earlier slice. Resetting it for each slice would cost more.
            alarm.as_mut().reset(due);
        }
    }
}

/// Installs the progress in the thread-local until dropped, also on panic. Scopes nest, because an HTTP/2
/// connection polls its streams.
struct ProgressScope<'a> {
    progress: &'a mut Progress,
    outer: Progress,
}

impl<'a> ProgressScope<'a> {
    fn new(progress: &'a mut Progress) -> Self {
        let outer = PROGRESS.replace(*progress);
        Self { progress, outer }
    }
}

impl Drop for ProgressScope<'_> {
    fn drop(&mut self) {
        *self.progress = PROGRESS.replace(self.outer);
    }
}

/// See [`MinThroughput::pace`].
#[derive(Debug)]
pub struct Paced<B> {
    body: B,
    /// The unsent part of the last frame.
    rest: Bytes,
    slice_bytes: usize,
    minimum: MinThroughput,
}

impl<B> Paced<B> {
    /// Larger slices save system calls, and show a slow client later.
    pub fn in_slices_of(mut self, bytes: usize) -> Self {
        self.slice_bytes = bytes;
        self
    }
}

/// HTTP/1 drops a body after its last slice without another poll. The pause until the next response on the
/// connection is not lateness.
impl<B> Drop for Paced<B> {
    fn drop(&mut self) {
        let mut progress = PROGRESS.get();
        progress.taken(&self.minimum);
        PROGRESS.set(progress);
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Paced<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let mut progress = PROGRESS.get();
        if progress.handed_bytes > 0 {
            // A poll means that the client took the last slice.
            progress.taken(&self.minimum);
            PROGRESS.set(progress);
        }
        if self.rest.is_empty() {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.rest = data,
                Some(Ok(Err(other))) => return Poll::Ready(Some(Ok(other))),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        let bytes = self.rest.len().min(self.slice_bytes);
        PROGRESS.set(Progress { handed_bytes: bytes, ..progress });
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (rest, body) = (self.rest.len() as u64, self.body.size_hint());
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::convert::Infallible;

    use http_body_util::{BodyExt as _, Full};
    use tokio::time::sleep;

    use super::*;

    const MINIMUM: MinThroughput = MinThroughput { bytes_per_s: 64 << 10, grace: Duration::from_secs(5) };

    fn body(bytes: usize) -> Paced<Full<Bytes>> {
        MINIMUM.pace(Full::new(vec![7; bytes].into()))
    }

    /// Reads slices at the given speeds. Returns the result and the elapsed seconds.
    async fn read(bytes: usize, each_takes_s: &[u64]) -> (Result<(), TooSlowError>, u64) {
        let began = Instant::now();
        let mut body = body(bytes);
        let sender = async {
            for seconds in each_takes_s {
                body.frame().await.unwrap().unwrap();
                sleep(Duration::from_secs(*seconds)).await;
            }
            // Only another poll marks the last slice as taken.
            assert!(body.frame().await.is_none_or(|frame| frame.is_ok()));
        };
        (MINIMUM.watch(sender).await, began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn reader_late_past_grace_is_cut() {
        const SLICE: usize = SLICE_BYTES;
        for (bytes, each_takes_s, expected) in [
            (SLICE, &[][..], (Ok(()), 0)),
            (SLICE, &[5], (Ok(()), 5)),
            (SLICE, &[3_600], (Err(TooSlowError), 6)),
            (3 * SLICE, &[1, 1, 1], (Ok(()), 3)),
            (3 * SLICE, &[3, 3, 3], (Err(TooSlowError), 8)),
            // Saved time reduces lateness, but does not become credit.
            (9 * SLICE, &[5, 0, 0, 0, 0, 5], (Ok(()), 10)),
            (9 * SLICE, &[0, 0, 0, 0, 0, 7], (Err(TooSlowError), 6)),
            // A smaller slice is due sooner.
            (SLICE / 64, &[7], (Err(TooSlowError), 5)),
        ] {
            assert_eq!(read(bytes, each_takes_s).await, expected, "{bytes} bytes, {each_takes_s:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_reader_is_not_cut() {
        let silent = async {
            body(SLICE_BYTES).collect().await.unwrap();
            sleep(Duration::from_secs(3_600)).await;
            // As HTTP/1 does it.
            body(100).frame().await.unwrap().unwrap();
            sleep(Duration::from_secs(3_600)).await;
        };
        assert_eq!(MINIMUM.watch(silent).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn nested_senders_have_separate_paces() {
        let mut stuck = body(SLICE_BYTES);
        let outer = MINIMUM.watch(async {
            let inner = MINIMUM.watch(async {
                stuck.frame().await;
                sleep(Duration::from_secs(3_600)).await;
            });
            assert_eq!(inner.await, Err(TooSlowError));
            sleep(Duration::from_secs(3_600)).await;
        });
        assert_eq!(outer.await, Ok(()));
    }

    #[tokio::test]
    async fn paced_body_arrives_whole_in_slices() {
        let document = Bytes::from((0..150_000).map(|n| n as u8).collect::<Vec<_>>());
        let mut body = MINIMUM.pace(Full::new(document.clone()));
        assert_eq!(body.size_hint().exact(), Some(150_000));
        let mut got = Vec::new();
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(|error: Infallible| error).unwrap().into_data().unwrap();
            assert!(data.len() <= SLICE_BYTES);
            got.extend_from_slice(&data);
            assert_eq!(body.size_hint().exact(), Some(150_000 - got.len() as u64));
            assert_eq!(body.is_end_stream(), got.len() == 150_000);
        }
        assert_eq!(got, document);
    }
}
