//! Probes the links between voters, and tells from all voters' reports which of them can lead.
//!
//! Heartbeats are small and go one way, so they pass a link that loses large packets or inbound connections. Each voter
//! therefore calls each other voter with more than one packet, and reports the calls that fail. It also connects to the
//! leader's public port, because a leader that Raft finds healthy takes no stop while operators cannot reach it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use meridian_proto::raft::StatusResponse;
use tokio::time::{Instant, timeout};

use super::Coordinator;
use crate::platform::TcpStream;
use crate::time::{millis, ticker};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A sync that takes this long uses up much of the deadline of a publish.
pub const SLOW_SYNC_MS: u64 = 2_000;

/// Whether a voter should get the lead. The order is that of preference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Eligibility {
    #[default]
    Eligible,
    /// It has lately stepped down, because it made no progress.
    BackingOff,
    /// No voter can connect to its public port, although they can connect to that of another voter.
    PortClosed,
    /// Probes pass between it and no majority.
    Blocked,
}

/// What this voter knows from its last round of probes. Each round replaces it, which bounds it to the voters.
#[derive(Debug, Default)]
pub(crate) struct Links {
    own_id: u64,
    voters: BTreeSet<u64>,
    /// The voters that this node's probes do not reach.
    failing_since: BTreeMap<u64, Instant>,
    /// The status of each other voter that has answered.
    reports: BTreeMap<u64, StatusResponse>,
    /// Whether this node could connect to the public port of each voter that it has tried.
    pub(crate) public_ports: BTreeMap<u64, bool>,
}

impl Links {
    pub(crate) fn failing_probes_ms(&self) -> impl Iterator<Item = (u64, u64)> {
        self.failing_since.iter().map(|(node, since)| (*node, millis(since.elapsed())))
    }

    /// Only a reported failure counts against a voter.
    pub(super) fn eligibility(&self, node: u64) -> Eligibility {
        if self.voters.contains(&node) && !self.has_majority(node, |other| self.passes(node, other)) {
            Eligibility::Blocked
        } else if self.is_port_closed(node) {
            Eligibility::PortClosed
        } else if self.reports.get(&node).is_some_and(|report| report.is_backing_off) {
            Eligibility::BackingOff
        } else {
            Eligibility::Eligible
        }
    }

    /// A firewall may keep all members from each other's public ports by design, so a closed port needs an open one beside it.
    fn is_port_closed(&self, node: u64) -> bool {
        self.is_port_open(node) == Some(false)
            && self.voters.iter().any(|other| self.is_port_open(*other) == Some(true))
    }

    /// Whether any voter could connect to the public port of `node`. `None` if none has tried.
    pub(super) fn is_port_open(&self, node: u64) -> Option<bool> {
        let reported = self.reports.values().filter_map(|report| report.public_ports.get(&node));
        reported.chain(self.public_ports.get(&node)).copied().reduce(|one, other| one || other)
    }

    /// Whether the reports show that `node` would commit, and keep its lease, without this node.
    ///
    /// Only `node` itself must have reported, because this node may be cut off from the rest of that majority.
    pub(super) fn would_do_better(&self, node: u64, lease: Duration) -> bool {
        let can_write = |it: &StatusResponse| it.read_only.is_empty() && it.sync_ms < SLOW_SYNC_MS;
        let would_follow = |other| {
            other != self.own_id
                && self.reports.get(&other).is_none_or(can_write)
                && self.is_sound(node, other, lease)
        };
        self.reports.get(&node).is_some_and(can_write) && self.has_majority(node, would_follow)
    }

    /// Whether this node has sound links to a majority.
    pub(super) fn could_lead(&self, lease: Duration) -> bool {
        self.has_majority(self.own_id, |other| self.is_sound(other, self.own_id, lease))
    }

    fn has_majority(&self, node: u64, counts: impl Fn(u64) -> bool) -> bool {
        let others = self.voters.iter().filter(|other| **other != node && counts(**other)).count();
        2 * (others + 1) > self.voters.len()
    }

    /// A lease must last for two round trips.
    fn is_sound(&self, reporter: u64, other: u64, lease: Duration) -> bool {
        let vitals = self.reports.get(&reporter).and_then(|report| report.vitals.as_ref());
        let round_trip = vitals.and_then(|vitals| vitals.round_trips.iter().find(|trip| trip.node == other));
        self.passes(reporter, other)
            && round_trip.is_some_and(|trip| Duration::from_micros(trip.micros) <= lease / 2)
    }

    fn passes(&self, one: u64, other: u64) -> bool {
        !self.fails(one, other) && !self.fails(other, one)
    }

    fn fails(&self, from: u64, to: u64) -> bool {
        if from == self.own_id {
            return self.failing_since.contains_key(&to);
        }
        self.reports.get(&from).is_some_and(|report| report.failing_probes_ms.contains_key(&to))
    }
}

