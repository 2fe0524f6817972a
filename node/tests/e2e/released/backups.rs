//! This build restores the backup of each release, shows users the same content, and continues from it.

use serde_json::{Value, json};

use crate::support::released::checks::{
    check, convert, finish_upgrade, go_on, take_a_stop, with_each_record, workbench,
};
use crate::support::released::record::{remove_fields, start_edge, wait_for_edge};
use crate::support::released::{
    since_0_2_0, since_0_3_0, since_0_4_0, since_0_5_0, since_0_6_0, since_0_7_0,
};

/// A restore begins a new file for each ID list, and pauses each queue.
const CHANGED_BY_RESTORE: &[&str] =
    &["creationTime", "fileID", "halted_ms", "paused", "size", "waits_for", "why"];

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
            .says(&["PAUSED: shop/live version", "paused by restore"]);
        let doctor = bench.cluster.meridian(&["doctor"]).stdout;
        assert!(doctor.contains("`meridian rollout resume shop/live --reason TEXT`"), "{doctor}");
        // The version of the waiver must not displace the oldest one of a short history.
        if record.is_since([0, 4, 0]) {
            let kept = since_0_4_0::NEWEST - since_0_4_0::OLDEST + 2;
            for project in since_0_4_0::PROJECTS {
                bench.run(&format!("env set {project}/history --keep-releases {kept}")).ok();
            }
        }
        bench.run("reconcile --waive --yes").ok();
        go_on(&bench, &edge);
        take_a_stop(&bench);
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
        if record.is_since([0, 6, 0]) {
            since_0_6_0::go_on(&bench);
        }
        if record.is_since([0, 7, 0]) {
            since_0_7_0::go_on(&bench);
        }
        if record.is_since([0, 3, 0]) {
            since_0_3_0::go_on(&bench, &edge);
        }
        convert(&bench);
        finish_upgrade(&record, &bench, &edge);
        bench.run("audit verify").ok();
    });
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
