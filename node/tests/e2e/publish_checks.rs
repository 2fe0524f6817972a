//! The checks of a rollout policy, and `--accept`.

use serde_json::{Value, json};

use crate::support::{Fixture, gates, http_post_with, until};

const PUBLISH: &str = "publish ENV DIR/ENV.json --format json";

fn entries(count: usize, value: &Value) -> String {
    format!("{}\n", (0..count).map(|n| (format!("k{n}"), value.clone())).collect::<Value>())
}

#[test]
fn checks_doubled_document_needs_accept_and_reason() {
    let big = |count| entries(count, &json!("x".repeat(90)));
    let at = Fixture::staged("doubled", "json", r#"{"v":1}"#);
    let publish = |flags: &str| at.run(&format!("{PUBLISH} {flags}"));
    at.write("ENV.json", big(2_000));
    let seed = "--now --accept size --reason seed --request-id 67e55044-10b1-426f-9247-bb680e5fe0c8";
    publish(seed).ok();
    at.write("ENV.json", big(4_000));
    for flags in ["--message twice", "--now --reason hurry", "--accept size", "--validate-only"] {
        publish(flags).fails(5, &["change/size", "200892 to 402892 bytes", "--accept size --reason"]);
    }
    assert!(publish("--accept size --reason more-shops").ok().contains("version 3"));
    at.says("rollout status ENV", 0, &["stage 1"]);
    let audit = at.run("audit tail --project doubled").ok();
    assert!(audit.lines().any(|line| line.contains("size") && line.contains("more-shops")), "{audit}");
    assert!(at.run(PUBLISH).ok().contains("version 3"), "the rollout has this document");
    at.write("ENV.json", big(10));
    at.run(PUBLISH).fails(4, &["rollout"]);

    at.finish_rollout();
    at.write("ENV.json", big(2_000));
    assert!(publish(seed).ok().contains("version 2"), "a repeat is not compared");
    at.says("plan DIR", 2, &["needs --accept removed --reason TEXT"]);
    at.run("apply DIR --accept removed").fails(5, &["--reason TEXT"]);
    at.write("plan.json", at.run("plan DIR --accept removed --reason closed --output json").stdout);
    at.says("apply --plan DIR/plan.json", 0, &["version 4"]);
    at.run("rollback ENV --to 1").ok();
}

#[test]
fn checks_spare_switches_and_allow_more_without_policy() {
    let at = Fixture::staged("spared", "json", &entries(12, &json!({"enabled": true})));
    at.run("flag disable ENV k0 k1 k2 k3 k4 k5 k6 k7 k8 k9 k10 k11 --now --reason INC-1").ok();
    at.run("flag delete ENV k8 k9 k10 k11").fails(5, &["change/removed"]);
    at.run("flag delete ENV k8 k9 k10 k11 --accept removed --reason old").ok();
    at.finish_rollout();
    at.run("rollout use ENV now").ok();
    at.run("pin remove ENV --all --reason old").ok();
    at.write("ENV.json", entries(4, &json!(null)));
    at.says(PUBLISH, 0, &["published"]);
}

#[test]
fn checks_name_that_sdk_asked_for_is_in_use() {
    let at = Fixture::staged("asked", "statsig", &gates(&[("a", true), ("asked", true), ("unused", true)]));
    let key = format!("statsig-api-key: {}", at.cluster.key(&at.environment));
    let events = r#"{"events":[{"eventName":"statsig::gate_exposure","metadata":{"gate":"asked","reason":"Network:Recognized"}}]}"#;
    http_post_with(
        &at.cluster.http["solo"],
        "/v1/log_event",
        &[&key, "content-type: application/json"],
        events,
    )
    .unwrap();
    until("the exposure is counted", || at.run("flag delete ENV asked --validate-only").code == 5);
    let refused = at.cluster.publish(&at.environment, "statsig", gates(&[("a", true)]), &[]);
    assert!(!refused.fails(5, &["gate/asked", "--accept in-use"]).contains("unused"));
}

#[test]
fn unknown_operator_of_unleash_is_refused_by_every_way_of_writing() {
    let feature = |name: &str, operator: &str| {
        let constraints = json!([{"contextName": "country", "operator": operator, "values": ["DE"]}]);
        json!({"name": name, "enabled": true, "strategies": [{"name": "default", "constraints": constraints}]})
    };
    let document = |features: &[Value]| json!({"version": 2, "features": features});
    let at = Fixture::empty("operators");
    let refuses_both = || {
        let broken = feature("a", "ONE_OF");
        let refused = ["ONE_OF", "NOT_IN", "--accept"];
        at.admin
            .with_file("flag set ENV FILE --format unleash", &json!({"feature/a": broken}))
            .fails(5, &refused);
        at.admin.with_file("publish ENV FILE --format unleash", &document(&[broken])).fails(5, &refused);
    };
    refuses_both();
    at.admin.with_file("publish ENV FILE --format unleash", &document(&[feature("a", "IN")])).ok();
    refuses_both();
    let segment =
        json!({"id": 1, "constraints": [{"contextName": "country", "operator": "in", "values": ["DE"]}]});
    at.admin.with_file("flag set ENV FILE", &json!({"segment/1": segment})).fails(5, &["write \"IN\""]);

    // A constraint that is stored blocks no other change.
    at.admin.with_file("publish ENV FILE --accept fault", &document(&[feature("a", "ONE_OF")])).ok();
    at.admin.with_file("publish ENV FILE", &document(&[feature("b", "IN"), feature("a", "ONE_OF")])).ok();
}
