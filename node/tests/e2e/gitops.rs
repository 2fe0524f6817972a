//! `meridian plan`, `apply` and `drift` on a directory of configs.

use std::fs;

use serde_json::json;

use crate::support::{Fixture, file, gates, shared};

/// The file holds a Statsig project, but its name says plain JSON.
#[test]
fn format_change_requires_accept_flag() {
    let cluster = shared();
    let environment = cluster.environment("formats");
    let project = gates(&[("checkout", true)]);
    let original = file(&project);
    let original = original.path().to_str().unwrap();
    cluster.meridian(&["publish", &environment, original, "--format", "statsig"]).ok();
    let copy = tempfile::tempdir().unwrap();
    let (directory, file) = (copy.path().to_str().unwrap(), copy.path().join(format!("{environment}.json")));
    fs::create_dir(file.parent().unwrap()).unwrap();
    fs::write(file, &project).unwrap();

    let planned = cluster.meridian(&["plan", directory]);
    assert_eq!(planned.code, 2, "{planned:?}");
    assert!(planned.stdout.contains("is statsig and becomes json"), "{planned:?}");
    let change = format!("{environment} needs");
    cluster.meridian(&["apply", directory]).fails(1, &[&change, ".statsig.json", "--accept format"]);
    let publish = ["publish", &environment, original, "--format", "json"];
    cluster.meridian(&publish).fails(1, &["--accept format"]);
    assert_eq!(cluster.version(&environment), 1);

    assert!(cluster.meridian(&["apply", directory, "--accept", "format"]).ok().contains("version 2 (json"));
    assert!(cluster.meridian(&["rollback", &environment]).ok().contains("change/format"));
    assert_eq!(cluster.meridian(&["drift", directory]).code, 2, "the bytes are the same, the format is not");
    let accepted = [&publish[..], &["--accept", "format", "--again"]].concat();
    assert!(cluster.meridian(&accepted).ok().contains("version 4 (json"));
}

#[test]
fn yaml_saved_on_windows_is_applied_once_and_not_emptied_unasked() {
    let cluster = shared();
    let environment = cluster.environment("yaml");
    let copy = tempfile::tempdir().unwrap();
    let (directory, path) =
        (copy.path().to_str().unwrap(), copy.path().join(format!("{environment}.flagd.yaml")));
    fs::create_dir(path.parent().unwrap()).unwrap();
    let yaml = "\u{feff}flags:\r\n  grün: # ours\r\n    state: ENABLED\r\n    variants: {on: true}\r\n";
    fs::write(&path, yaml).unwrap();
    cluster.meridian(&["apply", directory]).ok();
    let served = json!({"flags": {"grün": {"state": "ENABLED", "variants": {"on": true}}}});
    assert_eq!(cluster.meridian(&["get", &environment]).json(), served);
    cluster.meridian(&["drift", directory]).ok();
    let again = cluster.publish(&environment, "flagd", yaml, &["--output", "json"]).json();
    assert_eq!((&again["version"], &again["unchanged"]), (&json!(1), &json!(true)));

    fs::write(&path, "flags: {}").unwrap();
    cluster.meridian(&["apply", directory]).fails(5, &["--accept emptied"]);
    cluster.publish(&environment, "json", "null", &[]).fails(1, &["becomes null", "--accept format,emptied"]);
    let plan = file(cluster.meridian(&["plan", directory, "--accept", "emptied", "--output", "json"]).stdout);
    assert!(cluster.meridian(&["apply", "--plan", plan.path().to_str().unwrap()]).ok().contains("version 2"));

    let dangling = format!("{yaml}    targeting: {{$ref: gone}}");
    cluster.publish(&environment, "flagd", &dangling, &[]).fails(5, &["flagd/unknown-evaluator"]);
    cluster.publish(&environment, "flagd", &dangling, &["--accept", "unknown-evaluator"]).ok();
}

