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
}

impl PublicPort {
    /// How often the listener should call [`Self::note`].
    pub const NOTE_INTERVAL: Duration = Duration::from_secs(1);

    /// `is_idle` says that no connection is waiting, and that none has come from another machine since the last note.
    pub fn note(&self, is_idle: bool) {
        *self.idle_at.lock() = is_idle.then(Instant::now);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.idle_at.lock().is_some_and(|at| at.elapsed() < 2 * Self::NOTE_INTERVAL)
    }
}
