//! Freshness proofs and barriers, with and without a leader.

use std::time::Duration;

use meridian_model::{Document, Format, Mutation, Outcome, Refusal};
use meridian_replication::BarrierError;
use meridian_testing::DEADLINE;

use crate::support::{Cluster, fresh_id, publish};

/// Longer than the time between two proofs.
const FRESH: Duration = Duration::from_secs(2);

async fn becomes_fresh(cluster: &Cluster, id: u64) {
    cluster
        .eventually("the node is fresh", async || cluster.up[&id].staleness().filter(|age| *age < FRESH))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn staleness_grows_without_quorum_and_recovers() {
    let (mut cluster, at) = Cluster::with_elections(3).await;
    cluster.publish(&at, "1").await;
    for id in 1..=3 {
        becomes_fresh(&cluster, id).await;
    }
    let only_leader_has_quorum = async || {
        let leader = cluster.leader().await;
        let is_right = |id| match cluster.up[&id].status().quorum_age_ms {
            Some(age_ms) => id == leader && Duration::from_millis(age_ms) < FRESH,
            None => id != leader,
        };
        (1..=3).all(is_right).then_some(leader)
    };
    let leader = cluster.eventually("only the leader reports a quorum", only_leader_has_quorum).await;
    let survivor = (1..=3).find(|id| *id != leader).unwrap();
    let other = (1..=3).find(|id| ![leader, survivor].contains(id)).unwrap();

    cluster.stop(leader).await;
    cluster.stop(other).await;
    let mut before = Duration::ZERO;
    cluster
        .until("it says how long it has been alone", async || {
            let staleness = cluster.up[&survivor].staleness().unwrap();
            // The stopping leader may still answer a pending request.
            let goes_on = staleness > before;
            before = staleness;
            goes_on && staleness > FRESH * 2
        })
        .await;
    let handle = &cluster.up[&survivor];
    assert!(handle.status().staleness_ms.map(Duration::from_millis) > Some(FRESH));
    let barrier = handle.barrier(Duration::from_millis(300)).await;
    assert!(matches!(barrier, Err(BarrierError::TimedOut | BarrierError::NoLeader)), "{barrier:?}");
    cluster.served(survivor, &at, "1").await;

    cluster.start(other).await;
    becomes_fresh(&cluster, survivor).await;
    // A restarted node needs a new proof.
    becomes_fresh(&cluster, other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barrier_shows_earlier_commits_on_every_node() {
    let (cluster, at) = Cluster::with_environment(3).await;
    // Two nodes suffice for a commit, and the third refuses a barrier until it has heard of the leader.
    cluster.leader().await;
    for n in 0..30 {
        let committed = cluster.publish(&at, &n.to_string()).await;
        // Concurrent barriers share a request, and each must hold.
        let barriers = (1..=3).flat_map(|id| std::iter::repeat_n(id, 4)).map(|id| {
            let handle = cluster.up[&id].clone();
            async move { (handle.barrier(DEADLINE).await.unwrap(), handle.catalog().view().revision) }
        });
        for (revision, shown) in futures::future::join_all(barriers).await {
            assert!(revision >= committed && shown >= revision, "{committed} {revision} {shown}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_outcome_is_known_on_every_node() {
    let (cluster, at) = Cluster::with_environment(3).await;
    let draft = |text: &'static str| publish(&at, Document::seal(Format::Json, text.into()));
    let (done, refused, settled, unknown) = (fresh_id(), fresh_id(), fresh_id(), fresh_id());
    let (revision, first) = cluster.propose_as(done, draft("1")).await;
    cluster.propose_as(refused, Mutation::CreateProject { project: at.project.clone() }).await;
    cluster.propose_as(settled, Mutation::Settle).await;
    // A late attempt of a request that was settled changes nothing.
    let (last, late) = cluster.propose_as(settled, draft("late")).await;
    assert_eq!(late, Outcome::Refused(Refusal::Abandoned));
    // Nor does settling one that was done.
    assert_eq!(cluster.propose_as(done, Mutation::Settle).await.1, first);
    for (id, handle) in &cluster.up {
        for (request, expected) in [
            (done, Some(first.clone())),
            (refused, Some(Outcome::Refused(Refusal::Exists("project web".to_owned())))),
            (settled, Some(Outcome::Refused(Refusal::Abandoned))),
            (unknown, None),
        ] {
            let (outcome, looked_at) = handle.outcome(request, DEADLINE).await.unwrap();
            assert_eq!(outcome, expected, "on node {id}");
            assert!(looked_at >= last.max(revision), "on node {id}");
        }
        let served = handle.catalog().view().served(&at).unwrap().document.open().unwrap();
        assert_eq!(served, "1");
    }
}
