//! Edges: chaining, upstream failover and cost.

use std::net::SocketAddr;

use meridian_proto::admin::{ListProjectsRequest, Role};
use meridian_proto::config::{Demand, Format, GetConfigRequest, GetConfigResponse, WatchConfigRequest};
use meridian_proto::relay::relay_service_client::RelayServiceClient;
use meridian_proto::relay::{FollowRequest, ProveRequest};
use meridian_serve::config::Listen;
use meridian_testing::DEADLINE;
use tonic::{Code, Status};

use crate::client::*;
use crate::daemon::{Answer, Cluster, Daemon, get, until};
use crate::node::{KEY, Node, bearing, create_list, next, operator, refusal};
use crate::statsig::PROJECT;

/// The edges' operator token.
pub(crate) const EDGES: &str = "token-of-all-the-edges";

pub(crate) struct Edge {
    pub(crate) listen: Listen,
    daemon: Daemon,
    _cluster: Cluster,
}

impl GrpcServer for Edge {
    fn grpc_address(&self) -> SocketAddr {
        self.listen.grpc
    }
}

impl Edge {
    /// Starts an edge in region `a`.
    pub(crate) fn start(upstream: &[SocketAddr]) -> Self {
        Self::start_in("a", upstream, &[])
    }

    pub(crate) fn start_in(region: &str, upstream: &[SocketAddr], settings: &[(&str, &str)]) -> Self {
        let endpoints: Vec<String> = upstream.iter().map(SocketAddr::to_string).collect();
        let cluster = Cluster::with_addresses(1);
        let mut daemon = cluster.edge(0, &endpoints.join(","), EDGES);
        daemon.set(&[&[("region", region)], settings].concat());
        daemon.start();
        Self { listen: daemon.listen, daemon, _cluster: cluster }
    }

    pub(crate) async fn stop(mut self) {
        self.daemon.stop().await;
    }

    async fn get(&self, key: &str, demand: Option<Demand>) -> Result<GetConfigResponse, Status> {
        let request = GetConfigRequest { demand, ..Default::default() };
        let answer = self.config().get_config(bearing(request, key)).await;
        answer.map(tonic::Response::into_inner)
    }

    async fn probe(&self, path: &str) -> Answer {
        get(self.listen.admin, path, &[]).await
    }
}