#[test]
fn kubernetes_resource_is_applied_and_published_as_its_flag_set() {
    let cluster = shared();
    let environment = cluster.environment("resource");
    let copy = tempfile::tempdir().unwrap();
    let directory = copy.path().to_str().unwrap();
    let path = copy.path().join(format!("{environment}.flagd.yaml"));
    fs::create_dir(path.parent().unwrap()).unwrap();
    let set = json!({"flags": {"a": {"state": "ENABLED", "variants": {"on": true}}}});
    let head = "apiVersion: core.openfeature.dev/v1beta1\r\nkind: FeatureFlag\r\nmetadata: {name: shop}\r\n";
    let resource = format!("{head}spec:\r\n  flagSpec: {set}\r\n");
    fs::write(&path, format!("apiVersion: v1\r\nkind: Namespace\r\n---\r\n{resource}")).unwrap();
    cluster.meridian(&["apply", directory]).ok();
    assert_eq!(cluster.meridian(&["get", &environment]).json(), set);
    cluster.meridian(&["drift", directory]).ok();

    let item = json!({"apiVersion": "core.openfeature.dev/v1beta1", "kind": "FeatureFlag", "spec": {"flagSpec": set}});
    let printed_by_kubectl = json!({"apiVersion": "v1", "kind": "List", "items": [item]}).to_string();
    for file in [&resource, &printed_by_kubectl] {
        assert_eq!(
            cluster.publish(&environment, "flagd", file, &["--output", "json"]).json()["unchanged"],
            true
        );
    }
    let twice = format!("{resource}---\n{resource}");
    cluster.publish(&environment, "flagd", &twice, &[]).fails(5, &["2 flag sets", "FeatureFlag shop"]);
}

#[test]
fn apply_refuses_plan_of_other_cluster() {
    let cluster = shared();
    let plan =
        file(r#"{"cluster_id":"other","message":"","changes":[],"lists":[],"limits":[],"unchanged":0}"#);
    let apply = |path: &str| cluster.meridian(&["apply", "--plan", path]);
    apply(plan.path().to_str().unwrap()).fails(1, &["the plan is for cluster other"]);
    apply(file("error: 1").path().to_str().unwrap()).fails(1, &["is not a plan"]);
}

#[test]
fn plan_refuses_what_apply_would_refuse_midway() {
    let at = Fixture::staged("sums", "json", "[1]");
    at.write("ENV.json", "[2]");
    fs::create_dir(at.path("ENV.lists")).unwrap();
    (0..100).for_each(|number| at.write(&format!("ENV.lists/l{number}.txt"), "u1"));
    at.says("plan DIR", 2, &["lists are not staged", "101 to change"]);
    at.write("plan.json", at.run("plan DIR --output json").stdout);
    at.run(&format!("plan DIR --message {}", "x".repeat(1_025))).fails(1, &["at most 1024"]);

    at.run("list add ENV other DIR/ENV.lists/l0.txt").ok();
    let sum = "adds 100 to the 1 lists in sums/live, and the limit is 100";
    at.run("plan DIR").fails(1, &[sum]);
    at.run("apply DIR --keep-going").fails(1, &[sum, "nothing was changed", "list/l99, document"]);
    at.run("apply --plan DIR/plan.json --output json").fails(1, &[sum, "limit-reached"]);

    fs::remove_dir_all(at.path("ENV.lists")).unwrap();
    fs::create_dir(at.path("Sums")).unwrap();
    at.write("Sums/project.toml", "limit = { requests_per_second = 5, burst = 9 }");
    at.run("plan DIR").fails(1, &["Sums/project.toml", "is not a name"]);
    fs::rename(at.path("Sums"), at.path("sums-new")).unwrap();
    at.says("plan DIR", 2, &["creates the project sums-new", "warning: ignored plan.json"]);
    at.says("apply DIR", 0, &["project sums-new: 5"]);

    at.write("rollout.toml", "");
    at.run("plan DIR").fails(1, &["rollout.toml", "name it rollouts.toml"]);
}

#[test]
fn token_of_one_project_gets_its_part_of_directory() {
    let at = Fixture::staged("team", "json", "[100000000000000000001]");
    let token = at.run("operator create team-ci --role publisher --project team").ok();
    let as_team = |line: &str| format!("{line} --token {}", token.trim());
    fs::create_dir(at.path("rival")).unwrap();
    at.write("rival/live.json", "[1]");
    at.write("ENV.json", "[100000000000000000009]");
    at.write("plan.json", at.run("plan DIR --output json").stdout);
    at.write("rival/slip.jsn", "");
    at.says(&as_team("plan DIR"), 2, &["skipped rival", "+  100000000000000000009", "1 to change"]);
    at.says(&as_team("drift DIR"), 2, &["skipped rival", "1 changed"]);

    at.write("team/next.json", "[1]");
    at.says(&as_team("plan DIR"), 2, &["not allowed: creating team/next needs an admin"]);
    at.run(&as_team("apply DIR")).fails(6, &["nothing was changed", "team/live: document"]);
    let applied = as_team("apply --plan DIR/plan.json --output json");
    at.says(&applied, 0, &[r#"{"skipped_projects":["rival"]}"#, r#""version":2"#]);

    fs::remove_dir_all(at.path("team")).unwrap();
    at.run(&as_team("apply DIR")).fails(6, &["is for team, and the files are for rival"]);
}
