//! What a write without a rollout policy and without options refuses, and what stays ordinary work.

use std::fs;

use serde_json::{Value, json};

use super::support::{CommandOutput, Fixture};

fn switch(targeting: &Value) -> Value {
    json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off", "targeting": targeting})
}

fn flags(count: usize) -> Value {
    json!({"flags": (0..count).map(|number| (format!("f{number}"), switch(&json!({})))).collect::<Value>()})
}

fn publish(at: &Fixture, document: &Value, options: &str) -> CommandOutput {
    at.admin.with_file(&format!("publish ENV FILE --format flagd {options}"), document)
}

fn gate_outside(list: &str) -> Value {
    let condition = json!({"type": "unit_id", "idType": "userID", "operator": "not_in_segment_list", "targetValue": list});
    let rule = json!({"name": "r", "id": "r", "salt": "r", "passPercentage": 100, "returnValue": true, "conditions": ["c"], "idType": "userID"});
    let gate = json!({"type": "feature_gate", "entity": "feature_gate", "salt": "s", "enabled": true, "defaultValue": false, "rules": [rule], "idType": "userID"});
    json!({"feature_gates": {"pay": gate}, "dynamic_configs": {}, "layer_configs": {}, "condition_map": {"c": condition}, "experiment_to_layer": {}})
}

#[test]
fn file_may_delete_some_flags_but_not_most() {
    let at = Fixture::empty("safe-removed");
    publish(&at, &flags(40), "").ok();
    publish(&at, &flags(1), "").fails(5, &["39 of 40", "--accept removed"]);
    publish(&at, &flags(30), "").ok();
    publish(&at, &flags(2_000), "").ok();
    at.write("ENV.flagd.json", flags(1));
    at.run("apply DIR").fails(5, &["--accept removed"]);
    at.run("apply DIR --accept removed").ok();
}

#[test]
fn new_fault_is_refused_and_an_old_one_blocks_nothing() {
    let at = Fixture::empty("safe-fault");
    let misspelt = switch(&json!({"if": [{"endswith": [{"var": "email"}, "@shop.com"]}, "on", "off"]}));
    let mut document = flags(2);
    document["flags"]["imported"] = misspelt.clone();
    publish(&at, &document, "").says(&["flagd/unknown-operator"]);
    let text = json!({"state": "ENABLED", "variants": {"on": "true"}, "defaultVariant": "on"});
    let launched =
        json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on", "targetting": {}});
    for broken in [misspelt, switch(&json!({"if": [true, "onn"]})), text, launched] {
        at.admin.with_file("flag set ENV FILE", &json!({"flag/f0": broken})).fails(5, &["--accept fault"]);
        let mut file = document.clone();
        file["flags"]["f0"] = broken;
        publish(&at, &file, "").fails(5, &["$.flags.f0", "--accept fault"]);
    }
    document["flags"]["f1"]["defaultVariant"] = "on".into();
    publish(&at, &document, "").ok();
    at.run("flag stop ENV imported").ok();
    at.run("flag resume ENV imported").ok();

    let mut repaired = document.clone();
    repaired["flags"]["imported"] = switch(&json!({}));
    publish(&at, &repaired, "").ok();
    at.run("flag rollback ENV imported --to 1").ok();
    assert_eq!(at.served(), document);
}

#[test]
fn new_reference_needs_its_list_unless_the_same_plan_creates_it() {
    let at = Fixture::empty("safe-list");
    at.write("ENV.statsig.json", gate_outside("imported"));
    at.run("apply DIR").ok();
    at.write("ENV.statsig.json", gate_outside("blocked"));
    at.run("publish ENV DIR/ENV.statsig.json --format statsig")
        .fails(5, &["list/blocked", "--accept reference"]);
    at.says("plan DIR --check", 5, &["list/blocked"]);
    fs::create_dir(at.path("ENV.lists")).unwrap();
    at.write("ENV.lists/blocked.txt", "u1\n");
    at.says("plan DIR --check", 0, &["2 to change"]);
    at.run("apply DIR").ok();
}

