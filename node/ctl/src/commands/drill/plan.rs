//! Decides which nodes a fault affects, and whether the cluster can tolerate it. A pure function of one
//! status.

use std::collections::BTreeSet;

use meridian_client::proto::admin::node::Service;
use meridian_client::proto::admin::{ClusterStatusResponse, Node};

use crate::commands::placement::find_leader;
use crate::text::{clean, id_list};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    LeaderTransfer { to: Option<u64> },
    RegionDrain { region: String },
    PeerCut { node: u64, from: Vec<String> },
}

impl Fault {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::LeaderTransfer { .. } => "leader-transfer",
            Self::RegionDrain { .. } => "region-drain",
            Self::PeerCut { .. } => "peer-cut",
        }
    }
}

/// A fault that the cluster can tolerate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) fault: Fault,
    /// One sentence, also for the journal.
    pub(super) purpose: String,
    pub(super) leader: u64,
    /// Nodes that are out of service meanwhile.
    pub(super) drained: Vec<u64>,
    /// Members that one node is cut off from meanwhile.
    pub(super) cut_from: Vec<u64>,
    /// The participants: all voters and all affected nodes.
    pub(super) nodes: Vec<u64>,
}

impl Plan {
    /// `--force` cannot override these errors.
    pub(super) fn new(fault: Fault, status: &ClusterStatusResponse) -> Result<Self, String> {
        let nodes = status.nodes.as_slice();
        let leader = find_leader(nodes).ok_or("no node leads")?.id;
        let (purpose, affected, cut_from) = match &fault {
            Fault::LeaderTransfer { to: Some(to) } if *to == leader => {
                return Err(format!("node {to} leads already: name another one"));
            }
            Fault::LeaderTransfer { to } => {
                let to = to.map_or_else(|| "another voter".to_owned(), |to| format!("node {to}"));
                (format!("leader-transfer: node {leader} hands over to {to}"), vec![leader], vec![])
            }
            Fault::RegionDrain { region } => {
                let affected = in_region(nodes, region)?;
                (
                    format!("region-drain: {region} (node {}) out of service", id_list(&affected)),
                    affected,
                    vec![],
                )
            }
            Fault::PeerCut { node, from } => {
                let cut_from = peers(nodes, *node, from)?;
                let purpose = format!("peer-cut: node {node} cut off from node {}", id_list(&cut_from));
                (purpose, vec![*node], cut_from)
            }
        };
        let takes_part = |node: &&Node| is_voter(node) || affected.contains(&node.id);
        for node in nodes.iter().filter(takes_part) {
            check_ready(node)?;
        }
        let voters = nodes.iter().filter(|node| is_voter(node)).count();
        let left = nodes.iter().filter(|node| is_voter(node) && !affected.contains(&node.id)).count();
        let majority = voters / 2 + 1;
        if left < majority {
            return Err(format!(
                "without node {} there would be {left} of {voters} voters, and {majority} are needed to publish",
                id_list(&affected)
            ));
        }
        let drained = if matches!(fault, Fault::RegionDrain { .. }) { affected.clone() } else { vec![] };
        let nodes = nodes.iter().filter(takes_part).map(|node| node.id).collect();
        Ok(Self { fault, purpose, leader, drained, cut_from, nodes })
    }
}

/// Checks that all previously healthy nodes are healthy and that no problem is new. Returns the leader.
pub(super) fn is_healthy(before: &ClusterStatusResponse, now: &ClusterStatusResponse) -> Result<u64, String> {
    let was_ready: BTreeSet<u64> =
        before.nodes.iter().filter(|node| check_ready(node).is_ok()).map(|node| node.id).collect();
    for node in now.nodes.iter().filter(|node| was_ready.contains(&node.id)) {
        check_ready(node)?;
    }
    match now.problems.iter().find(|problem| !before.problems.contains(problem)) {
        Some(problem) => Err(clean(problem).into_owned()),
        None => Ok(find_leader(&now.nodes).ok_or("no node leads")?.id),
    }
}

/// Checks that a node is serving, healthy and not in a drill.
fn check_ready(node: &Node) -> Result<(), String> {
    let id = node.id;
    match (node.service(), &node.drill) {
        (_, Some(drill)) => Err(format!(
            "node {id} takes part in a drill of {}: {}",
            clean(&drill.operator),
            clean(&drill.purpose)
        )),
        (Service::Draining | Service::Drained, None) => {
            Err(format!("node {id} is out of service: `meridian undrain {id}` puts it back"))
        }
        (_, None) if !node.healthy => Err(format!("node {id} is not well: {}", clean(&node.problem))),
        (_, None) => Ok(()),
    }
}

fn is_voter(node: &Node) -> bool {
    node.role == "voter"
}

fn in_region(nodes: &[Node], region: &str) -> Result<Vec<u64>, String> {
    let found: Vec<u64> = nodes.iter().filter(|node| node.region == region).map(|node| node.id).collect();
    if !found.is_empty() {
        return Ok(found);
    }
    let known: BTreeSet<&str> = nodes.iter().map(|node| node.region.as_str()).collect();
    let known: Vec<&str> = known.into_iter().collect();
    Err(format!("no node is in region {region:?}; there are {}", known.join(", ")))
}

