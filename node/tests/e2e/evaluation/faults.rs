//! Flags that nodes cannot compile or afford: each is told at its publish, and fails alone.

use serde_json::{Value, json};

use super::{FLAGS, ask, cluster, run};
use crate::support::{CommandOutput, ManualCluster, file, until};

fn try_publish(cluster: &ManualCluster, format: &str, document: &Value, options: &[&str]) -> CommandOutput {
    let file = file(document.to_string());
    let arguments = ["publish", "shop/flags", file.path().to_str().unwrap(), "--format", format];
    cluster.meridian(&[&arguments, options].concat())
}

/// All that a command has printed. It has succeeded.
#[track_caller]
fn said(output: CommandOutput) -> String {
    assert_eq!(output.code, 0, "{output:#?}");
    output.stdout + &output.stderr
}

fn toggles(cluster: &ManualCluster, key: &str, query: &str) -> String {
    let answer = ask(&cluster.nodes[0], &format!("GET /api/frontend?{query}"), key, "", "");
    assert_eq!(answer.status, 200, "{}", answer.body);
    let toggles = answer.body["toggles"].as_array().unwrap().iter();
    toggles.map(|toggle| toggle["name"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

fn feature(name: &str, strategies: Value) -> Value {
    json!({"name": name, "enabled": true, "strategies": strategies})
}

fn after(time: &str) -> Value {
    json!([{"contextName": "currentTime", "operator": "DATE_AFTER", "value": time}])
}

#[test]
fn flagd_rule_that_nests_or_multiplies_fails_alone() {
    let (cluster, key) = cluster();
    let flag = |rule: Value| json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off", "targeting": rule});
    let wrapped = (0..25).fold(json!({"var": "accumulator"}), |inner, _| json!([inner]));
    let tenants =
        (0..58).fold(json!("off"), |rest, n| json!({"if": [{"==": [{"var": "tenant"}, n]}, "on", rest]}));
    let flags = json!({
        "loops": flag(json!({"if": [{"all": [{"var": "items"}, {"!=": [{"var": ""}, "x".repeat(100)]}]}, "on"]})),
        "tenants": flag(tenants),
        "wraps": flag(json!({"reduce": [{"var": "items"}, wrapped, 0]})),
    });
    for options in [&["--validate-only"][..], &[]] {
        let said = said(try_publish(&cluster, "flagd", &json!({"flags": flags}), options));
        assert!(
            said.contains("wraps can give browsers") && said.matches("evaluation/fails").count() == 1,
            "{said}"
        );
    }

    // The first context is small enough for the quick attempt, which its loop then exceeds.
    for items in [900, 5_000] {
        let context = json!({"context": {"tenant": 0, "items": vec![1; items]}}).to_string();
        let all = ask(&cluster.nodes[0], &format!("POST {FLAGS}"), &key, "", &context).body;
        let outcomes =
            all["flags"].as_array().unwrap().iter().map(|it| it.get("value").unwrap_or(&it["errorCode"]));
        assert_eq!(outcomes.cloned().collect::<Value>(), json!([true, true, "GENERAL"]));
        for (flag, status) in [("loops", 200), ("tenants", 200), ("wraps", 400)] {
            assert_eq!(
                ask(&cluster.nodes[0], &format!("POST {FLAGS}/{flag}"), &key, "", &context).status,
                status
            );
        }
    }
    assert!(run(&cluster, "flag try shop/flags tenants tenant=0").contains("This user gets on"));
}

#[test]
fn plan_warns_of_a_new_environment_and_a_stop_mends_the_flag() {
    let (cluster, key) = cluster();
    let flag = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
        "targeting": {"sounds_like": []}});
    let document = json!({"flags": {"f": flag}});
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("blog")).unwrap();
    std::fs::write(directory.path().join("blog/new.flagd.json"), document.to_string()).unwrap();
    let planned = cluster.meridian(&["plan", directory.path().to_str().unwrap()]);
    assert!(planned.stdout.contains("f can give browsers"), "{planned:#?}");

    said(try_publish(&cluster, "flagd", &document, &[]));
    run(&cluster, "flag stop shop/flags f");
    assert_eq!(ask(&cluster.nodes[0], &format!("POST {FLAGS}/f"), &key, "", "{}").body["value"], false);
    assert!(!run(&cluster, "flag list shop/flags").contains("FAULT"));
}

