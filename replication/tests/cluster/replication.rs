//! Replication, restarts and snapshots in clusters of real members.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use meridian_model::{Document, Format, Mutation, Outcome, RequestId};
use meridian_replication::{Options, ProposeError, StartError, start};
use meridian_testing::DEADLINE;
use tempfile::TempDir;

use crate::support::{Cluster, large_document, publish, web};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_agrees_after_leader_stops() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let mut subscription = cluster.up[&3].catalog().subscribe(&at, ());
    cluster.publish(&at, "1").await;
    tokio::time::timeout(DEADLINE, subscription.changed()).await.unwrap();
    for id in 1..=3 {
        cluster.served(id, &at, "1").await;
        cluster.ready(id).await;
    }
    let leader = cluster.leader().await;
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    let refused = cluster.up[&follower]
        .propose(
            RequestId([1; 16]),
            String::new(),
            String::new(),
            publish(&at, Document::seal(Format::Json, "x".into())),
            DEADLINE,
        )
        .await;
    let Err(ProposeError::NotLeader { leader: Some(hint) }) = refused else { panic!("{refused:?}") };
    assert_eq!((hint.node_id, hint.grpc_address), (leader, format!("grpc-of-{leader}")));

    cluster.stop(leader).await;
    cluster.publish(&at, "2").await;
    cluster.served(follower, &at, "2").await;
    cluster.start(leader).await;
    cluster.served(leader, &at, "2").await;
    cluster.agree().await;
    let reports = cluster.reports(leader).await;
    assert_eq!(reports.len(), 3);
    assert!(reports.iter().all(|report| report.voter), "{reports:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_peers_serves_from_disk() {
    let (mut cluster, at) = Cluster::with_elections(3).await;
    let revision = cluster.publish(&at, "kept").await;
    for id in 1..=3 {
        cluster.served(id, &at, "kept").await;
        cluster.ready(id).await;
    }
    cluster.stop_all().await;
    cluster.start(2).await;
    let view = cluster.up[&2].catalog().view();
    assert!(view.revision >= revision, "{} < {revision}", view.revision);
    assert_eq!(view.served(&at).unwrap().document.open().unwrap(), "kept");
    cluster.ready(2).await;
    let lone = cluster.up[&2]
        .propose(RequestId([9; 16]), String::new(), String::new(), Mutation::Tick, Duration::from_secs(1))
        .await;
    assert!(lone.is_err(), "no quorum, no decision: {lone:?}");
}

/// A node that was stopped while joining may hold only a part of the state, and would wrongly report configs
/// as missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn never_complete_node_is_not_ready_without_peers() {
    let (mut cluster, _) = Cluster::with_elections(3).await;
    for id in 1..=3 {
        cluster.ready(id).await;
    }
    cluster.stop_all().await;
    std::fs::remove_file(cluster.disk(2).join("complete")).unwrap();
    cluster.start(2).await;
    assert!(!cluster.up[&2].readiness().is_ready());
    cluster.start(3).await;
    cluster.ready(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_releases_and_rollbacks_come_from_the_disk() {
    let (cluster, at) = Cluster::with_environment(1).await;
    for n in 1..=5 {
        cluster.publish(&at, &n.to_string()).await;
    }
    let handle = &cluster.up[&1];
    let view = handle.catalog().view();
    let second = view.directory.release(&at, 2).unwrap().clone();
    assert_eq!(handle.document(&second).await.unwrap().unwrap().open().unwrap(), "2");
    let rollback = Mutation::Rollback {
        environment: at.clone(),
        to_version: 2,
        expect_version: Some(5),
        message: String::new(),
        overrides: Default::default(),
        kept: None,
    };
    let (_, outcome) = cluster.propose(rollback).await;
    assert!(matches!(outcome, Outcome::Published { version: 6, .. }), "{outcome:?}");
    cluster.served(1, &at, "2").await;
}

/// A node that was away for longer than the log is kept gets a snapshot, and ends with the same state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_behind_purged_log_gets_snapshot() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    cluster.publish(&at, "before").await;
    cluster.served(3, &at, "before").await;
    cluster.stop(3).await;

    // A purge needs two snapshots, and a slow one covers more of the log, so the amount varies.
    let log = cluster.disk(1).join("group-1/log");
    let mut longest = 0;
    for published in 0.. {
        assert!(published < 200, "the log of {longest} bytes is not purged");
        cluster.propose(publish(&at, large_document())).await;
        let files = std::fs::read_dir(&log).unwrap();
        let bytes: u64 = files.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum();
        if bytes < longest {
            break;
        }
        longest = bytes;
    }
    cluster.publish(&at, "after").await;
    cluster.start(3).await;
    let served = || cluster.up[&3].catalog().view().served(&at).unwrap().document.open().unwrap();
    let first_change =
        cluster.eventually("the view changes", async || Some(served()).filter(|it| it != "before")).await;
    assert!(first_change == "after", "the node has shown the snapshot, or a part of the log after it");
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_or_foreign_node_is_refused() {
    let (mut cluster, _) = Cluster::with_environment(3).await;
    let listener = || TcpListener::bind("127.0.0.1:0").unwrap();

    let twice = start(cluster.options(1), listener());
    assert!(matches!(&twice, Err(StartError::Storage(why)) if why.contains("in use")), "{twice:?}");

    cluster.stop(3).await;
    let other_cluster = start(Options { cluster_id: "other".to_owned(), ..cluster.options(3) }, listener());
    assert!(
        matches!(&other_cluster, Err(StartError::Storage(why)) if why.contains("test")),
        "{other_cluster:?}"
    );

    cluster.disks[2] = TempDir::new().unwrap();
    cluster.start(3).await;
    let fatal = cluster.failed(3).await;
    assert!(fatal.to_string().contains("wiped"), "{fatal}");
    assert!(!cluster.up[&3].readiness().is_ready());
    cluster.publish(&web(), "1").await;
}

/// Reconnecting to a dead peer must not spin.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_peer_is_dialled_with_backoff() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let dead = cluster.follower().await;
    cluster.stop(dead).await;
    let address = &cluster.founders[&dead].peer_address;
    let stand_in = TcpListener::bind(address).unwrap();
    stand_in.set_nonblocking(true).unwrap();
    let mut dials = 0;
    let began = Instant::now();
    while dials == 0 || began.elapsed() < Duration::from_secs(4) {
        assert!(began.elapsed() < DEADLINE, "the peer is never dialled");
        // Connections are accepted and dropped at once.
        dials += stand_in.incoming().take_while(Result::is_ok).count();
        cluster.publish(&at, &dials.to_string()).await;
    }
    // Three connections of the leader's and one of the other follower's, each dialled once or twice a second;
    // a heartbeat dials at its interval.
    assert!((dials as f64) < 37.5 * began.elapsed().as_secs_f64(), "{dials} dials in {:?}", began.elapsed());
}
