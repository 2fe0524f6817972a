//! Spares a busy task the polls of a future that rarely wakes it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Polls a future only after its own waker was used. A poll of a shared signal takes a lock that all threads want.
pub(crate) struct WhenWoken<F> {
    future: F,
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
    pub(crate) fn new(future: F) -> Self {
        Self { future, flag: None }
    }
}

impl<F: Future + Unpin> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Self { future, flag } = self.get_mut();
        flag.take_if(|flag| !flag.task.will_wake(context.waker()));
        let flag = flag.get_or_insert_with(|| {
            Arc::new(WakeFlag { is_set: AtomicBool::new(true), task: context.waker().clone() })
        });
        // The load spares most polls the cost of the swap.
        if !flag.is_set.load(Ordering::Relaxed) || !flag.is_set.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        Pin::new(future).poll(&mut Context::from_waker(&flag.clone().into()))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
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
