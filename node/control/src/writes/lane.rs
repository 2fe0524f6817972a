//! Shares a few cores among the projects whose writes need them.

use std::sync::Arc;
use std::time::Duration;

use meridian_model::Name;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::turns::Turns;

/// Some cores, which the projects get in turn.
pub(super) struct Lane {
    cores: Arc<Semaphore>,
    /// Only the first of each project waits for a core.
    projects: Turns<Name>,
}

impl Lane {
    pub(super) fn new(cores: usize) -> Self {
        // The byte budget of bodies bounds the waiting calls.
        Self { cores: Arc::new(Semaphore::new(cores)), projects: Turns::new(usize::MAX) }
    }

    pub(super) async fn take(&self, project: &Name, timeout: Duration) -> Option<OwnedSemaphorePermit> {
        let core = async {
            let _first = self.projects.take(project, timeout).await?;
            self.cores.clone().acquire_owned().await.ok()
        };
        tokio::time::timeout(timeout, core).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn projects_get_a_lane_in_turn() {
        let lane = Lane::new(1);
        let served = parking_lot::Mutex::new(Vec::new());
        let check = async |project: &'static str| {
            let _core = lane.take(&project.parse().unwrap(), Duration::from_secs(60)).await.unwrap();
            served.lock().push(project);
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        futures::future::join_all(["shop", "shop", "shop", "shop", "blog"].map(&check)).await;
        assert_eq!(*served.lock(), ["shop", "shop", "blog", "shop", "shop"]);
    }
}
