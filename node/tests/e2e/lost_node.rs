//! A voter loses its disk and keeps its address: each wrong step names the procedure, and the procedure works.

use std::fs;

use super::support::{JOIN_TOKEN, ManualCluster, until};

const PROCEDURE: &str = "`meridian help replace-a-lost-node`";

#[test]
fn lost_voter_is_replaced_at_its_address_without_force() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let lost = (cluster.leader() + 1) % 3;
    let lost_id = cluster.nodes[lost].id.to_string();
    let removal = format!("`meridian member remove {lost_id}`");
    let remove = ["member", "remove", &lost_id];
    cluster.meridian(&remove).fails(1, &["odd number", "(can be forced)"]);

    cluster.nodes[lost].kill();
    fs::remove_dir_all(&cluster.nodes[lost].data_dir).unwrap();
    cluster.nodes[lost].refuses_start(&[&removal, PROCEDURE]);
    let doctor = cluster.meridian(&["doctor"]).stdout;
    assert!(doctor.contains(&removal) && doctor.contains(PROCEDURE), "{doctor}");

    let mut successor = cluster.joiner(0, &format!("r{lost_id}"), "voter", JOIN_TOKEN);
    let listen = cluster.nodes[lost].listen;
    let mut config = fs::read_to_string(&successor.config).unwrap();
    for ((_, spare), (_, taken)) in successor.listen.by_key().into_iter().zip(listen.by_key()) {
        config = config.replace(&format!("\"{spare}\""), &format!("\"{taken}\""));
    }
    fs::write(&successor.config, config).unwrap();
    successor.listen = listen;
    assert_eq!(successor.refuses_start(&[&removal, PROCEDURE]), 2);
    cluster.meridian(&["member", "replace", &lost_id, "4"]).fails(1, &["not a member yet", PROCEDURE]);

    cluster.meridian(&remove).says(&["2 voters remain", PROCEDURE]);
    cluster.meridian(&remove).ok();
    successor.start();
    until("three nodes vote", || cluster.status().iter().filter(|node| node["role"] == "voter").count() == 3);
    cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
    cluster.meridian(&["member", "add", &listen.peer.to_string()]).says(&["is a voter already"]);
    cluster.publish("2").ok();
    successor.wait_serves("2");
}
