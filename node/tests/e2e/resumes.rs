//! A resume ends a stop, and serves the flag as it was last published.

use serde_json::{Value, json};

use super::support::{Fixture, Team};

const NOW: &str = "--now --reason INC-812";

fn flagd(default: &str, more: &Value) -> Value {
    let mut cart =
        json!({"state": "ENABLED", "variants": {"old": "old", "new": "new"}, "defaultVariant": default});
    cart.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
    json!({"flags": {"cart": cart}})
}

fn unleash(is_on: bool, share: u32) -> Value {
    let parameters = json!({"rollout": share.to_string(), "stickiness": "default", "groupId": "cart"});
    let strategies = json!([{"name": "flexibleRollout", "constraints": [], "parameters": parameters}]);
    json!({"version": 2, "features": [{"name": "cart", "enabled": is_on, "strategies": strategies}]})
}

/// The experiment `cart` in the layer `shop`. The gate `search` is off for the segment `blocked`.
fn statsig() -> Value {
    let rule = |id: &str, value: Value, condition: &str| json!({"name": id, "id": id, "salt": id, "passPercentage": 100, "returnValue": value, "conditions": [condition], "idType": "userID"});
    let group = |name: &str, condition| {
        let mut group = rule(name, json!({"color": name}), condition);
        group["groupName"] = name.into();
        group["isExperimentGroup"] = true.into();
        group
    };
    let spec = |of_type: &str, entity: &str, default: Value, rules: Value| json!({"type": of_type, "entity": entity, "salt": "s", "enabled": true, "defaultValue": default, "rules": rules, "idType": "userID"});
    let groups = json!([group("red", "low"), group("blue", "high")]);
    let mut cart = spec("dynamic_config", "experiment", json!({"color": "grey"}), groups);
    cart["isActive"] = true.into();
    let mut delegate = rule("d", json!({}), "all");
    delegate["configDelegate"] = "cart".into();
    let search = json!([rule("out", false.into(), "blocked"), rule("in", true.into(), "all")]);
    let below = |bound: u32| json!({"type": "user_bucket", "operator": "lt", "targetValue": bound, "additionalValues": {"salt": "b"}, "idType": "userID"});
    json!({
        "feature_gates": {
            "search": spec("feature_gate", "feature_gate", false.into(), search),
            "segment:blocked": spec("feature_gate", "segment", false.into(), json!([rule("b", true.into(), "low")])),
        },
        "dynamic_configs": {"cart": cart},
        "layer_configs": {"shop": spec("dynamic_config", "layer", json!({}), json!([delegate]))},
        "experiment_to_layer": {"cart": "shop"},
        "condition_map": {
            "all": {"type": "public", "idType": "userID"}, "low": below(300), "high": below(1_000),
            "blocked": {"type": "pass_gate", "targetValue": "segment:blocked", "idType": "userID"},
        },
    })
}

fn publish(staged: &Fixture, format: &str, document: &Value, options: &str) -> String {
    staged.write("document", document);
    staged.run(&format!("publish ENV DIR/document --format {format} {options}")).ok()
}

