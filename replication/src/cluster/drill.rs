//! Begins and ends drills. `network::drill` holds the lease and blocks the traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use super::NodeReport;
use crate::handle::Handle;
use crate::network::drill::{Drill, DrillError};

impl Handle {
    /// Begins or renews this node's part in a drill, and returns whether it began. Refuses a cut that would
    /// leave the other voters without a majority.
    pub async fn hold_drill(&self, drill: Drill, lease: Duration) -> Result<bool, DrillError> {
        let drills = &self.state.peers.drills;
        let renews = drills.now().is_some_and(|now| now.cut_from.iter().eq(&drill.cut_from));
        if !drill.cut_from.is_empty() && !renews {
            may_cut(self.node_id(), &drill.cut_from, &self.cluster().await)?;
        }
        let (purpose, operator, cut_from) =
            (drill.purpose.clone(), drill.operator.clone(), drill.cut_from.clone());
        let begins = drills.hold(drill, lease)?;
        if begins || !renews && !cut_from.is_empty() {
            tracing::warn!(%purpose, %operator, ?cut_from, "this node takes part in a drill");
        }
        Ok(begins)
    }

    /// Returns `false` if the drill was already over.
    pub fn end_drill(&self, id: [u8; 16]) -> bool {
        let ended = self.state.peers.drills.end(id);
        if ended {
            tracing::info!("the drill is over");
        }
        ended
    }

    /// Undoes [`Self::hold_drill`] after a later step failed, so that the operator can retry.
    pub fn forget_drill(&self, id: [u8; 16]) {
        self.state.peers.drills.forget(id);
        tracing::info!("the drill does not begin yet");
    }
}

/// Checks that a majority of the voters remains that answers, is ready and is not cut off.
fn may_cut(node: u64, cut_from: &BTreeSet<u64>, reports: &[NodeReport]) -> Result<(), DrillError> {
    let is_peer = |id: &u64| *id != node && reports.iter().any(|report| report.node_id == *id);
    if let Some(stranger) = cut_from.iter().find(|id| !is_peer(id)) {
        return Err(DrillError::NoPeer(*stranger));
    }
    let voters = reports.iter().filter(|report| report.voter).count();
    let is_left = |report: &&NodeReport| {
        let fit = report.status.as_ref().is_ok_and(|status| {
            let cut_off = status.drill.as_ref().is_some_and(|now| !now.cut_from.is_empty());
            status.ready && status.read_only.is_empty() && !cut_off
        });
        report.voter && report.node_id != node && fit
    };
    let (left, majority) = (reports.iter().filter(is_left).count(), voters / 2 + 1);
    if left < majority { Err(DrillError::NoMajority { node, left, voters, majority }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Member, NodeStatus};

    /// Reports of voters 1 to 5 and learner 6.
    fn reports(silent: &[u64], unready: &[u64], cut_off: &[u64]) -> Vec<NodeReport> {
        let report = |node_id: u64| {
            let cut = meridian_proto::raft::Drill { cut_from: vec![1], ..Default::default() };
            let drill = cut_off.contains(&node_id).then_some(cut);
            let status = NodeStatus { ready: !unready.contains(&node_id), drill, ..NodeStatus::default() };
            let status = if silent.contains(&node_id) { Err("silent".to_owned()) } else { Ok(status) };
            NodeReport {
                node_id,
                member: Member::default(),
                voter: node_id <= 5,
                status,
                clock_ahead_ms: None,
            }
        };
        (1..=6).map(report).collect()
    }

    #[test]
    fn drill_cut_requires_remaining_majority() {
        let check = |node, cut_from: &[u64], reports: Vec<NodeReport>, expected: Result<(), usize>| {
            let found = may_cut(node, &cut_from.iter().copied().collect(), &reports);
            let found = found.map_err(|error| match error {
                DrillError::NoMajority { left, voters: 5, majority: 3, .. } => left,
                DrillError::NoPeer(_) => 0,
                other => panic!("{other}"),
            });
            assert_eq!(found, expected);
        };
        check(5, &[1, 2, 3, 4], reports(&[], &[], &[]), Ok(()));
        check(5, &[1], reports(&[4], &[], &[]), Ok(()));
        check(5, &[1], reports(&[4], &[3], &[]), Err(2));
        check(5, &[1], reports(&[4], &[], &[3]), Err(2));
        check(6, &[1], reports(&[4, 5], &[], &[]), Ok(()));
        check(6, &[1], reports(&[3, 4, 5], &[], &[]), Err(2));
        check(5, &[7], reports(&[], &[], &[]), Err(0));
        check(5, &[5], reports(&[], &[], &[]), Err(0));
    }
}
