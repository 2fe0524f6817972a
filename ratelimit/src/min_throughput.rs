//! Readers who take what they asked for too slowly are cut: what waits for them is memory.
//!
//! The rule: what was handed over may take as long as it takes at the floor rate. Time beyond adds up, time saved works it off, and
//! a reader that is late by more than the grace is cut.
//!
//! A [`Paced`] body notes what it hands over, and that it was taken when it is asked for more. [`Floor::watch`] polls whatever
//! sends the body, and ends once the reader is too late. A body is polled by what sends it, on the same thread, so the note is a
//! thread-local that costs no lock.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::time::{Instant, Sleep, sleep_until};

/// What is handed over at once. HTTP/2 would take a whole document and keep it; in slices, what has not found room
/// stays one shared copy, and a reader's progress is seen.
const SLICE_BYTES: usize = 64 << 10;

/// The least that a reader must take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Floor {
    /// At least 1.
    pub bytes_per_s: u64,
    /// How late a reader may be.
    pub grace: Duration,
}

/// A reader took less than the floor rate, and fell behind by more than the grace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooSlow;

impl Floor {
    /// The same future, which ends with [`TooSlow`] if the reader of the bodies that it sends is too late.
    pub fn watch<F: Future>(self, sender: F) -> Watched<F> {
        Watched { sender, floor: self, pace: Pace::NEW, alarm: None }
    }

    /// The same body in slices, for a sender that is [watched](Self::watch).
    pub fn pace<B>(self, body: B) -> Paced<B> {
        Paced { body, rest: Bytes::new(), floor: self }
    }

    /// How long so many bytes may take.
    pub fn allowed(&self, bytes: usize) -> Duration {
        Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / self.bytes_per_s.max(1))
    }
}

/// How one reader keeps up.
#[derive(Clone, Copy, Debug)]
struct Pace {
    /// By how much longer it took so far than at the floor rate.
    late: Duration,
    /// What it has not taken yet.
    handed_bytes: usize,
    /// Since when it is waited for. What is taken at once costs no look at the clock.
    since: Option<Instant>,
}

thread_local! {
    /// That of the reader whose sender is polled on this thread.
    static PACE: Cell<Pace> = const { Cell::new(Pace::NEW) };
}

impl Pace {
    const NEW: Self = Self { late: Duration::ZERO, handed_bytes: 0, since: None };

    /// The reader has taken all that it was given.
    fn taken(&mut self, floor: &Floor) {
        let took = self.since.map_or(Duration::ZERO, |since| since.elapsed());
        self.late = (self.late + took).saturating_sub(floor.allowed(self.handed_bytes));
        (self.handed_bytes, self.since) = (0, None);
    }

    /// When the reader is too late. `None` while it has taken everything.
    fn due(&mut self, floor: &Floor) -> Option<Instant> {
        if self.handed_bytes == 0 {
            return None;
        }
        let since = *self.since.get_or_insert_with(Instant::now);
        let due = since + floor.allowed(self.handed_bytes) + floor.grace;
        Some(due.checked_sub(self.late).unwrap_or(since))
    }
}

pin_project! {
    /// See [`Floor::watch`].
    #[derive(Debug)]
    pub struct Watched<F> {
        #[pin]
        sender: F,
        floor: Floor,
        pace: Pace,
        // While something is handed over that was not taken at once.
        alarm: Option<Pin<Box<Sleep>>>,
    }
}

impl<F> Watched<F> {
    /// What is watched.
    pub fn sender(self: Pin<&mut Self>) -> Pin<&mut F> {
        self.project().sender
    }
}

impl<F: Future> Future for Watched<F> {
    type Output = Result<F::Output, TooSlow>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let turn = Turn::new(this.pace);
        let polled = this.sender.poll(context);
        drop(turn);
        if let Poll::Ready(output) = polled {
            return Poll::Ready(Ok(output));
        }
        let Some(due) = this.pace.due(this.floor) else {
            *this.alarm = None;
            return Poll::Pending;
        };
        let alarm = this.alarm.get_or_insert_with(|| Box::pin(sleep_until(due)));
        loop {
            ready!(alarm.as_mut().poll(context));
            if Instant::now() >= due {
                return Poll::Ready(Err(TooSlow));
            }
            // It was set for something that has been taken since. To set it each time would cost more.
            alarm.as_mut().reset(due);
        }
    }
}

