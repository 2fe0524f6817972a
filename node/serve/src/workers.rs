//! Threads of the blocking pool that projects share. A project gets half of them, so it cannot keep another one waiting.
//! The clients of a project take turns.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_model::Name;
use meridian_ratelimit::{ByteBudget, RetryAfter, budget};
use meridian_replication::platform::offload;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::capacity::{CapacityPool, Client};

/// The budget counts in units of this size. One unit stands for one thread.
const THREAD_BYTES: u64 = 1 << 10;

pub(crate) struct Workers {
    threads: ByteBudget<Name>,
    waiting: CapacityPool,
    /// Lets one request of each client into the queue of `threads`.
    gates: Mutex<HashMap<Client, Weak<Semaphore>>>,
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
        let options = budget::Options { bytes, waiting: usize::MAX, assumed_bytes_per_s: bytes };
        Self {
            threads: ByteBudget::new(options, RetryAfter::default()),
            waiting: CapacityPool::new(max_waiting),
            gates: Mutex::default(),
            max_waiting,
        }
    }

    /// Like [`Self::turn_of`], for work that serves all clients of the project.
    pub(crate) async fn turn(&self, project: &Name, patience: Duration) -> Option<Turn> {
        self.turn_of(project, &Client::project(project), patience).await
    }

    /// `None` if the client has too many of the requests that wait, or if no thread is free in time.
    pub(crate) async fn turn_of(&self, project: &Name, client: &Client, patience: Duration) -> Option<Turn> {
        let place = self.waiting.enter(client.clone()).ok()?;
        let turn = async {
            let _first = self.gate(client).acquire_owned().await.ok()?;
            self.threads.hold(project, THREAD_BYTES).await.ok().map(Turn)
        };
        tokio::time::timeout(patience, place.unless_displaced(turn)).await.ok()?.ok()?
    }

    fn gate(&self, client: &Client) -> Arc<Semaphore> {
        let mut gates = self.gates.lock();
        if let Some(gate) = gates.get(client).and_then(Weak::upgrade) {
            return gate;
        }
        if gates.len() / 2 >= self.max_waiting {
            gates.retain(|_, gate| gate.strong_count() > 0);
        }
        let gate = Arc::new(Semaphore::new(1));
        gates.insert(client.clone(), Arc::downgrade(&gate));
        gate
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
        let mut waiting: Vec<_> = (0..8).map(|_| turn(&shop)).collect();
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        assert!(turn(&shop).await.is_none());

        let first = turn(&blog).now_or_never().unwrap().unwrap();
        let mut second = turn(&blog);
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!(second.await.is_some());
    }

    #[tokio::test]
    async fn clients_of_a_project_take_turns() {
        let shop: Name = "shop".parse().unwrap();
        let [heavy, light] = [1, 2].map(|host| Client::stranger(Some(([192, 0, 2, host], 1).into())));
        let workers = Workers::new(1, 8);
        let turn = |client| Box::pin(workers.turn_of(&shop, client, Duration::from_secs(3_600)));
        let running = turn(&heavy).await.unwrap();
        let mut waiting = [&heavy, &heavy, &heavy, &light].map(turn);
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        drop(running);
        assert_eq!(waiting.each_mut().map(|turn| turn.now_or_never().is_some()), [true, false, false, true]);
    }
}
