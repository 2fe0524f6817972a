//! Spares a busy task the polls of a future that rarely wakes it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::{FutureExt as _, Stream, StreamExt as _};

/// Polls a future or a stream only after its own waker was used. A poll of a shared signal takes a lock that all threads want.
pub(crate) struct WhenWoken<F> {
    inner: F,
    flag: Option<Arc<WakeFlag>>,
}

struct WakeFlag {
    is_set: AtomicBool,
    task: Waker,
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl<F> WhenWoken<F> {
    pub(crate) fn new(inner: F) -> Self {
        Self { inner, flag: None }
    }

    fn poll_with<T>(
        &mut self,
        context: &Context<'_>,
        poll: impl FnOnce(&mut F, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let Self { inner, flag } = self;
        flag.take_if(|flag| !flag.task.will_wake(context.waker()));
        let flag = flag.get_or_insert_with(|| {
            Arc::new(WakeFlag { is_set: AtomicBool::new(true), task: context.waker().clone() })
        });
        // The load spares most polls the cost of the swap.
        if !flag.is_set.load(Ordering::Relaxed) || !flag.is_set.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let polled = poll(inner, &mut Context::from_waker(&flag.clone().into()));
        if polled.is_ready() {
            // A stream that gives an item has not registered the waker.
            flag.is_set.store(true, Ordering::Relaxed);
        }
        polled
    }
}

impl<F: Future + Unpin> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        self.get_mut().poll_with(context, F::poll_unpin)
    }
}

impl<S: Stream + Unpin> Stream for WhenWoken<S> {
    type Item = S::Item;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        self.get_mut().poll_with(context, S::poll_next_unpin)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn wakes_the_task_that_polled_last() {
        let (sender, receiver) = oneshot::channel();
        let mut received = WhenWoken::new(receiver);
        assert!((&mut received).now_or_never().is_none());
        let task = tokio::spawn(received);
        tokio::task::yield_now().await;
        assert_eq!(sender.send(7), Ok(()));
        assert!(matches!(task.await, Ok(Ok(7))));
    }
}
