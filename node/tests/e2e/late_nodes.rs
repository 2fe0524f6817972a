//! Commands wait for a node that is late, and report one that is frozen or dead.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::support::{ManualCluster, NO_PAUSES, Node, signal};

const PAUSE: Duration = Duration::from_millis(900);

fn healthy(cluster: ManualCluster) -> ManualCluster {
    let cluster = cluster.start_with(&[NO_PAUSES]);
    cluster.seed_release("1");
    cluster.wait_healthy();
    cluster
}

#[expect(clippy::disallowed_methods, reason = "the pause is the fault")]
fn during_a_pause<T>(node: &Node, action: impl FnOnce() -> T) -> T {
    let pid = node.pid();
    signal(pid, Signal::STOP);
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(PAUSE);
            signal(pid, Signal::CONT);
        });
        action()
    })
}

#[test]
fn paused_follower_fails_no_check_transfer_or_drill() {
    let cluster = healthy(ManualCluster::new(3));
    for line in [&["status", "--check"][..], &["doctor"], &["leader", "transfer", "--to", "3"]] {
        during_a_pause(&cluster.nodes[2], || cluster.meridian(line).ok());
    }
    cluster.wait_healthy();
    assert_eq!(cluster.leader(), 2);

    let follower = &cluster.nodes[1];
    let is_cut = || follower.metric("meridian_drill_cut_peers") == Some(1.0);
    during_a_pause(follower, || cluster.start_drill(&["peer-cut", "2", "--from", "1"], is_cut));
}

#[test]
fn killed_follower_fails_the_check() {
    let mut cluster = healthy(ManualCluster::new(3));
    cluster.nodes[2].kill();
    assert_check_misses_node_3(&cluster);
}

#[test]
fn frozen_follower_fails_the_check() {
    // The wait for a silent node follows from the election timeout.
    let cluster = healthy(ManualCluster::new(3).with_elections());
    signal(cluster.nodes[2].pid(), Signal::STOP);
    assert_check_misses_node_3(&cluster);
}

#[track_caller]
fn assert_check_misses_node_3(cluster: &ManualCluster) {
    let check = cluster.nodes[0].meridian(&["status", "--check"]);
    let is_missed = check.stdout.lines().any(|row| row.starts_with("3 ") && row.contains("unhealthy"));
    assert!(check.code == 10 && is_missed, "{check:#?}");
}

#[test]
fn drained_voter_is_not_safe_to_stop_beside_one_that_was_frozen_just_now() {
    let cluster = healthy(ManualCluster::new(3).with_elections());
    let drain = |timeout| cluster.nodes[0].meridian(&["drain", "2", "--timeout", timeout]);
    drain("2m").says(&["node 2 drained: safe to stop"]);
    signal(cluster.nodes[2].pid(), Signal::STOP);
    drain("1s").fails(11, &["the majority needs node 3, which does not answer"]);
}

#[test]
fn voter_that_dies_during_the_wait_for_another_does_not_count() {
    let mut cluster = healthy(ManualCluster::new(3));
    signal(cluster.nodes[1].pid(), Signal::STOP);
    let demotion = cluster.spawn(&["member", "demote", "1", "2", "--dry-run"]);
    // The leader has asked node 3 by then. On a slower machine, its first call already fails.
    #[expect(clippy::disallowed_methods, reason = "the pause is the fault")]
    thread::sleep(PAUSE);
    cluster.nodes[2].kill();
    signal(cluster.nodes[1].pid(), Signal::CONT);
    let (code, said) = demotion.finish();
    assert!(code == 1 && said.contains("0 of 1 voters would answer"), "{code}: {said}");
}
