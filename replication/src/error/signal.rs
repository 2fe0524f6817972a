//! The signal by which any part of a member reports a fatal error.

use tokio::sync::watch;

use crate::error::FatalError;

/// Keeps the first error only. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct FatalSignal {
    reason: watch::Sender<Option<FatalError>>,
}

impl FatalSignal {
    pub(crate) fn new() -> Self {
        Self { reason: watch::Sender::new(None) }
    }

    pub(crate) fn raise(&self, fatal: FatalError) {
        self.reason.send_if_modified(|reason| {
            let first = reason.is_none();
            if first {
                tracing::error!(%fatal, "this member cannot continue");
                *reason = Some(fatal);
            }
            first
        });
    }

    pub(crate) fn error(&self) -> Option<FatalError> {
        self.reason.borrow().clone()
    }

    pub(crate) async fn wait(&self) -> FatalError {
        let mut reason = self.reason.subscribe();
        let raised = reason.wait_for(Option::is_some).await.expect("`self` owns the sender");
        raised.clone().expect("the wait ends with an error")
    }
}
