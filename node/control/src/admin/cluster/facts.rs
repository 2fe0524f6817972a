//! What the checks of the cluster judge.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::Name;
use meridian_replication::{NodeReport, NodeStatus};
use meridian_serve::config::Freshness;

pub(super) struct ClusterFacts<'a> {
    pub(super) reports: &'a [NodeReport],
    /// The node that has collected the reports.
    pub(super) answered_by: u64,
    /// The leader of the newest term, if any node leads.
    pub(super) leader: Option<&'a NodeStatus>,
    /// Nodes that are out of service.
    pub(super) drained: BTreeSet<u64>,
    /// Where the leader belongs, best first.
    pub(super) preferred_regions: &'a [Name],
    pub(super) freshness: Freshness,
    pub(super) tolerated_silence: Duration,
}

pub(super) fn is_current(status: &NodeStatus, freshness: Freshness) -> bool {
    freshness.is_current(status.staleness_ms.map(Duration::from_millis))
}

impl<'a> ClusterFacts<'a> {
    /// The members that answer.
    pub(super) fn answers(&self) -> impl Iterator<Item = (&'a NodeReport, &'a NodeStatus)> + use<'a> {
        self.reports.iter().filter_map(|report| Some((report, report.status.as_ref().ok()?)))
    }

    pub(super) fn report(&self, node_id: u64) -> Option<&'a NodeReport> {
        self.reports.iter().find(|report| report.node_id == node_id)
    }

    pub(super) fn working_leader(&self) -> Option<&'a NodeStatus> {
        self.leader.filter(|leader| self.without_majority_for(leader).is_none())
    }

    /// For how long no majority has answered this leader, if that is more than a pause.
    pub(super) fn without_majority_for(&self, leader: &NodeStatus) -> Option<Duration> {
        leader.quorum_age_ms.map(Duration::from_millis).filter(|age| *age > self.tolerated_silence)
    }

    /// The leader, also if only a current follower tells of it.
    pub(super) fn leader_id(&self) -> Option<u64> {
        let named = || {
            let current = self.answers().filter(|(_, status)| is_current(status, self.freshness));
            current.map(|(_, status)| status.leader).find(|leader| *leader != 0)
        };
        self.leader.map(|leader| leader.node_id).or_else(named)
    }

    /// Whether a member is stale by a fault of its own. Without a working leader all members are stale.
    pub(super) fn is_left_behind(&self, status: &NodeStatus) -> bool {
        self.working_leader().is_some() && !is_current(status, self.freshness)
    }
}
