//! What checks, alerts, guards, mirrors and policies do with stops and other mitigations.

use serde_json::{Value, json};

use crate::support::{Fixture, ManualCluster, OPERATOR_TOKEN, http_post_with, patient_client, until};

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
fn check_and_alert_leave_a_staged_stop_unless_the_check_asks_otherwise() {
    let at = under("retreat-check", "--require errors");
    at.run("flag stop ENV search --value true").ok();
    at.admin
        .start("rollout check ENV errors --run false")
        .wait_says("no result, because version 2 only stops");
    assert!(alert(&at)["ignored"].as_str().unwrap().contains("meridian rollout abort"));
    assert_eq!(at.served()["search"], true);

    let said = at.run("rollout check ENV errors --run false --abort-retreats");
    assert!(said.code == 13 && said.stderr.contains("the kill switch ends with its rollout"), "{said:#?}");
    assert_eq!(at.served()["search"], false);
}

#[test]
fn guard_reverts_a_staged_stop_and_names_it() {
    let at = Fixture::staged("retreat-guard", "json", FLAGS);
    let key = at.run("key create ENV").ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (config, _) = runtime.block_on(async {
        patient_client(at.cluster.solo(), Some(key.trim())).subscribe("retreat-guard", "live").init().await
    });
    until("version 1 arrives", || config.status().version == 1);
    at.run("flag stop ENV cart").ok();
    until("the stop arrives", || config.status().version == 2);
    config.reject("the old cart is gone");
    until("the revert arrives", || config.status().version == 3);
    at.says("rollout status ENV", 0, &["this ends the kill switch of entry/cart"]);
}

#[test]
fn queued_stop_does_not_share_the_rollout_of_a_launch() {
    let at = Fixture::staged("retreat-queue", "json", FLAGS);
    at.cluster.publish(&at.environment, "json", FLAGS.replace('1', "2"), &[]).ok();
    at.run("flag enable ENV search --queue").ok();
    at.run("flag stop ENV cart --queue").ok();
    at.finish_rollout();
    until("the stop is released", || at.served()["cart"] == false);
    assert!(alert(&at)["ignored"].is_string());
    at.finish_rollout();
    until("the launch is released", || at.served()["search"] == true);
    assert_eq!(alert(&at)["rollout"]["state"], "aborted");
    assert_eq!(at.served(), json!({"cart": false, "search": false, "limit": 2}));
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

#[test]
fn policy_lets_only_a_stop_to_the_safe_value_skip_the_stages() {
    let at = under("retreat-policy", "--switches stops");
    assert_eq!(at.admin.json("rollout policy show retreat-policy")["policies"][0]["switches"], "stops");
    let engineer = at.operator("retreat-engineer --role publisher --project retreat-policy --policy-only");
    for line in ["flag stop ENV search --value true", "flag enable ENV search"] {
        engineer.run(&format!("{line} --now --reason launch")).fails(6, &["--now takes a publisher"]);
    }
    engineer.run("flag stop ENV search --value true").ok();
    engineer
        .run("flag stop ENV search --value true")
        .fails(4, &["safe value false", "is rolling out version 2"]);
    engineer.run("flag stop ENV cart").says(&["stopped in all regions"]);
    engineer.run("flag stop ENV cart --value false --now --reason incident").ok();
    at.run("rollout abort ENV --reason launch").ok();
    assert_eq!(at.served(), json!({"cart": false, "search": false, "limit": 1}));
}

#[test]
fn repeated_stop_keeps_a_named_value_only_after_its_stages() {
    let at = under("retreat-repeat", "--switches stops");
    for has_passed in [false, true] {
        at.run("flag stop ENV search --value true").ok();
        if has_passed {
            at.finish_rollout();
        }
        at.run("flag stop ENV search --now --reason incident").ok();
        assert_eq!(at.served()["search"], has_passed);
        if !has_passed {
            at.finish_rollout();
        }
    }
}

#[test]
fn engineer_learns_how_to_take_back_a_flag_that_the_rollout_adds() {
    let at = under("retreat-added", "--switches stops");
    let engineer = at.operator("retreat-newcomer --role publisher --project retreat-added --policy-only");
    at.cluster.publish(&at.environment, "json", FLAGS.replace('{', r#"{"gift":true,"#), &[]).ok();
    let told = ["only the running rollout has that flag", "meridian rollout abort"];
    engineer.run("flag stop ENV gift").fails(4, &told);
    engineer.run("flag stop ENV gift --now --reason incident").fails(6, &told);
    engineer.run("rollout abort ENV --reason incident").ok();
    assert_eq!(at.served()["gift"], Value::Null);
}

#[test]
fn only_the_policys_choice_needs_state_version_7() {
    let cluster = ManualCluster::new(1).start_with(&[("MERIDIAN_MAX_STATE_VERSION", "6")]);
    let run = |line: &str| cluster.meridian(&Vec::from_iter(line.split(' ')));
    cluster.seed_release(FLAGS);
    run("rollout policy set default --bake 1h").ok();
    run("rollout policy set default --switches stops").fails(1, &["needs state version 7"]);
    run("flag stop shop/live cart").ok();
    let admin = cluster.nodes[0].listen.admin.to_string();
    let bearer = format!("authorization: Bearer {}", OPERATOR_TOKEN);
    let (_, answer) = http_post_with(&admin, "/rollout/shop/live?action=abort", &[&bearer], "{}").unwrap();
    assert!(answer.contains("only stops flags"), "{answer}");
}