#[test]
fn copy_keeps_the_percentage_and_a_new_flag_has_no_effect() {
    for format in ["flagd", "statsig", "unleash"] {
        let at = Fixture::empty(&format!("safe-copy-{format}"));
        let stage = at.environment.replace("live", "stage");
        at.run(&format!("env create {stage}")).ok();
        at.run(&format!("flag create ENV cart --format {format} --when country=DE --share 5")).ok();
        at.run(&format!("flag create {stage} cart --format {format} --when country=DE --share 100")).ok();
        at.run(&format!("flag copy {stage} ENV cart")).ok();
        at.run("flag list ENV").says(&["5 %"]);
        at.run(&format!("flag copy {stage} ENV cart --on")).ok();
        assert!(!at.run("flag list ENV").ok().contains("5 %"), "{format}");
    }
    let at = Fixture::empty("safe-copy-new");
    publish(&at, &flags(1), "").ok();
    at.run("env create safe-copy-new/stage").ok();
    let url = json!({"state": "ENABLED", "variants": {"sandbox": "https://sandbox.test"}, "defaultVariant": "sandbox"});
    at.admin
        .with_file("publish safe-copy-new/stage FILE --format flagd", &json!({"flags": {"url": url}}))
        .ok();
    at.run("flag copy safe-copy-new/stage ENV url").ok();
    assert_eq!(at.served()["flags"]["url"]["state"], "DISABLED");

    let at = Fixture::empty("safe-copy-config");
    at.run("env create safe-copy-config/stage").ok();
    let sandbox = json!({"url": "https://sandbox.test"});
    let config = json!({"type": "dynamic_config", "entity": "dynamic_config", "salt": "s", "enabled": true, "defaultValue": sandbox, "rules": [], "idType": "userID"});
    at.admin
        .with_file("flag set safe-copy-config/stage FILE --format statsig", &json!({"config/pay": config}))
        .ok();
    at.run("flag copy safe-copy-config/stage ENV pay").ok();
    assert_eq!(at.served()["dynamic_configs"]["pay"]["defaultValue"], json!({}));
    at.run("flag enable ENV pay").ok();
    assert_eq!(at.served()["dynamic_configs"]["pay"]["defaultValue"], sandbox);
}

#[test]
fn ramp_asks_whom_it_means_if_a_conditional_rule_is_full() {
    let at = Fixture::empty("safe-ramp");
    at.run("flag create ENV cart --format flagd --when team=staff --share 100").ok();
    at.run("flag ramp ENV cart 10").fails(1, &["--everyone-else", "--in-rule"]);
    at.run("flag ramp ENV cart 10 --in-rule").ok();
    at.run("flag ramp ENV cart 20").ok();
}

#[test]
fn policy_set_changes_only_what_it_is_given() {
    let at = Fixture::empty("safe-policy");
    let set = |options: &str| at.admin.json(&format!("rollout policy set safe-policy {options}"));
    let plain = set("--stages solo");
    set("--require errors --confirm --limit growth-percent=7 --guard crash-loop=off --switches now");
    let kept = set("--stages solo");
    assert_eq!([&kept["required_checks"], &kept["confirm"]], [&json!(["errors"]), &json!(true)]);
    assert_eq!(
        set("--require none --no-confirm --limit growth-percent=default --guard on --switches stops"),
        plain
    );
}

#[test]
fn publisher_does_not_apply_under_a_policy_that_differs_from_its_file() {
    let at = Fixture::empty("safe-declared");
    at.run("rollout policy set safe-declared --stages solo --bake 1s").ok();
    at.write("rollouts.toml", "[safe-declared]\nstages = ['solo']\nbake = '30m'\n");
    at.write("ENV.json", "1");
    let job = at.operator("safe-declared-job --role publisher --project safe-declared");
    job.run("apply DIR").says(&["skipped rollouts.toml", "published"]);
    at.run("rollout use ENV safe-declared").ok();
    at.write("ENV.json", "2");
    let refused = job.run("apply DIR");
    assert!(refused.code == 6 && refused.stderr.contains("follows the policy safe-declared"), "{refused:#?}");
    assert_eq!(at.served(), 1);
}

