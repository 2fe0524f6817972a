//! Shares read-index requests between concurrent linearizable reads.
//!
//! One request is in flight at a time. A caller that arrives meanwhile waits for the next request, because
//! the pending response may predate its call. A node therefore sends at most one request per round trip,
//! however many readers it has.
//!
//! A request outlives the caller that sends it. That caller has waited longest, so it may have less time left than
//! a round trip takes. If the request ended with it, the same would happen to each caller of a steady queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::time::timeout;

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
    last: Arc<Mutex<Option<Shared>>>,
}

#[derive(Debug)]
struct Shared {
    /// The number of the last call that arrived before the request was sent.
    covers: u64,
    answer: Result<ReadPoint, BarrierError>,
}

impl Barriers {
    /// Returns the response to a request that was sent after this call began, by this caller or another.
    /// The caller waits for at most `limit`, and a request that it sends takes at most as long.
    pub(crate) async fn share<F>(
        &self,
        limit: Duration,
        ask: impl FnOnce() -> F,
    ) -> Result<ReadPoint, BarrierError>
    where
        F: Future<Output = Result<ReadPoint, BarrierError>> + Send + 'static,
    {
        let number = self.arrivals.fetch_add(1, Ordering::SeqCst) + 1;
        let answer = async {
            let mut last = self.last.clone().lock_owned().await;
            if let Some(shared) = last.as_ref().filter(|shared| shared.covers >= number) {
                return shared.answer.clone();
            }
            let covers = self.arrivals.load(Ordering::SeqCst);
            let request = timeout(limit, ask());
            let task = tokio::spawn(async move {
                let answer = request.await.unwrap_or(Err(BarrierError::TimedOut));
                // A timeout is not shared, because other callers may have later deadlines.
                if answer != Err(BarrierError::TimedOut) {
                    *last = Some(Shared { covers, answer: answer.clone() });
                }
                answer
            });
            task.await.unwrap_or(Err(BarrierError::Stopping))
        };
        timeout(limit, answer).await.unwrap_or(Err(BarrierError::TimedOut))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::sync::Semaphore;
    use tokio::time::sleep;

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
            let rig = self.clone();
            let answer = self.barriers.share(timeout, || async move {
                let asked_at = Instant::now();
                let index = rig.asked.fetch_add(1, Ordering::SeqCst) + 1;
                rig.answers.acquire().await.unwrap().forget();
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

    #[tokio::test(start_paused = true)]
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

    #[tokio::test(start_paused = true)]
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

    #[tokio::test(start_paused = true)]
    async fn barrier_queue_recovers_after_silent_leader() {
        let ms = Duration::from_millis;
        let barriers = Arc::new(Barriers::default());
        let leader_returns = tokio::time::Instant::now() + ms(2_000);
        let ask = move || async move {
            let is_silent = tokio::time::Instant::now() < leader_returns;
            sleep(if is_silent { LONG } else { ms(100) }).await;
            Ok(ReadPoint { index: 1, asked_at: Instant::now() })
        };
        // The callers follow each other more closely than a round trip takes.
        let mut calls = Vec::new();
        for _ in 0..200 {
            let barriers = barriers.clone();
            calls.push(tokio::spawn(async move { barriers.share(ms(500), ask).await.is_ok() }));
            sleep(ms(20)).await;
        }
        let answered = futures::future::try_join_all(calls).await.unwrap();
        assert!(!answered[..75].contains(&true), "these end before the leader returns");
        assert!(!answered[110..].contains(&false), "these begin 200 ms or more after it");
    }
}
