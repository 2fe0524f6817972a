//! The shapes of network partitions.

use super::cut::Cut;
use crate::cluster::{Cluster, both_routes, host_of};
use crate::scenario::ON_CALL;

/// Partitions the nodes into two sides that both reach one bridge node. With the bridge, each side of five
/// nodes has a majority.
pub(super) fn bridge(cluster: &Cluster, bridge: usize) -> Cut {
    let others: Vec<usize> = (0..cluster.nodes.len()).filter(|node| *node != bridge).collect();
    let (one, other) = others.split_at(others.len() / 2);
    Cut::new(one.iter().flat_map(|one| other.iter().flat_map(|other| both_routes(*one, *other))).collect())
}

/// Drops all peer traffic to a node. Its outgoing traffic and its clients are unaffected.
pub(super) fn one_way(cluster: &Cluster, node: usize) -> Cut {
    Cut::new(cluster.routes_around(&[node]).into_iter().filter(|(_, to)| *to == host_of(node)).collect())
}

/// Partitions these nodes from all other nodes. Their clients are unaffected.
pub(super) fn isolation(cluster: &Cluster, isolated: &[usize]) -> Cut {
    Cut::new(cluster.routes_around(isolated))
}

/// Partitions each node from each other one. Clients are unaffected.
pub(super) fn majority_loss(cluster: &Cluster) -> Cut {
    let nodes = 0..cluster.nodes.len();
    Cut::new(nodes.flat_map(|one| (0..one).flat_map(move |other| both_routes(one, other))).collect())
}

/// Partitions the operator who stops flags from one node.
pub(super) fn operator_cut(cluster: &Cluster, node: usize) -> Cut {
    let operator = cluster.sites[ON_CALL];
    Cut::idle(vec![(operator, host_of(node)), (host_of(node), operator)])
}

/// Partitions a region's nodes from all other nodes and from all clients, including local ones.
pub(super) fn region_loss(cluster: &Cluster, lost: &[usize]) -> Cut {
    let mut routes = cluster.routes_around(lost);
    let hosts = cluster.client_hosts.iter().chain(cluster.sites.values());
    for (clients, node) in hosts.flat_map(|host| lost.iter().map(move |node| (*host, *node))) {
        routes.extend([(clients, host_of(node)), (host_of(node), clients)]);
    }
    Cut::new(routes)
}
