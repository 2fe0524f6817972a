//! Shares read-index requests between concurrent linearizable reads.
//!
//! One request is in flight at a time. A caller that arrives meanwhile waits for the next request, because
//! the pending response may predate its call. A node therefore sends at most one request per round trip,
//! however many readers it has.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tokio::sync::Mutex;
use tokio::time::timeout_at;

/// The node could not prove that its view is complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BarrierError {
    #[error("no leader is known")]
    NoLeader,
    #[error("the leader did not confirm in time")]
    TimedOut,
    /// The upstream of an edge gave no proof.
    #[error("upstream did not confirm it: {0}")]
    Upstream(String),
    #[error("this node is stopping")]
    Stopping,
}

/// A view that has applied `index` holds everything that was committed at `asked_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPoint {
    pub(crate) index: u64,
    pub(crate) asked_at: Instant,
}

/// The request that concurrent callers share.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    /// Numbers the calls.
    arrivals: AtomicU64,
    /// Locked while a request is in flight.
    last: Mutex<Option<Shared>>,
}

#[derive(Debug)]
struct Shared {
    /// The number of the last call that arrived before the request was sent.
    covers: u64,
    answer: Result<ReadPoint, BarrierError>,
}

impl Barriers {
    /// Returns the response to a request that was sent after this call began, by this caller or another.
    pub(crate) async fn share(
        &self,
        deadline: Instant,
        ask: impl AsyncFnOnce() -> Result<ReadPoint, BarrierError>,
    ) -> Result<ReadPoint, BarrierError> {
        let number = self.arrivals.fetch_add(1, Ordering::SeqCst) + 1;
        let last = timeout_at(deadline.into(), self.last.lock()).await;
        let mut last = last.map_err(|_| BarrierError::TimedOut)?;
        if let Some(shared) = last.as_ref().filter(|shared| shared.covers >= number) {
            return shared.answer.clone();
        }
        let covers = self.arrivals.load(Ordering::SeqCst);
        let answer = timeout_at(deadline.into(), ask()).await.unwrap_or(Err(BarrierError::TimedOut));
        // A timeout is not shared, because other callers may have later deadlines.
        if answer != Err(BarrierError::TimedOut) {
            *last = Some(Shared { covers, answer: answer.clone() });
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::sync::Semaphore;

    use super::*;

    /// Callers, and a leader that answers once for each permit.
    #[derive(Clone)]
    struct Rig {
        barriers: Arc<Barriers>,
        asked: Arc<AtomicU64>,
        answers: Arc<Semaphore>,
    }

    impl Rig {
        fn new() -> Self {
            Self { barriers: Arc::default(), asked: Arc::default(), answers: Arc::new(Semaphore::new(0)) }
        }

        /// Returns the number of the request that answered this call.
        async fn call(&self, timeout: Duration) -> Result<u64, BarrierError> {
            let deadline = Instant::now() + timeout;
            let answer = self.barriers.share(deadline, async || {
                let asked_at = Instant::now();
                let index = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
                self.answers.acquire().await.unwrap().forget();
                Ok(ReadPoint { index, asked_at })
            });
            Ok(answer.await?.index)
        }

        fn spawn(&self, calls: usize) -> Vec<tokio::task::JoinHandle<Result<u64, BarrierError>>> {
            let spawn = |rig: Self| tokio::spawn(async move { rig.call(LONG).await });
            std::iter::repeat_n(self.clone(), calls).map(spawn).collect()
        }

        async fn arrived(&self, calls: u64) {
            while self.barriers.arrivals.load(Ordering::SeqCst) < calls {
                tokio::task::yield_now().await;
            }
        }
    }

    const LONG: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn barrier_late_callers_share_next_request() {
        let rig = Rig::new();
        let first = rig.spawn(1);
        rig.arrived(1).await;
        let late = rig.spawn(100);
        rig.arrived(101).await;
        assert_eq!(rig.asked.load(Ordering::SeqCst), 1, "one question at a time");
        rig.answers.add_permits(2);
        for call in first {
            assert_eq!(call.await.unwrap(), Ok(1));
        }
        for call in late {
            assert_eq!(call.await.unwrap(), Ok(2), "an answer that may be older than the call is none");
        }
        assert_eq!(rig.asked.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn barrier_timeout_does_not_fail_other_callers() {
        let rig = Rig::new();
        assert_eq!(rig.call(Duration::from_millis(1)).await, Err(BarrierError::TimedOut));
        let waiting = rig.spawn(1);
        rig.arrived(2).await;
        assert_eq!(rig.call(Duration::from_millis(1)).await, Err(BarrierError::TimedOut));
        rig.answers.add_permits(1);
        for call in waiting {
            assert_eq!(call.await.unwrap(), Ok(2));
        }
    }
}
