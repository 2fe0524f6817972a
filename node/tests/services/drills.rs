//! A node's part in a drill.

use std::time::Duration;

use meridian_proto::admin::*;
use meridian_proto::config::Format;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Code::{FailedPrecondition, InvalidArgument};
use tonic::Status;

use crate::client::*;
use crate::daemon::{Cluster, Daemon, until};
use crate::node::{operator, refusal};

const ONE: &str = "67e55044-10b1-426f-9247-bb680e5fe0c8";
const OTHER: &str = "67e55044-10b1-426f-9247-bb680e5fe0c9";

fn part(node: u64, drill: &str, cut_from: &[u64]) -> HoldDrillRequest {
    HoldDrillRequest {
        node,
        drill: drill.to_owned(),
        purpose: "a test".to_owned(),
        lease_ms: 10_000,
        cut_from: cut_from.to_vec(),
        undrain: Vec::new(),
    }
}

async fn hold(cluster: &Cluster, part: HoldDrillRequest) -> Result<(), Status> {
    let node = &cluster.nodes[part.node as usize - 1];
    node.admin().hold_drill(operator(part)).await.map(drop)
}

/// A node's part in a drill, renewed each second as the command does.
pub(crate) struct Lease {
    stop: oneshot::Sender<()>,
    renewing: JoinHandle<()>,
}

impl Lease {
    pub(crate) async fn take(node: &Daemon, part: HoldDrillRequest) -> Self {
        let mut admin = node.admin();
        admin.hold_drill(operator(part.clone())).await.unwrap();
        let (stop, mut stopped) = oneshot::channel();
        let renewing = tokio::spawn(async move {
            while tokio::time::timeout(Duration::from_secs(1), &mut stopped).await.is_err() {
                admin.hold_drill(operator(part.clone())).await.unwrap();
            }
        });
        Self { stop, renewing }
    }

    pub(crate) async fn stop_renewing(self) {
        drop(self.stop);
        self.renewing.await.unwrap();
    }
}

/// Keeps the real clock, because Raft's thread checks the lease of a drill.
#[tokio::test(flavor = "multi_thread")]
async fn drill_cut_ends_when_lease_expires() {
    let cluster = Cluster::serving(&["a", "b", "c"], "1").await;
    let leader = cluster.leader().await as u64 + 1;
    let [apart, bystander] = match leader {
        1 => [2, 3],
        2 => [1, 3],
        _ => [1, 2],
    };
    let node = &cluster.nodes[apart as usize - 1];
    until("the first version is there", async || node.version().await == 1).await;

    let leader_lease = Lease::take(&cluster.nodes[leader as usize - 1], part(leader, ONE, &[])).await;
    let cut_lease = Lease::take(node, part(apart, ONE, &[leader, bystander])).await;
    cluster.publish(Format::Json, "2").await;
    let status = cluster.nodes[leader as usize - 1].status().await.unwrap();
    let cut = status.problems.iter().find(|problem| problem.contains("a drill of operator-"));
    assert!(cut.is_some_and(|cut| cut.contains(&format!("cuts node {apart} off"))), "{:?}", status.problems);
    assert_eq!(node.version().await, 1, "it hears nothing, and serves what it has");
    let metrics = node.probe("/metrics").await.body;
    assert!(metrics.contains("meridian_drill_cut_peers 2"), "{metrics}");

    // With one voter cut off, the majority needs both others.
    for (asked, reason, says) in [
        (part(bystander, ONE, &[leader]), "no-majority", "1 of 3 voters"),
        (part(apart, OTHER, &[]), "other-drill", "a test"),
        (part(leader, OTHER, &[]), "other-drill", "of operator-"),
    ] {
        let refused = hold(&cluster, asked).await.unwrap_err();
        assert_eq!((refused.code(), refusal(&refused).reason.as_str()), (FailedPrecondition, reason));
        assert!(refused.message().contains(says), "{refused}");
    }

    cut_lease.stop_renewing().await;
    let last = HoldDrillRequest { lease_ms: 1_000, ..part(apart, ONE, &[leader, bystander]) };
    hold(&cluster, last.clone()).await.unwrap();
    until("the node hears the others again", async || node.version().await == 2).await;
    let late = hold(&cluster, last).await.unwrap_err();
    assert_eq!(refusal(&late).reason, "drill-over", "a lease that ran out does not come back");

    leader_lease.stop_renewing().await;
    let over = HoldDrillRequest { lease_ms: 0, purpose: "it went well".into(), ..part(leader, ONE, &[]) };
    hold(&cluster, over).await.unwrap();
    let mut admin = cluster.leader_node().await.admin();
    let events =
        admin.list_events(operator(ListEventsRequest { limit: 10 })).await.unwrap().into_inner().events;
    for text in ["drill: a test", "drill over: it went well"] {
        assert_eq!(events.iter().filter(|event| event.text == text).count(), 1, "{text}: {events:?}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn invalid_drill_is_refused() {
    let cluster = Cluster::start(&["a"], &[]).await;
    for (asked, code, says) in [
        (HoldDrillRequest { node: 7, ..part(1, ONE, &[]) }, FailedPrecondition, "this is node 1, not node 7"),
        (part(1, "7", &[]), InvalidArgument, "UUID"),
        (HoldDrillRequest { lease_ms: 999, ..part(1, ONE, &[]) }, InvalidArgument, "1000 to 10000"),
        (HoldDrillRequest { lease_ms: 10_001, ..part(1, ONE, &[]) }, InvalidArgument, "1000 to 10000"),
        (HoldDrillRequest { purpose: "\u{1b}".into(), ..part(1, ONE, &[]) }, InvalidArgument, "purpose"),
        (part(1, ONE, &[1]), FailedPrecondition, "not another member"),
    ] {
        let refused = cluster.nodes[0].admin().hold_drill(operator(asked)).await.unwrap_err();
        assert_refused(&refused, code, says);
    }
    cluster.stop().await;
}
