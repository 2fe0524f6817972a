//! This build opens what each release stored, shows users the same content, and goes on from it.

use std::{fs, thread};

use serde_json::{Value, json};

use super::record::{
    Answer, Ask, PROJECTS, Question, Record, Setup, key, remove_fields, start_edge, wait_for_edge,
};
use super::workbench::Workbench;
use super::{since_0_2_0, since_0_3_0, since_0_4_0, since_0_5_0};
use crate::support::Node;

/// A restore begins a new file for each ID list, and pauses each queue.
const CHANGED_BY_RESTORE: &[&str] = &["creationTime", "fileID", "paused", "size"];

#[test]
fn data_directories_of_each_release_open_whole() {
    with_each_record(|record| {
        let mut bench = workbench(&record);
        record.unpack("node", &bench.node().data_dir);
        bench.run("audit verify --data-dir {data}").ok();

        // The node is down, so these answers come from the edge's own disk.
        let setup = record.setup();
        let edge = start_edge(&bench, &setup.edge_token, Some(&record));
        for recorded in record.answers() {
            let is_for_edge = matches!(recorded.question.ask, Ask::Edge(_));
            // An edge denies a key only after its upstream has confirmed that.
            if is_for_edge && recorded.status == 200 {
                check(recorded, &bench, &edge, &[]);
            }
        }

        advertise_recorded_addresses(bench.node(), &setup);
        bench.start(&[]);
        wait_for_edge(&edge);
        // A node sets aside a snapshot that it cannot read, and might then find everything in the log.
        for file in fs::read_dir(record.directory.join("node/group-1/snapshots")).unwrap() {
            let snapshot = bench.node().data_dir.join("group-1/snapshots").join(file.unwrap().file_name());
            assert!(snapshot.exists(), "the node has dropped {}", snapshot.display());
        }
        record.answers().into_iter().for_each(|recorded| check(recorded, &bench, &edge, &[]));
        go_on(&bench, &edge);
        if record.is_since([0, 2, 0]) {
            since_0_2_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 4, 0]) {
            since_0_4_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 5, 0]) {
            since_0_5_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 3, 0]) {
            since_0_3_0::go_on(&bench, &edge);
            finish_upgrade(&record, &bench, &edge);
        }
        convert(&bench);
        assert!(bench.node().stop().success());
        bench.run("audit verify --data-dir {data}").ok();
    });
}

#[test]
fn backup_of_each_release_restores_whole() {
    with_each_record(|record| {
        let mut bench = workbench(&record);
        bench.run("backup verify {dir}/backup").ok();
        bench.run("restore {dir}/backup --config {config}").ok();
        bench.start(&[]);
        let edge = start_edge(&bench, &record.setup().edge_token, None);
        wait_for_edge(&edge);
        for mut recorded in record.answers() {
            recorded.values.iter_mut().for_each(pause_rollouts);
            check(recorded, &bench, &edge, CHANGED_BY_RESTORE);
        }
        bench
            .cluster
            .meridian(&["status", "--check"])
            .says(&["PAUSED: restore paused the rollout of shop/live"]);
        let doctor = bench.cluster.meridian(&["doctor"]).stdout;
        assert!(doctor.contains("`meridian rollout resume shop/live --reason TEXT`"), "{doctor}");
        go_on(&bench, &edge);
        if record.is_since([0, 2, 0]) {
            since_0_2_0::resume(&bench);
            since_0_2_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 4, 0]) {
            since_0_4_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 5, 0]) {
            since_0_5_0::go_on(&bench, &edge);
        }
        if record.is_since([0, 3, 0]) {
            since_0_3_0::go_on(&bench, &edge);
            finish_upgrade(&record, &bench, &edge);
        }
        convert(&bench);
        bench.run("audit verify").ok();
    });
}

/// Checks the records side by side, because the suite would otherwise end later with each release.
fn with_each_record(check: impl Fn(Record) + Sync) {
    thread::scope(|scope| {
        for record in Record::all() {
            let thread = thread::Builder::new().name(record.directory.display().to_string());
            thread.spawn_scoped(scope, || check(record)).unwrap();
        }
    });
}

/// Checks that no write has closed the way back to the release, and that its stops outlast the rise.
fn finish_upgrade(record: &Record, bench: &Workbench, edge: &Node) {
    let answers = record.answers();
    let mut values = answers.iter().flat_map(|answer| &answer.values);
    let recorded =
        values.find_map(|value| value.get("state_version")).expect("`pin list` has the state version");
    let finished = bench.run("upgrade finish").json();
    assert_eq!(&finished["state_version_before"], recorded);
    assert_eq!(finished["state_version"], meridian_proto::formats::STATE);
    since_0_3_0::stops_outlast_a_publish(bench, edge);
}

/// Checks that a snapshot with patches has all documents. A backup compares each with the digest in its release.
fn convert(bench: &Workbench) {
    bench.run("upgrade finish").ok();
    bench.run("backup {dir}/converted").ok();
    assert_eq!(
        fs::read(bench.path("converted")).unwrap()[8..12],
        meridian_proto::formats::SNAPSHOT.to_be_bytes()
    );
}

