//! Finds broken links between members that run, and the voter that could lead in spite of them.
//!
//! A node has lost a peer when that has not answered it for five seconds, the life of a round trip.

use std::collections::BTreeSet;

use meridian_replication::{NodeReport, NodeStatus};

use super::facts::{ClusterFacts, is_current};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// The leader, the node that has collected the reports, or a follower.
    pub(super) near: u64,
    /// A member that is stale or silent, or another follower.
    pub(super) far: u64,
}

pub(super) fn broken(seen: &ClusterFacts<'_>) -> Vec<Link> {
    let mut links = Vec::new();
    for far in seen.reports {
        let near_ends = match &far.status {
            Ok(status) => Vec::from_iter(lost_leader(seen, far, status)),
            Err(_) => lost_by(seen, far),
        };
        links.extend(near_ends.into_iter().map(|near| Link { near, far: far.node_id }));
    }
    links.extend(between_followers(seen));
    links
}

/// Pairs of current followers that have lost each other. Neither can lead the other, so they depend on this leader.
/// One lost direction does not count, because a follower reconnects late to a peer that has just started.
fn between_followers(seen: &ClusterFacts<'_>) -> Vec<Link> {
    let followers: Vec<_> = seen
        .answers()
        .filter(|(report, status)| {
            // A follower that reports no peer at all has not called them yet.
            report.voter
                && Some(report.node_id) != seen.leader_id()
                && is_current(status, seen.freshness)
                && !status.reached.is_empty()
        })
        .collect();
    let mut links = Vec::new();
    for (place, (near, near_status)) in followers.iter().enumerate() {
        for (far, far_status) in &followers[place + 1..] {
            if !reaches(seen, near_status, far) && !reaches(seen, far_status, near) {
                links.push(Link { near: near.node_id, far: far.node_id });
            }
        }
    }
    links
}

/// The best voter to take over from the leader: it is current, in service, and reaches all voters that answer and the
/// members in `needed`.
pub(super) fn successor<'a>(seen: &ClusterFacts<'a>, needed: &[u64]) -> Option<&'a NodeReport> {
    let followers = || {
        let is_needed = |it: &&NodeReport| it.voter && it.status.is_ok() || needed.contains(&it.node_id);
        seen.reports.iter().filter(is_needed)
    };
    let candidates = seen.answers().filter(|(report, status)| {
        report.voter
            && Some(report.node_id) != seen.leader_id()
            && is_current(status, seen.freshness)
            && !seen.drained.contains(&report.node_id)
            && followers().all(|follower| reaches(seen, status, follower))
    });
    candidates.map(|(report, _)| report).min_by_key(|report| rank(seen, report))
}

/// The place of a member's region in the placement. Lower is better.
pub(super) fn rank(seen: &ClusterFacts<'_>, report: &NodeReport) -> usize {
    let regions = seen.preferred_regions;
    regions.iter().position(|region| region.as_str() == report.member.region).unwrap_or(regions.len())
}

/// The leader, if it and this stale member have lost each other in either direction.
fn lost_leader(seen: &ClusterFacts<'_>, far: &NodeReport, status: &NodeStatus) -> Option<u64> {
    let leader = seen.working_leader()?;
    // A starting node has not called its peers yet, and a read-only one answers no heartbeat.
    if !seen.is_left_behind(status) || !status.ready || !status.read_only.is_empty() {
        return None;
    }
    let is_lost = if far.voter {
        !reaches(seen, leader, far) || !reaches(seen, status, seen.report(leader.node_id)?)
    } else {
        // A learner pings no peer, so only the leader can report on it.
        leader.followers.contains(&far.node_id) && !reaches(seen, leader, far)
    };
    is_lost.then_some(leader.node_id)
}

/// The near ends that have lost a silent voter, although another member has just reached it.
fn lost_by(seen: &ClusterFacts<'_>, far: &NodeReport) -> Vec<u64> {
    if !far.voter || !seen.answers().any(|(_, witness)| witness.reached.contains(&far.node_id)) {
        return Vec::new();
    }
    let near_ends: BTreeSet<_> = seen.leader_id().into_iter().chain([seen.answered_by]).collect();
    let lost = seen.answers().filter(|(near, status)| {
        near.voter && near_ends.contains(&near.node_id) && !reaches(seen, status, far)
    });
    lost.map(|(near, _)| near.node_id).collect()
}

fn reaches(seen: &ClusterFacts<'_>, from: &NodeStatus, to: &NodeReport) -> bool {
    let has_reported = from.node_id == seen.answered_by && to.status.is_ok();
    let mut round_trips = from.vitals.iter().flat_map(|vitals| &vitals.round_trips);
    from.node_id == to.node_id
        || has_reported
        || from.reached.contains(&to.node_id)
        || round_trips.any(|trip| trip.node == to.node_id)
}