/// Resolves node ids and regions. An empty list means all other nodes.
fn peers(nodes: &[Node], node: u64, from: &[String]) -> Result<Vec<u64>, String> {
    let is_member = |id: u64| nodes.iter().any(|node| node.id == id);
    if !is_member(node) {
        return Err(format!("node {node} is not a member"));
    }
    let mut targets = BTreeSet::new();
    for name in from {
        match name.parse() {
            Ok(id) if is_member(id) => drop(targets.insert(id)),
            Ok(id) => return Err(format!("node {id} is not a member")),
            Err(_) => targets.extend(in_region(nodes, name)?),
        }
    }
    if from.is_empty() {
        targets.extend(nodes.iter().map(|node| node.id));
    }
    targets.remove(&node);
    if targets.is_empty() {
        Err(format!("node {node} has no peer to be cut off from"))
    } else {
        Ok(targets.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_client::proto::admin::Drill;

    use super::*;

    /// Voters 1 to 5 in regions a, a, b, b, c, of which 1 leads; learner 6 in d.
    fn cluster() -> ClusterStatusResponse {
        let node = |(id, region): (u64, &str)| Node {
            id,
            region: region.into(),
            role: if id == 6 { "learner" } else { "voter" }.into(),
            is_leader: id == 1,
            term: 3,
            healthy: true,
            service: Service::Serving.into(),
            ..Node::default()
        };
        let nodes = [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c"), (6, "d")].into_iter().map(node);
        ClusterStatusResponse { nodes: nodes.collect(), ..ClusterStatusResponse::default() }
    }

    fn drain(region: &str) -> Fault {
        Fault::RegionDrain { region: region.into() }
    }

    fn cut(node: u64, from: &[&str]) -> Fault {
        Fault::PeerCut { node, from: from.iter().map(|name| (*name).to_owned()).collect() }
    }

    #[test]
    fn plan_selects_affected_nodes() {
        for (fault, drained, cut_from, nodes) in [
            (Fault::LeaderTransfer { to: None }, &[][..], &[][..], &[1, 2, 3, 4, 5][..]),
            (drain("a"), &[1, 2], &[], &[1, 2, 3, 4, 5]),
            (drain("d"), &[6], &[], &[1, 2, 3, 4, 5, 6]),
            (cut(1, &[]), &[], &[2, 3, 4, 5, 6], &[1, 2, 3, 4, 5]),
            (cut(1, &["b", "5"]), &[], &[3, 4, 5], &[1, 2, 3, 4, 5]),
            (cut(6, &["a"]), &[], &[1, 2], &[1, 2, 3, 4, 5, 6]),
        ] {
            let plan = Plan::new(fault, &cluster()).unwrap();
            let found = (plan.drained.as_slice(), plan.cut_from.as_slice(), plan.nodes.as_slice());
            assert_eq!(found, (drained, cut_from, nodes), "{}", plan.purpose);
        }
    }

    #[test]
    fn plan_intolerable_fault_is_refused() {
        let check = |fault: Fault, change: fn(&mut Vec<Node>), text: &str| {
            let mut status = cluster();
            change(&mut status.nodes);
            let refused = Plan::new(fault, &status).unwrap_err();
            assert!(refused.contains(text), "{refused:?} should contain {text:?}");
        };
        let transfer = || Fault::LeaderTransfer { to: None };
        check(transfer(), |nodes| nodes[0].is_leader = false, "no node leads");
        check(transfer(), |nodes| nodes[3].healthy = false, "node 4 is not well");
        check(transfer(), |nodes| nodes[3].service = Service::Drained.into(), "`meridian undrain 4`");
        check(transfer(), |nodes| nodes[3].drill = Some(Drill::default()), "node 4 takes part in a drill");
        check(transfer(), |nodes| nodes.truncate(2), "1 of 2 voters");
        check(transfer(), |nodes| nodes.truncate(1), "0 of 1 voters, and 1 are needed");
        check(Fault::LeaderTransfer { to: Some(1) }, |_| {}, "node 1 leads already");
        check(drain("a"), |nodes| nodes.truncate(3), "without node 1, 2 there would be 1 of 3 voters");
        check(drain("x"), |_| {}, "there are a, b, c, d");
        check(drain("d"), |nodes| nodes[5].healthy = false, "node 6 is not well");
        check(cut(7, &[]), |_| {}, "node 7 is not a member");
        check(cut(1, &["9"]), |_| {}, "node 9 is not a member");
        check(cut(1, &["x"]), |_| {}, "no node is in region \"x\"");
        check(cut(5, &["c"]), |_| {}, "no peer to be cut off from");
        // An unaffected learner may be unhealthy.
        let mut status = cluster();
        status.nodes[5].healthy = false;
        assert!(Plan::new(transfer(), &status).is_ok());
    }

    #[test]
    fn recovery_compares_with_earlier_health() {
        let check = |change: fn(&mut ClusterStatusResponse), expected: Result<u64, &str>| {
            let mut before = cluster();
            before.problems = vec!["old".into()];
            before.nodes[5].healthy = false;
            let mut now = before.clone();
            change(&mut now);
            match (is_healthy(&before, &now), expected) {
                (Ok(leader), Ok(expected)) => assert_eq!(leader, expected),
                (Err(why), Err(expected)) => assert!(why.contains(expected), "{why}"),
                (found, expected) => panic!("{found:?} instead of {expected:?}"),
            }
        };
        check(|_| {}, Ok(1));
        check(|now| now.problems.push("new".into()), Err("new"));
        check(|now| now.nodes[1].healthy = false, Err("node 2"));
        check(|now| now.nodes[1].service = Service::Draining.into(), Err("node 2 is out of service"));
        check(|now| now.nodes[0].is_leader = false, Err("no node leads"));
    }
}