/// Puts a pace where the bodies find it, and takes it back when dropped, also by a panic. Senders may be nested: a connection of
/// HTTP/2 polls its streams.
struct Turn<'a> {
    pace: &'a mut Pace,
    outer: Pace,
}

impl<'a> Turn<'a> {
    fn new(pace: &'a mut Pace) -> Self {
        let outer = PACE.replace(*pace);
        Self { pace, outer }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.pace = PACE.replace(self.outer);
    }
}

/// See [`Floor::pace`].
#[derive(Debug)]
pub struct Paced<B> {
    body: B,
    /// Of the last frame, what has not been handed over.
    rest: Bytes,
    floor: Floor,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Paced<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let mut pace = PACE.get();
        if pace.handed_bytes > 0 {
            // Being asked means that the last slice has been taken.
            pace.taken(&self.floor);
            PACE.set(pace);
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
        let bytes = self.rest.len().min(SLICE_BYTES);
        PACE.set(Pace { handed_bytes: bytes, ..pace });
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

    const FLOOR: Floor = Floor { bytes_per_s: 64 << 10, grace: Duration::from_secs(5) };

    fn body(bytes: usize) -> Paced<Full<Bytes>> {
        FLOOR.pace(Full::new(vec![7; bytes].into()))
    }

    /// Takes slices, each after so many seconds. Whether it was let do so, and after how long that was clear.
    async fn read(bytes: usize, each_takes_s: &[u64]) -> (Result<(), TooSlow>, u64) {
        let began = Instant::now();
        let mut body = body(bytes);
        let sender = async {
            for seconds in each_takes_s {
                body.frame().await.unwrap().unwrap();
                sleep(Duration::from_secs(*seconds)).await;
            }
            // Until it is asked, nothing tells that the last one was taken.
            assert!(body.frame().await.is_none_or(|frame| frame.is_ok()));
        };
        (FLOOR.watch(sender).await, began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_is_cut_once_it_is_late_by_more_than_the_grace() {
        const SLICE: usize = SLICE_BYTES;
        for (bytes, each_takes_s, expected) in [
            (SLICE, &[][..], (Ok(()), 0)),
            (SLICE, &[5], (Ok(()), 5)),
            (SLICE, &[3_600], (Err(TooSlow), 6)),
            (3 * SLICE, &[1, 1, 1], (Ok(()), 3)),
            (3 * SLICE, &[3, 3, 3], (Err(TooSlow), 8)),
            // Time saved works off what was late, and is no credit.
            (9 * SLICE, &[5, 0, 0, 0, 0, 5], (Ok(()), 10)),
            (9 * SLICE, &[0, 0, 0, 0, 0, 7], (Err(TooSlow), 6)),
            // Less is due sooner.
            (SLICE / 64, &[7], (Err(TooSlow), 5)),
        ] {
            assert_eq!(read(bytes, each_takes_s).await, expected, "{bytes} bytes, {each_takes_s:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_has_nothing_to_read_may_wait() {
        let silent = async {
            body(SLICE_BYTES).collect().await.unwrap();
            sleep(Duration::from_secs(3_600)).await;
        };
        assert_eq!(FLOOR.watch(silent).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn each_sender_has_a_pace_of_its_own() {
        let mut stuck = body(SLICE_BYTES);
        let outer = FLOOR.watch(async {
            let inner = FLOOR.watch(async {
                stuck.frame().await;
                sleep(Duration::from_secs(3_600)).await;
            });
            assert_eq!(inner.await, Err(TooSlow));
            sleep(Duration::from_secs(3_600)).await;
        });
        assert_eq!(outer.await, Ok(()));
    }

    #[tokio::test]
    async fn a_body_passes_whole_and_in_slices() {
        let document = Bytes::from((0..150_000).map(|n| n as u8).collect::<Vec<_>>());
        let mut body = FLOOR.pace(Full::new(document.clone()));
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
