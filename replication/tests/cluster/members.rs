//! Joining, promotion, removal, and their refusals.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_model::{Mutation, Outcome};
use meridian_proto::formats::{MIN_STATE, STATE};
use meridian_replication::{
    ChangeError, FatalError, ListedMember, MembersChanged, MembershipChange, NotReady, Options, ProposeError,
    Readiness,
};
use meridian_testing::{DEADLINE, Timers};
use tempfile::TempDir;

use crate::support::{Cluster, TOKEN, free_address, fresh_id, large_document, publish};
use MembershipChange::{Add, Demote, Promote, Remove, Replace};

impl Cluster {
    /// Retries a change until a leader decides it, as a client would.
    async fn change(&self, change: MembershipChange, force: bool) -> Result<MembersChanged, ChangeError> {
        self.eventually("a leader decides about its members", async || {
            let mut answer = None;
            for handle in self.up.values() {
                match handle
                    .change_members(change.clone(), force, false, "test".into(), String::new(), DEADLINE)
                    .await
                {
                    // A retry resolves an unknown outcome.
                    Err(ChangeError::NotLeader { .. } | ChangeError::Busy | ChangeError::Unknown) => {}
                    decided => answer = Some(decided),
                }
            }
            answer
        })
        .await
    }

    /// Starts a node with a token, and waits until it is the only learner.
    async fn learner(&mut self, id: u64, region: &str) {
        self.join(id, region, Some(TOKEN), false).await;
        let founders: Vec<u64> = self.founders.keys().copied().collect();
        self.members(&founders, &[id]).await;
    }

    /// Waits until every running node has this membership.
    async fn members(&self, voters: &[u64], learners: &[u64]) {
        let what = format!("voters are {voters:?} and learners {learners:?}");
        self.until(&what, async || {
            let right = |members: Vec<ListedMember>| {
                let of = |vote| -> Vec<u64> {
                    members
                        .iter()
                        .filter(|listed| listed.voter == vote)
                        .map(|listed| listed.node_id)
                        .collect()
                };
                of(true) == voters && of(false) == learners
            };
            self.up.values().all(|handle| right(handle.members()))
        })
        .await;
    }

    fn waiting_for(&self, id: u64) -> String {
        match self.up[&id].readiness() {
            Readiness::NotReady(why @ NotReady::NoMembership { .. }) => why.to_string(),
            other => format!("{other:?}"),
        }
    }

    fn journal(&self, id: u64) -> Vec<String> {
        let view = self.up[&id].catalog().view();
        view.directory.fleet().events().map(|(_, event)| format!("{}: {}", event.actor, event.text)).collect()
    }
}

