//! A cluster between two releases: when its state version rises, and what the operator is told.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use meridian_evaluation::{Budget, flagd};
use meridian_proto::formats::STATE;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::support::{CommandOutput, Fixture, ManualCluster, meridian};

const MAX_STATE_VERSION: &str = "MERIDIAN_MAX_STATE_VERSION";

fn run(cluster: &ManualCluster, line: &str) -> CommandOutput {
    cluster.meridian(&line.split(' ').collect::<Vec<_>>())
}

fn state_version(cluster: &ManualCluster) -> Value {
    run(cluster, "pin list --output json").json()["state_version"].take()
}

/// Restarts the only node without its `max_state_version`.
fn roll(cluster: &mut ManualCluster) {
    assert!(cluster.nodes[0].stop().success());
    cluster.nodes[0].start_ready();
}

#[test]
fn member_holds_a_new_cluster_at_its_state_version() {
    let mut cluster = ManualCluster::new(3);
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    cluster.nodes[2].start_with(&[(MAX_STATE_VERSION, "9")]);
    run(&cluster, "status --wait healthy").ok();
    run(&cluster, "project create shop").ok();
    cluster.wait_equal();
    assert_eq!(state_version(&cluster), 9);
}

#[test]
fn further_project_raises_nothing_and_doctor_names_the_last_step() {
    let mut cluster = ManualCluster::new(1).start_with(&[(MAX_STATE_VERSION, "9")]);
    cluster.seed_release("1");
    roll(&mut cluster);
    run(&cluster, "project create blog").ok();
    assert_eq!(state_version(&cluster), 9);
    let doctor = run(&cluster, "doctor").stdout;
    assert!(doctor.contains("at state version 9") && doctor.contains("meridian upgrade finish"), "{doctor}");
}

#[test]
fn max_state_version_below_9_is_refused() {
    let node = &ManualCluster::new(1).nodes[0];
    let text = fs::read_to_string(&node.config).unwrap();
    fs::write(&node.config, format!("max_state_version = 8\n{text}")).unwrap();
    let problem = ["max_state_version", &format!("must be 9 to {STATE}")];
    node.refuses_start(&problem);
    assert!(!node.data_dir.exists());
    meridian(&["check-config", node.config.to_str().unwrap()]).fails(2, &problem);
}

#[test]
fn finish_before_the_roll_fails() {
    let mut cluster = ManualCluster::new(1).start_with(&[(MAX_STATE_VERSION, "9")]);
    run(&cluster, "project create shop").ok();
    let early = run(&cluster, "upgrade finish");
    assert!(early.code == 1 && early.stderr.contains("the upgrade is not finished"), "{early:#?}");
    assert!(run(&cluster, "upgrade finish --output json").stdout.contains(r#""finished":false"#));

    roll(&mut cluster);
    let finished = run(&cluster, "upgrade finish --output json").json();
    assert_eq!(finished, json!({"state_version_before": 9, "state_version": STATE, "finished": true}));
    assert_eq!(run(&cluster, "upgrade finish").stderr, "");
}

/// Gives a snapshot or a backup the state version 99, and contents that this program cannot read.
fn make_newer(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let cluster_id_bytes = usize::from(u16::from_be_bytes([bytes[12], bytes[13]]));
    // The log id, the digest and the count of rows lie between the cluster's id and the state version.
    bytes.truncate(14 + cluster_id_bytes + 48);
    bytes.extend(99_u32.to_be_bytes());
    bytes.extend(b"records of a later kind");
    bytes.extend(Sha256::digest(&bytes));
    fs::write(path, bytes).unwrap();
}

#[test]
fn snapshot_and_backup_of_a_newer_release_are_not_called_damaged() {
    let assert_newer = |said: String| {
        let is_plain = said.contains("is from a newer release: it has state version 99");
        assert!(is_plain && !said.contains("damaged"), "{said}");
    };
    let mut cluster = ManualCluster::seeded(1, "1");
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup");
    let backup = backup.to_str().unwrap();
    cluster.meridian(&["backup", backup]).ok();
    let node = &mut cluster.nodes[0];
    assert!(node.stop().success());

    for snapshot in fs::read_dir(node.data_dir.join("group-1/snapshots")).unwrap() {
        make_newer(&snapshot.unwrap().path());
    }
    assert_newer(node.run_to_exit().1);

    fs::remove_dir_all(&node.data_dir).unwrap();
    make_newer(Path::new(backup));
    assert_newer(node.meridian(&["backup", "verify", backup]).stderr);
    assert_newer(node.meridian(&["restore", backup, "--config", node.config.to_str().unwrap()]).stderr);
}

/// The flags in which a node gives some of 200 users another variant than under the default of 0.7.0.
fn moved_flags(document: &Value) -> BTreeSet<String> {
    let mut old = document.clone();
    old["metadata"]["fractionalHash"] = "text".into();
    let engines = [&old, document].map(|it| flagd::Engine::new(it.to_string().as_bytes()).unwrap());
    let mut moved = BTreeSet::new();
    for number in 0..200 {
        let context = json!({"targetingKey": format!("user-{number}"), "company": number});
        let mut user = flagd::User::new(context.as_object().unwrap().clone(), 0);
        let [old, new] = engines.each_ref().map(|engine| engine.evaluate(&mut user, &mut Budget::full()));
        for ((flag, old), (_, new)) in old.into_iter().zip(new) {
            let [old, new] = [old, new].map(|it| it.unwrap().variant.map(|variant| &variant.name));
            moved.extend((old != new).then(|| flag.key.clone()));
        }
    }
    moved
}

#[test]
fn check_lists_the_splits_that_move_until_its_command_has_reached_all_regions() {
    let split = |share| {
        let targeting = json!({"fractional": [["on", share], ["off", 100 - share]]});
        json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off", "targeting": targeting})
    };
    let at = Fixture::empty("hashes");
    at.admin
        .with_file(
            "publish ENV FILE --format flagd",
            &json!({"flags": {"half": split(50), "all": split(100)}}),
        )
        .ok();
    for flag in ["ours --share 50", "größe --share 50", "by-company --share 50 --by company"] {
        at.run(&format!("flag create ENV {flag}")).ok();
    }
    // The other tests share the cluster.
    let reader = at.operator("hashes-reader --role reader --project hashes");
    let checked: Value = serde_json::from_str(&reader.run("upgrade check --output json").stdout).unwrap();
    let listed = &checked["environments"][0];
    assert_eq!(listed["flags"], json!(["half"]));
    assert_eq!(listed["flags"], json!(moved_flags(&at.served())));
    assert_eq!(listed["flags_for_ids_outside_ascii"], json!(["by-company", "größe", "ours"]));

    at.run("rollout use ENV slow").ok();
    let (patch, command) = listed["command"].as_str().unwrap().split_once("' | meridian ").unwrap();
    let patch = serde_json::from_str(patch.strip_prefix("echo '").unwrap()).unwrap();
    at.admin.with_file(&command.replace(" - ", " FILE "), &patch).ok();
    assert!(moved_flags(&at.served()).is_empty());
    let staged = reader.run("upgrade check");
    assert!(staged.code == 10 && staged.stdout.contains("any user of half"), "{staged:#?}");
    at.finish_rollout();
    reader.run("upgrade check").says(&["checked 1 environment", "moves no user"]);
}
