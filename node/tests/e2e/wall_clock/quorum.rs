//! Five unoptimised voters keep a leader only while each answers within the election timeout.

use crate::support::{LAPSE, ManualCluster, SOON, Staleness, eventually, run_alone, until};

#[test]
fn reads_survive_quorum_loss_and_cluster_heals() {
    run_alone();
    let mut cluster = ManualCluster::new(5).with_elections().with_staleness().start_seeded("1");
    cluster.wait_equal();

    // Two nodes fail, including the leader. Reads and publishes continue.
    let first = cluster.leader();
    let second = (first + 1) % 5;
    cluster.nodes[first].kill();
    cluster.nodes[second].kill();
    assert_eq!(cluster.meridian(&["get", "shop/live"]).ok(), "1");
    cluster.publish("2").ok();
    assert_eq!(cluster.meridian(&["get", "shop/live", "--at-least-version", "2"]).ok(), "2");
    let check = eventually("the status is that of three", SOON, || {
        let ran = cluster.meridian(&["status", "--check"]);
        let has_majority = ran.stdout.contains("leader") && !ran.stdout.contains("quorum lost");
        (ran.code == 10 && has_majority).then_some(ran)
    });
    for lost in [first, second] {
        let row = check.stdout.lines().find(|line| line.starts_with(&format!("{} ", lost + 1))).unwrap();
        assert!(row.contains("unhealthy"), "{}", check.stdout);
    }
    until("a node leads", || cluster.meridian(&["leader", "show"]).code == 0);
    for index in (0..5).filter(|index| ![first, second].contains(index)) {
        cluster.nodes[index].wait_serves("2");
    }

    // The new leader fails too. Publishes stop and reads continue.
    let third = cluster.leader();
    cluster.nodes[third].kill();
    let check = eventually("the quorum is said to be lost", SOON, || {
        let ran = cluster.meridian(&["status", "--check"]);
        (ran.code == 10 && ran.stdout.contains("quorum lost")).then_some(ran)
    });
    assert!(check.stdout.starts_with("PROBLEM: "), "problems stand on top: {}", check.stdout);
    let refused = cluster.publish_within("3", "2s");
    assert!([7, 8].contains(&refused.code), "{refused:#?}");
    let left: Vec<usize> = (0..5).filter(|index| ![first, second, third].contains(index)).collect();
    for index in &left {
        let node = &cluster.nodes[*index];
        let staleness = || {
            let read = node.meridian(&["get", "shop/live", "--output", "json"]).json();
            assert_eq!(read["version"], 2);
            read["staleness_ms"].as_u64().expect("it had a leader since it started")
        };
        let before = staleness();
        until("staleness grows", || staleness() > before + 500);
        until("the answer says that it may be old", || {
            let ran = node.meridian(&["get", "shop/live"]);
            ran.stderr.contains("newer versions may be missing")
        });
        node.meridian(&["get", "shop/live", "--max-staleness", "1s", "--deadline", LAPSE])
            .fails(9, &["version 2"]);
        node.meridian(&["get", "shop/live", "--linearizable", "--deadline", LAPSE]).fails(9, &[]);
        eventually("health says so too", SOON, || node.http("/freshz").filter(|(status, _)| *status == 503));
        assert!(node.is_ready(), "a region without a quorum serves");
    }

    // The last node still serves and reports status, until it fails too.
    cluster.nodes[left[0]].kill();
    assert_eq!(cluster.meridian(&["get", "shop/live"]).ok(), "2");
    cluster.meridian(&["status"]).ok();
    cluster.nodes[left[1]].kill();
    let all_down = cluster.meridian(&["status"]).fails(7, &["no node could answer"]);
    for node in &cluster.nodes {
        assert!(all_down.contains(&node.listen.grpc.to_string()), "each endpoint is told: {all_down}");
    }

    for node in &mut cluster.nodes {
        node.staleness = Staleness::Never;
        node.start();
    }
    cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
    // The publish with the unknown outcome may have been committed.
    let healed = cluster.meridian(&["get", "shop/live", "--linearizable"]).ok();
    assert!(["2", "3"].contains(&healed.as_str()), "{healed}");
    cluster.publish("4").ok();
    cluster.wait_equal();
    let healed = cluster.nodes[left[0]].http("/freshz");
    assert!(matches!(healed, Some((200, _))), "{healed:?}");
}
