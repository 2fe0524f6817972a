#![allow(clippy::unwrap_used)]

use std::sync::atomic::AtomicUsize;

use futures::FutureExt as _;
use futures::future::poll_fn;

use super::*;
use crate::listener::socket::GuardedSocket;
use crate::listener::tests::{ORIGIN, options};

#[tokio::test]
async fn stream_opened_in_last_turn_is_freed() {
    let (_, guard) = GuardedSocket::new(tokio::io::empty());
    let state = Arc::new(ConnectionState::new(&options(), ORIGIN, guard));
    let seen = Arc::downgrade(&state);
    InlineExecutor(state.clone()).execute(std::future::pending::<()>());
    drop(PendingStreams::new(state));
    assert!(seen.upgrade().is_none());
}

/// Counts the runtime's polls of a task that wakes itself `rounds` times.
async fn polls(rounds: usize) -> usize {
    let (mut turns, mut left) = (Turns::default(), rounds);
    let polls = AtomicUsize::new(0);
    let task = poll_fn(|context| {
        polls.fetch_add(1, Ordering::Relaxed);
        turns.poll(context, |context, _| {
            if left == 0 {
                return Poll::Ready(());
            }
            left -= 1;
            context.waker().wake_by_ref();
            Poll::Pending
        })
    });
    task.await;
    polls.load(Ordering::Relaxed)
}

#[tokio::test]
async fn self_wake_is_handled_in_same_turn() {
    assert_eq!(polls(0).await, 1);
    assert_eq!(polls(MAX_ROUNDS - 1).await, 1);
    assert_eq!(polls(MAX_ROUNDS).await, 2);
    assert_eq!(polls(3 * MAX_ROUNDS).await, 4);
}

#[tokio::test]
async fn sleeping_task_is_woken() {
    let (sender, mut receiver) = tokio::sync::oneshot::channel();
    let task = tokio::spawn(async move {
        let mut turns = Turns::default();
        poll_fn(|context| turns.poll(context, |context, _| receiver.poll_unpin(context))).await
    });
    tokio::task::yield_now().await;
    sender.send(7).unwrap();
    assert_eq!(task.await.unwrap(), Ok(7));
}
