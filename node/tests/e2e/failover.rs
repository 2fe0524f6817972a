//! `follow`, `watch` and edges leave a node that is cut off, and stay when all nodes are stale. A leader that
//! was late says so, one without file descriptors hands over, and one that stops last logs no error.

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};

use super::support::{Cut, ManualCluster, NO_PAUSES, Process, Staleness, signal, until};

#[test]
fn readers_leave_cut_off_node_and_say_when_all_are_stale() {
    let mut cluster = ManualCluster::new(3).with_staleness().start_seeded("1");
    cluster.wait_healthy();
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    let token = cluster.meridian(&["operator", "create", "edges", "--role", "edge"]).ok().trim().to_owned();
    let leader = cluster.leader();
    let [apart, bystander] = [(leader + 1) % 3, (leader + 2) % 3];
    let endpoints = [apart, bystander].map(|at| cluster.nodes[at].listen.grpc.to_string()).join(",");
    let variables = [("MERIDIAN_ENDPOINTS", &*endpoints), ("MERIDIAN_TOKEN", &key)];
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("app.json");
    let mut readers = [
        Process::start_with(&variables, ["watch", "shop/live", "--output", "json"]),
        Process::start_with(&variables, ["follow", "shop/live", file.to_str().unwrap(), "--output", "json"]),
    ];
    let mut edge = cluster.edge(0, &endpoints, &token);
    edge.staleness = Staleness::AfterFiveSeconds;
    edge.start_ready();
    readers.iter_mut().for_each(|reader| assert_eq!(reader.json_line()["version"], 1));

    let cut = Cut::between(&cluster.nodes[apart], &[leader, bystander].map(|index| index as u64 + 1));
    cluster.publish("2").ok();
    readers.iter_mut().for_each(|reader| assert_eq!(reader.json_line()["version"], 2));
    let at_edge = ["get", "shop/live", "--token", &key, "--at-least-version", "2"];
    until("the edge has it", || edge.meridian(&at_edge).code == 0);

    drop(cut);
    cluster.nodes[leader].kill();
    cluster.nodes[apart].kill();
    for reader in &mut readers {
        reader.wait_says("no node is fresh");
        reader.kill();
    }
}

#[test]
fn paused_leader_names_the_cause_of_the_election() {
    let cluster = ManualCluster::new(3).with_elections().start_with(&[NO_PAUSES]);
    let leader = cluster.leader();
    let follower = &cluster.nodes[(leader + 1) % 3];
    let leader = &cluster.nodes[leader];
    signal(leader.pid(), Signal::STOP);
    until("the others have a leader", || {
        let status = follower.meridian(&["status", "--output", "json"]).json();
        status["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .any(|node| node["is_leader"] == true && node["id"] != leader.id)
    });
    signal(leader.pid(), Signal::CONT);
    leader.wait_says("raft's thread was late by more than a heartbeat");
}

#[test]
fn leader_without_file_descriptors_hands_over() {
    let cluster = ManualCluster::new(3).with_elections().start_seeded("1");
    // A node that has just started still creates files, and would lose the lead through a failed disk instead.
    cluster.wait_equal();
    cluster.wait_healthy();
    let leader = cluster.leader();
    let others = [1, 2].map(|offset| &cluster.nodes[(leader + offset) % 3]);
    // The open connections of Raft keep working, so the followers do not miss their leader.
    let none = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
    prlimit(Pid::from_raw(cluster.nodes[leader].pid().cast_signed()), Resource::Nofile, none).unwrap();
    until("another node leads", || {
        others.iter().any(|node| node.metric("meridian_raft_is_leader") == Some(1.0))
    });
    others[0].meridian(&["project", "create", "blog"]).ok();
}

#[test]
fn last_node_to_stop_logs_no_error() {
    let mut cluster = ManualCluster::seeded(3, "1");
    let leader = cluster.leader();
    for follower in [1, 2] {
        assert!(cluster.nodes[(leader + follower) % 3].stop().success());
    }
    // The leader now keeps asking for a majority, and the stop cuts such a call short.
    let last = &mut cluster.nodes[leader];
    assert_ne!(last.meridian(&["get", "shop/live", "--linearizable", "--deadline", "2s"]).code, 0);
    signal(last.pid(), Signal::TERM);
    let (code, said) = last.end();
    assert!(code == 0 && said.contains("stopping") && !said.contains("ERROR"), "{said}");
}
