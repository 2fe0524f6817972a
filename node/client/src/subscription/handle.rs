//! The handle through which an application reads a subscription.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tokio::task::AbortHandle;

use super::state::State;
use super::{Changes, Snapshot, Status, ValueError};
use crate::StaleAlarm;

/// The config of one environment, from [`Client::subscribe`](crate::Client::subscribe). The [module](super)
/// lists the guarantees.
///
/// Cheap to clone. It follows the environment until the last clone is dropped.
#[derive(Clone)]
pub struct Subscription {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) state: Arc<State>,
    pub(super) following: AbortHandle,
    pub(super) stale_alarm: StaleAlarm,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.following.abort();
    }
}

impl Subscription {
    /// Returns the current snapshot.
    pub fn current(&self) -> Arc<Snapshot> {
        self.inner.state.current()
    }

    /// Calls [`Snapshot::get`] on the current snapshot.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ValueError> {
        self.inner.state.peek().get(path)
    }

    /// Calls [`Snapshot::get_or`] on the current snapshot.
    pub fn get_or<T: DeserializeOwned>(&self, path: &str, default: T) -> T {
        self.inner.state.peek().get_or(path, default)
    }

    /// Calls [`Snapshot::reject`] on the current snapshot.
    pub fn reject(&self, reason: &str) {
        self.inner.state.peek().reject(reason);
    }

    /// Returns the current version, its freshness, and the state of the connection.
    pub fn status(&self) -> Status {
        self.inner.state.status()
    }

    /// Returns a handle that tells when no node is fresh.
    pub fn stale_alarm(&self) -> StaleAlarm {
        self.inner.stale_alarm.clone()
    }

    /// The snapshots that follow the one served now.
    pub fn changes(&self) -> Changes {
        self.inner.state.changes()
    }

    /// Calls `callback` on its own task with each new snapshot. A slow callback skips to the newest one. A
    /// panic does not stop later calls.
    ///
    /// The calls end with the subscription, or when the returned handle is aborted.
    pub fn on_change(&self, mut callback: impl FnMut(&Snapshot) + Send + 'static) -> AbortHandle {
        let mut changes = self.changes();
        let calls = async move {
            while let Some(snapshot) = changes.next().await {
                if catch_unwind(AssertUnwindSafe(|| callback(&snapshot))).is_err() {
                    tracing::error!(version = snapshot.version(), "a callback of a config change panicked");
                }
            }
        };
        tokio::spawn(calls).abort_handle()
    }
}
