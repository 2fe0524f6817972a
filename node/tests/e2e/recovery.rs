//! Disaster recovery from a survivor after quorum loss.

use std::fs;
use std::path::{Path, PathBuf};

use meridian_testing::Timers;

use super::support::{JOIN_TOKEN, ManualCluster, Node, file, gates, http_get_with, meridian, until};

/// Writes a stopped node's inspection to a file for `--survivor`.
fn inspect(data_dir: &Path, into: &Path) -> PathBuf {
    let dir = data_dir.to_str().unwrap();
    let said = meridian(&["recover", "inspect", "--data-dir", dir, "--output", "json"]).ok();
    let file = into.join(format!("{}.json", data_dir.file_name().unwrap().to_str().unwrap()));
    fs::write(&file, said).unwrap();
    file
}

#[test]
fn recover_continues_from_longest_log() {
    let mut cluster = ManualCluster::seeded(5, "1");
    cluster.wait_equal();
    // Node 2 misses the second release.
    cluster.nodes[1].kill();
    cluster.publish("2").ok();
    cluster.nodes[0].wait_serves("2");
    let running = cluster.nodes[0].data_dir.to_str().unwrap().to_owned();
    meridian(&["recover", "inspect", "--data-dir", &running]).fails(1, &["in use by another process"]);
    for index in [0, 2, 3, 4] {
        cluster.nodes[index].kill();
    }

    // Nodes 3, 4 and 5 are lost.
    let files = tempfile::tempdir().unwrap();
    let [first, second] = [0, 1].map(|index| inspect(&cluster.nodes[index].data_dir, files.path()));
    let [first, second] = [&first, &second].map(|file| file.to_str().unwrap());
    let dirs = [0, 1].map(|index| cluster.nodes[index].data_dir.to_str().unwrap().to_owned());
    let recover = |dir: &str, survivor: &str, more: &[&str]| {
        let line = ["recover", "--data-dir", dir, "--survivor", survivor];
        meridian(&[&line[..], more].concat())
    };
    recover(&dirs[1], first, &[]).fails(1, &["node 1 holds more", "recover node 1 instead"]);
    let told = recover(&dirs[0], second, &[]).fails(1, &["LOST", "node 3, node 4, node 5", "--confirm"]);
    let phrase = told.split("--confirm \"").nth(1).unwrap().split('"').next().unwrap().to_owned();
    assert!(phrase.starts_with("recover acme from node 1 at "), "{phrase}");
    recover(&dirs[0], second, &["--confirm", "yes"]).fails(1, &["nothing was changed"]);
    assert!(recover(&dirs[0], second, &["--confirm", &phrase]).ok().contains("versions continue at"));
    recover(&dirs[0], second, &["--confirm", &phrase]).fails(1, &[]);

    cluster.nodes[0].start_ready();
    assert_eq!(cluster.nodes[0].meridian(&["get", "shop/live"]).ok(), "2");
    cluster.publish("3").fails(1, &["is locked"]);
    cluster.meridian(&["reconcile", "--waive", "--yes"]).ok();
    cluster.publish("3").ok();

    // The other survivor learns that it was removed, and joins as a new node.
    cluster.nodes[1].start();
    let (code, said) = cluster.nodes[1].end();
    assert!(code != 0 && said.contains("removed"), "{code}: {said}");
    let mut new = cluster.joiner(0, "r2", "voter", JOIN_TOKEN);
    new.start_ready();
    new.wait_serves("3");
}

/// Recovers the cluster from this stopped node, and starts it.
fn recover_from(node: &mut Node) {
    let line = ["recover", "--data-dir", node.data_dir.to_str().unwrap()];
    let told = meridian(&line).fails(1, &["--confirm"]);
    let phrase = told.split("--confirm \"").nth(1).unwrap().split('"').next().unwrap();
    meridian(&[&line[..], &["--confirm", phrase]].concat()).ok();
    node.start();
}

