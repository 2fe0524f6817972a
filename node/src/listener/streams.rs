//! The HTTP/2 streams of a connection. All of them belong to the connection's task.
//!
//! Each is answered in place, in the turn in which its request came. One that has to wait is polled again when it was woken, and what
//! it sends then goes out in the same turn: no second task is woken for a publish. To end a stream is to drop it, and then HTTP/2
//! resets it. That happens to one whose client takes nothing, by an alarm of its own, and to one whose answer panics: others on
//! the connection go on.

use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hyper::rt::Executor;
use meridian_ratelimit::min_throughput::TooSlowError;
use tokio::task::coop::{cooperative, has_budget_remaining};

use super::state::State;

/// A stream that waits.
pub(super) type Stream = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Answers the streams of one connection in place.
#[derive(Clone)]
pub(super) struct InPlace(pub(super) Arc<State>);

impl<F> Executor<F> for InPlace
where
    F: Future + Send + 'static,
{
    fn execute(&self, stream: F) {
        let open = Open::new(&self.0);
        let sent = AssertUnwindSafe(self.0.floor.watch(stream)).catch_unwind();
        let ended = sent.map(move |sent| open.end(matches!(sent, Ok(Err(TooSlowError)))));
        // Takes from the budget of the connection's task: a client with thousands of requests does not keep the thread.
        let mut stream: Stream = Box::pin(cooperative(ended));
        if stream.as_mut().now_or_never().is_none() {
            self.0.wait_for(stream);
        }
    }
}

/// Those of one connection that wait.
pub(super) struct Waiting {
    streams: FuturesUnordered<Stream>,
    state: Arc<State>,
}

impl Waiting {
    pub(super) fn new(state: Arc<State>) -> Self {
        Self { streams: FuturesUnordered::new(), state }
    }

    /// Polls those that were woken, as far as the budget of the task goes.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        while has_budget_remaining() {
            if !matches!(self.streams.poll_next_unpin(context), Poll::Ready(Some(()))) {
                return;
            }
        }
        // Some may be left, and nothing wakes them again.
        context.waker().wake_by_ref();
    }

    /// Takes over those that were opened in this turn. Whether there are any: they do not know the task yet.
    pub(super) fn take_opened(&mut self) -> bool {
        let opened = self.state.take_opened();
        let any = !opened.is_empty();
        self.streams.extend(opened);
        any
    }
}

impl Drop for Waiting {
    /// The connection may end in the turn in which they were opened. They have the state, and the state has them: nothing else would
    /// end them.
    fn drop(&mut self) {
        drop(self.state.take_opened());
    }
}

/// Counts a stream for as long as it is open, also if it panics.
struct Open {
    state: Arc<State>,
    was_cut: bool,
}

impl Open {
    fn new(state: &Arc<State>) -> Self {
        state.stream_opened();
        Self { state: state.clone(), was_cut: false }
    }

    fn end(mut self, was_cut: bool) {
        self.was_cut = was_cut;
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.state.stream_ended(self.was_cut);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listener::tests::{ORIGIN, options};
    use crate::listener::wire::Watched;

    #[tokio::test]
    async fn what_was_opened_as_the_connection_ended_ends_with_it() {
        let (_, wire) = Watched::new(tokio::io::empty());
        let state = Arc::new(State::new(&options(), ORIGIN, wire));
        let seen = Arc::downgrade(&state);
        InPlace(state.clone()).execute(std::future::pending::<()>());
        drop(Waiting::new(state));
        assert!(seen.upgrade().is_none());
    }
}