fn refusal(answer: Result<MembersChanged, ChangeError>) -> String {
    match answer {
        Err(ChangeError::Refused(rules)) => rules.join("; "),
        other => panic!("not refused: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_token_joins_as_learner() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    cluster.publish(&at, "1").await;
    cluster.learner(4, "eu-west").await;
    cluster.served(4, &at, "1").await;
    cluster.ready(4).await;
    cluster
        .until("the journal says so", async || {
            cluster.journal(4).iter().any(|line| line.contains("cluster: members: node 4 joined, eu-west/a"))
        })
        .await;

    // It needs no seed and no token once it is in.
    cluster.stop(4).await;
    cluster.publish(&at, "2").await;
    let guest = cluster.guests.get_mut(&4).unwrap();
    (guest.join.seeds, guest.join.token) = (Vec::new(), None);
    cluster.start(4).await;
    cluster.served(4, &at, "2").await;
    cluster.members(&[1, 2, 3], &[4]).await;
    cluster.agree().await;
}

/// Node 4 is part of an autoscaling group. Node 5 may return, and stays a member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ephemeral_learner_is_removed_after_silence() {
    let mut cluster = Cluster::started(3).await;
    for learner in [4, 5] {
        cluster.invite(learner, "eu-west", Some(TOKEN), false);
    }
    cluster.guests.get_mut(&4).unwrap().join.forget_after_ms = Some(1_000);
    for learner in [4, 5] {
        cluster.start(learner).await;
    }
    cluster.members(&[1, 2, 3], &[4, 5]).await;
    for learner in [5, 4] {
        cluster.stop(learner).await;
    }
    cluster.members(&[1, 2, 3], &[5]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_join_fails_node_with_reason() {
    let mut cluster = Cluster::started(3).await;
    let regions = ["us-east", "eu-west", "ap-south"].map(|region| region.parse().unwrap()).to_vec();
    let placement = Mutation::SetPlacement { regions, repair_after_ms: None, expect_version: None };
    assert_eq!(cluster.propose(placement).await.1, Outcome::Done);
    let leader = cluster.leader().await;
    cluster.stop((1..=3).find(|id| *id != leader).unwrap()).await;

    cluster.invite(11, "us-east", Some("let me out"), false);
    cluster.invite(12, "mars", Some(TOKEN), false);
    cluster.invite(13, "us-east", Some(TOKEN), false);
    cluster.guests.get_mut(&13).unwrap().cluster_id = "other".to_owned();
    cluster.invite(14, "us-east", Some(TOKEN), false);
    cluster.guests.get_mut(&14).unwrap().own.grpc_address = "nowhere".to_owned();
    for (id, why) in [
        (11, "token is wrong"),
        (12, "region mars is not in the placement, which has us-east, eu-west, ap-south"),
        (14, "gRPC address"),
    ] {
        cluster.start(id).await;
        let fatal = cluster.failed(id).await;
        assert!(matches!(&fatal, FatalError::NotLetIn(text) if text.contains(why)), "{fatal}");
        assert!(!cluster.up[&id].readiness().is_ready());
    }
    // The refusal is final only if every seed answers.
    let listed = cluster.guests.get_mut(&13).unwrap();
    listed.join.seeds.retain(|seed| *seed == cluster.founders[&leader].peer_address);
    cluster.start(13).await;
    let fatal = cluster.failed(13).await;
    assert!(
        matches!(&fatal, FatalError::NotLetIn(text) if text.contains("belongs to cluster \"test\"")),
        "{fatal}"
    );
    assert_eq!(cluster.up[&leader].members().len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_with_taken_id_is_refused() {
    let mut cluster = Cluster::started(3).await;
    cluster.learner(4, "eu-west").await;
    let first = cluster.guests.remove(&4).unwrap();
    let running = cluster.up.remove(&4).unwrap();
    cluster.join(4, "eu-west", Some(TOKEN), false).await;
    let fatal = cluster.failed(4).await;
    assert!(matches!(&fatal, FatalError::NotLetIn(why) if why.contains("another data directory")), "{fatal}");
    cluster.until("it is ready", async || running.readiness().is_ready()).await;
    assert_eq!(running.members()[3].member.peer_address, first.own.peer_address);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_token_waits_for_operator() {
    let mut cluster = Cluster::started(3).await;
    cluster.join(4, "eu-west", None, false).await;
    let address = cluster.guests[&4].own.peer_address.clone();
    let expected = format!("add it with `meridian member add {address}`");
    cluster.until("it says what it waits for", async || cluster.waiting_for(4).contains(&expected)).await;
    assert_eq!(cluster.up[&1].members().len(), 3);

    let refused = refusal(cluster.change(Add { peer_address: free_address() }, false).await);
    assert!(refused.contains("start the node first"), "{refused}");
    let add = Add { peer_address: address };
    for _ in 0..2 {
        let added = cluster.change(add.clone(), false).await.unwrap();
        assert_eq!(added.members.len(), 4);
        assert!(!added.members[3].voter);
    }
    cluster.members(&[1, 2, 3], &[4]).await;
    cluster.ready(4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn learners_are_promoted_in_pairs() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    cluster.join(4, "us-east", Some(TOKEN), true).await;
    cluster.members(&[1, 2, 3], &[4]).await;
    let even = refusal(cluster.change(Promote(vec![4]), false).await);
    assert!(even.contains("4 voters") && even.contains("can be forced"), "{even}");
    cluster.join(5, "eu-west", Some(TOKEN), true).await;
    cluster.members(&[1, 2, 3, 4, 5], &[]).await;

    // Repeating the change waits for the end of the joint configuration, in which the old voters still count.
    let members = cluster
        .eventually("it is so", async || cluster.change(Promote(vec![4, 5]), false).await.ok())
        .await
        .members;
    assert!(members.iter().all(|listed| listed.voter), "{members:?}");
    // Any two may go now.
    let leader = cluster.leader().await;
    let other = (1..=5).find(|id| *id != leader).unwrap();
    cluster.stop(other).await;
    cluster.stop(leader).await;
    cluster.publish(&at, "1").await;
    cluster.start(leader).await;
    cluster.start(other).await;
    cluster.served(leader, &at, "1").await;

    // Demoted nodes are not promoted automatically.
    let demoted = cluster
        .eventually("enough voters answer", async || cluster.change(Demote(vec![4, 5]), false).await.ok())
        .await;
    let wants: BTreeSet<bool> = demoted.members[3..].iter().map(|listed| listed.member.wants_vote).collect();
    assert_eq!(wants, BTreeSet::from([false]), "{demoted:?}");
    cluster.members(&[1, 2, 3], &[4, 5]).await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_learner_is_not_promoted_by_force() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    cluster.learner(4, "us-east").await;
    cluster.stop(4).await;
    for _ in 0..2 {
        cluster.propose(publish(&at, large_document())).await;
    }
    let refused = refusal(cluster.change(Promote(vec![4]), true).await);
    assert!(refused.contains("behind") || refused.contains("does not answer"), "{refused}");
    cluster.members(&[1, 2, 3], &[4]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_fails_without_raising_term() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    cluster.agree().await;
    let removed = cluster.follower().await;
    let refused = refusal(cluster.change(Remove(vec![removed]), false).await);
    assert!(refused.contains("2 voters tolerate no more failures than 1"), "{refused}");

    // The node is down during its removal, and returns with its old membership.
    cluster.stop(removed).await;
    let changed = cluster.change(Remove(vec![removed]), false).await.unwrap();
    assert_eq!(changed.members.len(), 2, "{changed:?}");
    cluster.change(Remove(vec![removed]), false).await.unwrap();
    let leader = cluster.leader().await;
    let term = cluster.up[&leader].status().term;
    cluster.timers = Timers::ELECTIONS;
    cluster.start(removed).await;
    let fatal = cluster.failed(removed).await;
    let text = fatal.to_string();
    assert!(
        matches!(fatal, FatalError::Removed { node_id, at_ms } if node_id == removed && at_ms > 0),
        "{text}"
    );
    assert!(text.contains("UTC: move its data directory away, and join with a new node id"), "{text}");
    let own_term = cluster.up[&removed].status().term;
    assert!(own_term <= term, "it campaigned: its term is {own_term}, the others' was {term}");
    cluster.stop(removed).await;
    cluster.publish(&at, "1").await;

    // An empty disk does not make the old id usable either.
    cluster.disks[removed as usize - 1] = TempDir::new().unwrap();
    cluster.start(removed).await;
    assert!(matches!(cluster.failed(removed).await, FatalError::Removed { .. }));
    cluster.stop(removed).await;
    let journal = cluster.journal(leader);
    let expected = format!("test: members: removed {removed}");
    assert!(journal.contains(&expected), "{journal:#?}");
    assert!(journal.contains(&format!("raft: node {removed} left the cluster for good")), "{journal:#?}");
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_is_removed_after_transfer() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let leader = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    cluster.may_fail.insert(leader);
    let removed = cluster.change(Remove(vec![leader]), true).await.unwrap();
    assert_eq!(removed.members.iter().map(|listed| listed.node_id).collect::<Vec<_>>(), others);
    assert!(matches!(cluster.failed(leader).await, FatalError::Removed { .. }));
    cluster.stop(leader).await;
    cluster.members(&others, &[]).await;
    cluster.publish(&at, "1").await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn journal_names_the_rule_that_a_change_has_forced() {
    let (mut cluster, at) = Cluster::with_environment(1).await;
    cluster.learner(2, "eu-west").await;
    cluster.ready(2).await;
    cluster.publish(&at, "1").await;
    cluster.served(2, &at, "1").await;
    cluster.change(Promote(vec![2]), true).await.unwrap();
    let is_note = |line: &String| line.starts_with("test: members: ") && line.contains("(forced: 2 voters");
    cluster.until("the journal says so", async || cluster.journal(1).iter().any(is_note)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn learner_replaces_lost_voter() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let lost = cluster.follower().await;
    let region = cluster.founders[&lost].region.clone();
    cluster.learner(4, &region).await;
    let staying: Vec<u64> = (1..=3).filter(|id| *id != lost).collect();
    cluster.stop(lost).await;
    cluster.publish(&at, "1").await;
    cluster.served(4, &at, "1").await;
    let replaced = cluster.change(Replace { old: lost, new: 4 }, false).await.unwrap();
    assert_eq!(replaced.overridden, Vec::<String>::new());
    cluster.members(&[staying[0], staying[1], 4], &[]).await;
    cluster.publish(&at, "2").await;
    cluster.served(4, &at, "2").await;
    cluster.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_voter_cannot_be_removed() {
    let cluster = Cluster::started(1).await;
    for change in [Remove(vec![1]), Demote(vec![1])] {
        let refused = refusal(cluster.change(change, true).await);
        assert_eq!(refused, "no voter would remain: promote another node first");
    }
    let refused = refusal(cluster.change(Promote(vec![7]), true).await);
    assert!(refused.starts_with("node 7 is not a member yet: start it"), "{refused}");
    cluster.members(&[1], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn id_that_never_joined_is_retired_only_by_force() {
    let cluster = Cluster::started(1).await;
    let refused = refusal(cluster.change(Remove(vec![7]), false).await);
    assert!(refused.ends_with("retires its id permanently (can be forced)"), "{refused}");
    assert_eq!(cluster.change(Remove(vec![7]), true).await.unwrap().overridden.len(), 1);
    assert!(cluster.journal(1).iter().any(|line| line.contains("7 left the cluster for good")));
    cluster.change(Remove(vec![7]), false).await.unwrap();
    cluster.members(&[1], &[]).await;
}

/// Covers a learner and the only voter.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_address_reaches_membership() {
    let (mut cluster, at) = Cluster::with_environment(1).await;
    cluster.learner(2, "eu-west").await;
    for (id, text) in [(2, "1"), (1, "2"), (2, "3")] {
        cluster.stop(id).await;
        let address = free_address();
        match cluster.guests.get_mut(&id) {
            Some(guest) => guest.own.peer_address = address.clone(),
            None => {
                let founder = cluster.founders.get_mut(&id).unwrap();
                (founder.peer_address, founder.grpc_address) = (address.clone(), "grpc-of-1:1".to_owned());
            }
        }
        cluster.start(id).await;
        cluster.publish(&at, text).await;
        cluster.served(2, &at, text).await;
        cluster
            .until("every node knows its new address", async || {
                let known =
                    |members: Vec<ListedMember>| members[id as usize - 1].member.peer_address == address;
                cluster.up.values().all(|handle| known(handle.members()))
            })
            .await;
    }
    cluster.agree().await;
}

/// The node counts as silent, not as moved, when the leader returns.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn address_changed_without_leader_is_updated_later() {
    let (mut cluster, at) = Cluster::with_environment(1).await;
    cluster.learner(2, "eu-west").await;
    cluster.stop(2).await;
    cluster.stop(1).await;
    cluster.guests.get_mut(&2).unwrap().own.peer_address = free_address();
    cluster.start(2).await;
    // Outlasts the silence timeout, whose expiry is not observable.
    tokio::time::sleep(Duration::from_secs(4)).await;
    cluster.start(1).await;
    cluster.publish(&at, "1").await;
    cluster.served(2, &at, "1").await;
    cluster.agree().await;
}

/// The leader is lost in the joint configuration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_change_is_finished_by_next_leader() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    cluster.learner(4, "eu-west").await;
    cluster.publish(&at, "1").await;
    cluster.served(4, &at, "1").await;

    let leader = cluster.isolate_leader().await;
    let [staying, leaving] = (1..=3).filter(|id| *id != leader).collect::<Vec<_>>().try_into().unwrap();
    let handle = cluster.up.remove(&leader).unwrap();
    let replace = Replace { old: leaving, new: 4 };
    let change = handle.change_members(replace, true, false, "test".into(), String::new(), DEADLINE);
    let loss = async {
        cluster.members(&[1, 2, 3, 4], &[]).await;
        // Otherwise the leader would wait for node 4 to take over.
        cluster.stop(4).await;
        handle.stop().await;
    };
    tokio::join!(async { assert_eq!(change.await, Err(ChangeError::Unknown)) }, loss);

    cluster.timers = Timers::ELECTIONS;
    for id in [leader, staying, 4] {
        cluster.start(id).await;
    }
    let mut voters = [leader, staying, 4];
    voters.sort_unstable();
    cluster.members(&voters, &[]).await;
    cluster.publish(&at, "2").await;
    cluster.start(leaving).await;
    assert!(matches!(cluster.failed(leaving).await, FatalError::Removed { .. }));
    cluster.stop(leaving).await;
    cluster.agree().await;
}

/// Proposes a command of the newest state version until a leader decides or refuses it.
async fn use_new_feature(cluster: &Cluster) -> Result<(), Vec<String>> {
    cluster
        .eventually("a leader answers", async || {
            let leader = &cluster.up[&cluster.leader().await];
            let mutation = Mutation::RaiseStateVersion { version: STATE };
            match leader.propose(fresh_id(), "test".into(), String::new(), mutation, DEADLINE).await {
                Ok(_) => Some(Ok(())),
                Err(ProposeError::UpgradeNeeded { nodes, .. }) => Some(Err(nodes)),
                Err(_) => None,
            }
        })
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_cluster_takes_the_version_of_its_founders_although_one_is_silent() {
    for max_state_version in [STATE, MIN_STATE] {
        let mut cluster = Cluster::new(3);
        cluster.start(1).await;
        cluster.start(2).await;
        cluster.start_with(Options { max_state_version, ..cluster.options(3) }).await;
        cluster.agree().await;
        cluster.stop(3).await;
        let leader = &cluster.up[&cluster.leader().await];
        leader.prepare_first_project(DEADLINE).await.unwrap();
        assert_eq!(leader.catalog().view().directory.state_version(), max_state_version);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_raises_the_state_to_the_minimum_while_a_member_is_down() {
    let mut cluster = Cluster::new(3);
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.leader().await;
    cluster.stop(3).await;
    let is_raised =
        async || cluster.up.values().all(|it| it.catalog().view().directory.state_version() == MIN_STATE);
    cluster.until("both members have the minimum", is_raised).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_version_rises_only_when_all_members_allow_it() {
    let (mut cluster, at) = Cluster::with_environment(3).await;
    let refused_for = async |cluster: &Cluster, why: &str| {
        cluster.until(why, async || use_new_feature(cluster).await.unwrap_err() == [why]).await;
    };
    cluster.agree().await;
    cluster.stop(3).await;
    refused_for(&cluster, "node 3 does not answer").await;
    cluster.start_with(Options { max_state_version: MIN_STATE, ..cluster.options(3) }).await;
    refused_for(&cluster, "node 3 allows only version 9").await;
    cluster.publish(&at, "{}").await;
    assert_eq!(cluster.up[&1].catalog().view().directory.state_version(), MIN_STATE);

    cluster.stop(3).await;
    cluster.start(3).await;
    cluster.until("all members allow it", async || use_new_feature(&cluster).await.is_ok()).await;
    cluster.stop(3).await;
    assert_eq!(use_new_feature(&cluster).await, Ok(()), "the members are asked only once");

    cluster.invite(4, "us-east", Some(TOKEN), false);
    cluster.start_with(Options { max_state_version: MIN_STATE, ..cluster.options(4) }).await;
    let refused = cluster.failed(4).await.to_string();
    assert!(refused.contains("uses state version 10, and node 4 allows only 9"), "{refused}");
}