#[test]
fn pointer_of_git_lfs_and_broken_link_are_refused() {
    let at = Fixture::empty("safe-checkout");
    at.write("ENV.text", "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 12\n");
    at.run("apply DIR").fails(5, &["git lfs pull"]);
    at.write("ENV.text", "a");
    std::os::unix::fs::symlink("../elsewhere", at.path("blog")).unwrap();
    at.run("plan DIR").fails(1, &["broken symbolic link"]);
}

#[test]
fn publish_takes_the_format_of_its_environment() {
    let at = Fixture::empty("safe-format");
    at.admin.with_file("publish ENV FILE", &flags(1)).fails(2, &["--format with one of"]);
    publish(&at, &flags(1), "").ok();
    at.admin.with_file("publish ENV FILE", &flags(2)).says(&["version 2 (flagd"]);
}

#[test]
fn disabled_boolean_gives_false_whatever_its_default() {
    let gate = json!({
        "type": "feature_gate", "entity": "feature_gate", "enabled": true, "defaultValue": true, "salt": "s",
        "idType": "userID", "rules": [],
    });
    let statsig = json!({
        "feature_gates": {"cart": gate}, "dynamic_configs": {}, "layer_configs": {}, "experiment_to_layer": {},
        "condition_map": {},
    });
    let flagd = |variants| json!({"flags": {"cart": {"state": "ENABLED", "variants": variants, "defaultVariant": "on"}}});
    for (name, format, document) in [
        ("gate", "statsig", statsig),
        ("flag", "flagd", flagd(json!({"on": true, "off": false}))),
        ("only-true", "flagd", flagd(json!({"on": true}))),
    ] {
        let at = Fixture::empty(&format!("disabled-{name}"));
        at.admin.with_file(&format!("publish ENV FILE --format {format}"), &document).ok();
        let gets = || at.admin.json("flag try ENV cart id=u1")["published"]["value"].take();
        at.run("flag disable ENV cart").says(&["all users get false"]);
        assert_eq!(gets(), false, "{name}");
        for value in ["true", "false"] {
            at.run(&format!("flag stop ENV cart --value {value}")).ok();
            at.admin.with_file("publish ENV FILE", &document).fails(4, &["cart off"]);
            at.admin.with_file("publish ENV FILE --keep-pins", &document).ok();
            at.run("flag resume ENV cart").ok();
            assert_eq!(gets(), false, "{name}, after a stop with {value}");
        }
        for line in ["enable", "stop", "disable", "resume"] {
            at.run(&format!("flag {line} ENV cart")).ok();
        }
        assert_eq!(gets(), false, "{name}, disabled during a stop");
        at.admin.with_file("publish ENV FILE", &document).fails(4, &["cart off"]);
        at.admin.with_file("publish ENV FILE --keep-pins", &document).ok();
        assert_eq!(gets(), false, "{name}, after a publish");
        let mut switched = document.clone();
        match switched.pointer_mut("/flags/cart/state") {
            Some(state) => *state = "DISABLED".into(),
            None => switched["feature_gates"]["cart"]["enabled"] = false.into(),
        }
        at.admin.with_file("publish ENV FILE", &switched).fails(4, &["meridian get"]);
        at.admin.with_file("publish ENV FILE --keep-pins", &switched).ok();
        assert_eq!(gets(), false, "{name}, after a file with only the switch");
        at.run("flag enable ENV cart").ok();
        assert_eq!((gets(), at.served()), (true.into(), document), "{name}");
    }
}

#[test]
fn plain_json_of_the_same_size_cannot_lose_most_entries() {
    let at = Fixture::empty("renamed-entries");
    let entries =
        |prefix: &str| (0..10).map(|n| (format!("{prefix}{n}"), json!(n))).collect::<serde_json::Value>();
    at.admin.with_file("publish ENV FILE --format json", &entries("a")).ok();
    at.admin.with_file("publish ENV FILE", &entries("b")).fails(5, &["10 of 10", "--accept removed"]);
    let mut typed = entries("a");
    typed["a1"] = "one".into();
    at.admin.with_file("publish ENV FILE", &typed).says(&["change/type"]);
}
