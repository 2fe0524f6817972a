//! Threads of the blocking pool that projects share. A project gets half of them, so it cannot keep another one waiting.

use std::time::Duration;

use meridian_model::Name;
use meridian_ratelimit::{ByteBudget, RetryAfter, budget};
use meridian_replication::platform::offload;

use crate::shares::Shares;

/// The budget counts in units of this size. One unit stands for one thread.
const THREAD_BYTES: u64 = 1 << 10;

pub(crate) struct Workers {
    threads: ByteBudget<Name>,
    /// By project, and `None` for all projects.
    waiting: Shares<Option<Name>>,
    max_waiting: usize,
}

/// One thread, until this is dropped or its work has ended.
pub(crate) struct Turn(
    #[expect(dead_code, reason = "it gives the thread back when dropped")] budget::Held<Name>,
);

impl Workers {
    /// Has two threads at least, because a project that had the only one would delay all others.
    pub(crate) fn new(threads: usize, max_waiting: usize) -> Self {
        let bytes = threads.max(2) as u64 * THREAD_BYTES;
        let options = budget::Options { bytes, waiting: max_waiting, assumed_bytes_per_s: bytes };
        Self {
            threads: ByteBudget::new(options, RetryAfter::default()),
            waiting: Shares::default(),
            max_waiting,
        }
    }

    /// `None` if too many wait, or if no thread is free in time.
    pub(crate) async fn turn(&self, project: &Name, patience: Duration) -> Option<Turn> {
        let limits = vec![(Some(project.clone()), self.max_waiting / 2), (None, self.max_waiting)];
        let _place = self.waiting.take(1, limits).ok()?;
        tokio::time::timeout(patience, self.threads.hold(project, THREAD_BYTES)).await.ok()?.ok().map(Turn)
    }
}

impl Turn {
    /// The work holds the turn, because it goes on if its client leaves. `None` if it panics.
    pub(crate) async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let done = offload(move || {
            let _turn = self;
            work()
        });
        done.await.ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn project_that_fills_its_share_leaves_a_thread_and_places_to_another() {
        let [shop, blog] = ["shop", "blog"].map(|name| name.parse::<Name>().unwrap());
        let workers = Workers::new(1, 8);
        let turn = |project| Box::pin(workers.turn(project, Duration::from_secs(3_600)));
        let _running = turn(&shop).await.unwrap();
        let mut waiting = Vec::from_iter((0..4).map(|_| turn(&shop)));
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        assert!(turn(&shop).await.is_none());

        let first = turn(&blog).now_or_never().unwrap().unwrap();
        let mut second = turn(&blog);
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!(second.await.is_some());
    }
}
