//! What checks, alerts, guards, mirrors and policies do with stops and other mitigations.

use serde_json::{Value, json};

use crate::support::{Fixture, http_post_with, patient_client, until};

const FLAGS: &str = r#"{"cart":true,"search":false,"limit":1}"#;

fn alert(at: &Fixture) -> Value {
    let path = format!("/rollout/{}?action=abort", at.environment);
    let bearer = format!("authorization: Bearer {}", at.cluster.operator_token);
    let (status, body) = http_post_with(&at.cluster.admin["solo"], &path, &[&bearer], "{}").unwrap();
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

fn rollout(at: &Fixture) -> Value {
    at.admin.json("rollout status ENV")["rollouts"][0].clone()
}

fn under(project: &str, options: &str) -> Fixture {
    let at = Fixture::staged(project, "json", FLAGS);
    at.run(&format!("rollout policy set {project} --stages solo --bake 1h {options}")).ok();
    at.run(&format!("rollout use ENV {project}")).ok();
    at
}

#[test]
fn check_and_alert_leave_a_mitigation_unless_the_check_asks_otherwise() {
    let at = under("retreat-check", "--require errors");
    at.run("flag disable ENV cart").ok();
    at.admin.start("rollout check ENV errors --run false").wait_says("no result, because version 2 only");
    assert!(alert(&at)["ignored"].as_str().unwrap().contains("meridian rollout abort"));
    assert_eq!(at.served()["cart"], false);

    assert_eq!(at.run("rollout check ENV errors --run false --abort-retreats").code, 13);
    assert_eq!(at.served()["cart"], true);
}

#[test]
fn guard_reverts_a_rollout_and_leaves_its_stop() {
    let at = Fixture::staged("retreat-guard", "json", FLAGS);
    let key = at.run("key create ENV").ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (config, _) = runtime.block_on(async {
        patient_client(at.cluster.solo(), Some(key.trim())).subscribe("retreat-guard", "live").init().await
    });
    until("version 1 arrives", || config.status().version == 1);
    at.run("flag enable ENV search").ok();
    at.run("flag stop ENV cart").ok();
    until("the stop arrives", || config.status().version == 4);
    config.reject("there is no search");
    until("the revert arrives", || config.status().version == 5);
    assert_eq!(at.served(), json!({"cart": false, "search": false, "limit": 1}));
}

#[test]
fn mirror_withdraws_a_launch_that_its_source_takes_back() {
    let at = Fixture::empty("retreat-mirror");
    let document = |shares: [u32; 2]| {
        let [cart, search] = shares.map(|share| {
            json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
                "targeting": {"fractional": [["on", share], ["off", 100 - share]]}})
        });
        json!({"flags": {"cart": cart, "search": search}})
    };
    let poll = |source, served, version: u64| {
        at.write("source.json", document(source));
        let said = at.run("mirror run ENV --from flagd --url DIR/source.json --once");
        assert_eq!(at.served(), document(served), "{said:#?}");
        assert_eq!(rollout(&at)["version"].as_u64().unwrap_or(0), version, "{said:#?}");
    };
    at.run("mirror add ENV --from flagd").ok();
    poll([10, 50], [10, 50], 0);
    at.run("rollout use ENV slow").ok();
    poll([50, 50], [50, 50], 2);
    poll([60, 50], [50, 50], 2);
    poll([10, 50], [10, 50], 2);
    assert_eq!(rollout(&at)["reason"], "rolled back at the source");
    poll([50, 50], [50, 50], 4);
    poll([30, 0], [30, 0], 6);
    // This rollout also has a mitigation, so it goes on.
    poll([0, 0], [10, 0], 6);
}
