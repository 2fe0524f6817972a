//! The handle through which an application reads a subscription.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tokio::task::AbortHandle;

use super::state::State;
use super::{Changes, Snapshot, Status, ValueError};

/// The config of one environment. Made with [`Client::subscribe`](crate::Client::subscribe); see the
/// [module](self) for what it guarantees.
///
/// Cheap to clone. It follows the environment until the last clone is dropped.
#[derive(Clone)]
pub struct Subscription {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) state: Arc<State>,
    pub(super) following: AbortHandle,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.following.abort();
    }
}

impl Subscription {
    /// What is served now.
    pub fn current(&self) -> Arc<Snapshot> {
        self.inner.state.current()
    }

    /// [`Snapshot::get`] of what is served now.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ValueError> {
        self.inner.state.glance().get(path)
    }

    /// [`Snapshot::get_or`] of what is served now.
    pub fn get_or<T: DeserializeOwned>(&self, path: &str, default: T) -> T {
        self.inner.state.glance().get_or(path, default)
    }

    /// Where it stands: what is served, how fresh it is, and over which node it comes.
    pub fn status(&self) -> Status {
        self.inner.state.status()
    }

    /// The snapshots that follow the one served now.
    pub fn changes(&self) -> Changes {
        self.inner.state.changes()
    }

    /// Calls `callback` with each snapshot that follows the one served now, on a task of its own. While it runs,
    /// newer ones replace each other: it gets the newest next. One that panics is called again.
    ///
    /// It goes on until the subscription ends or the handle that this returns is told to abort.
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
