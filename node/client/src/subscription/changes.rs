//! Change notifications.

use std::sync::Arc;

use futures::Stream;
use tokio::sync::watch;

use super::Snapshot;

/// Yields each new version of a config, and the document of a key with other targets. A slow reader skips to the newest.
pub struct Changes {
    receiver: watch::Receiver<Arc<Snapshot>>,
    /// What the reader has.
    held: Arc<Snapshot>,
}

impl Changes {
    pub(super) fn new(mut receiver: watch::Receiver<Arc<Snapshot>>) -> Self {
        let held = receiver.borrow_and_update().clone();
        Self { receiver, held }
    }

    /// The next snapshot; `None` once the subscription has ended. Dropping the future loses none.
    pub async fn next(&mut self) -> Option<Arc<Snapshot>> {
        let held = self.held.config();
        let is_new = |snapshot: &Arc<Snapshot>| {
            snapshot.config().is_some_and(|new| held.is_none_or(|held| held.yields_to(&new.release)))
        };
        self.held = self.receiver.wait_for(is_new).await.ok()?.clone();
        Some(self.held.clone())
    }

    /// The same as a stream.
    pub fn into_stream(self) -> impl Stream<Item = Arc<Snapshot>> + Send {
        futures::stream::unfold(self, async |mut changes| Some((changes.next().await?, changes)))
    }
}