#[test]
fn working_majority_retires_for_a_recovered_voter_and_keeps_its_changes() {
    let mut cluster = ManualCluster::seeded(3, "1");
    cluster.nodes[2].wait_serves("1");
    cluster.nodes[2].stop();
    let flags = file(gates(&[("checkout", true)]));
    cluster.meridian(&["env", "create", "shop/east"]).ok();
    cluster.meridian(&["publish", "shop/east", flags.path().to_str().unwrap(), "--format", "statsig"]).ok();
    cluster.meridian(&["flag", "stop", "shop/east", "checkout", "--now", "--reason", "charges twice"]).ok();
    cluster.nodes[1].meridian(&["get", "shop/east", "--linearizable"]).ok();

    recover_from(&mut cluster.nodes[2]);
    for (code, said) in [0, 1].map(|index| cluster.nodes[index].end()) {
        assert!(
            code == 2 && said.contains("recovered from node 3") && said.contains("charges twice"),
            "{code}: {said}"
        );
    }
    cluster.meridian(&["reconcile", "--waive", "--yes"]).ok();
    cluster.publish("2").ok();
    cluster.nodes[2].kill();
    let old = &cluster.nodes[0];
    assert_eq!(old.refuses_start(&["this node is retired"]), 2);
    let doctor = meridian(&["doctor", "--config", old.config.to_str().unwrap()]);
    assert!(doctor.code == 10 && doctor.stdout.contains("this node is retired"), "{doctor:#?}");
    let changes = meridian(&["recover", "changes", "--data-dir", old.data_dir.to_str().unwrap()]);
    assert!(!changes.says(&["create-environment", "charges twice"]).contains("shop/live"));
    meridian(&["recover", "--data-dir", old.data_dir.to_str().unwrap()])
        .fails(1, &["this node is retired", "nothing was changed"]);

    // The recovery was a mistake.
    for node in &mut cluster.nodes[..2] {
        fs::remove_file(node.data_dir.join("retired")).unwrap();
        node.timers = Timers::ELECTIONS;
        node.start();
    }
    cluster.publish("3").ok();
}

#[test]
fn recovered_learner_retires_no_majority_but_is_reported_and_preferred() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    let mut learner = cluster.joiner(0, "r2", "learner", JOIN_TOKEN);
    learner.start_ready();
    learner.stop();
    recover_from(&mut learner);
    learner.wait_ready();
    cluster.nodes.push(learner);
    let [old, recovered] = &cluster.nodes[..] else { unreachable!() };

    old.wait_counted("meridian_rival_nodes");
    let check = old.meridian(&["status", "--check"]);
    assert!(check.code == 10 && check.stdout.contains("because it is not a voter"), "{}", check.stdout);
    let doctor = old.meridian(&["doctor"]).stdout;
    assert!(doctor.contains("keep that node") && !doctor.contains("member remove"), "{doctor}");

    // On a busy machine, a comparison can run out of time.
    until("the status names both histories", || {
        let check = cluster.meridian(&["status", "--check"]);
        let both = format!(
            "{} has the recovered one, which is shown here, and {}",
            recovered.listen.grpc, old.listen.grpc
        );
        check.code == 10 && check.stdout.contains(&both) && check.stdout.contains("answered by node 2")
    });
    recovered.meridian(&["reconcile", "--waive", "--yes"]).ok();
    until("a publish goes to the recovered node", || cluster.publish("2").stderr.contains("two histories"));
    recovered.wait_serves("2");

    // The agent prefers the old node. It starts without a copy, and then with one of the recovered history.
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    let bearer = format!("authorization: Bearer {key}");
    for document in ["3", "4"] {
        recovered
            .meridian(&["publish", "shop/live", file(document).path().to_str().unwrap(), "--format", "json"])
            .ok();
        agent.start_ready();
        until("the agent follows the recovered node", || {
            let path = "/v1/projects/shop/environments/live/config";
            http_get_with(&agent.listen.http.to_string(), path, &[&bearer])
                == Some((200, document.to_owned()))
        });
        agent.stop();
    }
    old.meridian(&["env", "create", "shop/east"]).ok();
}

#[test]
fn recover_with_surviving_majority_is_refused() {
    let mut cluster = ManualCluster::seeded(3, "1");
    cluster.wait_equal();
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    let files = tempfile::tempdir().unwrap();
    let second = inspect(&cluster.nodes[1].data_dir, files.path());
    let dir = cluster.nodes[0].data_dir.to_str().unwrap();
    meridian(&["recover", "--data-dir", dir, "--survivor", second.to_str().unwrap()])
        .fails(1, &["no recovery is needed", "start them"]);

    // A killed node serves from its disk while all peers are down.
    cluster.nodes[2].timers = Timers::ELECTIONS;
    cluster.nodes[2].start_ready();
    assert_eq!(cluster.nodes[2].meridian(&["get", "shop/live"]).ok(), "1");
}
