//! Reading what is certain to be complete: waits until the view holds all that was committed before the call.
//!
//! One question to the leader is under way at a time. Whoever calls meanwhile waits for the next one, because the answer
//! that is on its way may be older than the call; and the next one is for all who came until it was sent. So a node asks
//! at most once per round trip, however many readers it has.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tokio::sync::Mutex;
use tokio::time::timeout_at;

/// Why it could not be proved that nothing is missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BarrierError {
    /// Nobody leads, as far as this node knows.
    #[error("no leader is known")]
    NoLeader,
    /// The leader did not answer, or what it knows did not arrive, in time.
    #[error("the leader did not confirm in time")]
    TimedOut,
    /// Whoever tells this copy the state did not confirm it.
    #[error("upstream did not confirm it: {0}")]
    Upstream(String),
    /// This node is stopping.
    #[error("this node is stopping")]
    Stopping,
}

/// What a view must have applied to hold everything that was committed at an instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPoint {
    pub(crate) index: u64,
    pub(crate) asked_at: Instant,
}

/// The question that is shared by all who need its answer.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    /// Calls so far, each of which has its number.
    arrivals: AtomicU64,
    /// Held by whoever asks.
    last: Mutex<Option<Shared>>,
}

/// An answer, and for whom it is.
#[derive(Debug)]
struct Shared {
    /// Number of the last call that came before the question was sent.
    covers: u64,
    answer: Result<ReadPoint, BarrierError>,
}

impl Barriers {
    /// The answer to a question that was sent after this call began: somebody else's, or to an own one.
    pub(crate) async fn share(
        &self,
        deadline: Instant,
        ask: impl AsyncFnOnce() -> Result<ReadPoint, BarrierError>,
    ) -> Result<ReadPoint, BarrierError> {
        let mine = self.arrivals.fetch_add(1, Ordering::SeqCst) + 1;
        let last = timeout_at(deadline.into(), self.last.lock()).await;
        let mut last = last.map_err(|_| BarrierError::TimedOut)?;
        if let Some(shared) = last.as_ref().filter(|shared| shared.covers >= mine) {
            return shared.answer.clone();
        }
        let covers = self.arrivals.load(Ordering::SeqCst);
        let answer = timeout_at(deadline.into(), ask()).await.unwrap_or(Err(BarrierError::TimedOut));
        // This caller's patience says nothing about that of others.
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

    /// Callers in front of a leader that answers when it is let.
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

        /// One call; the answer's index is the number of the question.
        async fn call(&self, patience: Duration) -> Result<u64, BarrierError> {
            let deadline = Instant::now() + patience;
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
    async fn calls_that_came_too_late_share_the_next_question() {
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
    async fn who_gives_up_leaves_the_others_their_own_patience() {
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
