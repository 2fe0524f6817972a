//! Canary keys, keys of jobs and the stage `@canary`, as an operator uses them in one region.

use serde_json::{Value, json};

use crate::support::Fixture;

fn document(price: u64, is_on: bool) -> Value {
    json!({ "price": price, "cart": { "enabled": is_on } })
}

#[test]
fn one_region_has_stages_only_with_canary_keys() {
    let at = Fixture::staged("canary-policy", "json", "{}");
    at.says("rollout policy set one --stages solo", 0, &["warning: nothing is staged", "after 0 min"]);
    for stages in ["solo,@canary", "@canary+solo", "@canary,@canary"] {
        at.run(&format!("rollout policy set one --stages {stages}"))
            .fails(1, &["can only be the whole first stage"]);
    }
    at.write("rollouts.toml", "[one]\nstages = ['@canary:30m']");
    at.write("canary-policy/project.toml", "rollout = { live = 'one' }");
    at.says("apply DIR", 0, &["@canary for 30 min → all others"]);
    at.run("drift DIR").ok();
    let lack = "canary-policy/live has no canary key";
    at.says("rollout policy set one --bake 5m", 0, &[lack, "after 30 min and blocks others for 35"]);
    assert!(at.run("rollout use ENV one").stderr.contains(lack));

    at.run("key create ENV --canary --job").fails(2, &["--canary", "--job"]);
    let canary = at.run("key create ENV --canary --label c --output json").json();
    at.run(&format!("key rotate {} --overlap 1h", canary["id"].as_str().unwrap())).ok();
    at.run("key create ENV --job --label j").ok();
    at.run("key create ENV --label s").ok();
    let listed = at.run("key list ENV --output json").json();
    let mut kinds = listed["keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|key| key["kind"].as_str().unwrap())
        .collect::<Vec<_>>();
    kinds.sort_unstable();
    assert_eq!(kinds, ["canary", "canary", "job", "service"]);
    assert!(!at.run("rollout policy set one --bake 5m").ok().contains("warning"));
}

#[test]
fn canary_stage_takes_a_kill_switch_and_an_abort_leaves_a_pin() {
    let at = Fixture::staged("canary-steps", "json", &document(1, true).to_string());
    let keys = ["--canary", "--job", "--label s"].map(|kind| at.run(&format!("key create ENV {kind}")).ok());
    at.run("rollout policy set steps --stages @canary:30m --bake 1h").ok();
    at.run("rollout use ENV steps").ok();
    let assert_served = |to_canary: Value, to_others: Value| {
        let served = keys.each_ref().map(|key| at.run(&format!("get ENV --token {}", key.trim())).json());
        assert_eq!(served, [to_canary, to_others.clone(), to_others.clone()]);
        assert_eq!(at.served(), to_others);
    };
    let publish = |document: Value| at.cluster.publish(&at.environment, "json", document.to_string(), &[]);

    publish(document(2, true)).says(&["@canary now; all others in 30 min; done in 90 min"]);
    at.says("rollout status ENV", 0, &["stage 1 of 2", "1      @canary"]);
    assert_served(document(2, true), document(1, true));
    at.run("flag disable ENV cart --now --reason INC-1").ok();
    assert_served(document(2, false), document(1, false));
    at.run("rollout abort ENV --reason INC-2").ok();
    assert_served(document(1, false), document(1, false));
    let unrelated = json!({ "price": 2, "cart": { "enabled": false }, "title": "new" });
    let colleague = at.run("operator create colleague --role publisher --project canary-steps").ok();
    let options = ["--token", colleague.trim()];
    at.cluster.publish(&at.environment, "json", unrelated.to_string(), &options).fails(5, &["--again"]);

    publish(document(3, false)).ok();
    assert_served(document(3, false), document(1, false));
    at.run("rollout advance ENV --reason fine").ok();
    assert_served(document(3, false), document(3, false));
}