#[test]
fn stop_and_resume_leave_the_same_bytes() {
    let nested = json!({"features": {"cart": {"enabled": true}}, "list": [{"id": "a.b", "enabled": false}]});
    for (project, format, document, flag, option) in [
        ("resume-text", "flagd", flagd("new", &Value::Null), "cart", "--value old"),
        ("resume-disabled", "flagd", flagd("new", &json!({"state": "DISABLED"})), "cart", "--value new"),
        (
            "resume-forced",
            "flagd",
            flagd("new", &json!({"targeting": {"if": [true, "new"]}})),
            "cart",
            "--value new",
        ),
        ("resume-feature", "unleash", unleash(true, 50), "cart", ""),
        ("resume-brake", "unleash", unleash(false, 50), "cart", "--value true"),
        ("resume-off", "unleash", unleash(false, 50), "cart", ""),
        ("resume-experiment", "statsig", statsig(), "cart", r#"--value {"color":"none"}"#),
        ("resume-plain", "json", json!({"cart": false}), "cart", "--value true"),
        ("resume-nested", "json", nested.clone(), "features.cart", ""),
        ("resume-item", "json", nested, "list.a.b", "--value true"),
    ] {
        // One value is on one line, as people write it.
        let text = serde_json::to_string_pretty(&document).unwrap();
        let text = text.replace("{\n        \"color\": \"grey\"\n      }", "{ \"color\": \"grey\" }");
        let staged = Fixture::staged(project, format, &text);
        let before = staged.run("get ENV").ok();
        staged.run(&format!("flag stop ENV {flag} {option} {NOW}")).says(&["until `meridian flag resume"]);
        let resume = format!(
            "flag resume ENV {flag} {NOW} --request-id 0b6f1c52-7f0e-4c55-9d52-{:012x}",
            fastrand::u32(..)
        );
        let first = staged.run(&format!("{resume} --output json")).json();
        assert_eq!(staged.run("get ENV").ok(), before, "{project}");
        assert_eq!(
            staged.run(&format!("{resume} --output json")).json()["version"],
            first["version"],
            "{project}"
        );
        staged.run("pin list ENV").says(&["no pins"]);
        staged.run(&format!("flag resume ENV {flag} {NOW}")).says(&["unchanged", "it is not stopped"]);
    }
}

#[test]
fn resume_serves_the_last_publish_on_off_or_absent() {
    let team = Team::new("resume-last");
    let cart = |cart: Value| {
        let mut document = Team::document(10, 1);
        document["cart"] = cart;
        document.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        team.ann.with_file("publish ENV FILE --format json", &document).ok();
    };
    let stop = || team.bob.run("flag stop ENV cart").ok();
    cart(true.into());
    stop();
    cart(false.into());
    team.bob.run("flag resume ENV cart").says(&["the kill switch ends", "stop/still-off"]);
    assert_eq!(team.served()["cart"], false);

    stop();
    cart(true.into());
    team.bob.run("flag resume ENV cart").says(&["cart: resumed, now on"]);

    stop();
    cart(Value::Null);
    team.bob.run("flag resume ENV cart").says(&["entry/cart is deleted"]);
    assert_eq!((team.served().get("cart"), team.pins().len()), (None, 0));
}

#[test]
fn rollback_during_a_stop_brings_back_the_switch_of_its_version() {
    let team = Team::new("resume-rollback");
    team.bob.run("flag stop ENV cart").ok();
    let version = team.ann.publish(11, 1, "--output json").json()["version"].take();
    let mut off = Team::document(12, 1);
    off["cart"]["enabled"] = false.into();
    team.ann.with_file("publish ENV FILE --format json", &off).ok();
    team.ann.run(&format!("rollback ENV --to {version}")).ok();
    team.bob.run("flag resume ENV cart").ok();
    assert_eq!(team.cart_and_price(), (true, 11));
}

#[test]
fn no_region_resumes_into_older_rules() {
    let staged = Fixture::staged("resume-rollout", "unleash", &unleash(true, 100).to_string());
    let stop_and_correct = |options| {
        staged.run(&format!("flag stop ENV cart {NOW}")).ok();
        publish(&staged, "unleash", &unleash(true, 5), options);
    };
    stop_and_correct("");
    staged.run(&format!("flag resume ENV cart {NOW}")).says(&["after:  5 %", "after:  nobody", "stop/waits"]);
    staged.run(&format!("flag resume ENV cart {NOW}")).says(&["ends only with the running rollout"]);
    staged.run("flag list ENV").says(&["stopped elsewhere"]);
    // The admin also sees the stops of other tests, and only the first of all.
    let reader = staged.operator("resume-reads --role reader --project resume-rollout");
    reader.run("status").says(&["it ends with the rollout of version"]);
    assert_eq!(staged.served(), unleash(true, 5));
    staged.run("rollout abort ENV --reason wrong").ok();
    let mut stopped = unleash(false, 100);
    stopped["features"][0]["meridianStop"] = json!({});
    assert_eq!(staged.served(), stopped);
    staged.run(&format!("flag resume ENV cart {NOW} --dry-run")).says(&["nobody (off) → everybody"]);

    stop_and_correct("--again --reason right");
    staged.run(&format!("flag resume ENV cart {NOW}")).ok();
    staged.finish_rollout();
    assert_eq!(staged.served(), unleash(true, 5));
    staged.run("pin list ENV").says(&["no pins"]);
}

#[test]
fn safe_value_is_known_only_if_it_names_a_variant() {
    let staged = Fixture::staged("resume-guess", "flagd", &flagd("old", &Value::Null).to_string());
    publish(&staged, "flagd", &flagd("new", &Value::Null), NOW);
    let stop = format!("flag stop ENV cart {NOW}");
    let with_value =
        |value: &str| publish(&staged, "flagd", &flagd("new", &json!({"meridianSafeValue": value})), NOW);
    assert!(with_value("odl").contains("stop/safe-value"));
    staged.run(&stop).fails(1, &["--value old` gives"]);
    assert!(!with_value("old").contains("warning"));
    staged.run(&stop).says(&["gives \"old\""]);
}

#[test]
fn stop_ends_an_experiment_and_names_what_it_leaves() {
    let staged = Fixture::staged("resume-groups", "statsig", &statsig().to_string());
    staged.run("flag list ENV").says(&["an experiment with 2 groups (30 %, 70 %)"]);
    staged
        .run(&format!("flag stop ENV shop --value {{}} {NOW}"))
        .says(&["stop/layer", "config/cart --value"]);
    staged.run("flag stop ENV cart --value {} --dry-run").says(&["stop/stored-groups"]);
    staged.run(&format!("flag stop ENV cart --value {{}} {NOW}")).says(&["stop/stored-groups"]);
    publish(&staged, "statsig", &statsig(), NOW);
    assert_eq!(staged.served()["dynamic_configs"]["cart"]["isActive"], false);
    staged.run("flag stop ENV segment:blocked").fails(1, &["false could turn another flag on"]);
    staged.run("flag stop ENV segment:blocked --value false").says(&["objects/opens", "gate/search"]);
}

#[test]
fn rollback_that_gives_a_stop_another_item_names_the_way_back() {
    let item = |id: u32, name: &str, is_on: bool| json!({"id": id, "name": name, "enabled": is_on});
    let first = json!({"l": [item(1, "a", true), item(2, "b", true)]});
    let staged = Fixture::staged("resume-moved", "json", &first.to_string());
    publish(&staged, "json", &json!({"l": [item(1, "b", true), item(2, "a", true)]}), NOW);
    staged.run(&format!("flag stop ENV l.a {NOW}")).ok();
    staged.run("rollback ENV --to 1").says(&["stop/other-item", "entry/l.2 --value false`"]);
    staged.run(&format!("flag stop ENV entry/l.2 --value false {NOW}")).ok();
    staged.run("flag resume ENV entry/l.a").ok();
    assert_eq!(staged.served(), json!({"l": [item(1, "a", true), item(2, "b", false)]}));
}

#[test]
fn nested_flag_stays_stopped_and_has_a_history() {
    let document = |price: u32| json!({"features": {"cart": true, "price": price}});
    let staged = Fixture::staged("resume-paths", "json", &document(1).to_string());
    staged.run(&format!("flag stop ENV cart {NOW}")).fails(3, &["entry/features.cart"]);
    let refused = staged.run(&format!("flag stop ENV features.price {NOW}"));
    refused.fails(1, &[r#"{"entry/features": {"price": VALUE}}"#, "--merge"]);
    staged.write("patch", json!({"entry/features": {"price": 5}}));
    staged.run(&format!("object set ENV DIR/patch --merge {NOW}")).ok();
    assert_eq!(staged.served(), document(5));
    staged.run(&format!("flag stop ENV features.cart {NOW}")).ok();
    assert!(publish(&staged, "json", &document(5), NOW).contains("pin/kept"));
    let said = publish(&staged, "json", &json!({"other": 1}), &format!("{NOW} --accept removed"));
    assert!(said.contains("stop/no-flag") && !said.contains("pin/kept"), "{said}");
    assert_eq!(staged.served(), json!({"other": 1}));
    staged.run(&format!("flag resume ENV features.cart {NOW} --dry-run")).ok();
    publish(&staged, "json", &document(3), &format!("{NOW} --accept removed"));
    assert_eq!(staged.served()["features"]["cart"], false);
    staged.write("patch", json!({"entry/features": {"cart": {"share": 5}}}));
    staged.run(&format!("object set ENV DIR/patch --merge {NOW}")).fails(4, &["flag resume"]);
    staged.run(&format!("flag resume ENV features.cart {NOW}")).ok();
    assert_eq!(staged.served(), document(3));
    let history = staged.run("flag history ENV features.cart").ok();
    assert_eq!(history.matches("entry/features.cart o").count(), 2, "{history}");
}

#[test]
fn git_names_a_stopped_launch_and_a_resume_follows_its_last_commit() {
    let staged = Fixture::staged("resume-git", "unleash", &unleash(true, 50).to_string());
    let commit = |is_on| staged.write("resume-git/live.unleash.json", unleash(is_on, 50));
    staged.run("rollout use ENV now").ok();
    staged.run(&format!("flag stop ENV cart {NOW}")).ok();
    commit(false);
    staged.run("apply DIR").ok();
    staged.run("flag resume ENV cart --dry-run").says(&["stop/still-off"]);
    commit(true);
    staged.says("plan DIR", 2, &["pin/kept", "INC-812"]);
    staged.write("resume-git/live.unleash.json", unleash(true, 60));
    let plan = staged.run("plan DIR");
    assert!(plan.stdout.contains("(stopped whatever these lines say: feature/cart)"), "{plan:#?}");
    commit(true);
    staged.run("apply DIR").says(&["pin/kept"]);
    staged.run("flag resume ENV cart").ok();
    assert_eq!(staged.served(), unleash(true, 50));
    staged.run("drift DIR").ok();
}

#[test]
fn stop_can_take_the_other_value_of_a_flag_that_is_gone() {
    let flags = |name: &str| json!({"flags": {name: {"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "on"}}});
    let staged = Fixture::staged("resume-stub", "flagd", &flags("cart").to_string());
    staged.run(&format!("flag stop ENV cart --value true {NOW}")).ok();
    publish(&staged, "flagd", &flags("other"), &format!("{NOW} --accept removed"));
    staged.run(&format!("flag stop ENV cart --value false {NOW}")).says(&["all users get false"]);
    staged.run(&format!("flag resume ENV cart {NOW}")).ok();
    assert_eq!(staged.served(), flags("other"));
}

#[test]
fn mirror_decides_the_switch_under_a_stop() {
    let mirrored = Fixture::empty("resume-mirror");
    let look = |more: Value| {
        mirrored.write("source.json", flagd("new", &more));
        mirrored.run("mirror run ENV --from flagd --url DIR/source.json --once").ok();
    };
    let disabled = json!({"state": "DISABLED"});
    mirrored.run("mirror add ENV --from flagd").ok();
    look(Value::Null);
    mirrored.run("flag stop ENV cart --value old").ok();
    look(disabled.clone());
    mirrored.run("flag resume ENV cart").says(&["the mirror's source has it off"]);
    mirrored.run("flag enable ENV cart").fails(1, &["the mirror keeps flag/cart off"]);
    assert_eq!(mirrored.served(), flagd("new", &disabled));

    mirrored.run("flag stop ENV cart --value old").ok();
    look(Value::Null);
    assert_eq!(mirrored.served()["flags"]["cart"]["targeting"], json!({"if": [true, "old"]}));
    mirrored.run("flag resume ENV cart").ok();
    assert_eq!(mirrored.served(), flagd("new", &Value::Null));
}

#[test]
fn correction_to_the_value_of_the_stop_outlasts_the_resume() {
    let staged = Fixture::staged("resume-correction", "statsig", &statsig().to_string());
    staged.run(&format!(r#"flag stop ENV cart --value {{"color":"white"}} {NOW}"#)).ok();
    staged.write("cart", staged.run("flag get ENV cart").stdout.replace("grey", "white"));
    staged.run(&format!("flag set ENV DIR/cart {NOW}")).says(&["pin/kept"]);
    let read = staged.run("flag get ENV cart").stdout;
    assert!(!read.contains("meridianStop"), "{read}");
    staged.write("cart", read);
    staged.run(&format!("flag set ENV DIR/cart {NOW}")).says(&["unchanged"]);
    staged.run(&format!("flag resume ENV cart {NOW}")).ok();
    assert_eq!(staged.served().to_string(), statsig().to_string().replace("grey", "white"));
}

#[test]
fn copy_keeps_safe_values_and_booleans_and_other_writes_warn() {
    let shop = |is_on: bool, max: u32| json!({"banner": is_on, "cart": {"enabled": is_on, "gift": is_on, "max": max}});
    let with_safe_value = |max| {
        let mut shop = shop(false, max);
        shop["cart"]["meridianSafeValue"] = true.into();
        shop
    };
    let source = Fixture::staged("resume-copy-source", "json", &shop(true, 2).to_string());
    let live = Fixture::staged("resume-copy", "json", &with_safe_value(1).to_string());
    let copy = format!("flag copy {} ENV banner cart {NOW}", source.environment);
    live.run(&copy).ok();
    assert_eq!(live.served(), with_safe_value(2));
    live.run(&format!("{copy} --on")).ok();
    assert_eq!(live.served()["banner"], true);

    let warning = "removes the meridianSafeValue of entry/cart";
    live.write("patch", json!({"entry/cart": {"meridianSafeValue": null}}));
    live.run("flag set ENV DIR/patch --merge --dry-run").says(&[warning]);
    assert!(
        publish(&live, "json", &shop(false, 2), &format!("{NOW} --over banner --over cart"))
            .contains(warning)
    );
    assert!(!publish(&live, "json", &with_safe_value(3), NOW).contains(warning));
    live.run("rollback ENV").says(&[warning]);
}