/// Changes a recorded `rollout status` as a restore changes the running rollouts.
fn pause_rollouts(answer: &mut Value) {
    let rollouts = answer.get_mut("rollouts").and_then(Value::as_array_mut).into_iter().flatten();
    for rollout in rollouts.filter(|rollout| rollout["state"] == "baking") {
        rollout["state"] = json!("paused");
        rollout["operator"] = json!("restore");
        remove_fields(rollout, &["reason"]);
    }
}

fn workbench(record: &Record) -> Workbench {
    let bench = Workbench::new();
    for name in ["backup", "bundle"] {
        fs::copy(record.directory.join(name), bench.path(name)).unwrap();
    }
    bench
}

/// The node still listens on free ports. A node whose advertised address has changed calls its old port, which may
/// now belong to another program.
fn advertise_recorded_addresses(node: &Node, setup: &Setup) {
    let config = fs::read_to_string(&node.config).unwrap();
    let (settings, founder) = config.split_once("[[founders]]").unwrap();
    let founder = founder.replace(&node.listen.grpc.to_string(), &setup.grpc_address);
    let founder = founder.replace(&node.listen.peer.to_string(), &setup.peer_address);
    fs::write(&node.config, format!("{settings}[[founders]]{founder}")).unwrap();
}

/// Asks the question again, and compares all but the `ignored` fields.
fn check(mut recorded: Answer, bench: &Workbench, edge: &Node, ignored: &[&str]) {
    let today = Answer::to(recorded.question, bench, edge);
    let ask = &today.question.ask;
    assert_eq!(today.status, recorded.status, "{ask:?}");
    // The audit log may have grown.
    assert!(today.values.len() >= recorded.values.len(), "{ask:?}: {:#?}", today.values);
    for (then, now) in recorded.values.iter_mut().zip(&today.values) {
        remove_fields(then, ignored);
        match ask {
            Ask::Command(_) => assert_contains(now, then, &format!("{ask:?} ")),
            // A payload with more members would show a bound key what it must not read.
            Ask::Node(_) | Ask::Edge(_) => {
                let mut now = now.clone();
                remove_fields(&mut now, ignored);
                // 0.2.0 lacks this second spelling of `featureEnabled`.
                for answer in [&mut now, &mut *then] {
                    remove_fields(answer, &["feature_enabled"]);
                }
                assert_eq!(&now, then, "{ask:?}");
            }
        }
    }
}

/// Objects may have gained fields. Everything else is equal.
fn assert_contains(now: &Value, then: &Value, path: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, field) in then {
                let found = now.get(name).unwrap_or_else(|| panic!("{path}.{name} is gone"));
                assert_contains(found, field, &format!("{path}.{name}"));
            }
        }
        (Value::Array(now), Value::Array(then)) if now.len() == then.len() => {
            for (index, (found, item)) in now.iter().zip(then).enumerate() {
                assert_contains(found, item, &format!("{path}[{index}]"));
            }
        }
        // From 0.4.0 on, a summary says "stopped" only of a stop, and a JSON entry has one.
        (Value::String(now), Value::String(then)) if path.ends_with(".summary") && now != then => {
            let corrected = ["(off)", "(forced)"].map(|word| then.replace("(stopped)", word));
            let is_new = then.is_empty() && serde_json::from_str::<Value>(now).is_ok();
            assert!(corrected.contains(now) || is_new, "{path}: {now:?} was {then:?}");
        }
        _ => assert_eq!(now, then, "{path}"),
    }
}

/// Checks that the release's emergency changes still protect, and that the cluster takes new changes.
fn go_on(bench: &Workbench, edge: &Node) {
    for project in PROJECTS {
        let run = |line: &str| bench.run(&line.replace("{project}", project));
        let document = |environment: &str, version: u64| {
            let line = ["get", &format!("{project}/{environment}"), "--version", &version.to_string()];
            bench.cluster.meridian(&line).ok()
        };

        bench.write(&format!("{project}/{project}/git.json"), document("git", 1));
        let applied = run("apply {dir}/{project}");
        assert!(
            applied.code == 4 && applied.stderr.contains("cart"),
            "the switch must stop it: {applied:#?}"
        );

        bench.write("aborted", document("flagd", 4));
        run("publish {project}/flagd {dir}/aborted --format flagd").fails(5, &["reverted-before"]);

        run("rollout abort {project}/live --reason upgraded").ok();
        wait_for_edge(edge);
        let path = format!("/v1/projects/{project}/environments/live/config");
        for question in Question::in_both_regions(&key(project, "all"), &path) {
            let served = Answer::to(question, bench, edge);
            let gates = &served.values[0]["feature_gates"];
            assert_eq!(gates["checkout"]["enabled"], false, "the kill switch must survive the abort");
            assert_eq!(gates["banner"]["rules"][0]["passPercentage"], 10);
        }

        bench.write("ids", "eve\n");
        run("list add {project}/live beta {dir}/ids").ok();
        run("flag enable {project}/live checkout").ok();
        assert_eq!(run("rollout status {project}/live").json()["rollouts"][0]["policy"], json!(project));
    }
}
