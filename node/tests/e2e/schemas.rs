//! JSON Schemas for the values of a flag, and for a whole document.

use serde_json::{Value, json};

use crate::support::{Fixture, ManualCluster, file, until};

fn limits() -> Value {
    json!({"type": "object", "required": ["max"], "properties": {"max": {"type": "integer", "minimum": 1}}})
}

/// The flag `limits` has this value in its last place.
fn document(format: &str, value: &Value) -> Value {
    let fine = json!({"max": 1});
    match format {
        "flagd" => {
            let flag = json!({"state": "ENABLED", "variants": {"small": fine, "large": value}, "defaultVariant": "small"});
            json!({"flags": {"limits": flag}})
        }
        "statsig" => {
            let rule = json!({"name": "r", "id": "r", "salt": "r", "passPercentage": 100, "returnValue": value, "conditions": [], "idType": "userID"});
            let config = json!({"type": "dynamic_config", "entity": "dynamic_config", "salt": "s", "enabled": true, "defaultValue": fine, "rules": [rule], "idType": "userID"});
            json!({"feature_gates": {}, "dynamic_configs": {"limits": config}, "layer_configs": {}, "experiment_to_layer": {}, "condition_map": {}})
        }
        "unleash" => {
            let variant = json!({"name": "large", "weight": 1000, "stickiness": "default", "payload": {"type": "json", "value": value.to_string()}});
            json!({"version": 2, "features": [{"name": "limits", "enabled": true, "strategies": [{"name": "default", "parameters": {}, "variants": [variant]}]}]})
        }
        _ => json!({"limits": value}),
    }
}

fn guarded(project: &str, format: &str) -> Fixture {
    let at = Fixture::empty(project);
    at.admin
        .with_file(&format!("publish ENV FILE --format {format}"), &document(format, &json!({"max": 5})))
        .ok();
    at.admin.with_file("schema set ENV FILE --flag limits", &limits()).says(&["set the schema of"]);
    at
}

#[test]
fn refusal_names_the_flag_the_place_and_what_was_expected() {
    for (format, place) in [
        ("flagd", "variant \"large\" at /max"),
        ("statsig", "rule 1 at /max"),
        ("unleash", "variant \"large\" at /max"),
        ("json", "at /max"),
    ] {
        let at = guarded(&format!("schema-{format}"), format);
        let publish =
            |value| at.admin.with_file("publish ENV FILE --accept fault", &document(format, &value));
        publish(json!({"max": "5"}))
            .fails(5, &["/limits does not match", place, "want integer, but got string"]);
        publish(json!({"maxx": 5})).fails(5, &["missing properties 'max'"]);
        publish(json!({"max": 6})).ok();
        assert!(!at.run("get ENV").ok().contains("minimum"));
    }
}

#[test]
fn schema_refuses_no_stop_no_rollback_and_no_change_beside_an_old_failure() {
    let at = Fixture::empty("schema-spared");
    let publish = |max: Value, title: u64| {
        at.admin.with_file(
            "publish ENV FILE --format json --again --accept fault",
            &json!({"cart": {"enabled": true}, "max": max, "title": title}),
        )
    };
    publish(json!(0), 1).ok();
    publish(json!(5), 1).ok();
    let mut schema = limits();
    schema["properties"]["cart"] = json!({"properties": {"enabled": {"const": true}}});
    at.admin.with_file("schema set ENV FILE", &schema).ok();
    at.run("rollback ENV").ok();
    at.run("flag stop ENV cart").ok();
    publish(json!(0), 2).ok();
    publish(json!(-1), 2).fails(5, &["at /max"]);
}

