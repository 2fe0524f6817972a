//! Freshness metadata of responses, and the consistency requirements of reads.

use meridian_proto::config::{
    Demand, Format, GetConfigRequest, GetConfigResponse, Stale, WatchConfigRequest,
};
use meridian_proto::statsig::ConfigSpecRequest;
use prost::Message as _;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};

use crate::client::*;
use crate::daemon::{Cluster, Daemon, until};
use crate::node::{KEY, Node, bearing, next, operator};

fn get(demand: Demand) -> Request<GetConfigRequest> {
    bearing(GetConfigRequest { demand: Some(demand), ..Default::default() }, KEY)
}

/// Asks again if the leader is late, as a client does. Any other refusal fails the test.
async fn read_confirmed(node: &Daemon, demand: Demand, key: &str) -> GetConfigResponse {
    let mut answer = None;
    until("the leader confirms in time", async || {
        let request = GetConfigRequest { demand: Some(demand), ..Default::default() };
        answer = match node.config().get_config(bearing(request, key)).await {
            Err(late) if late.message().contains("the leader did not confirm in time") => None,
            other => Some(other.unwrap().into_inner()),
        };
        answer.is_some()
    })
    .await;
    answer.unwrap()
}

fn watch(demand: Demand, stamp_interval_ms: u32) -> Request<WatchConfigRequest> {
    bearing(WatchConfigRequest { demand: Some(demand), stamp_interval_ms, ..Default::default() }, KEY)
}

fn specs() -> Request<ConfigSpecRequest> {
    Request::new(spec_request(KEY, Some(2)))
}

fn with<T>(mut request: Request<T>, header: &'static str, value: &str) -> Request<T> {
    request.metadata_mut().insert(header, value.parse().unwrap());
    request
}

fn least(at_least_version: u64) -> Demand {
    Demand { at_least_version, ..Default::default() }
}

fn stalest(max_staleness_ms: u64) -> Demand {
    Demand { max_staleness_ms: Some(max_staleness_ms), ..Default::default() }
}

const LINEARIZABLE: Demand = Demand { max_staleness_ms: None, at_least_version: 0, linearizable: true };

/// Decodes the status details.
fn stale(status: &Status) -> Stale {
    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    let details = tonic_types::Status::decode(status.details()).unwrap().details;
    assert_eq!(details[0].type_url, "type.googleapis.com/meridian.config.v1.Stale");
    Stale::decode(details[0].value.as_slice()).unwrap()
}

#[tokio::test]
async fn freshness_is_equal_across_protocols() {
    let began = std::time::Instant::now();
    let cluster = Cluster::start(&["here"], &[]).await;
    let node = &cluster.nodes[0];
    let release = cluster.publish(Format::Json, "{}").await;
    let check = |said: &dyn Fn(&str) -> Option<String>| {
        let number = |name| said(name).unwrap_or_else(|| panic!("{name} is missing")).parse::<u64>().unwrap();
        assert_eq!(said("meridian-version").as_deref(), Some("1"));
        assert_eq!(said("meridian-digest").as_deref(), Some(release.digest.as_str()));
        assert_eq!(said("meridian-region").as_deref(), Some("here"));
        assert_eq!((said("meridian-node").as_deref(), said("meridian-degraded")), (Some("1"), None));
        assert!(number("meridian-revision") > 0 && number("meridian-fresh-as-of-ms") > 1_700_000_000_000);
        assert!(u128::from(number("meridian-staleness-ms")) <= began.elapsed().as_millis());
    };
    let metadata = |metadata: &MetadataMap| {
        let metadata = metadata.clone();
        check(&move |name| Some(metadata.get(name)?.to_str().unwrap().to_owned()));
    };
    until("a first proof and a first tick", async || {
        let shown = node.probe("/freshz").await;
        shown.status == 200 && shown.json()["fresh_as_of_ms"] != 0
    })
    .await;
    let answer = node.config().get_config(get(Demand::default())).await.unwrap();
    assert!(answer.metadata().get("meridian-version").is_none(), "the message says it");
    let GetConfigResponse { release: shown, freshness, .. } = answer.into_inner();
    let (shown, freshness) = (shown.unwrap(), freshness.unwrap());
    check(&|name| match name {
        "meridian-version" => Some(shown.version.to_string()),
        "meridian-digest" => Some(shown.digest.clone()),
        "meridian-revision" => Some(freshness.revision.to_string()),
        "meridian-fresh-as-of-ms" => Some(freshness.fresh_as_of_ms.to_string()),
        "meridian-staleness-ms" => freshness.staleness_ms.map(|staleness_ms| staleness_ms.to_string()),
        "meridian-region" => Some(freshness.region.clone()),
        "meridian-node" => Some(freshness.node.to_string()),
        _ => Some(freshness.degraded.clone()).filter(|degraded| !degraded.is_empty()),
    });
    metadata(node.config().watch_config(watch(Demand::default(), 0)).await.unwrap().metadata());
    metadata(node.statsig().get_config_spec(specs()).await.unwrap().metadata());
    metadata(node.statsig().stream_config_spec(specs()).await.unwrap().metadata());
    let fetched = node.fetch(&[]).await;
    check(&|name| fetched.header(name).map(str::to_owned));
    let known = node.fetch(&[("if-none-match", &format!("\"{}\"", release.digest))]).await;
    assert_eq!(known.status, 304);
    check(&|name| known.header(name).map(str::to_owned));
    cluster.stop().await;
}

