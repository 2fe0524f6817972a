//! Wakes the watchers of an environment when it changes.
//!
//! Waking fifty thousand watchers takes tens of milliseconds. A dedicated thread wakes large groups, so that
//! neither the log nor the publisher waits. Changes that arrive meanwhile are coalesced.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::EnvironmentRef;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::platform::spawn_apart;
use crate::trace::Cause;

/// Waking this many watchers directly costs no more than waking the thread.
const MAX_INLINE_WAKES: usize = 64;

/// Watchers are woken shard by shard. Streams of one connection share a shard, so that their responses are
/// written together. Five thousand watchers make shards of eighty, about one batch of a runtime thread.
const SHARDS: u64 = 64;

/// Delays large wake-ups, so that the publisher's response does not queue behind them.
const HEAD_START: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Watchers {
    environments: Arc<Environments>,
    /// Notifies the thread, which ends when this sender is dropped.
    notify: watch::Sender<()>,
    /// The number of watchers that are woken without the thread.
    inline_wakes: usize,
}

#[derive(Debug, Default)]
struct Environments {
    /// Subscribing sweeps out entries without receivers, which bounds the map at twice the watched
    /// environments.
    senders: Mutex<Senders>,
    /// Environments whose watchers the thread still has to wake.
    due: Mutex<HashMap<EnvironmentRef, Option<Cause>>>,
}

#[derive(Debug, Default)]
struct Senders {
    by_environment: HashMap<EnvironmentRef, Shards>,
    sweep_at: usize,
}

/// The watchers of one environment. Shards are created on demand, and carry the last change if it is sampled.
#[derive(Clone, Debug, Default)]
struct Shards(BTreeMap<u64, watch::Sender<Option<Cause>>>);

impl Shards {
    fn watchers(&self) -> usize {
        self.0.values().map(watch::Sender::receiver_count).sum()
    }

    fn wake(&self, cause: &Option<Cause>) {
        for shard in self.0.values() {
            shard.send_replace(cause.clone());
        }
    }
}

impl Watchers {
    /// Starts the thread.
    pub(super) fn new() -> Self {
        let environments = Arc::<Environments>::default();
        let notify = watch::Sender::new(());
        let inline_wakes = match spawn_apart("watchers", wake_many(environments.clone(), notify.subscribe()))
        {
            Ok(()) => MAX_INLINE_WAKES,
            Err(error) => {
                tracing::warn!(%error, "no thread for waking watchers: publishes wait until all are woken");
                usize::MAX
            }
        };
        Self { environments, notify, inline_wakes }
    }

    /// Subscribers with the same `place` share a shard.
    pub(super) fn subscribe(&self, at: &EnvironmentRef, place: impl Hash) -> Subscription {
        const MIN_SWEEP_ENTRIES: usize = 1_024;
        let Senders { by_environment, sweep_at } = &mut *self.environments.senders.lock();
        if by_environment.len() >= (*sweep_at).max(MIN_SWEEP_ENTRIES) {
            by_environment.retain(|_, shards| {
                shards.0.retain(|_, shard| shard.receiver_count() > 0);
                !shards.0.is_empty()
            });
            *sweep_at = by_environment.len() * 2;
        }
        let shard = BuildHasherDefault::<DefaultHasher>::default().hash_one(place) % SHARDS;
        let shard = by_environment.entry(at.clone()).or_default().0.entry(shard).or_default();
        Subscription { changes: shard.subscribe() }
    }

    pub(super) fn count(&self, at: &EnvironmentRef) -> usize {
        self.environments.senders.lock().by_environment.get(at).map_or(0, Shards::watchers)
    }

    /// Wakes the watchers of these environments, now or on the thread.
    pub(super) fn wake(&self, touched: impl IntoIterator<Item = (Option<Cause>, EnvironmentRef)>) {
        let mut inline_wakes = self.inline_wakes;
        let mut has_due = false;
        let senders = self.environments.senders.lock();
        for (cause, at) in touched {
            let Some(shards) = senders.by_environment.get(&at) else { continue };
            match inline_wakes.checked_sub(shards.watchers()) {
                Some(rest) => {
                    inline_wakes = rest;
                    shards.wake(&cause);
                }
                None => {
                    self.environments.due.lock().insert(at, cause);
                    has_due = true;
                }
            }
        }
        drop(senders);
        if has_due {
            self.notify.send_replace(());
        }
    }

    pub(super) fn wake_all(&self) {
        let all: Vec<_> = self.environments.senders.lock().by_environment.keys().cloned().collect();
        self.wake(all.into_iter().map(|at| (None, at)));
    }
}

async fn wake_many(environments: Arc<Environments>, mut notify: watch::Receiver<()>) {
    while notify.changed().await.is_ok() {
        sleep(HEAD_START).await;
        let due = mem::take(&mut *environments.due.lock());
        for (at, cause) in due {
            // Cloned, so that new subscribers do not wait for the lock.
            let shards = environments.senders.lock().by_environment.get(&at).cloned();
            shards.unwrap_or_default().wake(&cause);
        }
    }
}

/// One reader's subscription to one environment.
#[derive(Debug)]
pub struct Subscription {
    changes: watch::Receiver<Option<Cause>>,
}

impl Subscription {
    /// Waits for a change since the last call, and returns its cause if it is sampled. Stays pending after
    /// the catalog is dropped, so that a stream ends only by its own shutdown.
    pub async fn changed(&mut self) -> Option<Cause> {
        if self.changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        self.changes.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use futures::future::join_all;
    use meridian_testing::DEADLINE;

    use super::*;

    #[tokio::test]
    async fn wake_reaches_only_watchers_of_changed_environment() {
        let watchers = Watchers::new();
        let at = |name: &str| EnvironmentRef::parse("shop", name).unwrap();
        let mut other = watchers.subscribe(&at("other"), 0);
        for count in [1, MAX_INLINE_WAKES, MAX_INLINE_WAKES + 1, 10 * MAX_INLINE_WAKES] {
            let mut subscriptions: Vec<_> =
                (0..count).map(|place| watchers.subscribe(&at("live"), place)).collect();
            // The second round must wake all watchers, whether or not the thread is still busy.
            for _ in 0..2 {
                watchers.wake([(None, at("live")), (None, at("unwatched"))]);
                let woken = join_all(subscriptions.iter_mut().map(Subscription::changed));
                tokio::time::timeout(DEADLINE, woken).await.expect("all are woken");
            }
        }
        let silence = tokio::time::timeout(Duration::from_millis(20), other.changed()).await;
        assert!(silence.is_err(), "nothing changed there");
        watchers.wake_all();
        tokio::time::timeout(DEADLINE, other.changed()).await.expect("it is woken with all");
    }
}
