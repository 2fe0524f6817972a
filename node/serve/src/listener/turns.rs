//! Decides what the task of a connection polls, and how often before it sleeps.
//!
//! HTTP/2 wakes the task on each send, even while that task runs. The runtime would schedule it again and wake another
//! thread. A task therefore handles its own wake-ups in further rounds of the same turn, until its budget is spent.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tokio::task::coop::has_budget_remaining;
use tokio::task::yield_now;

/// Limits repolls that consume no budget. HTTP needs fewer.
const MAX_ROUNDS: usize = 16;

const ASLEEP: u8 = 0;
const RUNNING: u8 = 1;

/// Each part has its own waker, because a poll of an HTTP/2 connection is costly even if it has no work.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Connection = 2,
    Streams = 4,
}

struct Task {
    /// [`RUNNING`], and the parts that are woken.
    state: AtomicU8,
    waker: Waker,
}

impl Task {
    fn wake(&self, part: Part) {
        if self.state.fetch_or(part as u8, Ordering::AcqRel) == ASLEEP {
            self.waker.wake_by_ref();
        }
    }
}

struct PartWaker {
    task: Arc<Task>,
    part: Part,
}

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        self.task.wake(self.part);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.task.wake(self.part);
    }
}

pub(super) struct Turns {
    task: Arc<Task>,
    connection: Waker,
    streams: Waker,
}

impl Turns {
    /// Serves the calling task. The connection begins as woken.
    pub(super) async fn new() -> Self {
        let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let task = Arc::new(Task { state: AtomicU8::new(Part::Connection as u8), waker });
        let waker_of = |part| Waker::from(Arc::new(PartWaker { task: task.clone(), part }));
        Self { connection: waker_of(Part::Connection), streams: waker_of(Part::Streams), task }
    }

    pub(super) fn wake(&self, part: Part) {
        self.task.wake(part);
    }

    /// The context in which the caller must now poll this part. `None` if the part is not woken.
    pub(super) fn take(&self, part: Part) -> Option<Context<'_>> {
        // A wake-up that this load misses keeps the task from sleeping.
        if self.task.state.load(Ordering::Relaxed) & part as u8 == 0 {
            return None;
        }
        self.task.state.fetch_and(!(part as u8), Ordering::AcqRel);
        Some(Context::from_waker(match part {
            Part::Connection => &self.connection,
            Part::Streams => &self.streams,
        }))
    }

    /// Repeats `round` while a part is woken.
    pub(super) fn poll<T>(&self, context: &mut Context<'_>, mut round: impl FnMut() -> Poll<T>) -> Poll<T> {
        let state = &self.task.state;
        state.fetch_or(RUNNING, Ordering::AcqRel);
        for _ in 0..MAX_ROUNDS {
            if let Poll::Ready(output) = round() {
                return Poll::Ready(output);
            }
            if state.compare_exchange(RUNNING, ASLEEP, Ordering::AcqRel, Ordering::Acquire).is_ok() {
                return Poll::Pending;
            }
            if !has_budget_remaining() {
                break;
            }
        }
        // The state keeps `RUNNING`, so that only the runtime wakes the task, after it has polled other sockets.
        let _ = pin!(yield_now()).poll(context);
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;

    /// Counts the runtime's polls of a task that wakes itself `rounds` times.
    async fn polls(mut rounds: usize) -> usize {
        let turns = Turns::new().await;
        let mut polls = 0;
        let task = poll_fn(|context| {
            polls += 1;
            turns.poll(context, || {
                let context = turns.take(Part::Connection).unwrap();
                if rounds == 0 {
                    return Poll::Ready(());
                }
                rounds -= 1;
                context.waker().wake_by_ref();
                Poll::Pending
            })
        });
        task.await;
        polls
    }

    #[tokio::test]
    async fn self_wake_is_handled_in_same_turn() {
        assert_eq!(polls(0).await, 1);
        assert_eq!(polls(MAX_ROUNDS - 1).await, 1);
        assert_eq!(polls(MAX_ROUNDS).await, 2);
        assert_eq!(polls(3 * MAX_ROUNDS).await, 4);
    }

    #[tokio::test]
    async fn sleeping_task_polls_only_the_woken_part() {
        let (sender, mut receiver) = tokio::sync::oneshot::channel();
        let task = tokio::spawn(async move {
            let turns = Turns::new().await;
            turns.wake(Part::Streams);
            let mut connection_polls = 0;
            let mut round = || {
                connection_polls += usize::from(turns.take(Part::Connection).is_some());
                turns
                    .take(Part::Streams)
                    .map_or(Poll::Pending, |mut context| receiver.poll_unpin(&mut context))
            };
            let received = poll_fn(|context| turns.poll(context, &mut round)).await;
            (received, connection_polls)
        });
        yield_now().await;
        sender.send(7).unwrap();
        assert_eq!(task.await.unwrap(), (Ok(7), 1));
    }
}
