//! A flag that applications use is removed only on purpose, also without a rollout policy.

use serde_json::{Value, json};

use crate::support::{Fixture, http_post_with, until};

fn features(names: &[&str]) -> Value {
    let feature = |name: &&str| json!({"name": name, "enabled": true, "strategies": []});
    json!({"version": 2, "features": names.iter().map(feature).collect::<Vec<_>>()})
}

/// An SDK uses `cart`, which version 2 has added.
fn in_use(project: &str, write: impl Fn(&Fixture, &[&str])) -> Fixture {
    let at = Fixture::empty(project);
    write(&at, &["idle"]);
    write(&at, &["idle", "cart", "other"]);
    let key = format!("authorization: {}", at.cluster.key(&at.environment));
    let counts = json!({"appName": "shop", "bucket": {"toggles": {"cart": {"yes": 9, "no": 0}}}});
    http_post_with(&at.cluster.http["solo"], "/api/client/metrics", &[&key], &counts.to_string()).unwrap();
    until("the use is known", || at.run("flag delete ENV cart --dry-run").code == 5);
    at
}

fn publish(at: &Fixture, names: &[&str]) {
    at.admin.with_file("publish ENV FILE --format unleash", &features(names)).ok();
}

#[test]
fn edit_or_file_that_removes_a_used_flag_needs_accept() {
    let at = in_use("removed", publish);
    let refused = ["change/in-use", "feature/cart", "--accept in-use"];
    at.run("flag delete ENV cart").fails(5, &refused);
    at.admin.with_file("flag set ENV FILE", &json!({"feature/cart": null})).fails(5, &refused);
    at.admin.with_file("publish ENV FILE", &features(&["idle", "other"])).fails(5, &refused);
    // The record is younger than an hour, and missing evidence refuses nothing.
    at.run("flag delete ENV other").says(&["change/no-evidence", "deleted"]);
    at.run("flag delete ENV cart --accept in-use").says(&["cart: everybody → deleted"]);
}

#[test]
fn going_back_removes_a_used_flag_without_accept() {
    in_use("rolled-back", publish).run("rollback ENV").ok();
    in_use("flag-rolled-back", publish).run("flag rollback ENV cart --to 1").ok();
    publish(&in_use("returned", publish), &["idle"]);
}

#[test]
fn plan_and_apply_agree_about_a_used_flag() {
    let at = in_use("applied", |at, names| {
        at.write("ENV.unleash.json", features(names));
        at.run("apply DIR").ok();
    });
    at.write("ENV.unleash.json", features(&["idle", "other"]));
    assert!(at.run("plan DIR").stdout.contains("--accept in-use"));
    assert_ne!(at.run("apply DIR").code, 0);
    assert_eq!(at.served(), features(&["idle", "cart", "other"]));
    at.run("apply DIR --accept in-use").ok();
    assert_eq!(at.served(), features(&["idle", "other"]));
}