#[tokio::test]
async fn missing_version_is_refused_with_freshness() {
    let cluster = Cluster::serving(&["here"], "1").await;
    let node = &cluster.nodes[0];
    let check = |status: Status| {
        let stale = stale(&status);
        assert_eq!((stale.version, stale.freshness.unwrap().node), (1, 1));
        assert!(stale.reason.contains("version 1, not 2"), "{}", stale.reason);
    };
    check(node.config().get_config(get(least(2))).await.unwrap_err());
    check(node.config().watch_config(watch(least(2), 0)).await.unwrap_err());
    let demanding = |header, value| with(specs(), header, value);
    check(node.statsig().get_config_spec(demanding("meridian-at-least-version", "2")).await.unwrap_err());
    check(node.statsig().stream_config_spec(demanding("meridian-at-least-version", "2")).await.unwrap_err());
    let by_metadata = with(bearing(GetConfigRequest::default(), KEY), "meridian-at-least-version", "2");
    check(node.config().get_config(by_metadata).await.unwrap_err());

    let refused = node.fetch(&[("meridian-at-least-version", "2")]).await;
    assert_eq!((refused.status, refused.header("meridian-node")), (412, Some("1")), "{refused:?}");
    let body = refused.json();
    assert_eq!((&body["stale"]["version"], &body["stale"]["freshness"]["node"]), (&1.into(), &1.into()));
    assert_eq!(node.fetch(&[("meridian-at-least-version", "1")]).await.status, 200);
    assert!(
        node.probe("/metrics")
            .await
            .body
            .contains(r#"meridian_demand_refused_total{kind="AtLeastVersion"} 6"#)
    );
    cluster.stop().await;
}

#[tokio::test]
async fn malformed_consistency_is_refused_over_grpc() {
    let node = Node::serving("1").await;
    for (header, value) in [
        ("meridian-max-staleness-ms", "soon"),
        ("meridian-at-least-version", "-1"),
        ("meridian-linearizable", "yes"),
    ] {
        let request = with(bearing(GetConfigRequest::default(), KEY), header, value);
        let refused = node.config().get_config(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().starts_with(header), "{refused}");
        let refused = node.statsig().stream_config_spec(with(specs(), header, value)).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
    }
    for (request, says) in [
        (watch(Demand::default(), 999), "stamp_interval_ms is 999"),
        (watch(stalest(999), 0), "max staleness of a stream is 999 ms"),
    ] {
        let refused = node.config().watch_config(request).await.unwrap_err();
        assert_refused(&refused, Code::InvalidArgument, says);
    }
    node.stop().await;
}

#[tokio::test]
async fn malformed_consistency_is_refused_over_http() {
    let cluster = Cluster::serving(&["here"], "1").await;
    let refused = cluster.nodes[0].fetch(&[("meridian-max-staleness-ms", "1s")]).await;
    assert_eq!(refused.status, 400);
    assert!(
        refused.json()["error"].as_str().unwrap().starts_with("meridian-max-staleness-ms"),
        "{refused:?}"
    );
    cluster.stop().await;
}

#[tokio::test]
async fn consistent_read_sees_publish_on_every_node() {
    let cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    for version in 1..=10 {
        let document = version.to_string();
        let release = cluster.publish(Format::Json, &document).await;
        assert_eq!(release.version, version);
        for node in &cluster.nodes {
            let both = Demand { linearizable: true, ..least(version) };
            for demand in [least(version), LINEARIZABLE, stalest(0), both] {
                let answer = read_confirmed(node, demand, KEY).await;
                assert_eq!(answer.document, document, "{demand:?}");
            }
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn isolated_node_serves_only_unconstrained_reads() {
    let mut cluster =
        Cluster::with_elections(&["a", "b", "c"], &[("freshness.degraded_after_ms", "1000")]).await;
    cluster.publish(Format::Json, "1").await;
    let mut streams = Vec::new();
    let node = &cluster.nodes[0];
    until("the release is everywhere", async || node.config().get_config(get(least(1))).await.is_ok()).await;
    for demand in [stalest(1_000), Demand::default()] {
        let with_heartbeat = async || -> Result<_, Status> {
            let mut stream = node.config().watch_config(watch(demand, 1_000)).await?.into_inner();
            assert_eq!(next(&mut stream).await?.document, "1");
            let stamp = next(&mut stream).await?;
            assert!(stamp.not_modified && stamp.release.is_none());
            Ok(stamp.freshness.unwrap().degraded.is_empty().then_some(stream))
        };
        until("a node with a leader sends a fresh heartbeat", async || match with_heartbeat().await {
            Ok(fresh) => fresh.map(|stream| streams.push(stream)).is_some(),
            // An election makes the node stale, and a client then opens its stream again.
            Err(ended) => {
                assert!(
                    stale(&ended).freshness.unwrap().staleness_ms.is_none_or(|ms| ms >= 1_000),
                    "{ended}"
                );
                false
            }
        })
        .await;
    }

    let [_, others @ ..] = cluster.nodes.as_mut_slice() else { panic!("three nodes") };
    futures::future::join_all(others.iter_mut().map(Daemon::stop)).await;
    let node = &cluster.nodes[0];
    let ended = stale(&end_of(&mut streams[0]).await);
    assert!(ended.freshness.unwrap().staleness_ms.unwrap() >= 1_000, "it ends when it must, not before");
    until("the other stream says that it is degraded", async || {
        let stamp = next(&mut streams[1]).await.unwrap();
        stamp.freshness.unwrap().degraded.contains("newer versions may be missing")
    })
    .await;

    // The streams may have told of an election before the stop.
    until("the node is stale", async || node.probe("/freshz").await.json()["degraded"].is_string()).await;
    let plain = node.read(KEY).await.unwrap();
    assert!(!plain.freshness.unwrap().degraded.is_empty());
    assert_eq!(plain.document, "1");
    for (demand, says) in [(stalest(500), "may have missed"), (LINEARIZABLE, "linearizable")] {
        let refused = stale(&node.config().get_config(get(demand)).await.unwrap_err());
        assert!(refused.reason.contains(says) && refused.version == 1, "{refused:?}");
    }
    cluster.stop().await;
}

/// Clients treat "unknown key" as final, so a node catches up before it refuses a linearizable read.
#[tokio::test]
async fn new_key_works_at_once_for_linearizable_reads() {
    let cluster = Cluster::serving(&["a", "b", "c"], "1").await;
    let mut admin = cluster.leader_node().await.admin();
    for number in 0..20 {
        let secret = format!("secret-just-made-{number:04}");
        admin.create_key(operator(new_key(&secret, None))).await.unwrap();
        for node in &cluster.nodes {
            let answer = read_confirmed(node, LINEARIZABLE, &secret).await;
            assert_eq!(answer.release.unwrap().version, 1);
        }
    }
    let read = GetConfigRequest { demand: Some(LINEARIZABLE), ..Default::default() };
    let stranger = cluster.nodes[0].config().get_config(bearing(read, "secret-of-a-stranger")).await;
    assert_eq!(stranger.unwrap_err().code(), Code::PermissionDenied);
    cluster.stop().await;
}
