//! Who watches which environment, and how they hear that it changed.
//!
//! Waking fifty thousand watchers takes tens of milliseconds. Neither the log nor whoever published waits for that: where
//! there are many, a thread of their own wakes them, once for all that has changed meanwhile.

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

/// So many are woken at once: that takes no longer than to wake the thread.
const FEW: usize = 64;

/// Rows of one environment. Watchers are woken row after row, and neighbours sit in one: what they are sent is ready at nearly
/// the same time, and goes out together. Five thousand sit in rows of eighty, about what a thread of the runtime takes at once.
const ROWS: u64 = 64;

/// What whoever published is ahead of the many who watch: their answer would otherwise wait behind all of these.
const HEAD_START: Duration = Duration::from_millis(1);

/// The watched environments of one node.
#[derive(Debug)]
pub(super) struct Watched {
    environments: Arc<Environments>,
    /// Tells the thread that something is due. It ends with this.
    bell: watch::Sender<()>,
    /// How many are woken without it.
    at_once: usize,
}

#[derive(Debug, Default)]
struct Environments {
    /// Environments that somebody watches. Entries without receivers are removed when a new one is added, so the
    /// map is no larger than twice the number of watched environments.
    senders: Mutex<Senders>,
    /// Of those the ones whose watchers are still to be woken.
    due: Mutex<HashMap<EnvironmentRef, Option<Cause>>>,
}

#[derive(Debug, Default)]
struct Senders {
    /// With what changed it last, where that is followed.
    by_environment: HashMap<EnvironmentRef, Rows>,
    sweep_at: usize,
}

/// Those who watch one environment. Rows in which nobody ever sat are missing.
#[derive(Clone, Debug, Default)]
struct Rows(BTreeMap<u64, watch::Sender<Option<Cause>>>);

impl Rows {
    fn watchers(&self) -> usize {
        self.0.values().map(watch::Sender::receiver_count).sum()
    }

    fn wake(&self, cause: &Option<Cause>) {
        for row in self.0.values() {
            row.send_replace(cause.clone());
        }
    }
}

impl Watched {
    /// Starts the thread.
    pub(super) fn new() -> Self {
        let environments = Arc::<Environments>::default();
        let bell = watch::Sender::new(());
        let at_once = match spawn_apart("watchers", wake_many(environments.clone(), bell.subscribe())) {
            Ok(()) => FEW,
            Err(error) => {
                tracing::warn!(%error, "no thread for those who watch: publishes wait until all are woken");
                usize::MAX
            }
        };
        Self { environments, bell, at_once }
    }

    /// Those with the same `place` are neighbours.
    pub(super) fn subscribe(&self, at: &EnvironmentRef, place: impl Hash) -> Subscription {
        /// Sweeping is worth it from here on.
        const SWEEP_FROM: usize = 1_024;
        let Senders { by_environment, sweep_at } = &mut *self.environments.senders.lock();
        if by_environment.len() >= (*sweep_at).max(SWEEP_FROM) {
            by_environment.retain(|_, rows| {
                rows.0.retain(|_, row| row.receiver_count() > 0);
                !rows.0.is_empty()
            });
            *sweep_at = by_environment.len() * 2;
        }
        let row = BuildHasherDefault::<DefaultHasher>::default().hash_one(place) % ROWS;
        let row = by_environment.entry(at.clone()).or_default().0.entry(row).or_default();
        Subscription { changes: row.subscribe() }
    }

    /// Sees to it that those are woken who watch these environments. They will find a view that is at least as new as the one
    /// that is published when this is called.
    pub(super) fn wake(&self, touched: impl IntoIterator<Item = (Option<Cause>, EnvironmentRef)>) {
        let mut at_once = self.at_once;
        let mut has_due = false;
        let senders = self.environments.senders.lock();
        for (cause, at) in touched {
            let Some(rows) = senders.by_environment.get(&at) else { continue };
            match at_once.checked_sub(rows.watchers()) {
                Some(rest) => {
                    at_once = rest;
                    rows.wake(&cause);
                }
                None => {
                    self.environments.due.lock().insert(at, cause);
                    has_due = true;
                }
            }
        }
        drop(senders);
        if has_due {
            self.bell.send_replace(());
        }
    }

    /// The same for all that is watched.
    pub(super) fn wake_all(&self) {
        let all: Vec<_> = self.environments.senders.lock().by_environment.keys().cloned().collect();
        self.wake(all.into_iter().map(|at| (None, at)));
    }
}

/// Wakes whom it takes long to wake.
async fn wake_many(environments: Arc<Environments>, mut bell: watch::Receiver<()>) {
    while bell.changed().await.is_ok() {
        sleep(HEAD_START).await;
        let due = mem::take(&mut *environments.due.lock());
        for (at, cause) in due {
            // Nobody has to wait for this who begins to watch.
            let rows = environments.senders.lock().by_environment.get(&at).cloned();
            rows.unwrap_or_default().wake(&cause);
        }
    }
}

/// One reader's ear on one environment.
#[derive(Debug)]
pub struct Subscription {
    changes: watch::Receiver<Option<Cause>>,
}

impl Subscription {
    /// Waits until something changed since the last call, or since the subscription, and tells by what, if that is followed.
    /// Never ends while the catalog lives; after that it waits for ever, so that a stream ends by its own shutdown and not by
    /// accident.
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

    use super::*;

    #[tokio::test]
    async fn few_and_many_are_woken_and_nobody_else() {
        let watched = Watched::new();
        let at = |name: &str| EnvironmentRef::parse("shop", name).unwrap();
        let mut other = watched.subscribe(&at("other"), 0);
        for watchers in [1, FEW, FEW + 1, 10 * FEW] {
            let mut subscriptions: Vec<_> =
                (0..watchers).map(|place| watched.subscribe(&at("live"), place)).collect();
            // The second finds the thread at work, or done: all are woken again either way.
            for _ in 0..2 {
                watched.wake([(None, at("live")), (None, at("unwatched"))]);
                let woken = join_all(subscriptions.iter_mut().map(Subscription::changed));
                tokio::time::timeout(Duration::from_secs(20), woken).await.expect("all are woken");
            }
        }
        let silence = tokio::time::timeout(Duration::from_millis(20), other.changed()).await;
        assert!(silence.is_err(), "nothing changed there");
        watched.wake_all();
        tokio::time::timeout(Duration::from_secs(20), other.changed()).await.expect("it is woken with all");
    }
}
