//! Draining and undraining a node with connected clients.

use std::error::Error as _;
use std::time::Duration;

use meridian_proto::admin::DrainRequest;
use meridian_proto::admin::node::Service;
use meridian_proto::config::{Format, GetConfigRequest, WatchConfigRequest};
use tokio::time::Instant;
use tonic::Code;

use crate::client::*;
use crate::daemon::{Cluster, Daemon, until};
use crate::node::{KEY, bearing, next, operator};

/// Short enough for a test, long enough to look at a node while it drains.
const WINDOW: (&str, &str) = ("drain.window_ms", "2000");

async fn drain(cluster: &Cluster, node: u64, undrain: bool) -> Vec<u64> {
    let request = DrainRequest { nodes: vec![node], undrain, ..Default::default() };
    let mut admin = cluster.leader_node().await.admin();
    admin.drain(operator(request)).await.unwrap().into_inner().nodes
}

/// The serving state and stream count of node `id`, as `observer` reports them.
async fn service(observer: &Daemon, id: u64) -> Option<(Service, u64)> {
    let status = observer.status().await?;
    let shown = status.nodes.iter().find(|node| node.id == id)?;
    Some((shown.service(), shown.streams))
}

#[tokio::test]
async fn drain_ends_streams_and_undrain_restores_service() {
    let cluster = Cluster::start(&["a", "b", "c"], &[WINDOW]).await;
    cluster.publish(Format::Json, "1").await;
    // The leader, so that leadership has to move too.
    let leader = cluster.leader().await;
    let (node, id) = (&cluster.nodes[leader], leader as u64 + 1);
    let observer = &cluster.nodes[(leader + 1) % 3];
    let watch = || bearing(WatchConfigRequest::default(), KEY);
    let mut streams = Vec::new();
    for _ in 0..20 {
        streams.push(past_first(node.config().watch_config(watch()).await).await);
    }
    until("the streams are counted", async || service(observer, id).await == Some((Service::Serving, 20)))
        .await;

    assert_eq!(drain(&cluster, id, false).await, [id]);
    until("new streams are refused", async || node.config().watch_config(watch()).await.is_err()).await;
    assert_eq!(node.probe("/readyz").await.body, "draining\n");
    assert_eq!(node.reads(KEY).await, Ok(()), "single reads are answered until the window ends");
    assert_eq!(node.config().watch_config(watch()).await.unwrap_err().code(), Code::Unavailable);
    for stream in &mut streams {
        let ended = next(stream).await.unwrap_err();
        assert_refused(&ended, Code::Unavailable, "draining");
    }
    until("drained", async || service(observer, id).await == Some((Service::Drained, 0))).await;
    assert_eq!(node.probe("/readyz").await.body, "drained\n");
    assert_eq!((node.reads(KEY).await, node.fetch(&[]).await.status), (Err(Code::Unavailable), 503));
    assert_ne!(cluster.leader().await, leader, "a drained node does not lead");

    // Operators can still reach it.
    assert!(node.status().await.is_some());
    assert_eq!(drain(&cluster, id, false).await, [id], "asking again changes nothing");
    drain(&cluster, id, true).await;
    until("back", async || node.probe("/readyz").await.status == 200).await;
    assert_eq!(node.reads(KEY).await, Ok(()));
    let _stream = past_first(node.config().watch_config(watch()).await).await;
    until("told", async || matches!(service(observer, id).await, Some((Service::Serving, 1)))).await;
    cluster.stop().await;
}

#[tokio::test]
async fn stopping_node_serves_reads_until_listener_closes() {
    let mut cluster = Cluster::serving(&["here"], "1").await;
    let node = &cluster.nodes[0];
    let (mut client, probed) = (node.config(), node.listen.admin);
    let mut stream = past_first(client.watch_config(bearing(WatchConfigRequest::default(), KEY)).await).await;
    let stopping = cluster.nodes[0].stop();
    let reading = async {
        let mut first_not_ready = None;
        let mut answered_for = Duration::ZERO;
        loop {
            // No read fails before the listener closes.
            let not_ready = crate::daemon::is_unavailable(probed).await;
            match client.get_config(bearing(GetConfigRequest::default(), KEY)).await {
                Ok(_) if not_ready => {
                    answered_for = first_not_ready.get_or_insert_with(Instant::now).elapsed()
                }
                Ok(_) => {}
                Err(ended) => {
                    // Only transport errors have a source.
                    assert!(ended.source().is_some(), "it was answered, and refused: {ended}");
                    return answered_for;
                }
            }
        }
    };
    let watching = async { next(&mut stream).await.unwrap_err() };
    let ((), answered_for, ended) = tokio::join!(stopping, reading, watching);
    // A second by design. A busy machine delays the first of these reads.
    assert!(
        answered_for > Duration::from_millis(250),
        "it served for {answered_for:?} while it was not ready"
    );
    assert_eq!(ended.code(), Code::Unavailable);
}
