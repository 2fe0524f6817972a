//! The shapes of network partitions.

use super::cut::Cut;
use crate::cluster::{Cluster, both_routes, host_of};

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

/// Partitions a region's nodes from all other nodes and from all clients, including local ones.
pub(super) fn region_loss(cluster: &Cluster, lost: &[usize]) -> Cut {
    let mut routes = cluster.routes_around(lost);
    for (clients, node) in
        cluster.client_hosts.iter().flat_map(|host| lost.iter().map(move |node| (*host, *node)))
    {
        routes.extend([(clients, host_of(node)), (host_of(node), clients)]);
    }
    Cut::new(routes)
}
