//! What the commands say beside a node that runs, but is not current.

use std::fs;
use std::process::Command;

use super::support::{Cut, JOIN_TOKEN, ManualCluster, until};

const FLAGS: &str = r#"{"checkout": true}"#;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[test]
fn follower_without_its_leader_fails_the_checks_until_a_transfer() {
    let cluster = ManualCluster::new(3).with_staleness().start_seeded(FLAGS);
    let [near, third, far] = &cluster.nodes[..] else { panic!("three nodes") };
    let is_stale = || far.metric(r#"meridian_member_current{node="3"}"#) == Some(0.0);
    until("node 3 is current", || !is_stale());
    let _cut = Cut::between(far, &[1]);
    until("node 3 is stale", is_stale);

    let stop = near.meridian(&words("flag stop shop/live checkout --now --reason INC-1"));
    stop.says(&[
        "connected clients have the kill switch; node 3 in r3 does not answer, so its clients may not have it",
    ]);

    let check = third.meridian(&words("status --check"));
    assert_eq!(check.code, 10);
    for part in
        ["no further voter may be lost: node 3 is stale", "\nnode 3: stale: it may be missing the changes"]
    {
        assert!(check.stdout.contains(part), "{check:#?}");
    }
    assert_eq!(third.meridian(&["doctor"]).code, 10);

    cluster.transfer_leadership(2);
    until("node 3 has the stop", || far.meridian(&words("get shop/live")).stdout.contains("false"));

    // Node 1 still does not reach node 3, so the new leader must count.
    let stop = near.meridian(&words("flag stop shop/live checkout --now --reason INC-1 --wait")).ok();
    assert!(!stop.contains("may not have it"), "{stop}");
}

#[test]
fn reads_prefer_a_current_node_to_the_cut_off_first_one() {
    let cluster = ManualCluster::new(3).with_staleness().start_seeded(FLAGS);
    cluster.transfer_leadership(2);
    let cut_off = &cluster.nodes[0];
    let is_stale = || cut_off.metric(r#"meridian_member_current{node="1"}"#) == Some(0.0);
    until("node 1 is current", || !is_stale());
    let _cut = Cut::between(cut_off, &[2, 3]);
    until("node 1 is stale", is_stale);
    cluster.meridian(&words("project create blog")).ok();
    cluster.meridian(&words("env create blog/live")).ok();

    // A follower applies a change a moment after the leader.
    until("the list has the new project", || {
        cluster.meridian(&words("project list")).stdout.contains("blog")
    });
    until("the new environment is found", || cluster.meridian(&words("history blog/live")).code == 0);
    let alone = cut_off.meridian(&words("project list"));
    assert!(alone.code == 0 && !alone.stdout.contains("blog"), "{alone:#?}");
    assert!(
        alone.stderr.contains("warning: no current node answers, and node 1 has heard from no leader"),
        "{alone:#?}"
    );

    // A drill lets status calls through, so the node still sees the others.
    until("a current node answers", || {
        cluster.meridian(&words("status --output json")).json()["answered_by"] != 1
    });
}

#[test]
fn silent_node_is_named_after_a_stop_and_holds_back_a_drain() {
    let mut cluster = ManualCluster::seeded(3, FLAGS);
    let mut learner = cluster.joiner(0, "r3", "learner", JOIN_TOKEN);
    learner.start_ready();
    cluster.nodes[2].kill();

    let stop = cluster.meridian(&words("flag stop shop/live checkout --now --reason INC-1 --wait")).ok();
    let last = stop.lines().last().unwrap();
    assert!(last.starts_with("done: ") && !last.contains("all regions"), "{stop}");
    assert!(last.ends_with("node 3 in r3 does not answer, so its clients may not have it"), "{stop}");

    cluster
        .meridian(&words("drain 2 --timeout 2s"))
        .fails(11, &["the majority needs node 3, which does not answer"]);
    cluster.meridian(&words("drain 4")).says(&["node 4 drained: safe to stop"]);
}

#[test]
fn voter_from_an_old_image_of_its_disk_is_reported_and_catches_up() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let disk = cluster.nodes[2].data_dir.clone();
    let image = disk.with_extension("image");
    cluster.nodes[2].kill();
    assert!(Command::new("cp").arg("-a").args([&disk, &image]).status().unwrap().success());
    cluster.nodes[2].start();
    cluster.publish("2").ok();
    let lag = r#"meridian_raft_follower_lag_entries{node="3",region="r3",role="voter"}"#;
    until("node 3 has acknowledged it", || cluster.nodes[0].metric(lag) == Some(0.0));

    cluster.nodes[2].kill();
    fs::remove_dir_all(&disk).unwrap();
    fs::rename(&image, &disk).unwrap();
    cluster.nodes[2].start();
    cluster.nodes[0].wait_says("the log of node 3 has gone back");
    cluster.nodes[2].wait_serves("2");
    assert!(cluster.nodes[1].meridian(&["doctor"]).stdout.contains("node 3 has lost acknowledged entries"));
    assert_eq!(cluster.nodes[0].metric(r#"meridian_raft_voter_lost_entries{node="3"}"#), Some(1.0));
    assert_eq!(cluster.nodes[0].metric("meridian_raft_restarts_total"), Some(0.0));
}
