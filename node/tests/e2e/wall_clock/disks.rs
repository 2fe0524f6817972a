//! Nodes answer their leader while a sync hangs. A test has 20 s to show that, because a node then gives up on its disk.

use meridian_ctl::exit;
use meridian_testing::skip;

use crate::disks::{SmallDisk, count_delayed, delay_directories_and_reads, inject, terms};
use crate::support::{ManualCluster, file, run_alone, until};

#[test]
fn stalled_disks_keep_the_leader_and_acknowledge_no_publish() {
    run_alone();
    let cluster = ManualCluster::seeded(3, "1");
    let stalls: Option<Vec<_>> = cluster.nodes.iter().map(|node| inject(node, "delay_enter=60s")).collect();
    let Some(stalls) = stalls else { return skip("strace cannot attach") };
    until("status names the disks", || cluster.meridian(&["status"]).ok().matches("is slow").count() == 3);
    // This read needs a majority that answers the leader now, as the lease does.
    assert_eq!(cluster.meridian(&["get", "shop/live", "--linearizable"]).ok(), "1");
    cluster.publish_within("2", "2s").fails(exit::OUTCOME_UNKNOWN.into(), &[]);
    drop(stalls);
    cluster.publish("3").ok();
}

#[test]
fn slow_sync_of_a_new_log_file_keeps_the_leader() {
    run_alone();
    let cluster = ManualCluster::new(3);
    // A file of the log has 2 MiB on such a disk.
    let Some(_disks) = cluster.nodes.iter().map(SmallDisk::of).collect::<Option<Vec<_>>>() else {
        return skip("cannot mount a file system in a user namespace");
    };
    let cluster = cluster.start_seeded("1");
    let nodes = &cluster.nodes;
    nodes.iter().for_each(|node| node.wait_serves("1"));
    let hangs = nodes.iter().map(|node| delay_directories_and_reads(node, "1000s"));
    let Some(hangs) = hangs.collect::<Option<Vec<_>>>() else {
        return skip("strace cannot attach");
    };
    let first_terms = terms(nodes);
    let noise = std::iter::repeat_with(fastrand::alphanumeric).take(3_000_000).collect::<String>();
    let document = file(format!("\"{noise}\""));
    let publish =
        cluster.spawn(&["publish", "shop/live", document.path().to_str().unwrap(), "--format", "json"]);
    until("each node syncs the directory", || {
        nodes.iter().all(|node| count_delayed(node, "fsync(", "/log>") > 0)
    });

    // This read needs a majority that answers the leader now, as the lease does.
    nodes[0].meridian(&["get", "shop/live", "--linearizable"]).ok();
    drop(hangs);
    let (code, said) = publish.finish();
    assert_eq!(code, 0, "{said}");
    cluster.publish("2").ok();
    nodes.iter().for_each(|node| node.wait_serves("2"));
    assert_eq!(terms(nodes), first_terms);
}
