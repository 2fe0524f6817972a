//! Leadership transfers: by an operator, by placement, and after a drain or a stop.

use std::time::Duration;

use meridian_model::{Mutation, Outcome};
use meridian_replication::{ServiceState, TransferError};
use meridian_testing::DEADLINE;

use crate::support::{Cluster, TOKEN, fresh_id, region_of};

async fn prefer(cluster: &Cluster, regions: &[&str]) {
    let regions = regions.iter().map(|region| region.parse().unwrap()).collect();
    let placement = Mutation::SetPlacement { regions, repair_after_ms: None, expect_version: None };
    assert_eq!(cluster.propose(placement).await.1, Outcome::Done);
}

async fn drain(cluster: &Cluster, nodes: &[u64], undrain: bool) {
    assert_eq!(cluster.propose(Mutation::Drain { nodes: nodes.to_vec(), undrain }).await.1, Outcome::Done);
}

async fn led_by(cluster: &Cluster, node: u64) {
    cluster
        .until(&format!("node {node} leads"), async || {
            let leaders: Vec<_> = cluster.up.values().map(|handle| handle.leader()).collect();
            leaders.iter().all(|leader| *leader == Some(node))
        })
        .await;
}

#[track_caller]
fn assert_refused(answer: &Result<u64, TransferError>, says: &str) {
    assert!(matches!(answer, Err(TransferError::Refused(why)) if why.contains(says)), "{answer:?}");
}

fn others(leader: u64) -> [u64; 2] {
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    others.try_into().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_moves_leadership_to_named_voter() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    for round in 0..4 {
        let leader = cluster.leader().await;
        let [to, bystander] = others(leader);
        let asked_elsewhere = cluster.up[&bystander].transfer_leader(Some(to), DEADLINE).await;
        let Err(TransferError::NotLeader { leader: Some(hint) }) = asked_elsewhere else {
            panic!("{asked_elsewhere:?}")
        };
        assert_eq!(hint.node_id, leader);
        let handle = cluster.up[&leader].clone();
        assert_eq!(handle.transfer_leader(Some(leader), DEADLINE).await, Ok(leader), "it leads already");
        let unknown = handle.transfer_leader(Some(9), DEADLINE).await;
        assert_refused(&unknown, "not a member");

        assert_eq!(handle.transfer_leader(Some(to), DEADLINE).await, Ok(to));
        cluster.publish(&at, &round.to_string()).await;
        led_by(&cluster, to).await;
    }
    let leader = cluster.leader().await;
    let [gone, left] = others(leader);
    cluster.stop(gone).await;
    let handle = &cluster.up[&leader];
    // The probe fails before leadership is given up.
    let refused = handle.transfer_leader(Some(gone), DEADLINE).await;
    assert_refused(&refused, "does not answer");
    // Without a target, the remaining voter takes over once the stopped one counts as silent.
    let led_by =
        cluster.eventually("a node takes over", async || handle.transfer_leader(None, DEADLINE).await.ok());
    assert_eq!(led_by.await, left);
}

