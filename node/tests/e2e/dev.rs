//! `meridian dev`.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use meridian_testing::Timers;
use rustix::process::Signal;

use super::support::{
    Cluster, Process, SOON, eventually, is_alive, meridian, patience, reserve_ports, signal, until,
};

#[test]
fn dev_stop_leaves_no_process_or_file() {
    let mut cluster = Cluster::start(&[]);
    assert!(Path::new(&cluster.data_dir).is_dir());
    assert!(cluster.pids.values().all(|pid| is_alive(*pid)));
    assert_eq!(cluster.stop().code(), Some(0));
    assert_eq!(cluster.dev.rest(), "", "it was to be silent after its line");
    assert!(cluster.pids.values().all(|pid| !is_alive(*pid)));
    assert!(!Path::new(&cluster.data_dir).exists());
    for address in cluster.grpc.values().chain(cluster.admin.values()) {
        TcpListener::bind(address).unwrap();
    }
}

#[test]
fn dev_killed_stops_its_nodes() {
    let mut cluster = Cluster::start(&["--regions", "solo"]);
    cluster.dev.kill();
    until("the node has stopped by itself", || cluster.pids.values().all(|pid| !is_alive(*pid)));
    fs::remove_dir_all(&cluster.data_dir).unwrap();
}

#[test]
fn dev_with_data_dir_resumes_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let kept = directory.path().join("kept");
    let options = ["--regions", "a,b,c", "--data-dir", kept.to_str().unwrap()];
    let mut first = Cluster::start(&options);
    first.meridian(&["project", "create", "mine"]).ok();
    assert_eq!(first.stop().code(), Some(0));

    let second = Cluster::start_at(0, Timers::ELECTIONS, &["--data-dir", kept.to_str().unwrap()]);
    assert_eq!(second.grpc, first.grpc);
    assert_eq!((&second.sdk_key, &second.operator_token), (&first.sdk_key, &first.operator_token));
    assert!(second.meridian(&["project", "list"]).ok().contains("mine"));
    assert_eq!(second.version("demo/production"), 1, "the sample was published again");
    drop(second);
    assert!(kept.join("a.log").exists());
}

#[test]
fn dev_restarts_killed_node_only_with_flag() {
    let cluster = Cluster::start(&["--restart"]);
    let before = cluster.pids["eu-west"];
    signal(before, Signal::KILL);
    eventually("the node is restarted", SOON, || {
        Some(cluster.node("eu-west")).filter(|node| node["pid"] != before && node["healthy"] == true)
    });

    let mut dev = Process::start(["dev", "--base-port", "0", "--regions", "solo", "--until-stdin-closes"]);
    let mut board = Vec::new();
    let pid: u32 = loop {
        let line = dev.line().expect("the board goes on");
        if let Some(pid) = line.split("pid ").nth(1).and_then(|rest| rest.split(',').next()) {
            break pid.parse().unwrap();
        }
        board.push(line);
    };
    assert!(board.iter().any(|line| line.contains("export MERIDIAN_ENDPOINTS=127.0.0.1:")), "{board:?}");
    signal(pid, Signal::KILL);
    loop {
        let line = dev.line().expect("the board goes on");
        if line.starts_with("solo: dead") {
            break;
        }
        assert!(line.contains(&format!("pid {pid}")), "{line}");
    }
    assert!(!is_alive(pid));
    assert_eq!(dev.stop(SOON).code(), Some(0));
    assert!(!dev.rest().contains("alive"), "it was started again");
}

#[test]
fn dev_fourth_region_and_spare_node_join_as_learners() {
    let cluster = Cluster::start(&["--regions", "a,b,c,d"]);
    let roles = || -> Vec<String> {
        let members = cluster.meridian(&["member", "list", "--output", "json"]).json();
        let members = members["members"].as_array().unwrap().clone();
        members.iter().map(|member| member["role"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(roles(), ["voter", "voter", "voter", "learner"]);
    assert!(cluster.meridian_at(&cluster.grpc["d"], &["get", "demo/production"]).ok().contains("checkout"));

    let _more = cluster.start_spare();
    until("the spare node joins", || roles().len() == 5);
    cluster.meridian(&["status", "--wait", "healthy"]).ok();
}

#[test]
fn dev_invalid_flags_are_refused_with_remedy() {
    meridian(&["dev", "--regions", "a,b,c,d,e,f,g,h,i,j"]).fails(2, &["10 regions"]);
    meridian(&["dev", "--regions", "a,b,a"]).fails(2, &["region a is named twice"]);
    meridian(&["dev", "--regions", "Bad Name"]).fails(2, &["badly named"]);
    meridian(&["dev", "--base-port", "65530"]).fails(1, &["lower --base-port"]);

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, "").unwrap();
    meridian(&["dev", "--base-port", "0", "--data-dir", file.to_str().unwrap()])
        .fails(1, &[file.to_str().unwrap(), "another --data-dir"]);

    let ports = reserve_ports(4);
    let taken = ports.of_region(2).http;
    let _held = TcpListener::bind(taken).unwrap();
    meridian(&["dev", "--base-port", &ports.base().to_string()])
        .fails(1, &[&taken.to_string(), "--base-port"]);
}

#[test]
fn dev_reports_log_of_node_that_fails_to_start() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data/solo");
    fs::create_dir_all(&data_dir).unwrap();
    fs::write(data_dir.join("thesis.tex"), "somebody else's").unwrap();
    let path = directory.path().to_str().unwrap();
    meridian(&["dev", "--base-port", "0", "--regions", "solo", "--data-dir", path])
        .fails(1, &["solo stopped while starting", "thesis.tex"]);
}

#[test]
fn dev_with_mutual_tls_admits_clients_and_spare_node() {
    let cluster = Cluster::start(&["--regions", "solo", "--tls", "mutual"]);
    cluster.meridian(&["get", "demo/production"]).ok();
    let line = ["status", "--endpoints", cluster.solo(), "--token", &cluster.operator_token, "--deadline=2s"];
    assert_ne!(meridian(&line).code, 0, "the node accepted plaintext");

    let _spare = cluster.start_spare();
    until("the spare node is healthy", || {
        let status = cluster.meridian(&["status", "--output", "json"]).json();
        let nodes = status["nodes"].as_array().unwrap();
        nodes.len() == 2 && nodes.iter().all(|node| node["healthy"] == true)
    });
}

#[test]
fn dev_suggestions_work_when_pasted_with_a_space_in_the_path() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path().join("Ann's cluster");
    let options = ["--regions=solo", "--base-port=0", "--tls=mutual", "--until-stdin-closes"];
    let mut dev = Process::start(["dev", "--data-dir", home.to_str().unwrap()].into_iter().chain(options));
    let banner = std::iter::from_fn(|| dev.line().filter(|line| !line.is_empty())).collect::<Vec<_>>();
    assert!(banner.len() <= 12, "{banner:#?}");

    let indented = banner.iter().map(String::as_str).filter(|line| line.starts_with("  "));
    let in_backticks = banner.iter().filter_map(|line| line.split('`').nth(1));
    let script = indented.chain(in_backticks).collect::<Vec<_>>().join("\n");
    let mut shell = Command::new("sh");
    let pasted = shell
        .args(["-ec", &script])
        .env_clear()
        .envs(patience())
        .env("HOME", directory.path())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&pasted.stdout);
    assert!(pasted.status.success(), "{script}: {pasted:?}");
    assert!(printed.contains("new_search") && printed.contains("# Get started"), "{printed}");
    assert_eq!(dev.stop(SOON).code(), Some(0));
}
