//! Counts the elections during a fault, as the rise of the term.

use super::Class;
use crate::cluster::Cluster;
use crate::recording::{Elections, Recorder};

pub(super) struct Tally {
    /// The nodes that the fault spares.
    nodes: Vec<usize>,
    term: u64,
    from_us: u64,
}

impl Tally {
    /// Waits for a leader, because the election that replaces a lost one is right. Returns `None` if a node does
    /// not tell its term, which leaves the promise undecided.
    pub(super) async fn begin(cluster: &Cluster, affected: &[usize], recorder: &Recorder) -> Option<Self> {
        let nodes = cluster.nodes_except(affected);
        // Nodes that elect without end have no leader to wait for.
        let _ = cluster.leader(|leader| nodes.contains(&leader)).await;
        let term = cluster.term(&nodes).await?;
        Some(Self { nodes, term, from_us: recorder.now_us() })
    }

    pub(super) async fn end(self, cluster: &Cluster, class: Class, recorder: &Recorder) {
        if let Some(term) = cluster.term(&self.nodes).await {
            recorder.record(Elections {
                class: class.to_string(),
                from_us: self.from_us,
                until_us: recorder.now_us(),
                count: term.saturating_sub(self.term),
            });
        }
    }
}