#[test]
fn old_failure_of_a_flag_excuses_no_new_value() {
    let at = Fixture::empty("schema-excuse");
    at.run(r#"flag create ENV limits --format flagd --value {"old":1}"#).ok();
    at.write("limits.json", limits());
    at.run(r#"flag value ENV limits {"max":1} --safe-value {"max":1} --schema DIR/limits.json"#).ok();
    at.run("flag rollback ENV limits --to 1").ok();
    at.run(r#"flag value ENV limits {"junk":1}"#).fails(5, &["'max'"]);
    at.run(r#"flag rule add ENV limits --when plan=pro --value {"max":2}"#).ok();
    at.run("schema infer ENV --flag limits --set").fails(1, &["has a schema already"]);
}

#[test]
fn schema_that_the_served_values_fail_comes_only_with_new_values() {
    let at = Fixture::empty("schema-together");
    at.run("flag create ENV limit --format flagd --value 100").ok();
    at.write("small.json", json!({"maximum": 50}));
    at.run("schema set ENV DIR/small.json --flag limit").fails(5, &["flag/limit does not match", "50"]);
    at.run("schema set ENV DIR/small.json --flag limt").fails(3, &["limt"]);
    at.run("schema set ENV DIR/small.json").fails(5, &["only plain JSON"]);
    at.run("flag value ENV limit 20 --safe-value 10 --schema DIR/small.json").ok();
    at.run("flag value ENV limit 60").fails(5, &["flag/limit"]);
    at.run("schema get ENV --flag limit").says(&["maximum"]);
    at.run("schema remove ENV --flag limit").says(&["removed"]);
    at.run("flag value ENV limit 60").ok();
}

#[test]
fn pending_step_is_checked_again_at_its_release() {
    let at = Fixture::empty("schema-pending");
    at.run("flag create ENV limit --format flagd --value 10").ok();
    at.run("rollout use ENV slow").ok();
    at.run("flag create ENV other").ok();
    at.run("flag value ENV limit 60 --queue").ok();
    at.admin.with_file("schema set ENV FILE --flag limit", &json!({"maximum": 50})).ok();
    at.finish_rollout();
    until("the change is dropped", || at.run("queue list ENV").ok().contains("does not match its schema"));
}

#[test]
fn inferred_schema_fits_the_present_values_and_guards_their_types() {
    let at = Fixture::empty("schema-infer");
    at.admin
        .with_file("publish ENV FILE --format flagd", &document("flagd", &json!({"max": 5, "tags": ["a"]})))
        .ok();
    at.run("flag create ENV cart").ok();
    let inferred: Value = serde_json::from_str(&at.run("schema infer ENV --flag limits").ok()).unwrap();
    let properties =
        json!({"max": {"type": "integer"}, "tags": {"type": "array", "items": {"type": "string"}}});
    assert_eq!(inferred, json!({"type": "object", "required": ["max"], "properties": properties}));
    at.run("schema infer ENV --set").says(&["set the schema of flag/limits"]);
    at.admin
        .with_file("publish ENV FILE --keep-pins", &document("flagd", &json!({"tags": []})))
        .fails(5, &["'max'"]);
}

#[test]
fn schema_that_checks_nothing_or_has_no_bound_is_refused() {
    let at = guarded("schema-bounds", "json");
    let doubled = |n: u32| {
        (
            format!("d{n}"),
            json!({"allOf": [{"$ref": format!("#/$defs/d{}", n + 1)}, {"$ref": format!("#/$defs/d{}", n + 1)}]}),
        )
    };
    let doubling: serde_json::Map<_, _> =
        (0..12).map(doubled).chain([("d12".to_owned(), json!(true))]).collect();
    for (schema, why) in [
        (json!({"properties": {"max": {"requierd": ["a"]}}}), "requierd"),
        (json!({"type": "interger"}), "at /type"),
        (json!({"$ref": "file:///etc/hostname"}), "not a place in this schema"),
        (json!({"not": {"$ref": "#"}}), "refers to itself"),
        (json!({"$defs": doubling, "$ref": "#/$defs/d0"}), "too many to check"),
        (json!({"pattern": "(a{100}){100}"}), "too large"),
    ] {
        at.admin.with_file("schema set ENV FILE --flag limits", &schema).fails(5, &[why]);
    }
}

#[test]
fn value_that_fails_only_its_format_passes_with_a_warning() {
    let at = Fixture::empty("schema-format");
    at.run("flag create ENV opens --format flagd --value 09:00:00").ok();
    at.write(
        "time.json",
        json!({"$schema": "http://json-schema.org/draft-07/schema#", "format": "time", "maxLength": 9}),
    );
    assert!(at.run("schema set ENV DIR/time.json --flag opens").stderr.contains("schema/format"));
    at.run("flag value ENV opens 10:00:00").says(&["schema/format"]);
    at.run("flag value ENV opens 10:00:00.000").fails(5, &["schema/mismatch"]);
    at.run("flag value ENV opens 10:00:00.000 --schema DIR/time.json").fails(5, &["schema/mismatch"]);
}

#[test]
fn schema_of_a_deleted_flag_binds_its_rollback_but_no_new_flag() {
    let at = Fixture::empty("schema-deleted");
    at.run("flag create ENV limit --format flagd --value 10").ok();
    at.run("flag create ENV other").ok();
    at.admin.with_file("schema set ENV FILE --flag limit", &json!({"maximum": 50})).ok();
    at.run("flag delete ENV limit").ok();
    at.run("flag rollback ENV limit --to 2").ok();
    at.run("flag value ENV limit 60").fails(5, &["flag/limit"]);
    at.run("flag delete ENV limit").ok();
    at.run("flag create ENV limit --value 70").says(&["schema/removed"]);
    at.run("flag value ENV limit 80").ok();
}

#[test]
fn flag_that_returns_to_git_keeps_the_schema_of_its_file() {
    let at = Fixture::empty("schema-returns");
    std::fs::create_dir_all(at.path("ENV.schemas/flags")).unwrap();
    at.write("ENV.schemas/flags/limit.json", json!({"maximum": 50}));
    let apply = |name: &str, value: u64| {
        at.write("ENV.flagd.json", json!({"flags": {name: {"state": "ENABLED", "variants": {"only": value}, "defaultVariant": "only"}}}));
        at.run("apply DIR --accept removed")
    };
    apply("limit", 10).ok();
    apply("other", 10).ok();
    apply("limit", 60).fails(5, &["flag/limit"]);
    apply("limit", 20).ok();
    at.run("schema get ENV --flag limit").says(&["maximum"]);
}

#[test]
fn one_commit_changes_values_and_their_schema_and_a_missing_file_removes_nothing() {
    let at = Fixture::empty("schema-git");
    std::fs::create_dir_all(at.path("ENV.schemas/flags")).unwrap();
    let commit = |value: Value, schema: &Value| {
        at.write("ENV.flagd.json", json!({"flags": {"limits": {"state": "ENABLED", "variants": {"only": value}, "defaultVariant": "only"}}}));
        at.write("ENV.schemas/flags/limits.json", schema);
    };
    commit(json!({"max": 5}), &limits());
    at.run("apply DIR").says(&["the schema of limits is set"]);
    at.says("plan DIR", 0, &["0 to change"]);

    let renamed = json!({"required": ["most"]});
    commit(json!({"max": 5}), &renamed);
    at.run("plan DIR").fails(5, &["'most'"]);
    at.says("drift DIR", 2, &["the schema of limits differs"]);
    commit(json!({"most": 5}), &renamed);
    at.says("plan DIR", 2, &["the schema of limits differs", "2 to change"]);
    let saved = file(at.run("plan DIR --output json").stdout);
    at.run(&format!("apply --plan {}", saved.path().display())).ok();

    commit(json!({"max": 5}), &renamed);
    std::fs::remove_dir_all(at.path("ENV.schemas")).unwrap();
    at.run("apply DIR").fails(5, &["'most'"]);
}

#[test]
fn schema_that_an_old_leader_would_refuse_needs_state_version_10() {
    let cluster = ManualCluster::new(1).start_with(&[("MERIDIAN_MAX_STATE_VERSION", "9")]);
    cluster.seed_release(r#"{"max":5}"#);
    let set = |schema: Value| {
        cluster.meridian(&["schema", "set", "shop/live", file(schema.to_string()).path().to_str().unwrap()])
    };
    set(limits()).ok();
    set(json!({"description": "a".repeat(50 << 10)})).fails(1, &["meridian upgrade finish"]);
    set(json!({"format": "path"})).fails(1, &["meridian upgrade finish"]);
}

#[test]
fn backup_holds_the_schemas() {
    let mut cluster = ManualCluster::seeded(1, r#"{"max":5}"#);
    let mut largest = limits();
    largest["description"] = "a".repeat((256 << 10) - 200).into();
    let (schema, directory) = (file(largest.to_string()), tempfile::tempdir().unwrap());
    let backup = directory.path().join("backup").display().to_string();
    cluster.meridian(&["schema", "set", "shop/live", schema.path().to_str().unwrap()]).ok();
    cluster.meridian(&["backup", &backup]).ok();
    let node = &mut cluster.nodes[0];
    node.stop();
    std::fs::remove_dir_all(&node.data_dir).unwrap();
    crate::support::meridian(&["restore", &backup, "--config", node.config.to_str().unwrap()]).ok();
    node.start_ready();
    cluster.meridian(&["schema", "get", "shop/live"]).says(&["minimum"]);
}