#[tokio::test]
async fn chained_edge_serves_cluster_state() {
    let cluster = Cluster::start(&["a"], &[]).await;
    cluster.leader_node().await.add_operator(EDGES, Role::Edge, &[]).await;
    let near = Edge::start(&[cluster.nodes[0].listen.grpc]);
    let far = Edge::start(&[near.listen.grpc]);
    cluster.publish(Format::Json, r#"{"a":1}"#).await;
    until("the far edge serves it", async || far.version().await == 1).await;
    assert_eq!(far.probe("/readyz").await.status, 200);
    until("fresh", async || far.probe("/freshz").await.status == 200).await;

    // Over HTTP, pushed, and as Statsig's SDKs see it.
    let authorization = format!("Bearer {KEY}");
    let path = "/v1/projects/shop/environments/live/config";
    let over_http = get(far.listen.http, path, &[("authorization", &authorization)]).await;
    assert_eq!((over_http.status, over_http.body.as_str()), (200, r#"{"a":1}"#));
    let request = WatchConfigRequest { since_version: 1, ..Default::default() };
    let mut configs = far.config();
    let mut stream = configs.watch_config(bearing(request, KEY)).await.unwrap().into_inner();
    assert!(next(&mut stream).await.unwrap().not_modified);
    cluster.publish(Format::Json, r#"{"a":2}"#).await;
    let pushed = next(&mut stream).await.unwrap();
    assert_eq!((pushed.release.unwrap().version, &*pushed.document), (2, &br#"{"a":2}"#[..]));
    cluster.publish(Format::Statsig, PROJECT).await;
    assert_eq!(next(&mut stream).await.unwrap().release.unwrap().version, 3);
    let request = spec_request(KEY, None);
    let spec = far.statsig().get_config_spec(request).await.unwrap();
    assert!(!spec.into_inner().spec.is_empty());

    // Linearizable reads work through both edges.
    let demand = Demand { linearizable: true, ..Default::default() };
    for number in 0..3 {
        let secret = format!("secret-made-just-now-{number}");
        cluster.nodes[0].add_key(new_key(&secret, None)).await;
        assert_eq!(far.get(&secret, Some(demand)).await.unwrap().release.unwrap().version, 3);
    }
    let published = cluster.publish(Format::Json, "4").await.version;
    let demand = Demand { at_least_version: published, max_staleness_ms: Some(2_000), ..Default::default() };
    let answer = far.get(KEY, Some(demand)).await.unwrap();
    let freshness = answer.freshness.unwrap();
    assert_eq!((answer.release.unwrap().version, freshness.region.as_str(), freshness.node), (4, "a", 0));
    assert_eq!(freshness.degraded, "");

    // An edge refuses admin calls and names its upstream.
    let mut admin = far.admin();
    let refused = admin.list_projects(operator(ListProjectsRequest {})).await.unwrap_err();
    assert_eq!((refused.code(), refusal(&refused).reason.as_str()), (Code::FailedPrecondition, "edge"));
    assert!(refused.message().contains(&near.listen.grpc.to_string()), "{refused}");
    let mut relays = RelayServiceClient::new(far.channel());
    let request =
        |region: &str| bearing(FollowRequest { region: region.to_owned(), ..Default::default() }, EDGES);
    assert_eq!(relays.follow(request("b")).await.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(relays.follow(request("")).await.unwrap_err().code(), Code::InvalidArgument);
    let by_key = bearing(ProveRequest { confirm: false }, KEY);
    assert_eq!(relays.prove(by_key).await.unwrap_err().code(), Code::PermissionDenied);

    // Revoking a key ends its streams on the edge.
    assert_eq!(next(&mut stream).await.unwrap().release.unwrap().version, 4);
    cluster.nodes[0].revoke(KEY).await;
    assert_eq!(next(&mut stream).await.unwrap_err().code(), Code::PermissionDenied);

    // A stopping edge ends its streams with a status.
    let mut stream = far.watch("secret-made-just-now-0").await;
    next(&mut stream).await.unwrap();
    let ((), ended) = tokio::join!(far.stop(), next(&mut stream));
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    near.stop().await;
    cluster.stop().await;
}

#[tokio::test]
async fn edge_fails_over_without_going_back() {
    let mut cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    cluster.leader_node().await.add_operator(EDGES, Role::Edge, &[]).await;
    let upstream: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.listen.grpc).collect();
    let edge = Edge::start(&upstream);
    cluster.publish(Format::Json, "1").await;
    until("the edge serves it", async || edge.version().await == 1).await;
    let mut seen = 0;
    for (lost, version) in [(0, 2), (1, 3), (2, 4)] {
        cluster.nodes[lost].stop().await;
        assert_eq!(cluster.publish(Format::Json, &version.to_string()).await.version, version);
        until("the edge follows another node", async || {
            let found = edge.version().await;
            assert!(found >= seen, "{found} after {seen}");
            seen = found;
            found == version
        })
        .await;
        cluster.nodes[lost].start();
    }
    let freshness = edge.get(KEY, None).await.unwrap().freshness.unwrap();
    assert!(freshness.staleness_ms.is_some_and(|staleness_ms| staleness_ms < 20_000));
    edge.stop().await;
    cluster.stop().await;
}

/// The upstream's load does not depend on the number of clients behind an edge.
#[tokio::test]
async fn each_edge_costs_one_stream() {
    const AT_ONCE: usize = 20;
    const READERS: usize = 10;
    let cluster = Cluster::start(&["a"], &[]).await;
    cluster.leader_node().await.add_operator(EDGES, Role::Edge, &[]).await;
    cluster.publish(Format::Json, "1").await;
    let edges: Vec<Edge> = (0..AT_ONCE).map(|_| Edge::start(&[cluster.nodes[0].listen.grpc])).collect();
    let mut readers = Vec::new();
    for edge in &edges {
        until("the edge serves it", async || edge.version().await == 1).await;
        for _ in 0..READERS {
            readers.push(edge.watch(KEY).await);
        }
    }
    for reader in &mut readers {
        assert_eq!(next(reader).await.unwrap().release.unwrap().version, 1);
    }
    let metrics = cluster.nodes[0].probe("/metrics").await.body;
    let streams = metrics.lines().find_map(|line| line.strip_prefix("meridian_grpc_streams "));
    assert_eq!(streams, Some(&*AT_ONCE.to_string()));
    cluster.publish(Format::Json, "2").await;
    for reader in &mut readers {
        assert_eq!(next(reader).await.unwrap().release.unwrap().version, 2);
    }
    drop(readers);
    futures::future::join_all(edges.into_iter().map(Edge::stop)).await;
    cluster.stop().await;
}

/// Calls without `meridian-state-version` are those of an edge that knows only version 1.
#[tokio::test]
async fn older_edge_behind_an_edge_holds_back_the_upgrade_and_gets_no_unknown_row() {
    let node = Node::upgraded().await;
    node.add_operator(EDGES, Role::Edge, &[]).await;
    let edge = Edge::start(&[node.address]);
    let older = || RelayServiceClient::new(edge.channel());
    until("the node hears of the older edge", async || {
        let _ = older().prove(bearing(ProveRequest::default(), EDGES)).await;
        node.handle.catalog().edge_versions().oldest().is_some()
    })
    .await;
    let finish = async || node.handle.raise_state_version(DEADLINE).await;
    let refused = finish().await.unwrap_err().to_string();
    assert!(refused.contains("the edge at 127.0.0.1"), "{refused}");

    edge.stop().await;
    until("the edges are forgotten", async || finish().await.is_ok()).await;
    node.submit(create_list("vip")).await.unwrap();
    let request = bearing(FollowRequest { region: "a".to_owned(), ..Default::default() }, EDGES);
    let mut stream = RelayServiceClient::new(node.channel()).follow(request).await.unwrap().into_inner();
    assert_eq!(refusal(&next(&mut stream).await.unwrap_err()).reason, "upgrade-needed");
    let status = node.admin().cluster_status(operator(Default::default())).await.unwrap().into_inner();
    assert!(status.diagnoses.iter().any(|it| it.seen.contains("knows only state version 1")), "{status:?}");
    node.stop().await;
}
