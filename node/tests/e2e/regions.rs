//! Drained and lost regions: reads keep working, and `meridian status` reports the true state.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;

use super::support::{Cluster, LAPSE, ManualCluster, Process, SOON, Staleness, eventually, until};

#[test]
fn drain_moves_clients_to_other_regions() {
    let cluster = Cluster::start(&["--regions", "a,b,c,d,e"]);
    let by_preference: Vec<_> = cluster.grpc.values().map(String::as_str).collect();
    let mut watch = Process::start_with(
        &[("MERIDIAN_ENDPOINTS", &by_preference.join(",")), ("MERIDIAN_TOKEN", &cluster.operator_token)],
        ["watch", "demo/production", "--output", "json"],
    );
    assert_eq!(watch.json_line()["region"], "a");

    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut reads = 0;
            while !over.load(Ordering::Relaxed) {
                cluster.meridian(&["get", "demo/production"]).ok();
                reads += 1;
            }
            reads
        });
        let drained = cluster.meridian(&["drain", "--region", "a"]);
        over.store(true, Ordering::Relaxed);
        assert!(drained.stdout.contains("node 1 drained: safe to stop"), "{drained:#?}");
        assert!(reader.join().unwrap() > 0);
    });

    let node = cluster.node("a");
    assert!(node["service"] == "drained" && node["is_leader"] == false, "{node}");
    assert_eq!((&node["streams"], &node["role"]), (&0.into(), &"voter".into()), "{node}");
    cluster.meridian(&["status", "--check"]).ok();
    let read = cluster.meridian(&["get", "demo/production", "--output", "json"]).json();
    assert_ne!(read["region"], "a");

    let document = cluster.meridian(&["get", "demo/production"]).ok().replace("everyone", "all");
    cluster.publish("demo/production", "statsig", document, &[]).ok();
    let second = watch.json_line();
    assert_eq!(second["version"], 2);
    assert_ne!(second["region"], "a", "a stream was left open on a drained node");

    cluster.meridian(&["undrain", "1"]).ok();
    assert_eq!(cluster.node("a")["service"], "serving");
    let alone =
        cluster.meridian_at(&cluster.grpc["a"], &["get", "demo/production", "--output", "json"]).json();
    assert_eq!((&alone["version"], &alone["region"]), (&2.into(), &"a".into()));
    let journal = cluster.meridian(&["journal"]).ok();
    assert!(journal.contains("taken out of service") && journal.contains("put back"), "{journal}");
}

#[test]
fn drain_of_unknown_or_last_node_is_refused() {
    let cluster = Cluster::start(&["--regions", "a"]);
    cluster.meridian(&["drain", "--region", "nowhere"]).fails(1, &["nowhere", "a"]);
    cluster.meridian(&["drain", "7"]).fails(1, &["node 7"]);
    cluster.meridian(&["drain", "1"]).fails(1, &["--force"]);
    cluster.meridian(&["placement", "set", "nowhere"]).fails(1, &["nowhere", "a"]);
    cluster.meridian(&["status", "--check"]).ok();
}

#[test]
fn reads_survive_quorum_loss_and_cluster_heals() {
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

#[test]
fn leadership_follows_transfer_and_placement() {
    let cluster = ManualCluster::seeded(3, "1");
    let to = (cluster.leader() + 1) % 3;
    let moved = cluster.meridian(&["leader", "transfer", "--to", &(to + 1).to_string(), "--output", "json"]);
    assert_eq!(moved.json()["leader"], to + 1);
    cluster.publish("2").ok();
    cluster.meridian(&["leader", "transfer", "--to", "9"]).fails(1, &["9"]);

    let set =
        cluster.meridian(&["placement", "set", "r3,r1", "--repair-after", "10m", "--output", "json"]).json();
    assert_eq!((&set["version"], &set["repair_after_ms"]), (&1.into(), &600_000.into()));
    until("the leader is where it belongs", || cluster.leader() == 2);
    // Options that are left out keep their values.
    let set = cluster.meridian(&["placement", "set", "--no-repair", "--output", "json"]).json();
    assert_eq!((&set["regions"][0], &set["repair_after_ms"]), (&"r3".into(), &Value::Null));
    cluster.meridian(&["placement", "set", "r1", "--expect-version", "1"]).fails(4, &["placement show"]);
    cluster.wait_equal();
    let shown = cluster.meridian(&["placement", "show"]).ok();
    assert_eq!(shown, "placement 2: the leader belongs in r3, else r1; lost voters are not replaced\n");
}
