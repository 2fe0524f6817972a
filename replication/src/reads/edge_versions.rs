//! Tracks the state versions that the edges behind this replica know.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_proto::formats;
use meridian_proto::raft::EdgeVersion;
use parking_lot::Mutex;
use tokio::time::Instant;

/// An edge reports twice a second. This also spans its move to another upstream.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// Keeps the last report of each state version that is older than this program's.
#[derive(Debug, Default)]
pub struct EdgeVersions(Mutex<BTreeMap<u32, (String, Instant)>>);

impl EdgeVersions {
    /// Records an edge's report. `address` is only called for an older edge.
    pub fn report(&self, version: u32, address: impl FnOnce() -> String) {
        if version < formats::STATE {
            self.0.lock().insert(version, (address(), Instant::now()));
        }
    }

    /// Returns the oldest recently reported version, and the address of an edge that reported it.
    pub fn oldest(&self) -> Option<(u32, String)> {
        let reports = self.0.lock();
        let (version, (address, _)) = reports.iter().find(|(_, (_, at))| at.elapsed() < REPORT_LIFETIME)?;
        Some((*version, address.clone()))
    }

    pub(crate) fn oldest_message(&self) -> Option<EdgeVersion> {
        self.oldest().map(|(state_version, address)| EdgeVersion { state_version, address })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn older_edge_counts_until_it_stops_reporting() {
        let edges = EdgeVersions::default();
        edges.report(1, || "old".to_owned());
        edges.report(formats::STATE, || "new".to_owned());
        assert_eq!(edges.oldest(), Some((1, "old".to_owned())));
        tokio::time::advance(REPORT_LIFETIME).await;
        assert_eq!(edges.oldest(), None);
    }
}
