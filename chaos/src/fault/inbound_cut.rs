//! Drops all that peers and clients send to a node's ports, as a wrong firewall does. The node's own connections go on.

use std::time::Duration;

use anyhow::ensure;
use tokio::net::TcpSocket;
use tokio::time::timeout;

use super::Fault;
use crate::cluster::config::PEER_PORT;
use crate::cluster::{Cluster, host_of};
use crate::network::{Quality, Route};

/// Covers one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

pub(super) struct InboundCut {
    /// The first one comes from a peer.
    routes: Vec<Route>,
    before: Vec<(Route, Quality)>,
}

impl InboundCut {
    pub(super) fn new(cluster: &Cluster, node: usize) -> Self {
        let from_peers = cluster.routes_around(&[node]).into_iter().filter(|(_, to)| *to == host_of(node));
        let clients = cluster.client_hosts.iter().chain(cluster.sites.values());
        Self {
            routes: from_peers.chain(clients.map(|host| (*host, host_of(node)))).collect(),
            before: Vec::new(),
        }
    }
}

impl Fault for InboundCut {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        self.before =
            cluster.network.change(self.routes.iter().copied(), |route| route.hides_listeners = true);
        Ok(())
    }

    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String> {
        let (peer, node) = self.routes[0];
        let peer_name = &cluster.network.host(peer).name;
        let node_name = &cluster.network.host(node).name;
        ensure!(!connects(cluster, (peer, node)).await?, "{peer_name} still connects to {node_name}");
        ensure!(connects(cluster, (node, peer)).await?, "{node_name} cannot connect to {peer_name} either");
        Ok(format!("{peer_name} cannot connect to {node_name}, which connects to {peer_name}"))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.network.restore(std::mem::take(&mut self.before));
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        ensure!(connects(cluster, self.routes[0]).await?, "the node still takes no connection");
        Ok(())
    }
}

/// A refusal is an error, because it shows a node that is down.
async fn connects(cluster: &Cluster, (from, to): Route) -> anyhow::Result<bool> {
    let socket = cluster.network.host(from).inside(|| Ok(TcpSocket::new_v4()?))?;
    let connected = timeout(CONNECT_TIMEOUT, socket.connect(cluster.network.host(to).at(PEER_PORT))).await;
    Ok(connected.ok().transpose()?.is_some())
}
