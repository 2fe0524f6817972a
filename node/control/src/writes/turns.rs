//! Lets work take turns by key: the changes of objects in one environment, and the checks of one project.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};

/// Has entries only for the keys with calls under way, which the byte budget of bodies bounds.
pub(super) struct Turns<K> {
    lines: parking_lot::Mutex<HashMap<K, Weak<Mutex<()>>>>,
    /// For each key.
    max_waiting: usize,
}

impl<K: Hash + Eq + Clone> Turns<K> {
    pub(super) fn new(max_waiting: usize) -> Self {
        Self { lines: parking_lot::Mutex::default(), max_waiting }
    }

    /// Waits in the order of arrival. `None` if too many wait, or if the time is over.
    pub(super) async fn take(&self, key: &K, timeout: Duration) -> Option<OwnedMutexGuard<()>> {
        let line = {
            let mut lines = self.lines.lock();
            lines.retain(|_, line| line.strong_count() > 0);
            let entry = lines.entry(key.clone()).or_default();
            if entry.strong_count() > self.max_waiting {
                return None;
            }
            let line = entry.upgrade().unwrap_or_default();
            *entry = Arc::downgrade(&line);
            line
        };
        tokio::time::timeout(timeout, line.lock_owned()).await.ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn turns_are_bounded_for_each_key() {
        let [live, test] = ["live", "test"];
        let turns = Turns::new(64);
        let take = |at| Box::pin(tokio::task::unconstrained(turns.take(at, Duration::from_secs(3_600))));
        let first = take(&live).await.unwrap();
        let mut waiting: Vec<_> = (0..64).map(|_| take(&live)).collect();
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        assert!(take(&live).await.is_none());
        assert!(take(&test).await.is_some());
        drop(first);
        for turn in waiting {
            assert!(turn.await.is_some());
        }
    }
}
