//! What a member's public gRPC listener tells its leadership about incoming connections.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Tells a blocked port from a flooded one. Connections to both fail, but a flood must cause no election (invariant I12).
///
/// The listener has to confirm again and again that it is idle, so one that is too busy to say anything counts as busy.
/// Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct PublicPort {
    idle_at: Arc<Mutex<Option<Instant>>>,
    exhausted_at: Arc<Mutex<Option<Instant>>>,
}

impl PublicPort {
    /// How often the listener should call [`Self::note`].
    pub const NOTE_INTERVAL: Duration = Duration::from_secs(1);

    /// `is_idle` says that no connection is waiting, and that none has come from another machine since the last note.
    pub fn note(&self, is_idle: bool) {
        *self.idle_at.lock() = is_idle.then(Instant::now);
    }

    /// The listener has no file descriptor for a waiting connection. No probe shows that, because the kernel still
    /// completes the connection. A flood cannot cause it, because the limit of connections leaves descriptors free.
    pub fn note_exhausted(&self) {
        *self.exhausted_at.lock() = Some(Instant::now());
    }

    pub(super) fn is_idle(&self) -> bool {
        self.idle_at.lock().is_some_and(is_recent)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.exhausted_at.lock().is_some_and(is_recent)
    }
}

fn is_recent(noted_at: Instant) -> bool {
    noted_at.elapsed() < 2 * PublicPort::NOTE_INTERVAL
}