#[test]
fn unleash_features_share_a_costly_segment() {
    let (cluster, key) = cluster();
    let pattern =
        json!({"contextName": "email", "operator": "REGEX", "value": r"^[\w.+-]{1,64}@example\.com$"});
    let features = (0..13).map(|n| feature(&format!("f{n}"), json!([{"name": "default", "segments": [1]}])));
    let features = features.chain([feature("plain", json!([{"name": "default"}]))]).collect::<Value>();
    let document =
        json!({"version": 2, "features": features, "segments": [{"id": 1, "constraints": [pattern]}]});
    assert!(!said(try_publish(&cluster, "unleash", &document, &[])).contains("evaluation/fails"));
    assert_eq!(toggles(&cluster, &key, "email=ann@example.com").split(' ').count(), 14);
    assert_eq!(toggles(&cluster, &key, "email=ann@example.org"), "plain");
}

#[test]
fn unleash_feature_that_does_not_compile_is_shown_until_it_is_mended() {
    let (cluster, key) = cluster();
    let checkout = feature("checkout", json!([{"name": "default"}, {"name": "default", "segments": [1]}]));
    let features = json!([checkout, feature("plain", json!([{"name": "default"}]))]);
    let segments = json!([{"id": 1, "constraints": after("2020-01-01T00:00:00Z")}]);
    said(try_publish(
        &cluster,
        "unleash",
        &json!({"version": 2, "features": features, "segments": segments}),
        &[],
    ));
    let set_segment = |time: &str| {
        let segment = file(json!({"segment/1": {"id": 1, "constraints": after(time)}}).to_string());
        said(cluster.meridian(&["flag", "set", "shop/flags", segment.path().to_str().unwrap()]))
    };
    let command = |line: &str| said(cluster.meridian(&line.split(' ').collect::<Vec<_>>()));
    let fault = "checkout is off for all users of browsers";

    let changed = set_segment("2020-01-01");
    assert!(changed.contains(fault) && changed.contains("DATE_AFTER \"2020-01-01\""), "{changed}");
    assert_eq!(toggles(&cluster, &key, "userId=7"), "plain");
    assert!(command("flag list shop/flags").contains(&format!("FAULT: {fault}")));
    assert!(command("flag try shop/flags checkout id=7").contains(fault));
    // The check passes, because a rolling restart must go on.
    let note = format!("NOTE: nodes cannot evaluate 1 flag of shop/flags: {fault}");
    until("the note", || command("status --check").contains(&note));

    // Another flag's change and a kill switch say nothing about it.
    assert!(!command("flag create shop/flags other").contains("evaluation/"));
    assert!(!command("flag disable shop/flags checkout").contains("evaluation/"));
    until("no note", || !command("status").contains("NOTE"));
    assert!(command("flag enable shop/flags checkout").contains(fault));

    assert!(!set_segment("2020-01-01T00:00:00Z").contains("evaluation/"));
    assert_eq!(toggles(&cluster, &key, "userId=7"), "checkout plain");
    assert!(!command("flag list shop/flags").contains("FAULT"));
}

#[test]
fn flag_create_writes_no_value_that_the_engine_cannot_read() {
    let (cluster, _) = cluster();
    said(try_publish(
        &cluster,
        "unleash",
        &json!({"version": 2, "features": [feature("plain", json!([]))]}),
        &[],
    ));
    for (condition, way_out) in [
        ("currentTime after 2020-01-01T00:00:00.123456Z", "write a time such as"),
        ("path starts_with C:\\", "remove its last backslash"),
    ] {
        let refused = cluster.meridian(&["flag", "create", "shop/flags", "new", "--when", condition]);
        assert!(refused.code != 0 && refused.stderr.contains(way_out), "{refused:#?}");
    }
    assert!(!run(&cluster, "flag list shop/flags").contains("feature/new"));
}
