//! `plan`, `apply` and `drift` beside rollouts and changes of objects.

use serde_json::{Value, json};

use crate::support::{Fixture, gates};

#[test]
fn gitops_reverted_document_needs_again() {
    let at = Fixture::staged("reverted", "json", r#"{"v":1}"#);
    at.write("ENV.json", r#"{"v":3}"#);
    at.write("other.json", at.run("plan DIR --output json").stdout);
    at.write("ENV.json", r#"{"v":2}"#);
    at.says("plan DIR", 2, &["follows policy slow: solo → all others"]);
    at.write("plan.json", at.run("plan DIR --output json").stdout);
    at.run("apply DIR").ok();
    at.says("plan DIR", 0, &["on its way as version 2, stage 1 of 2"]);
    assert_eq!(at.run("apply --plan DIR/plan.json").ok(), "");
    at.run("apply --plan DIR/other.json --output json").fails(4, &["rollout-running", "left"]);

    at.run("rollout abort ENV --reason wrong").ok();
    at.says("plan DIR", 2, &["wrong; the file undoes that\nneeds --again"]);
    at.says("drift DIR --output json", 2, &[r#""reverted":"reverted: wrong""#]);
    at.run("apply DIR").fails(5, &["wrong", "--again"]);
    at.run("apply --plan DIR/plan.json --output json").fails(5, &["reverted-before"]);
    at.write("plan.json", at.run("plan DIR --again --output json").stdout);
    at.says("apply --plan DIR/plan.json", 0, &["version 4"]);

    at.write("fix.json", r#"{"v":4}"#);
    at.run("publish ENV DIR/fix.json --format json --now --reason INC-1").ok();
    at.run("apply DIR").fails(5, &["--again"]);
}

#[test]
fn gitops_document_needs_again_after_second_abort_and_after_replacement() {
    let at = Fixture::staged("twice", "json", r#"{"v":1}"#);
    at.write("fix.json", r#"{"v":3}"#);
    at.write("ENV.json", r#"{"v":2}"#);
    at.run("apply DIR").ok();
    at.run("rollout abort ENV --reason wrong").ok();
    at.run("publish ENV DIR/fix.json --format json").ok();
    at.run("rollout abort ENV --reason worse").ok();
    at.run("apply DIR").fails(5, &["version 3", "wrong", "--again"]);

    at.run("apply DIR --again").ok();
    at.run("publish ENV DIR/fix.json --format json --replace --again").ok();
    at.finish_rollout();
    at.run("apply DIR").fails(5, &["--again"]);
    at.keeps("apply DIR --again", &["by hand in version 8"]);
}

#[test]
fn gitops_switch_by_hand_stays_until_file_has_it() {
    let project = |switches: [bool; 3]| {
        let names = ["checkout", "new_search", "staff_tools"];
        let mut project: Value = serde_json::from_str(&gates(&names.map(|name| (name, true)))).unwrap();
        for (name, enabled) in names.into_iter().zip(switches) {
            project["feature_gates"][name]["enabled"] = enabled.into();
        }
        project.to_string()
    };
    let at = Fixture::staged("people", "statsig", &project([true; 3]));
    at.run("rollout use ENV now").ok();
    let apply = |switches| {
        at.write("ENV.statsig.json", project(switches));
        at.run("apply DIR")
    };
    apply([false, true, true]).ok();
    at.run("flag disable ENV new_search").ok();
    assert!(apply([false, true, false]).ok().contains("gate/new_search: it stays off"));
    at.says("plan DIR", 0, &["gate/new_search off in version 3"]);
    at.says("drift DIR", 2, &["gate/new_search off in version 3"]);
    apply([false; 3]).ok();
    at.says("flag list ENV --off", 0, &["gate/checkout", "gate/new_search", "gate/staff_tools"]);
    apply([true; 3]).ok();
}

#[test]
fn gitops_switch_in_rollout_survives_its_end_and_its_revert() {
    let document = |v: u8, enabled: bool| json!({"grün": {"enabled": enabled}, "v": v});
    let at = Fixture::staged("switch", "json", &document(1, true).to_string());
    let apply = |v, enabled, flags: &str| {
        at.write("ENV.json", document(v, enabled));
        at.run(&format!("apply DIR{flags}"))
    };
    apply(2, true, "").ok();
    at.run("flag disable ENV grün --now --reason INC-1").ok();
    assert_eq!(apply(2, true, "").ok(), "");
    at.says("plan DIR", 0, &["on its way", "is missing a manual change"]);
    at.finish_rollout();
    at.keeps("apply DIR --over v", &["entry/grün: it stays off", "`--over v` has no effect"]);
    apply(2, true, " --over v,grün").ok();
    at.finish_rollout();

    // Only the document from before the rollout needs this switch.
    apply(3, false, "").ok();
    at.run("flag disable ENV grün --now --reason INC-2").ok();
    at.run("rollout abort ENV --reason wrong").ok();
    assert!(apply(4, true, " --again").ok().contains("entry/grün: it stays off"));
    at.finish_rollout();
    assert_eq!(at.served(), document(4, false));
}

#[test]
fn gitops_recognizes_each_kind_of_change() {
    let on = json!({"enabled": true});
    let document = json!({"a": on, "b": {"enabled": false}, "c,→": on});
    let at = Fixture::staged("kinds", "json", r#"{"a":0}"#);
    at.run("rollout use ENV now").ok();
    at.write("ENV.json", document);
    at.run("apply DIR").ok();
    at.write("edit.json", json!({"entry/a": {"limit": 1}}));
    for (change, name) in [
        ("enable ENV b", "b"),
        ("delete ENV c,→", "c,→"),
        ("set ENV DIR/edit.json", "a"),
        ("set ENV DIR/edit.json --merge", "a"),
        ("rollback ENV a --to 1", "a"),
    ] {
        at.run(&format!("object {change}")).ok();
        at.keeps("apply DIR", &[&format!("changed entry/{name} by hand in version")]);
        at.says(&format!("plan DIR --over {name}"), 2, &["has --over"]);
        at.run(&format!("apply DIR --over {name}")).ok();
    }
}

#[test]
fn gitops_policies_saved_on_windows_come_before_configs() {
    let at = Fixture::staged("policies", "json", "[1]");
    at.write("rollouts.toml", "\u{feff}[ours]\r\nstages = ['sollo']\r\n");
    at.run("plan DIR").fails(1, &["rollouts.toml: [ours]", "sollo"]);
    at.write("rollouts.toml", "\u{feff}[ours]\r\nstages = ['solo']\r\nbake = '20m'\r\n");
    let publisher = at.run("operator create policies-ci --role publisher").ok();
    at.says(&format!("apply DIR --token {}", publisher.trim()), 0, &["skipped rollouts.toml"]);
    for (choice, wrong) in [("life = 'ours'", "policies/life"), ("live = 'hours'", "hours")] {
        at.write("policies/project.toml", format!("rollout = {{ {choice} }}"));
        at.run("apply DIR").fails(3, &[wrong]);
    }
    at.write("policies/project.toml", "\u{feff}rollout = { live = 'ours' }\r\n");
    at.write("ENV.json", "\u{feff}[2]\r\n");
    at.says("drift DIR", 2, &["3 changed"]);
    at.write("plan.json", at.run(&format!("plan DIR --output json --token {}", publisher.trim())).stdout);
    at.says("apply --plan DIR/plan.json", 0, &["uses policy ours", "all others in 20 min"]);
    assert_eq!(at.run("apply --plan DIR/plan.json").ok(), "");
    at.says("plan DIR", 0, &["on its way"]);
}
