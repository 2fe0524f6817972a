//! Edges, as `meridian edge` runs them: what readers find there, in a row of two, and when whoever is followed is gone.

use std::net::SocketAddr;
use std::time::Duration;

use meridian::config::{self, Listen, Sources};
use meridian::server::edge::Listeners;
use meridian::server::{self, Stop};
use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_proto::admin::{
    CreateKeyRequest, CreateOperatorRequest, ListProjectsRequest, RevokeKeyRequest, Role,
};
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{Demand, Format, GetConfigRequest, GetConfigResponse, WatchConfigRequest};
use meridian_proto::relay::relay_service_client::RelayServiceClient;
use meridian_proto::relay::{FollowRequest, ProveRequest};
use meridian_proto::statsig::ConfigSpecRequest;
use meridian_proto::statsig::config_spec_request::ApiVersion;
use meridian_proto::statsig::statsig_forward_proxy_client::StatsigForwardProxyClient;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::daemon::{Answer, Cluster, get, until};
use crate::node::{KEY, bearing, next, operator, refusal};
use crate::statsig::PROJECT;

/// What edges show to whom they follow.
const EDGES: &str = "token-of-all-the-edges";

struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<anyhow::Result<()>>,
}

struct Edge {
    config: config::Edge,
    listen: Listen,
    running: Option<Running>,
    _data_dir: tempfile::TempDir,
}

impl Edge {
    /// In region `a`, and as impatient as it may be.
    fn start(upstream: &[SocketAddr]) -> Self {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let listeners = Listeners::bind(&Listen { grpc: any, peer: any, http: any, admin: any }).unwrap();
        let listen = Listen {
            grpc: listeners.grpc.local_addr().unwrap(),
            http: listeners.http.local_addr().unwrap(),
            admin: listeners.admin.local_addr().unwrap(),
            peer: any,
        };
        let data_dir = tempfile::tempdir().unwrap();
        let endpoints: Vec<String> = upstream.iter().map(SocketAddr::to_string).collect();
        let flags = [
            ("cluster_id", "test"),
            ("region", "a"),
            ("data_dir", data_dir.path().to_str().unwrap()),
            ("upstream.endpoints", &endpoints.join(",")),
            ("upstream.token", EDGES),
            ("freshness.degraded_after_ms", "2000"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let file = config::edge::NO_FILE.into();
        let loaded = config::edge::load(Sources { file, environment: Vec::new(), flags: flags.into() });
        let config = loaded.unwrap().config;
        let mut edge = Self { config, listen, running: None, _data_dir: data_dir };
        edge.run(listeners);
        edge
    }

    fn run(&mut self, listeners: Listeners) {
        let (stop, stopped) = oneshot::channel::<()>();
        let asked = async {
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
            Stop::ForNow
        };
        let ended = tokio::spawn(server::edge::run(self.config.clone(), listeners, asked));
        self.running = Some(Running { stop, ended });
    }

    async fn stop(&mut self) {
        if let Some(Running { stop, ended }) = self.running.take() {
            let _ = stop.send(());
            ended.await.unwrap().unwrap();
        }
    }

    fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.listen.grpc)).unwrap().connect_lazy()
    }

    async fn get(&self, key: &str, demand: Option<Demand>) -> Result<GetConfigResponse, Status> {
        let request = GetConfigRequest { demand, ..Default::default() };
        let answer = ConfigServiceClient::new(self.channel()).get_config(bearing(request, key)).await;
        answer.map(tonic::Response::into_inner)
    }

    async fn version(&self) -> u64 {
        self.get(KEY, None).await.map_or(0, |answer| answer.release.unwrap().version)
    }

    async fn probe(&self, path: &str) -> Answer {
        get(self.listen.admin, path, &[]).await
    }
}

