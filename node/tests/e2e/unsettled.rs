//! What `status` and `doctor` say while a procedure is unfinished: a founder is missing, learners lack their votes, or a
//! policy still names a removed region.

use super::support::{JOIN_TOKEN, ManualCluster, until};

#[test]
fn forming_cluster_names_only_the_missing_founder() {
    let mut cluster = ManualCluster::new(3);
    cluster.nodes[..2].iter_mut().for_each(|node| node.start());
    let first = &cluster.nodes[0];
    let waits = "node 1 is not in a cluster yet, and waits for node 3: ";
    until(waits, || first.meridian(&["status"]).stdout.contains(waits));

    let status = first.meridian(&["status", "--check"]);
    assert_eq!((status.code, status.stdout.lines().count()), (10, 2), "{status:#?}");
    let doctor = first.meridian(&["doctor"]);
    assert!(doctor.code == 10 && doctor.stdout.contains(waits), "{doctor:#?}");
    assert!(doctor.stdout.ends_with("needs a human: 1, warnings: 0, ok: 0\n"), "{doctor:#?}");
    cluster.spawn(&["status", "--wait", "healthy"]).wait_says(waits);

    cluster.nodes[2].start();
    cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
}

#[test]
fn only_voter_of_three_members_fails_the_check_until_the_advice_is_followed() {
    let cluster = ManualCluster::new(1).start();
    let mut learners =
        [(0, "r2"), (1, "r3")].map(|(spare, region)| cluster.joiner(spare, region, "learner", JOIN_TOKEN));
    learners[0].start_ready();
    cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
    learners[1].start_ready();

    cluster.meridian(&["status", "--wait", "healthy"]).says(&["RISK: node 1 is the only voter of 3 members"]);
    assert_eq!(cluster.meridian(&["status", "--check"]).code, 10);
    until("the advice names both learners", || {
        cluster.meridian(&["doctor"]).stdout.contains("`meridian member promote 2 3`")
    });
    cluster.meridian(&["member", "promote", "2", "3"]).ok();
    cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
}

#[test]
fn policy_gets_a_note_while_its_region_has_neither_member_nor_edge() {
    let cluster = ManualCluster::new(1).start();
    let mut learner = cluster.joiner(0, "r2", "learner", JOIN_TOKEN);
    learner.start_ready();
    cluster.meridian(&["rollout", "policy", "set", "default", "--stages", "r2"]).ok();
    let note = "rollout policy default names region r2";
    let status = || cluster.meridian(&["status", "--wait", "healthy", "--check"]).ok();
    assert!(!status().contains(note));

    cluster.meridian(&["member", "remove", "2"]).ok();
    learner.kill();
    assert!(status().contains(&format!("NOTE: {note}")));
    let doctor = cluster.meridian(&["doctor"]).stdout;
    assert!(doctor.contains(&format!("policies: {note}")), "{doctor}");

    let token = cluster.meridian(&["operator", "create", "edges", "--role", "edge"]).ok();
    let mut edge = cluster.edge(1, &cluster.endpoints(), token.trim());
    edge.start_with(&[("MERIDIAN_REGION", "r2")]);
    until("the edge stands for its region", || !status().contains(note));
}