/// `urgent_transfer_skips_stable_time` shows that the leader does not wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drained_leader_transfers_to_next_region() {
    let (cluster, _) = Cluster::with_environment(3).await;
    let leader = cluster.leader().await;
    let [first, second] = others(leader);
    // The leader's region ranks first, then that of `second`.
    prefer(&cluster, &[region_of(leader), region_of(second), region_of(first)]).await;
    drain(&cluster, &[leader], false).await;
    led_by(&cluster, second).await;
    // A new leader may not have applied the drain yet.
    cluster.up[&second].barrier(DEADLINE).await.unwrap();
    let refused = cluster.up[&second].transfer_leader(Some(leader), DEADLINE).await;
    assert_refused(&refused, "drained");
    // Back in service, it is preferred again.
    drain(&cluster, &[leader], true).await;
    led_by(&cluster, leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_follows_placement() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let leader = cluster.leader().await;
    let [second, first] = others(leader);
    prefer(&cluster, &[region_of(first), region_of(second)]).await;
    led_by(&cluster, first).await;
    // The next best voter takes over after a stop, and transfers back after the restart.
    cluster.stop(first).await;
    led_by(&cluster, second).await;
    cluster.publish(&at, "meanwhile").await;
    cluster.start(first).await;
    led_by(&cluster, first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_skips_drained_voter() {
    let (mut cluster, _) = Cluster::with_environment(3).await;
    let leader = cluster.leader().await;
    let [drained, in_service] = others(leader);
    prefer(&cluster, &[region_of(leader), region_of(drained)]).await;
    drain(&cluster, &[drained], false).await;
    cluster.stop(leader).await;
    led_by(&cluster, in_service).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_state_reaches_peers() {
    let (cluster, _) = Cluster::with_environment(3).await;
    cluster.up[&2].report_service(ServiceState::Draining, 7);
    let reports = cluster.reports(1).await;
    let told: Vec<_> = reports
        .iter()
        .map(|report| {
            let status = report.status.as_ref().unwrap();
            (report.node_id, status.service, status.streams)
        })
        .collect();
    let (serving, draining) = (ServiceState::Serving as u32, ServiceState::Draining as u32);
    assert_eq!(told, [(1, serving, 0), (2, draining, 7), (3, serving, 0)]);
    let leading = reports.iter().filter(|report| report.status.as_ref().unwrap().quorum_age_ms.is_some());
    assert_eq!(leading.count(), 1, "{reports:#?}");
    let members: Vec<_> =
        cluster.up[&3].members().iter().map(|listed| (listed.node_id, listed.voter)).collect();
    assert_eq!(members, [(1, true), (2, true), (3, true)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn self_repair_replaces_lost_voter() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let leader = cluster.leader().await;
    let [lost, _] = others(leader);
    for (id, region) in [(4, region_of(leader)), (5, region_of(lost))] {
        cluster.join(id, region, Some(TOKEN), false).await;
        cluster
            .until("it is a member", async || {
                cluster.up[&leader].members().iter().any(|listed| listed.node_id == id)
            })
            .await;
    }
    let repair =
        Mutation::SetPlacement { regions: Vec::new(), repair_after_ms: Some(3_000), expect_version: None };
    assert_eq!(cluster.propose(repair).await.1, Outcome::Done);
    cluster.stop(lost).await;
    cluster
        .until("the learner of its region votes", async || {
            let members = cluster.up[&leader].members();
            let votes = |id| members.iter().any(|listed| listed.node_id == id && listed.voter);
            assert!(!votes(4), "the region that has a vote gets no second one: {members:#?}");
            votes(5) && members.iter().all(|listed| listed.node_id != lost)
        })
        .await;
    cluster
        .until("each step is in the journal", async || {
            let view = cluster.up[&leader].catalog().view();
            let by_repair = view.directory.fleet().events().filter(|(_, event)| event.actor == "self-repair");
            let told: Vec<String> = by_repair.map(|(_, event)| event.text.clone()).collect();
            let steps = ["to be replaced", "is to vote in the place", "replaced"];
            told.len() == steps.len() && told.iter().zip(steps).all(|(line, step)| line.contains(step))
        })
        .await;
    cluster.publish(&at, "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_looks_up_a_request_without_asking_the_voters() {
    let (mut cluster, _) = Cluster::with_elections(3).await;
    let id = fresh_id();
    let leader = cluster.isolate_leader().await;
    let handle = &cluster.up[&leader];
    assert_eq!(handle.look_up_as_leader(id, DEADLINE).await.unwrap().first, None);
    assert!(handle.look_up_behind_barrier(id, DEADLINE).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_voters_ends_the_changes_that_wait() {
    const HOUR: Duration = Duration::from_secs(3_600);
    let (mut cluster, _) = Cluster::with_elections(3).await;
    let leader = cluster.isolate_leader().await;
    let handle = &cluster.up[&leader];
    let proposal = handle.propose(fresh_id(), "test".into(), String::new(), Mutation::Settle, HOUR);
    let both = async { tokio::join!(proposal, handle.outcome(fresh_id(), HOUR)) };
    let (proposed, looked_up) = tokio::time::timeout(DEADLINE, both).await.unwrap();
    assert!(proposed.is_err() && looked_up.is_err(), "{proposed:?}, {looked_up:?}");
    assert!(handle.check_lease().is_err());
}