pub(crate) async fn run(cluster: Arc<Coordinator>) {
    let own_id = cluster.raft.id;
    let mut interval = ticker(PROBE_INTERVAL);
    loop {
        interval.tick().await;
        let mut links =
            Links { own_id, voters: cluster.raft.membership().voter_ids().collect(), ..Links::default() };
        if !links.voters.contains(&own_id) {
            links.voters.clear();
        }
        let others = links.voters.iter().filter(|node| **node != own_id);
        let probes = join_all(others.clone().map(|node| probe(&cluster, *node)));
        // The other ports matter only while one is closed: to find a successor, and to keep the lead from going back.
        let leader = cluster.raft.with_metrics(|metrics| metrics.current_leader);
        let tries_all = {
            let known = cluster.links.lock();
            known.voters.iter().any(|node| known.is_port_open(*node) == Some(false))
        };
        let tried = others.filter(|node| tries_all || Some(**node) == leader);
        let (probes, ports) =
            join(probes, join_all(tried.map(|node| try_public_port(&cluster, *node)))).await;
        links.public_ports = ports.into_iter().flatten().collect();
        let mut known = cluster.links.lock();
        for Probe { node, has_passed, report } in probes.into_iter().flatten() {
            links.reports.extend(report.map(|report| (node, report)));
            if !has_passed {
                let since = known.failing_since.get(&node).copied();
                links.failing_since.insert(node, since.unwrap_or_else(Instant::now));
            }
        }
        *known = links;
    }
}

struct Probe {
    node: u64,
    has_passed: bool,
    report: Option<StatusResponse>,
}

async fn probe(cluster: &Coordinator, node: u64) -> Option<Probe> {
    let member = cluster.raft.member(node)?;
    let within = PROBE_INTERVAL.max(cluster.raft.lease());
    if let Ok(Ok(report)) = timeout(within, cluster.peers.padded_status(node, &member)).await {
        return Some(Probe { node, has_passed: true, report: Some(report) });
    }
    let report = timeout(within, cluster.peers.status(node, &member)).await.ok().and_then(Result::ok);
    Some(Probe { node, has_passed: false, report })
}

/// Sends nothing, because the kernel completes a connection even for a process that is too busy to answer.
async fn try_public_port(cluster: &Coordinator, node: u64) -> Option<(u64, bool)> {
    let member = cluster.raft.member(node)?;
    let connected = timeout(PROBE_INTERVAL, TcpStream::connect(member.grpc_address.as_str())).await;
    Some((node, matches!(connected, Ok(Ok(_)))))
}

#[cfg(test)]
mod tests {
    use meridian_proto::admin::{RoundTrip, Vitals};

    use super::*;

    const LEASE: Duration = Duration::from_millis(350);

    /// The view of node 1 among three voters, whose reports `change` alters.
    fn links(change: impl Fn(&mut StatusResponse)) -> Links {
        let reports = [2, 3].map(|node_id| {
            let round_trips = [1, 2, 3].map(|node| RoundTrip { node, micros: 20_000 }).into();
            let vitals = Some(Vitals { round_trips, ..Vitals::default() });
            let mut report = StatusResponse { node_id, vitals, ..StatusResponse::default() };
            change(&mut report);
            (node_id, report)
        });
        Links { own_id: 1, voters: [1, 2, 3].into(), reports: reports.into(), ..Links::default() }
    }

    #[test]
    fn voter_is_blocked_by_failed_probes_in_either_direction() {
        let mut links = links(|it| it.failing_probes_ms.extend((it.node_id == 2).then_some((1, 0))));
        assert_eq!(links.eligibility(1), Eligibility::Eligible);
        links.failing_since.insert(3, Instant::now());
        assert_eq!(links.eligibility(1), Eligibility::Blocked);
        assert!(!links.could_lead(LEASE) && links.would_do_better(2, LEASE));
    }

    #[test]
    fn port_is_closed_only_if_no_voter_reaches_it_and_another_port_is_open() {
        let eligibility = |second_reaches_it: bool, is_other_port_open: bool| {
            let reaches = |report: &StatusResponse| second_reaches_it && report.node_id == 2;
            let mut links = links(|report| report.public_ports.extend([(1, reaches(report))]));
            links.public_ports = [(2, is_other_port_open), (3, false)].into();
            links.eligibility(1)
        };
        assert_eq!(eligibility(false, true), Eligibility::PortClosed);
        assert_eq!(eligibility(true, true), Eligibility::Eligible, "one voter can connect");
        assert_eq!(eligibility(false, false), Eligibility::Eligible, "a firewall closes all ports");
        assert_eq!(links(|_| {}).eligibility(1), Eligibility::Eligible, "older voters report nothing");
    }

    #[test]
    fn voter_does_better_with_a_follower_that_only_it_reaches() {
        let mut links = links(|_| {});
        links.reports.remove(&3);
        assert!(links.would_do_better(2, LEASE) && !links.would_do_better(3, LEASE));
    }

    #[test]
    fn no_voter_does_better_under_a_common_fault() {
        let faults: [fn(&mut StatusResponse); 4] = [
            |report| report.failing_probes_ms.extend([(1, 0), (2, 0), (3, 0)]),
            |report| report.read_only = "the disk is full".to_owned(),
            |report| report.sync_ms = 9_000,
            |report| report.vitals = None,
        ];
        for fault in faults {
            assert!(!links(fault).would_do_better(2, LEASE));
        }
        assert!(!links(|_| {}).would_do_better(2, LEASE / 10), "all links are too slow for this lease");
    }
}