async fn let_edges_in(cluster: &Cluster) {
    let request = CreateOperatorRequest {
        name: "edges".to_owned(),
        role: Role::Edge.into(),
        token: EDGES.to_owned(),
        ..Default::default()
    };
    let mut admin = cluster.nodes[cluster.leader().await].admin();
    admin.create_operator(operator(request)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edge_of_an_edge_serves_what_the_cluster_does() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let_edges_in(&cluster).await;
    let mut near = Edge::start(&[cluster.nodes[0].listen.grpc]);
    let mut far = Edge::start(&[near.listen.grpc]);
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
    let mut configs = ConfigServiceClient::new(far.channel());
    let mut stream = configs.watch_config(bearing(request, KEY)).await.unwrap().into_inner();
    assert!(next(&mut stream).await.unwrap().not_modified);
    cluster.publish(Format::Json, r#"{"a":2}"#).await;
    let pushed = next(&mut stream).await.unwrap();
    assert_eq!((pushed.release.unwrap().version, &*pushed.document), (2, &br#"{"a":2}"#[..]));
    cluster.publish(Format::Statsig, PROJECT).await;
    assert_eq!(next(&mut stream).await.unwrap().release.unwrap().version, 3);
    let request = ConfigSpecRequest {
        sdk_key: KEY.to_owned(),
        version: Some(ApiVersion::V2.into()),
        ..Default::default()
    };
    let spec = StatsigForwardProxyClient::new(far.channel()).get_config_spec(request).await.unwrap();
    assert!(!spec.into_inner().spec.is_empty());

    // What was committed a moment ago is proved to be there, through both of them.
    let demand = Demand { linearizable: true, ..Default::default() };
    for number in 0..3 {
        let secret = format!("secret-made-just-now-{number}");
        let request = CreateKeyRequest {
            project: "shop".to_owned(),
            environment: "live".to_owned(),
            secret: secret.clone(),
            ..Default::default()
        };
        cluster.nodes[0].admin().create_key(operator(request)).await.unwrap();
        assert_eq!(far.get(&secret, Some(demand)).await.unwrap().release.unwrap().version, 3);
    }
    let published = cluster.publish(Format::Json, "4").await.version;
    let demand = Demand { at_least_version: published, max_staleness_ms: Some(2_000), ..Default::default() };
    let answer = far.get(KEY, Some(demand)).await.unwrap();
    let freshness = answer.freshness.unwrap();
    assert_eq!((answer.release.unwrap().version, freshness.region.as_str(), freshness.node), (4, "a", 0));
    assert_eq!(freshness.degraded, "");

    // What it cannot do, it says, and where to go.
    let mut admin = AdminServiceClient::new(far.channel());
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

    // A key that is revoked ends its streams there.
    assert_eq!(next(&mut stream).await.unwrap().release.unwrap().version, 4);
    let id = hex::encode(&<sha2::Sha256 as sha2::Digest>::digest(KEY)[..8]);
    let mut nodes = cluster.nodes[0].admin();
    nodes.revoke_key(operator(RevokeKeyRequest { id, ..Default::default() })).await.unwrap();
    assert_eq!(next(&mut stream).await.unwrap_err().code(), Code::PermissionDenied);

    // Streams are ended for a reason when it stops.
    let request = bearing(WatchConfigRequest::default(), "secret-made-just-now-0");
    let mut stream =
        ConfigServiceClient::new(far.channel()).watch_config(request).await.unwrap().into_inner();
    next(&mut stream).await.unwrap();
    let ((), ended) = tokio::join!(far.stop(), next(&mut stream));
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    near.stop().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edge_whose_upstream_is_lost_follows_another_one_and_never_goes_back() {
    let mut cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    let_edges_in(&cluster).await;
    let upstream: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.listen.grpc).collect();
    let mut edge = Edge::start(&upstream);
    cluster.publish(Format::Json, "1").await;
    until("the edge serves it", async || edge.version().await == 1).await;
    let mut seen = 0;
    for (lost, version) in [(0, 2), (1, 3), (2, 4)] {
        cluster.nodes[lost].stop().await;
        assert_eq!(cluster.publish(Format::Json, &version.to_string()).await.version, version);
        until("news from somebody else", async || {
            let found = edge.version().await;
            assert!(found >= seen, "{found} after {seen}");
            seen = found;
            found == version
        })
        .await;
        cluster.nodes[lost].start_again().await;
    }
    let freshness = edge.get(KEY, None).await.unwrap().freshness.unwrap();
    assert!(
        freshness
            .staleness_ms
            .is_some_and(|staleness| staleness < Duration::from_secs(20).as_millis() as u64)
    );
    edge.stop().await;
    cluster.stop().await;
}

/// What a region pays for its edges does not depend on who reads there.
#[tokio::test(flavor = "multi_thread")]
async fn each_edge_costs_one_stream() {
    const AT_ONCE: usize = 20;
    const READERS: usize = 10;
    let cluster = Cluster::start(&["a"], &[]).await;
    let_edges_in(&cluster).await;
    cluster.publish(Format::Json, "1").await;
    let mut edges: Vec<Edge> = (0..AT_ONCE).map(|_| Edge::start(&[cluster.nodes[0].listen.grpc])).collect();
    let mut readers = Vec::new();
    for edge in &edges {
        until("the edge serves it", async || edge.version().await == 1).await;
        for _ in 0..READERS {
            let watch = bearing(WatchConfigRequest::default(), KEY);
            let watch = ConfigServiceClient::new(edge.channel()).watch_config(watch).await;
            readers.push(watch.unwrap().into_inner());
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
    for edge in &mut edges {
        edge.stop().await;
    }
    cluster.stop().await;
}
