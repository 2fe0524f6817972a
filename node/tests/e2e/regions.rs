//! Drained regions and placement: reads keep working, and `meridian status` reports the true state.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;

use super::support::{Cluster, ManualCluster, Process, until};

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
