//! Lets the changes of objects in one environment take turns, so that they do not conflict in the log.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use meridian_model::EnvironmentRef;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::WriteError;

/// For each environment. More would wait longer than a client's deadline.
const MAX_WAITING: usize = 64;

/// Has entries only for the environments with calls under way, which the byte budget of bodies bounds.
#[derive(Default)]
pub(super) struct Turns(parking_lot::Mutex<HashMap<EnvironmentRef, Weak<Mutex<()>>>>);

impl Turns {
    /// Waits in the order of arrival.
    pub(super) async fn take(
        &self,
        at: &EnvironmentRef,
        timeout: Duration,
    ) -> Result<OwnedMutexGuard<()>, WriteError> {
        let busy = || {
            WriteError::Busy(format!("too many changes of {at} wait: put several objects into one change"))
        };
        let line = {
            let mut lines = self.0.lock();
            lines.retain(|_, line| line.strong_count() > 0);
            let entry = lines.entry(at.clone()).or_default();
            if entry.strong_count() > MAX_WAITING {
                return Err(busy());
            }
            let line = entry.upgrade().unwrap_or_default();
            *entry = Arc::downgrade(&line);
            line
        };
        tokio::time::timeout(timeout, line.lock_owned()).await.map_err(|_| busy())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn turns_are_bounded_for_each_environment() {
        let [live, test] = ["live", "test"].map(|name| EnvironmentRef::parse("shop", name).unwrap());
        let turns = Turns::default();
        let take = |at| Box::pin(tokio::task::unconstrained(turns.take(at, Duration::from_secs(3_600))));
        let first = take(&live).await.unwrap();
        let mut waiting: Vec<_> = (0..MAX_WAITING).map(|_| take(&live)).collect();
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        assert!(matches!(take(&live).await, Err(WriteError::Busy(_))));
        assert!(take(&test).await.is_ok());
        drop(first);
        for turn in waiting {
            assert!(turn.await.is_ok());
        }
    }
}
